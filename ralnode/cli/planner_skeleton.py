"""Implements `ralnode plugins new planner NAME`, which writes a working planner plugin and its test from two templates,
as a starting point for a plugin author. commands/plugins.py calls it.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import typer

from ralnode.api import RefusedError, UsageError
from ralnode.api.files import atomic_write
from ralnode.cli.ownership import owned_by_caller
from ralnode.cli.plugin_commands import warn
from ralnode.core.plugins.directories import unsafe

_PLANNER: Final = '''"""Planner `{name}`: every node keeps everything, as far as it has room."""

from dataclasses import dataclass

import numpy as np

from ralnode.api import Plan, Provider, hookimpl
from ralnode.api.planning import my_room_bytes


@dataclass(frozen=True)
class Options:
    """The settings under [planner.{name}]."""

    share: float = 1.0
    """How much of this node's room to use, 0 to 1."""


class {title}:
    name, version = "{name}", 1

    def __init__(self, options):
        self.options = options

    def plan(self, view):
        fits = np.cumsum(view.blocks.sizes, dtype=np.uint64) <= int(my_room_bytes(view) * self.options.share)
        return Plan(mine=fits * np.uint8(255))  # 0: not here; 1, 2, ...: the first, second copy; 255: one of them


@hookimpl
def provide_planner():
    return Provider("{name}", lambda context, options: {title}(options), Options, "keeps as much as fits")
'''

_TEST: Final = """from ralnode.testing.planner_contract import PlannerContract
from ralnode_{name} import Options, {title}


class Test{title}(PlannerContract):
    never_exceeds_copies = False  # it keeps more than is asked for

    def build(self):
        return {title}(Options())
"""


def write_planner(words: Sequence[str], folder: Path) -> None:
    """Write the planner that the words `new planner NAME` ask for, and print the paths. Raise RefusedError if a file
    exists.
    """
    if list(words[:-1]) != ["new", "planner"]:
        raise UsageError(f"cannot understand {' '.join(words)!r}; there is: ralnode plugins new planner NAME")
    name = words[-1]
    if not re.fullmatch(r"[a-z][a-z0-9_]{0,39}", name):
        raise UsageError(f"{name!r} is no name for a planner: use small letters, digits and _, a letter first")
    texts = {folder / f"ralnode_{name}.py": _PLANNER, folder / f"test_ralnode_{name}.py": _TEST}
    if taken := next(filter(Path.exists, texts), None):
        raise RefusedError(f"{taken} is there already; nothing was written. Choose another name, or --into FOLDER")
    title = "".join(word.capitalize() for word in name.split("_")) + "Planner"
    for each in (*reversed(folder.parents), folder):
        if not each.is_dir():
            with owned_by_caller(each):
                each.mkdir(mode=0o755)
    for path, text in texts.items():
        with owned_by_caller(path):
            atomic_write(path, text.format(name=name, title=title).encode(), 0o644, may_replace=False)
        typer.echo(path)
    typer.echo(f"try it:  ralnode run --plugins-dir {folder} --planner {name}")
    is_own_folder = folder.stat().st_uid == os.geteuid()  # under sudo, the check would judge for the wrong user
    problem = unsafe(folder)
    if problem and is_own_folder:
        warn(f"a node would refuse this folder: {problem}")
