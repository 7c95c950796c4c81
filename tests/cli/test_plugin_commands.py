"""Command plugins are listed without being imported, and a broken one fails only its own command."""

import subprocess
import sys

import pytest

from ralnode.cli.main import main
from ralnode.cli.plugin_commands import builtin_commands

pytestmark = pytest.mark.executable

LINES = {
    "ralnode_command_demo": ["demo", "--help"],
    "ralnode_command_mount": ["mount", "--help"],
    "ralnode_command_simulate": ["plan", "simulate", "--help"],
    "ralnode_command_kubo": ["import", "--from-kubo", "no-repository"],
    "ralnode_service_lists": ["sources", "--help"],
    "ralnode_service_notify": ["notify", "--help"],
}
MARKS = {"ralnode_command_kubo": pytest.mark.needs_plugin("import")}


@pytest.fixture(autouse=True)
def alone(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("RALNODE_SOCKET", "no-node.sock")


@pytest.mark.parametrize("word", sorted(name for name in builtin_commands() if "." not in name))
def test_a_command_whose_package_or_entry_point_is_missing_fails_alone(word, monkeypatch, capsys):
    others = {name: declare for name, declare in builtin_commands().items() if name != word}
    monkeypatch.setitem(sys.modules, builtin_commands()[word]().target.partition(".")[0], None)
    for complaint in ("cannot be loaded: ModuleNotFoundError", f"No such command {word!r}"):
        assert main([word]) != 0
        assert complaint in capsys.readouterr().err
        assert main(["--help"]) == main(["add", "--help"]) == 0
        monkeypatch.setattr("ralnode.cli.plugin_commands.builtin_commands", lambda: others)


@pytest.mark.parametrize("part", ["", ".command"])
@pytest.mark.parametrize("package", [pytest.param(each, marks=MARKS.get(each, ())) for each in LINES])
def test_a_broken_plugin_fails_only_its_own_command(package, part, monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, package + part, None)
    assert main(LINES[package]) != 0
    assert "cannot be loaded: ModuleNotFoundError" in capsys.readouterr().err
    for line in (["--help"], ["plan", "--help"], ["add", "--help"], ["status", "--help"]):
        assert main(line) == 0


def test_the_version_imports_no_plugin(monkeypatch, capsys):
    monkeypatch.setattr("ralnode.cli.plugin_commands.may_have_third_party_plugins", lambda _environ: False)
    monkeypatch.setitem(sys.modules, "ralnode_command_demo", None)
    assert main(["--version"]) == 0
    assert capsys.readouterr().err == ""


@pytest.mark.slow
def test_core_commands_look_for_no_plugin():
    script = (
        "import sys; from ralnode.cli.main import main; main(['status']); main(['plan']); main(['add', 'x', '--wait']);"
        "print([name for name in sys.modules if name.startswith('ralnode_') or name.endswith('plugin_commands')])"
    )
    assert subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout == "[]\n"


@pytest.mark.parametrize(
    ("typed", "offered"), [("dem", "demo"), ("plan sim", "simulate"), ("mount --re", "--read-only")]
)
def test_the_shell_completes_commands_of_plugins(typed, offered, monkeypatch, capsys):
    monkeypatch.setenv("_RALNODE_COMPLETE", "complete_bash")
    monkeypatch.setenv("COMP_WORDS", f"ralnode {typed}")
    monkeypatch.setenv("COMP_CWORD", str(len(typed.split())))
    with pytest.raises(SystemExit):
        main([])
    assert capsys.readouterr().out.split() == [offered]


@pytest.mark.slow
@pytest.mark.release(reason="CI keeps the commands of drop-ins")
def test_an_installed_distribution_adds_commands_but_replaces_none(cli):
    folder = cli.home / "plugins"
    info = folder / "greet-1.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: greet\nVersion: 1\n")
    names = ("greet", "plan.greet", "disk.greet", "demo", "nothing.greet")
    (info / "entry_points.txt").write_text("[ralnode.commands]\n" + "".join(f"{n} = greet:COMMAND\n" for n in names))
    (folder / "greet.py").write_text(
        "from ralnode.cliapi import CommandPlugin\nCOMMAND = CommandPlugin('Say hello.', 'greet:greet')\n"
        "def greet(name: str): print('hello', name)\n"
    )
    cli.env["RALNODE_PLUGINS_DIR"] = str(folder)
    assert cli.ok("greet", "you").out == cli.ok("plan", "greet", "you").out == "hello you\n"
    assert "disk" not in builtin_commands() or cli.ok("disk", "greet", "you").out == "hello you\n"
    listing = cli.ok("--help")
    assert listing.out.count("Say hello.") == 1
    assert "'demo': there is a built-in one" in listing.err
    assert "'nothing greet': it is no new subcommand" in listing.err


def test_without_the_import_plugin_the_kubo_option_names_that_plugin(monkeypatch, capsys):
    others = {name: declare for name, declare in builtin_commands().items() if name != "import"}
    monkeypatch.setattr("ralnode.cli.plugin_commands.builtin_commands", lambda: others)
    assert main(LINES["ralnode_command_kubo"]) != 0
    assert "the plugin import is missing" in capsys.readouterr().err
