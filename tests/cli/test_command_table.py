"""The declarations of commands agree with the code that they name."""

import inspect
from pathlib import Path

import pytest

from ralnode.cli import commands
from ralnode.cli.command_table import CORE_COMMANDS, BuiltinCommand, OptionPlugin
from ralnode.cli.main import main
from ralnode.cli.plugin_commands import builtin_commands, load_target

DECLARED = CORE_COMMANDS | {name: declare() for name, declare in builtin_commands().items()}


@pytest.mark.parametrize("only", ["", "storage_sqlite"])
@pytest.mark.parametrize("name", [name for name, each in DECLARED.items() if not isinstance(each, OptionPlugin)])
def test_each_command_is_listed_and_has_its_summary_once_and_an_example(name, only, capsys, monkeypatch, tmp_path):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("RALNODE_PLUGINS", only)
    words, command = name.split("."), DECLARED[name]
    assert main([*words[:-1], "--help"]) == 0
    assert f"\n  {words[-1]} " in capsys.readouterr().out
    assert main([*words, "--help"]) == 0
    out, line = " ".join(capsys.readouterr().out.split()), " ".join(["ralnode", *words])
    assert f"Usage: {line}" in out
    assert out.partition("Options:")[0].count(command.summary) == 1
    assert line in out.split("Example", 1)[1]
    if not isinstance(command, BuiltinCommand):
        target = load_target(name, command)
        documented = target if inspect.isfunction(target) else target.registered_callback.callback
        assert inspect.getdoc(documented).splitlines()[0] == command.summary


def test_each_module_of_a_command_is_declared():
    modules = {f"{commands.__name__}.{path.stem}" for path in Path(commands.__file__).parent.glob("[a-z]*.py")}
    assert modules <= {command.target.partition(":")[0] for command in CORE_COMMANDS.values()}
