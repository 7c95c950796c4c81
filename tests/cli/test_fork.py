"""A command or a node that the tests start as a fork behaves like a new process."""

import os
import signal
import subprocess

import pytest
from command_line import cli_fork
from command_line.cli_process import Cli, CliNode
from pools.spawned_node import SOURCE

pytestmark = pytest.mark.slow


def is_fork(process):
    return type(process) is not subprocess.Popen


@pytest.mark.parametrize(
    ("line", "code"), [(["cid", "file"], 0), (["no-such-word"], 64), (["--json", "status"], 69), (["join", "-"], 64)]
)
def test_a_fork_gives_the_output_and_exit_code_of_a_process(line, code, tmp_path, monkeypatch):
    (tmp_path / "file").write_text("content")
    cli = Cli(SOURCE, tmp_path, tmp_path / "socket")
    forked = cli(*line, stdin="no code\n")
    monkeypatch.setattr(cli_fork, "replaced_programs", [])
    assert forked == cli(*line, stdin="no code\n")
    assert forked.code == code


def test_a_forked_node_is_a_child_that_can_be_stopped_and_killed(tmp_path):
    node = CliNode(SOURCE, tmp_path, "--capacity", "100MB").start()
    assert is_fork(node.process)
    first_id = node.ask("status")["me"]
    assert node.end() == 0
    assert node.start().ask("status")["me"] == first_id
    node.kill()
    assert node.process.returncode == -signal.SIGKILL


@pytest.mark.parametrize(
    "options", [{"env": {**os.environ, "LD_PRELOAD": ""}}, {"env": {**os.environ, "TZ": "Asia/Tokyo"}}, {"umask": 0o77}]
)
def test_what_a_fork_cannot_honour_gets_a_new_process(options):
    with cli_fork.popen([*SOURCE, "--version"], stdout=subprocess.DEVNULL, **options) as process:
        assert not is_fork(process)
    assert process.returncode == 0
