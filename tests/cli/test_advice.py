"""What a command tells people to type or paste must work when they do so."""

import ast
import json
import re
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from rich.console import Group
from rich.text import Text

from ralnode.api import RefusedError, UnavailableError
from ralnode.api.problems import CLOCK_WRONG, Problem
from ralnode.cli import client, systemd_service
from ralnode.cli.advice import with_sudo
from ralnode.cli.commands import drain
from ralnode.cli.output import show_text
from ralnode.protocol.answers import DrainAnswer
from ralnode_command_mount import command as mount_command


@pytest.mark.parametrize("kind", [str, Text, Group])
def test_a_code_or_link_that_is_wider_than_the_terminal_gets_no_line_break(monkeypatch, capsys, kind):
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    code = "ral1" + "a" * 100
    show_text(kind(f"The new join code: {code}"))
    assert code in capsys.readouterr().out
    show_text(kind("word " * 20))
    assert len(capsys.readouterr().out.splitlines()) == 2


@pytest.mark.parametrize("kind", [str, Text, Group])
@pytest.mark.parametrize("command", [systemd_service.restart_command("ralnode@red"), "ralnode capacity 500GB"])
def test_a_command_gets_no_line_break(monkeypatch, capsys, kind, command):
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    show_text(kind(f"To mend this, you can run: {command}"))
    assert command in capsys.readouterr().out


@pytest.mark.parametrize(
    ("has_unit", "socket", "advice"),
    [
        (True, "system", "sudo systemctl enable --now ralnode"),
        (False, "system", "ralnode run"),
        (True, "own", "ralnode run"),
    ],
)
def test_the_advice_names_systemctl_only_for_an_installed_service(monkeypatch, tmp_path, has_unit, socket, advice):
    unit = tmp_path / "ralnode.service"
    if has_unit:
        unit.touch()
    monkeypatch.setattr(client, "SYSTEM_SOCKET", tmp_path / "system")
    monkeypatch.setattr(systemd_service, "_UNIT_FILES", [unit])
    monkeypatch.setattr(systemd_service, "_SYSTEMD_RUNS", tmp_path / "none")
    with pytest.raises(UnavailableError, match=f"{advice}$"):
        client.NodeClient([tmp_path / socket]).command("status")


@pytest.fixture
def hung_systemctl(monkeypatch, tmp_path):
    systemctl = Mock(side_effect=subprocess.TimeoutExpired("systemctl", 100))
    monkeypatch.setattr(client, "SYSTEM_SOCKET", tmp_path / "system")
    monkeypatch.setattr(systemd_service, "_UNIT_FILES", [tmp_path])
    monkeypatch.setattr(systemd_service, "_SYSTEMD_RUNS", tmp_path)
    monkeypatch.setattr("ralnode.cli.system.run", systemctl)
    return systemctl


def test_the_error_has_its_whole_text_as_a_string_even_if_systemctl_hangs(hung_systemctl):
    with pytest.raises(UnavailableError) as raised:
        client.NodeClient([client.SYSTEM_SOCKET]).command("status")

    text = f"no node is running here (looked at {client.SYSTEM_SOCKET}). See: systemctl status ralnode"
    assert raised.value.args == (text,)
    hung_systemctl.assert_called_once()


def test_an_unfinished_drain_asks_to_leave_the_machine_on():
    answer = DrainAnswer("attic", draining=True, waiting_count=3, waiting_bytes=9_000_000, is_done=False)
    said = drain._format(answer).plain
    assert said == "attic is being drained: 9.0 MB are still to be copied. Leave it on until then"


def test_a_user_who_may_not_open_the_socket_is_told_to_try_sudo(monkeypatch, tmp_path):
    monkeypatch.setattr(client, "Connection", Mock(side_effect=PermissionError))
    with pytest.raises(RefusedError, match="try sudo, or join the group that owns the socket"):
        client.NodeClient([tmp_path / "ralnode.sock"]).command("status")


def test_a_mount_that_waits_for_the_service_does_not_run_systemctl(hung_systemctl, monkeypatch):
    monkeypatch.setattr(mount_command, "time", Mock(sleep=Mock(side_effect=InterruptedError)))
    with pytest.raises(InterruptedError):
        mount_command._wait_for_node(client.NodeClient([client.SYSTEM_SOCKET]))
    hung_systemctl.assert_not_called()


