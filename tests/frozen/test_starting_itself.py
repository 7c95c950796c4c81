"""Both executables can start themselves through a program of the host, as `install` and `uninstall` do."""

import json
from dataclasses import replace

import pytest

PROBE = """
import json, os, subprocess
from ralnode.api import hookimpl
from ralnode.cliapi.process import environment, program

@hookimpl
def provide_planner():
    return None

# A plugin may build its own environment, and then it does not know the variables of PyInstaller's loader.
own = {name: value for name, value in os.environ.items() if name != "LD_LIBRARY_PATH"}
command, options = ["env", *program(), "--version"], {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
with open("said.json", "w") as file:
    json.dump([subprocess.run(command, env=each, text=True, **options).stdout for each in (environment(), own)], file)
"""


@pytest.mark.parametrize("form", ["executable", "one_file"])
@pytest.mark.release_cases(spare=1, reason="the cases share one path")
def test_it_starts_without_the_library_path_of_its_parent(form, frozen, request):
    frozen = replace(frozen, executable=request.getfixturevalue(form))
    (folder := frozen.home / "plugins").mkdir(mode=0o755)
    (folder / "ralnode_probe.py").write_text(PROBE)
    (folder / "ralnode_probe.py").chmod(0o644)
    assert frozen.json("plugins", "--plugins-dir", folder)["refused"] == []
    assert json.loads((frozen.home / "said.json").read_text()) == [frozen.ok("--version")] * 2
