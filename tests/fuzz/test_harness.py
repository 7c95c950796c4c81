"""The fuzzing harness runs for a few seconds with each decoder, and finds nothing."""

import importlib.util
import subprocess
import sys
from pathlib import Path

import pytest
from parsers import message_checks
from parsers.decoders import CHECKS

pytestmark = pytest.mark.release_cases(spare=1, reason="one target shows that the fuzzer still runs")


@pytest.mark.timeout(180)  # instrumenting the modules of a node takes a minute on a busy machine
@pytest.mark.parametrize("name", [*CHECKS, *message_checks.CHECKS])
def test_a_moment_of_fuzzing_finds_nothing(name: str, tmp_path: Path) -> None:
    if importlib.util.find_spec("atheris") is None:
        pytest.skip("atheris is not installed; pip install atheris, where it has a wheel")
    # libFuzzer limits the peak memory of its process, and Linux carries that peak from the test worker across
    # exec. A shell that forks in between starts the count afresh.
    fuzz = [sys.executable, str(Path(__file__).parent / "fuzz.py"), name, "3"]
    command = ["sh", "-c", '"$@"; exit $?', "sh", *fuzz]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=170)
    assert done.returncode == 0, done.stderr[-3000:]
    assert "Done" in done.stderr
