"""`ralnode`: takes the command line apart, builds just the part of the app that it asks for, turns errors into one line.

The typer app is built for each command line: every word is listed, but only the one that was asked for has its
module imported (`ralnode.cli.lazy`). Plugins are looked for only for a word that one may have taken, or for the help.
"""

from __future__ import annotations

import errno
import gc
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import typer

from ralnode.cli.arguments import hoist
from ralnode.cli.assembly import PLUGIN_COMMANDS, build
from ralnode.cli.command_table import RESERVED
from ralnode.cli.lazy import load
from ralnode.cli.option_checks import refuse_repeated

INTERRUPTED: Final = 130
BROKEN_PIPE: Final = 141
"""As shells show a program that SIGPIPE ended."""

ONE_THREAD: Final = ("OPENBLAS_NUM_THREADS", "1")
"""numpy's library for matrices, which we do not use, else begins a thread per core when it is imported: 50 to 100 ms."""
SMALL_PAGES: Final = ("NUMPY_MADVISE_HUGEPAGE", "0")
"""Else numpy asks for pages of 2 MiB, and a large array takes all of its memory when little of it is used."""

YOUNG_OBJECTS_MAX: Final = 50_000
"""Between two collections of garbage. At Python's default, importing sets off a hundred that find nothing."""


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


def entry() -> Any:
    """Run the command line as a process of its own, and end it."""
    line = hoist(sys.argv[1:])
    is_daemon_line = len(sys.argv) == 3 and not line.options and line.rest[0].startswith("--")
    if is_daemon_line and (daemon := load(PLUGIN_COMMANDS, "find_daemon")(line.rest[0].removeprefix("--"))):
        sys.exit(daemon(Path(line.rest[1])))
    gc.set_threshold(YOUNG_OBJECTS_MAX)
    code = main()
    if line.word in RESERVED:  # a plugin's command may leave a file for the collector to close
        gc.freeze()  # or Python takes all modules apart, object by object: a seventh of a short command's time
    sys.exit(code)
