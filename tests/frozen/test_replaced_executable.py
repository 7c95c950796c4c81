"""A process that outlives an upgrade, such as a mount, keeps importing its own release's modules."""

import shutil
from dataclasses import replace

PLUGIN = """
import os, sys
from ralnode.api import hookimpl

@hookimpl
def provide_planner():
    return None

assert "sched" not in sys.modules
os.replace("next", sys.executable)
import sched
"""


def test_a_module_is_imported_after_the_executable_was_replaced(frozen, executable, tmp_path):
    copy = shutil.copy(executable, tmp_path / "ralnode")
    (tmp_path / "_internal").symlink_to(executable.with_name("_internal"))
    (tmp_path / "next").write_text("the next release")
    (tmp_path / "plugins").mkdir()
    (tmp_path / "plugins/ralnode_late.py").write_text(PLUGIN)
    assert replace(frozen, executable=copy).json("plugins", "--plugins-dir", tmp_path / "plugins")["refused"] == []
    assert copy.read_text() == "the next release"
