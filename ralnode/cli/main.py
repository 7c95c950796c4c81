"""`ralnode`: takes the command line apart, builds just the part of the app that it asks for, turns errors into one line.

The typer app is built for each command line: every word is listed, but only the one that was asked for has its
module imported (`ralnode.cli.lazy`). Plugins are looked for only for a word that one may have taken, or for the help.
"""

from __future__ import annotations

import errno
import gc
import inspect
import os
import sys
from collections.abc import Callable, Sequence
from copy import copy
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from typer.core import TyperCommand

from ralnode.cli.arguments import Globals, Line, hoist
from ralnode.cli.command_table import BY_NAME, CLI_COMMANDS, FORMER_NAMES, RESERVED, CliCommand
from ralnode.cli.lazy import load
from ralnode.cli.option_checks import refuse_repeated
from ralnode.cliapi import CommandPlugin

COMPLETION_VARIABLE: Final = "_RALNODE_COMPLETE"
PLUGIN_COMMANDS: Final = "ralnode.cli.plugin_commands"
READER_FLAG: Final = "--watch-reader"
"""For ralnode-reader.service, followed by the folder with the grants."""
INTERRUPTED: Final = 130
BROKEN_PIPE: Final = 141
"""As shells show a program that SIGPIPE ended."""

ONE_THREAD: Final = ("OPENBLAS_NUM_THREADS", "1")
"""numpy's library for matrices, which we do not use, else begins a thread per core when it is imported: 50 to 100 ms."""
SMALL_PAGES: Final = ("NUMPY_MADVISE_HUGEPAGE", "0")
"""Else numpy asks for pages of 2 MiB, and a large array takes all of its memory when little of it is used."""

YOUNG_OBJECTS_MAX: Final = 50_000
"""Between two collections of garbage. At Python's default, importing sets off a hundred that find nothing."""

EVERYWHERE: Final = (
    "All commands take --json, --node NAME, --socket PATH, --config FILE and --debug (see ralnode --help)."
)
EPILOG: Final = "To try it out: ralnode demo. To start for real: ralnode run, then ralnode add FILE."


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs one command line; returns the exit code. Never raises for anything a user can cause."""
    os.environ.setdefault(*ONE_THREAD)
    os.environ.setdefault(*SMALL_PAGES)
    line = hoist(sys.argv[1:] if arguments is None else arguments)
    try:
        command, words = typer.main.get_command(build(line)), [*line.options, *line.rest]
        refuse_repeated(command, words)
        result = command(args=words, prog_name="ralnode", standalone_mode=False)
        sys.stdout.flush()
        return result if isinstance(result, int) else 0
    except (KeyboardInterrupt, typer.Abort):
        return INTERRUPTED
    except BrokenPipeError:
        return _reader_is_gone()
    except SystemExit as end:  # typer makes one of a broken pipe; commands of plugins may end so
        if isinstance(end.__context__, OSError) and end.__context__.errno == errno.EPIPE:
            return _reader_is_gone()
        raise
    except Exception as error:
        return int(load("ralnode.cli.failure", "report")(error, line))


def _reader_is_gone() -> int:
    """The reader has closed the pipe (`ralnode ls | head`). Python must not complain about it at exit."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    return BROKEN_PIPE


def build(line: Line) -> typer.Typer:
    """The app for one command line. All modules are imported only for shell completion."""
    app = typer.Typer(
        name="ralnode",
        rich_markup_mode="rich" if sys.stdout.isatty() else None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["--help", "-h"]},
        epilog=EPILOG,
    )
    app.callback(invoke_without_command=True)(root)
    everything = COMPLETION_VARIABLE in os.environ
    may_be_taken = not everything and line.word is not None and line.word not in RESERVED
    if may_be_taken and load(PLUGIN_COMMANDS, "add_in_place_of_built_in")(app, line.word):
        return app
    targets = {name: _load_core(word) for name, word in BY_NAME.items() if everything or name == line.word}
    listed = [(word.name, word.summary, word.panel) for word in CLI_COMMANDS]
    declared: dict[str, CommandPlugin] = {}
    offered = typer.Typer()
    if everything or _needs_plugins(line, targets.get(line.word or "")):
        declared, offered = load(PLUGIN_COMMANDS, "find_commands")(None if everything else line.word)
    for name, command in declared.items():
        words = tuple(name.split("."))
        is_asked = words[0] == line.word and all(each in line.rest for each in words)
        target = _load_plugin(name, command, is_asked=is_asked) if everything or is_asked else None
        if len(words) == 1:
            position = next((at for at, each in enumerate(listed) if each[0] == command.before), len(listed))
            listed.insert(position, (name, command.summary, command.panel))
            targets[name] = target
        elif words[0] in targets or words[0] not in BY_NAME:
            _add_subcommand(targets.get(words[0]), words, command.summary, target)
    theirs = {each.name for each in offered.registered_commands} | {each.name for each in offered.registered_groups}
    for name, summary, panel in listed:
        if name not in theirs:
            _add(app, name, summary, panel, targets.get(name))
    for name in FORMER_NAMES.keys() & targets.keys():
        app.command(name, cls=_Command, help=unwrapped(targets[name]), epilog=EVERYWHERE, hidden=True)(targets[name])
    if everything or line.word == "leftovers":
        app.command("leftovers", hidden=True)(load("ralnode.compat.cli.commands", "leftovers"))
    app.registered_commands += offered.registered_commands
    app.registered_groups += offered.registered_groups
    return app


