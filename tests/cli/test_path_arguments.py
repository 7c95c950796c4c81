"""Paths in flags that would be misread."""

import pytest
import typer

from ralnode.cli.main import main
from ralnode.cli.path_arguments import file_path, local_path
from ralnode.node import run_command


@pytest.mark.parametrize("flag", ["--sources", "--data", "--plugins-dir"])
@pytest.mark.parametrize(("text", "message"), [("", "path is empty"), ("~Pictures", "~/Pictures")])
def test_run_refuses_a_path_that_names_no_folder(flag: str, text: str, message: str) -> None:
    app = typer.Typer()
    app.command()(run_command.command)
    with pytest.raises(typer.BadParameter, match=message):
        typer.main.get_command(app).make_context("run", [flag, text])


FOLDER_LINES = [
    pytest.param("backup --data", marks=pytest.mark.needs_plugin("backup")),
    pytest.param("restore x --data", marks=pytest.mark.needs_plugin("backup")),
    pytest.param("move-data x", marks=pytest.mark.needs_plugin("install")),
    pytest.param("watch add", marks=pytest.mark.needs_plugin("watch")),
]


@pytest.mark.parametrize(
    "line",
    [
        *FOLDER_LINES,
        "add",
        "add --move",
        "cid",
        "get x -o",
        pytest.param("export x -o", marks=pytest.mark.needs_plugin("import")),
        pytest.param("import", marks=pytest.mark.needs_plugin("import")),
    ],
)
def test_an_empty_path_is_not_the_working_directory(line, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["--socket", "none", *line.split(), ""]) != 0
    assert "path is empty" in capsys.readouterr().err


@pytest.mark.parametrize("line", FOLDER_LINES)
def test_a_missing_slash_after_the_tilde_is_explained(line, tmp_path, capsys):
    assert main(["--socket", str(tmp_path / "none"), *line.split(), "~Pictures"]) != 0
    assert "~/Pictures" in capsys.readouterr().err


def test_a_name_may_begin_with_a_tilde(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", "/home/me")
    (tmp_path / "~draft").mkdir()
    assert local_path("~draft") == tmp_path / "~draft"
    assert [str(file_path(each)) for each in ("~$a.docx", "~root", "~/a")] == ["~$a.docx", "~root", "/home/me/a"]
