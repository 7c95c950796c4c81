"""Paths in flags that would be misread."""

import pytest
import typer

from ralnode.cli.commands import run


@pytest.mark.parametrize("flag", ["--sources", "--data", "--plugins-dir"])
@pytest.mark.parametrize(("text", "message"), [("", "it is empty"), ("~Pictures", "~/Pictures")])
def test_run_refuses_a_path_that_names_no_folder(flag: str, text: str, message: str) -> None:
    app = typer.Typer()
    app.command()(run.command)
    with pytest.raises(typer.BadParameter, match=message):
        typer.main.get_command(app).make_context("run", [flag, text])
