"""`ralnode run` prints the secrets that let somebody in only to a terminal."""

import json
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from ralnode.control.commands.registry import run
from ralnode.node import run_command

pytestmark = pytest.mark.slow


async def test_the_greeting_has_secrets_only_in_a_terminal_and_no_link_once_there_is_a_password(
    start_pool, monkeypatch, capsys
):
    (node,) = await start_pool("nas")
    monkeypatch.setattr(run_command, "global_options", lambda _context: SimpleNamespace(json=True))

    async def printed_secrets(*, is_terminal):
        monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
        await run_command._greet(None, node, Path("socket"), founded=True)
        greeting = json.loads(capsys.readouterr().out)
        return [name for name in ("join_code", "login_link") if greeting[name]]

    assert await printed_secrets(is_terminal=False) == []
    assert await printed_secrets(is_terminal=True) == ["join_code", "login_link"]
    await run(node, "page", {"action": "password", "role": "admin", "password": "a long enough password"})
    assert await printed_secrets(is_terminal=True) == ["join_code"]
