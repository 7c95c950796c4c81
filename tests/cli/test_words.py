"""The declarations of commands agree with the code that they name."""

from pathlib import Path

import pytest

from ralnode.cli import commands
from ralnode.cli.command_table import CORE_COMMANDS
from ralnode.cli.main import main
from ralnode.cli.plugin_commands import builtin_commands

DECLARED = CORE_COMMANDS | {name: declare() for name, declare in builtin_commands().items() if "." not in name}


@pytest.mark.parametrize("word", DECLARED)
def test_the_help_of_each_command_has_its_summary_once_and_an_example(word, capsys, monkeypatch):
    monkeypatch.setenv("RALNODE_PLUGINS", "")
    assert main([word, "--help"]) == 0
    out = " ".join(capsys.readouterr().out.split())
    assert f"Usage: ralnode {word}" in out
    assert out.partition("Options:")[0].count(DECLARED[word].summary) == 1
    assert f"ralnode {word}" in out.split("Example", 1)[1]


def test_each_module_of_a_command_is_declared():
    modules = {f"{commands.__name__}.{path.stem}" for path in Path(commands.__file__).parent.glob("[a-z]*.py")}
    assert modules <= {command.target.partition(":")[0] for command in CORE_COMMANDS.values()}