def _load_core(word: CliCommand) -> Any:
    """Import a core command's function or group. A group is copied, since plugins may add to it."""
    module = load(word.module)
    if not hasattr(module, "app"):
        return module.command
    group = copy(module.app)
    group.registered_commands = list(group.registered_commands)
    return group


def _needs_plugins(line: Line, core: Any) -> bool:
    """Tell whether the line runs or lists a command that the core lacks; `core` is the core's code for its word."""
    if not isinstance(core, typer.Typer):
        return core is None
    following = line.rest[1] if len(line.rest) > 1 else "-"
    if following.startswith("-"):
        return "--help" in line.rest or "-h" in line.rest
    return all(each.name != following for each in core.registered_commands)


def _load_plugin(name: str, command: CommandPlugin, *, is_asked: bool) -> Any:
    """Import a plugin's command. A broken one fails its own command lines, but not the completion of others."""
    try:
        return load(PLUGIN_COMMANDS, "load_target")(name, command)
    except Exception as error:
        if is_asked:
            raise
        load(PLUGIN_COMMANDS, "warn")(str(error))
        return None


def _add_subcommand(group: Any, words: Sequence[str], summary: str, target: Any) -> None:
    is_core_group = words[0] in BY_NAME and isinstance(group, typer.Typer)
    if is_core_group and len(words) == 2 and all(each.name != words[1] for each in group.registered_commands):
        group.command(words[1], help=None if target else summary)(target or _not_loaded)
    else:
        load(PLUGIN_COMMANDS, "warn")(
            f"ignored a plugin's command {' '.join(words)!r}: it is no new subcommand of a core group such as `plan`"
        )


class _Command(TyperCommand):
    """Leaves hidden arguments, which have an empty metavar, out of the usage line."""

    def collect_usage_pieces(self, ctx: Any) -> list[str]:
        return [piece for piece in super().collect_usage_pieces(ctx) if piece.strip("[].")]


def _add(app: typer.Typer, name: str, summary: str, panel: str, target: Any) -> None:
    """Register a command's function or group; without either, a placeholder that is only listed."""
    if target is None:
        app.command(name, help=summary, rich_help_panel=panel)(_not_loaded)
    elif isinstance(target, typer.Typer):
        overview = target.registered_callback.callback if target.registered_callback else None
        text = unwrapped(overview) if overview else summary
        app.add_typer(target, name=name, help=text, epilog=EVERYWHERE, rich_help_panel=panel)
    else:
        app.command(name, cls=_Command, help=unwrapped(target), epilog=EVERYWHERE, rich_help_panel=panel)(target)


def unwrapped(documented: Callable[..., Any]) -> str:
    """Its docstring with each paragraph in one line, for typer to wrap to the terminal; those that begin with \\b stay."""
    paragraphs = (inspect.getdoc(documented) or "").split("\n\n")
    return "\n\n".join(part if part.startswith("\b") else " ".join(part.split("\n")) for part in paragraphs)


def _not_loaded() -> None:
    raise AssertionError("the command line was taken apart wrongly: this word was only to be listed")


def _show_version(wanted: bool) -> None:
    if wanted:
        typer.echo(load("ralnode.cli.versions", "headline")())
        raise typer.Exit


def root(
    ctx: typer.Context,
    *,
    json: Annotated[bool, typer.Option("--json", help="Print JSON, for scripts.")] = False,
    node: Annotated[
        str | None, typer.Option(metavar="NAME", help="Run the command on this machine of the pool.")
    ] = None,
    debug: Annotated[bool, typer.Option("--debug", help="Show tracebacks.")] = False,
    socket: Annotated[Path | None, typer.Option(help="The running node's socket.", envvar="RALNODE_SOCKET")] = None,
    config: Annotated[Path | None, typer.Option(help="Configuration file.", envvar="RALNODE_CONFIG")] = None,
    version: Annotated[
        bool, typer.Option("--version", help="Print the version.", callback=_show_version, is_eager=True)
    ] = False,
) -> None:
    """Pool the spare disk space of the machines on your LAN. Files are kept in copies on several of them."""
    ctx.obj = Globals(json=json, node=node, debug=debug, socket=socket, config=config)
    if ctx.invoked_subcommand is None:
        typer.echo(ctx.get_help())


def entry() -> Any:
    """Run the command line as a process of its own, and end it."""
    if sys.argv[1:2] == [READER_FLAG] and len(sys.argv) == 3:  # it runs as root, so no plugin may take its place
        sys.exit(load("ralnode_watch.reader.server", "main")(Path(sys.argv[2])))
    gc.set_threshold(YOUNG_OBJECTS_MAX)
    code = main()
    if hoist(sys.argv[1:]).word in RESERVED:  # a plugin's command may leave a file for the collector to close
        gc.freeze()  # or Python takes all modules apart, object by object: a seventh of a short command's time
    sys.exit(code)
