"""What a command tells people to type or paste must work when they do so."""

import re
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from rich.console import Group
from rich.text import Text

from ralnode.api import UnavailableError
from ralnode.cli import client, systemd_service
from ralnode.cli.output import show_text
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


def test_a_mount_that_waits_for_the_service_does_not_run_systemctl(hung_systemctl, monkeypatch):
    monkeypatch.setattr(mount_command, "time", Mock(sleep=Mock(side_effect=InterruptedError)))
    with pytest.raises(InterruptedError):
        mount_command._wait_for_node(client.NodeClient([client.SYSTEM_SOCKET]))
    hung_systemctl.assert_not_called()


def test_a_mount_that_reconnects_does_not_run_systemctl(hung_systemctl, monkeypatch):
    monkeypatch.setattr(mount_command, "_reason_against_node", lambda _client: "")
    monkeypatch.setattr(mount_command, "rclone_session", Mock())
    monkeypatch.setattr(mount_command, "run_mount", lambda _options, find_socket, _on_ready: find_socket())
    with pytest.raises(UnavailableError, match=r"See: systemctl status ralnode$"):
        mount_command._mount(client.NodeClient([client.SYSTEM_SOCKET]), Mock(), Mock())
    hung_systemctl.assert_not_called()


def test_every_advice_to_read_the_journal_has_sudo():
    """Without sudo, journalctl shows an ordinary user no entries of a service."""
    root = Path(__file__).parents[2]
    sources = [*root.glob("ralnode/**/*.py"), *root.glob("plugins/**/*.py")]
    assert sources
    assert [source for source in sources if re.search(r"(?<!sudo )journalctl -", source.read_text())] == []
