"""What `ralnode ls` says on a node that has no names."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
import typer
from typer.testing import CliRunner

from ralnode.api import Health
from ralnode.cli.commands import ls
from ralnode.compat.cli import output
from ralnode.node.commands.answers import EntriesAnswer

WAITING = "Waiting for the list of files from attic."


@pytest.mark.parametrize(
    ("health", "sentence", "said"),
    [
        (Health.CHECKING, WAITING, WAITING),
        (Health.HEALTHY, "No files yet.", "nothing yet; add something with: ralnode add PATH"),
    ],
)
def test_a_node_that_waits_for_the_names_does_not_call_the_pool_empty(
    monkeypatch: pytest.MonkeyPatch, health: Health, sentence: str, said: str
) -> None:
    answers = {"entries": EntriesAnswer(()), "status": SimpleNamespace(health=health, sentence=sentence)}
    client = SimpleNamespace(ask=lambda _kind, name, _params=None: answers[name])
    for module in (ls, output):
        monkeypatch.setattr(module, "node_client", lambda _ctx: client)
    app = typer.Typer()
    app.command()(ls.command)
    assert CliRunner().invoke(app, [], catch_exceptions=False).output.strip() == said