def test_a_mount_that_reconnects_does_not_run_systemctl(hung_systemctl, monkeypatch):
    run_mount = Mock()
    with monkeypatch.context() as first_attempt:
        first_attempt.setattr(client.NodeClient, "post", lambda *_: {"version": 1})
        first_attempt.setattr(client.NodeClient, "socket_path", lambda _: client.SYSTEM_SOCKET)
        first_attempt.setattr(mount_command, "rclone_remains", Mock())
        first_attempt.setattr(mount_command, "run_mount", run_mount)
        first_attempt.setattr(mount_command, "device", Mock())
        first_attempt.setattr(mount_command, "_local_client", lambda _ctx: client.NodeClient([client.SYSTEM_SOCKET]))
        first_attempt.setattr(mount_command, "global_options", lambda _ctx: Mock(debug=False))
        mount_command._mount(Mock(), Mock(), for_backup=True)
    _options, find_socket, _on_ready = run_mount.call_args.args
    with pytest.raises(UnavailableError, match=r"See: systemctl status ralnode$"):
        find_socket()
    hung_systemctl.assert_not_called()


def test_every_advice_to_read_the_journal_has_sudo():
    """Without sudo, journalctl shows an ordinary user no entries of a service."""
    root = Path(__file__).parents[2]
    sources = [*root.glob("ralnode/**/*.py"), *root.glob("plugins/**/*.py")]
    assert sources
    assert [source for source in sources if re.search(r"(?<!sudo )journalctl -", source.read_text())] == []


@pytest.mark.parametrize(
    "typed",
    [
        "Raise it (sudo ralnode capacity), or run `sudo ralnode capacity 390MB --node garage`.",
        "take 2 MB: sudo ralnode du lists them, sudo ralnode rm --uploads ends them.",
        "  sudo ralnode set photos --keep 30d",
        "run sudo ralnode doctor again",
        "To bring it back: sudo ralnode undelete 'notes (ralnode status).txt'",
        """To bring it back: sudo ralnode undelete 'Anna'"'"' (ralnode ls)'""",
        "ralnode is installed; upgrade ralnode there. Start one: ralnode run. See: ralnode manual install",
        "docker compose run --rm ralnode join",
    ],
)
def test_advice_has_sudo_only_for_an_owner_who_has_used_it(monkeypatch, typed):
    bare = typed.replace("sudo ", "")
    monkeypatch.delenv("SUDO_USER", raising=False)
    assert with_sudo(bare) == bare
    monkeypatch.setenv("SUDO_USER", "owner")
    assert with_sudo(bare) == with_sudo(typed) == typed


def test_the_remedy_for_a_wrong_clock_gets_sudo_too(monkeypatch):
    monkeypatch.setenv("SUDO_USER", "owner")
    assert with_sudo(Problem(CLOCK_WRONG).advice).endswith(": sudo timedatectl set-ntp true")


def test_a_name_on_the_command_line_is_no_advice(monkeypatch):
    monkeypatch.setenv("SUDO_USER", "owner")
    monkeypatch.setattr(sys, "argv", ["ralnode", "get", "notes (ralnode status).txt"])
    error = "there is no notes (ralnode status).txt. See: "
    assert with_sudo(error + "ralnode ls") == error + "sudo ralnode ls"


@pytest.mark.slow
def test_the_hints_of_commands_and_errors_get_sudo_but_json_and_names_do_not(new_node, cli):
    node, name = new_node("--name", "nas"), "notes (ralnode status).txt"
    (cli.home / name).write_text("text")

    cli.env["SUDO_USER"] = "owner"

    def sudo(*words):
        return cli("--socket", node.socket, *words)

    assert sudo("add", cli.home / name).code == 0
    assert name in sudo("ls").out
    assert "To add a machine: sudo ralnode invite" in sudo("status").out
    assert "sudo ralnode invite" not in sudo("status", "--json").out
    assert f"sudo ralnode undelete '{name}'" in sudo("rm", name, "--yes").out
    assert "`sudo ralnode ls`" in sudo("cat", name).err
    assert "sudo" not in json.loads(sudo("--json", "cat", name).err)["error"]


def bare_hints(node):
    """Yield the lines of a function's strings that suggest a command, outside of `with_sudo`, errors and docstrings."""
    is_docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    is_typed = isinstance(node, ast.Call) and getattr(node.func, "id", "") == "with_sudo"
    if is_docstring or is_typed or isinstance(node, ast.Raise | ast.arguments):
        return
    if isinstance(node, ast.Constant) and re.search(r"([`(]|: )ralnode (?!run|manual)[a-z]", str(node.value)):
        yield node.lineno
    for child in ast.iter_child_nodes(node):
        yield from bare_hints(child)


def test_every_hint_of_a_core_command_goes_through_with_sudo():
    folder = Path(client.__file__).parent
    found = [
        f"{file.name}:{line}"
        for file in (*folder.glob("commands/*.py"), *folder.glob("render/*.py"))
        for function in ast.parse(file.read_text()).body
        if isinstance(function, ast.FunctionDef)
        for line in bare_hints(function)
    ]
    assert not found
