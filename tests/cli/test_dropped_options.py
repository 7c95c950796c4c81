"""An option is obeyed or refused, never dropped."""

import pytest
import typer
from pools.home_nodes import Home

from ralnode.api import UsageError
from ralnode.cli.arguments import split_line
from ralnode.cli.assembly import COMPLETION_VARIABLE, build
from ralnode.cli.command_table import CORE_COMMANDS
from ralnode.cli.main import main
from ralnode.cli.option_checks import refuse_repeated
from ralnode.cli.plugin_commands import builtin_commands


@pytest.fixture(autouse=True)
def without_a_node(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("RALNODE_SOCKET", str(tmp_path / "none"))


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("key add guest --scope read --folder Videos --days 2", "--days"),
        ("key add guest --scope write --days 90", "--days"),
        ("key add guest --scope read --folder one --folder two", "--folder"),
        ("key list --scope read", "--scope"),
        ("key remove guest --folder one", "--folder"),
        ("--node attic drain --node cellar", "--node"),
        pytest.param("watch add a --to one --to two", "--to", marks=pytest.mark.needs_plugin("watch")),
        ("verify --pause --resume", "--resume"),
        ("verify --resume --limit 1MB", "--limit"),
        ("drain --undo --state", "--state"),
        ("plugins --plugins-dir . --node attic", "--node"),
        pytest.param("backup --data . --node attic", "--node", marks=pytest.mark.needs_plugin("backup")),
        pytest.param(
            "install --dry-run --root . --config other.toml", "--config", marks=pytest.mark.needs_plugin("install")
        ),
        pytest.param("uninstall --dry-run --root . --node attic", "--node", marks=pytest.mark.needs_plugin("install")),
        pytest.param(
            "uninstall --dry-run --root . --confirm attic", "--confirm", marks=pytest.mark.needs_plugin("install")
        ),
        *(
            (f"{words} --node attic", "--node")
            for words in ("version", "cid .", "rebuild-index", "join code", "sources generate", "demo --size x")
        ),
    ],
)
def test_an_option_that_would_have_no_effect_is_refused_by_name(line, named, capsys):
    assert main(line.split()) == 64
    assert named in capsys.readouterr().err


@pytest.mark.parametrize(
    "line", ["key add a --scope view --scope add --days 2", "ls --json --json", "get a -o one -o one", "get -- -o"]
)
def test_lists_and_equal_values_may_be_repeated(line):
    assert main(line.split()) == 69  # no node runs


@pytest.mark.slow
def test_no_option_of_any_command_drops_the_first_of_two_values_without_a_word(monkeypatch, capsys):
    def single_options(command, words):
        for each in command.params:
            if each.param_type_name == "option" and not (each.is_flag or each.multiple):
                yield words, each
        for name, subcommand in getattr(command, "commands", {}).items():
            yield from single_options(subcommand, [*words, name])

    monkeypatch.setenv(COMPLETION_VARIABLE, "all commands")
    program = typer.main.get_command(build(split_line([])))
    options = list(single_options(program, []))
    assert {*CORE_COMMANDS, *(name for name in builtin_commands() if "." not in name)} <= program.commands.keys()
    assert sum(words[0] in CORE_COMMANDS for words, _ in options if words) > 40  # bundled plugins may be absent
    for words, option in options:
        flag = option.opts[0]
        try:
            refuse_repeated(program, [*words, flag, *["1"] * option.nargs, flag, *["2"] * option.nargs])
        except UsageError as error:
            assert flag in str(error) and words != ["run"]
        else:
            assert f"{flag} was given several values; the last one counts" in capsys.readouterr().err


def test_a_script_may_override_its_own_default(capsys):
    assert main(["du", "--depth", "1", "--depth", "2"]) == 69  # no node runs
    assert "--depth was given several values" in capsys.readouterr().err


def test_the_unit_of_a_mount_names_the_same_node(tmp_path, capsys):
    assert main(["mount", "pool", "--unit", "--node", "attic", "--socket", "s", "--config", "c"]) == 0
    assert f"--node attic --socket {tmp_path}/s --config {tmp_path}/c\n" in capsys.readouterr().out


@pytest.mark.slow
async def test_the_node_refuses_an_expiry_for_a_key_that_cannot_expire(tmp_path):
    async with Home(tmp_path).node("pi", "100 MB") as node:
        params = {"action": "add", "name": "guest", "scopes": ["read"]}
        with pytest.raises(UsageError, match="expire"):
            await node.api.command("token", {**params, "days": 2})
        assert not node.program_keys.all()
        await node.api.command("token", {**params, "days": 90})  # earlier releases always send their default
        assert list(node.program_keys.all()) == ["guest"]
