"""A node spends most of its start on imports, so it leaves out what only an unused feature needs.

A later import can fail, so storage, the status and the shutdown need none.
"""

import signal
import subprocess
import sys

import pytest
from command_line.cli_process import Cli, CliNode
from pools.spawned_node import SOURCE

pytestmark = pytest.mark.slow

REPORTING_PROGRAM = """
import atexit, os, pathlib, signal, sys
from ralnode.cli.main import entry

def report(name):
    pathlib.Path("report").write_text(" ".join(sys.modules))
    os.rename("report", name)

signal.signal(signal.SIGUSR1, lambda *_: report("at-start"))
atexit.register(report, "at-exit")
entry()
"""
UNUSED = (
    "rich", "jinja2", "multiformats", "markdown_it", "segno", "PIL", "aiosqlite", "xml", "chardet",
    "ralnode_gateway_ipfs.app", "ralnode_gateway_pinning.server", "ralnode_gateway_s3.app", "ralnode_gateway_webdav.app",
    "ralnode_command_mount.messages", "ralnode_watch.folder",
)  # fmt: skip

WITHOUT_LIBRARIES = """
import sys
from ralnode.core.plugins import finder, host
sys.modules.update(jinja2=None, aiosqlite=None)
for each in host.load(finder.Where()).refused:
    print(each.name, each.reason)
"""


def test_a_node_imports_no_unused_feature_and_nothing_late_for_its_own_work(tmp_path):
    node = CliNode((sys.executable, "-c", REPORTING_PROGRAM), tmp_path, "--capacity", "100MB").start()
    try:
        node.process.send_signal(signal.SIGUSR1)
        node.wait_for((tmp_path / "at-start").exists)
        cli = Cli([*SOURCE], tmp_path, node.socket)
        (tmp_path / "note").write_text("hello\n")
        cli.ok("add", "note", "--to", "drafts")
        assert cli.ok("cat", "drafts/note").out == "hello\n"
        cli.ok("rm", "drafts/note")
        node.ask("status")
        node.terminate()
        assert node.wait() == 0
    finally:
        node.end()
    at_start = set((tmp_path / "at-start").read_text().split())
    at_exit = set((tmp_path / "at-exit").read_text().split())
    assert "ralnode_ui_web.app" in at_start
    assert at_start.intersection(UNUSED) == set()
    assert at_exit - at_start == set()


def test_a_plugin_that_imports_a_library_late_is_refused_at_the_start_if_that_library_is_missing():
    refusals = subprocess.check_output([sys.executable, "-c", WITHOUT_LIBRARIES], text=True)
    for plugin, library in {"gateway_pinning": "aiosqlite", "ui_web": "jinja2"}.items():
        assert f"{plugin} cannot be imported: ModuleNotFoundError: No module named '{library}'" in refusals
