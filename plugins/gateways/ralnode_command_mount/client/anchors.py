"""`Anchors` lets the files that are open for writing follow a folder that is renamed elsewhere.

Such a file gets an `Anchor` when it is opened, and its changes carry that anchor to the node; see node/renames.py. Its
inode stays in the old folder, where the kernel knows it. Once that folder is made again, the inode gives up its name.

A rename through this mount moves the inode itself, also where the node would not follow, and so replaces the anchor.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.client.inodes import Inode, Inodes
from ralnode_command_mount.client.lookups import Lookups
from ralnode_command_mount.messages import Anchor, Located


@dataclass(frozen=True, slots=True)
class _Held:
    anchor: Anchor
    state: int | None = None
    """The `Lookups.state` in which the node has last located the file."""


class Anchors:
    """The anchors of one mount. A file keeps its anchor while it has a writer or uncommitted changes."""

    def __init__(self, node: NodeConnection, inodes: Inodes, lookups: Lookups) -> None:
        self._node = node
        self._inodes = inodes
        self._lookups = lookups
        self._held: dict[Inode, _Held] = {}
        self._opening: Counter[Inode] = Counter()

    def of(self, inode: Inode) -> Anchor | None:
        held = self._held.get(inode)
        return held.anchor if held else None

    @asynccontextmanager
    async def opening(self, inode: Inode) -> AsyncIterator[None]:
        """Enclose the opening of a file for writing. Check its name afterwards, or a rename could slip between the two."""
        self._opening[inode] += 1
        try:
            if inode not in self._held:
                await self.add(inode)
            yield
        finally:
            self._opening -= Counter([inode])
            self.drop_if_unused(inode)

    async def add(self, inode: Inode) -> None:
        """Anchor a file at its present path. If the node is away, the file gets no anchor, and stays under that path."""
        async with self._inodes.paths.shared(inode):
            await self._add(inode)

    async def _add(self, inode: Inode) -> None:
        while inode not in self._held and self._is_used(inode):
            path = inode.path()
            state = self._lookups.state()
            located = await self._locate(path, None)
            if located is None:
                return
            if path == inode.path() and self._is_used(inode):
                self._held.setdefault(inode, _Held(located.anchor, state))

    def note_committed(self, inode: Inode, anchor: Anchor | None) -> None:
        """Take over the anchor from a commit's answer, since a node forgets the moves when it restarts."""
        if anchor is not None and inode in self._held:
            self._held[inode] = _Held(anchor)

    def drop_if_unused(self, inode: Inode) -> None:
        if not self._is_used(inode):
            self._held.pop(inode, None)

    def _is_used(self, inode: Inode) -> bool:
        edits = inode.editable()
        return inode in self._opening or edits.writer_count > 0 or edits.content is not None

    def within(self, top: Inode) -> list[Inode]:
        """List the anchored files at or below an inode."""
        if not top.is_folder:
            return [top] if top in self._held else []
        return [each for each in self._held if each.is_below(top)]

    async def update(self, files: Iterable[Inode]) -> None:
        """Ask where these files are by now, and free each name that belongs to a new folder."""
        held = [each for each in files if each in self._held]
        if held:
            await asyncio.gather(*map(self._update, held))

    async def _update(self, inode: Inode) -> None:
        while (held := self._held.get(inode)) is not None:
            state = self._lookups.state()
            if state is not None and state == held.state:
                return
            located = await self._locate(inode.path(), held.anchor)
            if located is None:
                return
            if self._held.get(inode) is held:  # otherwise the answer may be older than a commit or a rename here
                self._held[inode] = _Held(located.anchor, state)
                if located.is_displaced:
                    self._inodes.supersede(inode)
                return

    def moving_with(self, source: Inode) -> list[Inode]:
        """List the anchored files that a rename takes along. A folder no longer has those that were moved elsewhere."""
        files = self.within(source)
        if not source.is_folder:
            return files
        return [each for each in files if self._is_at_its_path(each)]

    def _is_at_its_path(self, inode: Inode) -> bool:
        anchor = self._held[inode].anchor
        return inode.parent is not None and anchor.folder == inode.parent.path()

    async def replace(self, files: list[Inode]) -> None:
        """Anchor files anew that this mount has just renamed. The caller still holds the locks of the rename."""
        for inode in files:
            self._held.pop(inode, None)
        for inode in files:
            await self._add(inode)

    async def _locate(self, path: str, anchor: Anchor | None) -> Located | None:
        if self._node.is_connected and messages.ANCHORS in self._node.features:
            with suppress(OSError):  # the connection has logged the reason
                answer = await self._node.ask(messages.Locate(path, anchor))
                return Located.from_wire(answer.value)
        return None
