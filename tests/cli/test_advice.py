"""What a command tells people to type or paste must work when they do so."""

import sys

import pytest
from rich.console import Group
from rich.text import Text

from ralnode.api import UnavailableError
from ralnode.cli import client, systemd_service
from ralnode.cli.output import show_text


@pytest.mark.parametrize("kind", [str, Text, Group])
def test_a_code_or_link_that_is_wider_than_the_terminal_gets_no_line_break(monkeypatch, capsys, kind):
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    code = "ral1" + "a" * 100
    show_text(kind(f"The new join code: {code}"))
    assert code in capsys.readouterr().out
    show_text(kind("word " * 20))
    assert len(capsys.readouterr().out.splitlines()) == 2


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
