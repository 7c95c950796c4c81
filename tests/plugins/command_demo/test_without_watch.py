"""The demo needs the watch plugin, and refuses to start without it."""

import pytest
import typer
from typer.testing import CliRunner

from ralnode.api import UnavailableError
from ralnode_command_demo import command


def test_without_the_watch_plugin_the_demo_names_it_and_starts_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(command, "entry_points", lambda **_: ())
    app = typer.Typer()
    app.command()(command.command)
    with pytest.raises(UnavailableError, match="the plugin watch, which is missing"):
        CliRunner().invoke(app, ["--folder", str(tmp_path)], catch_exceptions=False)
    assert list(tmp_path.iterdir()) == []
