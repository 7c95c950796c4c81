"""Holds the adapter through which a node serves scripts that were written for the first release.

node/assembly.py gives every node one as `node.compat`, and control/commands/registry.py calls it to translate requests
and answers. Importing this module also declares that release's control commands.
"""

from __future__ import annotations

from typing import Protocol

from ralnode.compat.node import answers, commands, metrics, requests, roots  # noqa: F401 - metrics declares a command
from ralnode.compat.node.census_taker import CensusTaker
from ralnode.control.access import ControlAccess
from ralnode.core.loop.tasks import Tasks


class ControlAdapter:
    """One node's translation of old requests and answers, and the caches that the translation keeps between requests.
    The caches stay empty until a script asks for figures of the first release.
    """

    translate_request = staticmethod(requests.translate_request)
    run_with_old_keys = staticmethod(answers.run_with_old_keys)

    def __init__(self) -> None:
        self.census = CensusTaker()
        self.folder_roots: dict[str, roots.FolderRoot] = {}
        self.leftovers = commands.Leftovers()


class CompatAccess(ControlAccess, Protocol):
    """A node as this package's handlers see it: the parts that any control command may use, and the adapter's caches."""

    compat: ControlAdapter
    tasks: Tasks
