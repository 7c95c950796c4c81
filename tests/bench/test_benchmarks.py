"""Every benchmark runs once with `--small`, so that none can rot. Nothing here judges a figure's value."""

import json
import math
import os
import re
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest
from interop.tools import TOOLS
from releases.installed import RELEASES, V0_3, V0_4, V0_6, release

HERE = Path(__file__).parent
BENCHMARKS = sorted(HERE.glob("bench_*.py"))
SECONDS_MAX = 540
MARKS = {
    "bench_watch": pytest.mark.needs_plugin("watch"),
    "bench_release": pytest.mark.needs_plugin("watch"),
    "bench_years": pytest.mark.needs_plugin("watch"),
    "bench_pool": pytest.mark.needs_plugin("watch"),  # the demo's first node has a sources_dir
    "bench_libp2p": pytest.mark.needs_plugin("import"),
}


def run_small(script, folder):
    """Return the figures, and what was left out. No process of the benchmark outlives this."""
    environment = os.environ | {"PATH": f"{TOOLS / 'bin'}:{os.environ['PATH']}:/usr/sbin"}
    out, err = folder / "out", folder / "err"
    with out.open("w") as stdout, err.open("w") as stderr, tempfile.TemporaryDirectory(prefix="ral-") as scratch:
        process = subprocess.Popen(
            [sys.executable, script, "--small", "--json"], env=environment | {"TMPDIR": scratch},
            stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, start_new_session=True,
        )  # fmt: skip
        try:
            with suppress(subprocess.TimeoutExpired):
                process.wait(SECONDS_MAX)
        finally:  # pytest's own time limit may come first
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
    assert process.returncode == 0, f"it has crashed or hangs:\n{err.read_text()[-6000:]}"
    figures = json.loads((out.read_text().splitlines() or ["[]"])[-1])
    left_out = sorted(set(re.findall(r"^(?:left out: |no (?=comparison with ))(.*)", err.read_text(), re.MULTILINE)))
    assert figures or left_out, "it has printed no figures"
    assert all(figure["what"] and math.isfinite(figure["value"]) for figure in figures), figures
    return figures, left_out


@pytest.mark.release(reason="it only shows that the benchmark still runs")
@pytest.mark.slow
@pytest.mark.parametrize(
    "script",
    [pytest.param(each, marks=MARKS.get(each.stem, ())) for each in BENCHMARKS],
    ids=lambda script: script.stem,
)
def test_the_benchmark_runs_and_prints_figures(script, tmp_path):
    if script.stem in ("bench_answers", "bench_everyday", "bench_release", "bench_release_pool"):
        release(RELEASES[-1])  # only this process can leave the private network to install it
    if script.stem == "bench_bulk":
        release(V0_6)
    if script.stem == "bench_years":
        release(V0_3)
        release(V0_4)
    figures, left_out = run_small(script, tmp_path)
    if left_out:
        pytest.skip(f"{script.name} gave {len(figures)} figures, and left out {'; '.join(left_out)}")


def test_every_other_file_serves_a_benchmark():
    imported = set(re.findall(r"^(?:from|import) (\w+)", "".join(map(Path.read_text, BENCHMARKS)), re.MULTILINE))
    others = {path.stem: path for path in HERE.rglob("*.py") if path not in BENCHMARKS and path != Path(__file__)}
    while reached := imported & others.keys():
        for name in reached:
            imported |= set(re.findall(r"^from (\w+) import", others.pop(name).read_text(), re.MULTILINE))
    assert BENCHMARKS
    assert others.keys() == {"all"}, "a benchmark must be called bench_NAME.py, or nothing runs it"


@pytest.mark.parametrize(
    ("source", "complaint"),
    [("print('[]')", "no figures"), ("", "no figures"), ("raise OSError('rotten')", "(?s)crashed.*rotten")],
)
def test_a_broken_benchmark_is_noticed(source, complaint, tmp_path):
    (script := tmp_path / "bench_broken.py").write_text(source)
    with pytest.raises(AssertionError, match=complaint):
        run_small(script, tmp_path)
