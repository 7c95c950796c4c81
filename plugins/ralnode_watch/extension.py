"""This module connects watching to the node, which loads it through the entry point group `ralnode.extensions`. It
starts and stops the watchers (registry.py), and offers their routes, commands and problems.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from starlette.routing import Route

from ralnode.api import NodeCommand
from ralnode.api.problems import Problem
from ralnode.internal.extension import NodeAccess, NodeExtension
from ralnode_watch.left_out_handler import LeftOutParams, left_out
from ralnode_watch.model import FolderState
from ralnode_watch.originals import OriginalsParams, watched_originals
from ralnode_watch.problems import problems_of
from ralnode_watch.registry import FolderRegistry
from ralnode_watch.routes import folder_routes

if TYPE_CHECKING:
    from ralnode_watch.folder import FolderWatcher


class WatchExtension(NodeExtension):
    """The watch plugin's part of a running node."""

    commands = (
        NodeCommand("left_out", left_out, LeftOutParams, from_peer=True, from_page=True),
        NodeCommand("watched_originals", watched_originals, OriginalsParams, from_peer=True, from_page=True),
    )

    def __init__(self, node: NodeAccess) -> None:
        super().__init__(node)
        self._registry = FolderRegistry(node)
        self._problems: WeakKeyDictionary[FolderWatcher, tuple[FolderState, list[Problem]]] = WeakKeyDictionary()
        """Each watcher's problems, cached until its state changes, since finding an example file is costly."""

    async def start(self, sources: Sequence[Path], *, no_sources: bool) -> None:
        await self._registry.start(sources, forgets_flags=no_sources)

    async def close(self) -> None:
        await self._registry.close()

    def routes(self) -> Iterable[Route]:
        return folder_routes(self.node, self._registry)

    def problems(self) -> Iterable[Problem]:
        for watcher in self.node.watchers:
            state = watcher.state()
            if watcher not in self._problems or self._problems[watcher][0] is not state:
                self._problems[watcher] = (state, list(problems_of(watcher)))
            yield from self._problems[watcher][1]
