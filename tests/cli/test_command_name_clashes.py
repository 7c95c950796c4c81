"""A command that a plugin could add to a release keeps its word when ralnode gets a command of that name."""

import sys

import pytest

from ralnode.cli.main import main

PLUGIN = """
import typer
from ralnode.api import hookimpl

@hookimpl
def register_commands(app):
    for word in ("key", "du", "find", "offsite", "notify", "status", "manual"):
        app.command(word, help="Of the plugin.")(lambda: print("theirs"))
    group = typer.Typer(help="Of the plugin.")
    group.command("up")(lambda: print("theirs"))
    app.add_typer(group, name="link")
"""


@pytest.fixture(autouse=True)
def plugin(monkeypatch, tmp_path):
    folder = tmp_path / "plugins"
    folder.mkdir(mode=0o755)
    (folder / "ralnode_old_words.py").write_text(PLUGIN)
    (folder / "ralnode_old_words.py").chmod(0o644)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("RALNODE_PLUGINS_DIR", str(folder))
    monkeypatch.delenv("RALNODE_PLUGINS", raising=False)
    monkeypatch.setenv("RALNODE_SOCKET", str(tmp_path / "no-node.sock"))
    monkeypatch.setattr(sys, "path", [*sys.path])
    yield
    for module in (
        "ralnode_old_words",
        "ralnode_address_dropin",
        "ralnode_https",
        "ralnode_manual",
        "ralnode_smart_dropin",
        "ralnode_unstored",
    ):
        sys.modules.pop(module, None)


@pytest.mark.parametrize(
    "line",
    [
        "key",
        "du",
        "find",
        pytest.param("offsite", marks=pytest.mark.needs_plugin("offsite")),
        "notify",
        "link up",
        "manual",
    ],
)
def test_the_plugin_keeps_a_name_that_was_free_in_the_releases(line, capsys):
    assert main(line.split()) == 0
    assert capsys.readouterr() == ("theirs\n", "")


def test_the_help_lists_what_runs_and_names_the_way_to_the_built_in_command(capsys, monkeypatch):
    assert main(["--help"]) == 0
    out, err = capsys.readouterr()
    assert out.count("Of the plugin.") == 7
    assert "RALNODE_PLUGINS= ralnode du" in err
    assert "'status': there is a built-in one" in err
    monkeypatch.setenv("RALNODE_PLUGINS", "")
    assert main(["du", "--help"]) == 0
    assert "which folders take the space" in capsys.readouterr().out


@pytest.mark.parametrize("word", ["status", "set"])
def test_other_commands_stay_built_in(word, capsys):
    assert main([word, "--help"]) == 0
    out, err = capsys.readouterr()
    assert "Example" in out
    assert err == ""


@pytest.mark.parametrize("word", ["address", "https", "manual", "smart", "unstored"])
def test_a_declared_command_keeps_a_name_that_was_free_in_release_0_3(word, tmp_path, capsys):
    module, folder = f"ralnode_{word}", tmp_path / "plugins"
    (folder / "theirs-1.dist-info").mkdir(mode=0o755)
    files = {
        "theirs-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: theirs\nVersion: 1\n",
        "theirs-1.dist-info/entry_points.txt": f"[ralnode.commands]\n{word} = {module}:COMMAND\n",
        f"{module}.py": "from ralnode.cliapi import CommandPlugin\n"
        f"COMMAND = CommandPlugin('Of the plugin.', '{module}:run')\ndef run(): print('theirs')\n",
    }
    for name, text in files.items():
        (folder / name).write_text(text)
        (folder / name).chmod(0o644)
    assert main([word]) == 0
    assert capsys.readouterr().out == "theirs\n"
