"""`install` ends with a link that signs in to the page, but keeps that link out of logs."""

import sys
from unittest.mock import Mock

import pytest

from ralnode.api import UnavailableError
from ralnode.internal.system.layout import Layout
from ralnode_install import command, findings
from ralnode_install.plan import Plan

LINK = "http://127.0.0.1:9080/sign-in/link?code=secret"


def answer_of_page(_answer, _command, params):
    return Mock(link=LINK if params["action"] == "link" else "", link_seconds=900)


@pytest.mark.parametrize("case", ["terminal", "log", "dry run", "stopped"])
def test_install_prints_a_sign_in_link_only_on_a_terminal(layout, program, monkeypatch, capsys, case):
    monkeypatch.setattr(Layout, "is_running_system", True)
    monkeypatch.setattr(sys.stdout, "isatty", lambda: case != "log")
    ask = Mock(side_effect=UnavailableError("no node") if case == "stopped" else answer_of_page)
    monkeypatch.setattr(findings, "NodeClient", lambda _sockets: Mock(ask=ask))
    results = {
        "this_program": program, "global_options": Mock(json=False), "_plan_moves": Plan(), "check": None,
        "install_steps": [], "refuse_given": None, "refuse_without_root": None, "next_step": "",
    }  # fmt: skip
    for name, result in results.items():
        monkeypatch.setattr(command, name, Mock(return_value=result))
    command.command(Mock(), now=True, dry_run=case == "dry run", root=layout.root)
    printed = capsys.readouterr().out
    assert (LINK in printed) == (case == "terminal")
    assert ("sudo ralnode login-link" in printed) == (case == "log")
