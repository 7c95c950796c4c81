"""This module checks that watched files really are replicated. A large file may at first be only linked, so the user's
original is the only home of its blocks until replicas are made.

The watch session uses it to find files that left the disk too early, and files on the disk that can restore blocks
which the pool has lost.
"""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import AsyncIterator, Callable, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from ralnode.api import BlockKey, Held, NotFoundError, Root, Storage
from ralnode.api.roles.storage import UnlinkingStorage
from ralnode.api.workers import Workers
from ralnode.engine.blockmap.block_rows import ABSENT, LINKED
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.files.ingest.file_index import IndexEntry, Presence
from ralnode.internal.extension import NodeAccess
from ralnode.internal.system.folder_list import WatchedFolder
from ralnode.localfs.model import FILE
from ralnode_watch.model import DISPLACED, LeftOut, Reason
from ralnode_watch.publisher import index_pages, live_paths

_PAGE_ENTRIES: Final = 4096


@dataclass(frozen=True, slots=True)
class ReplicationChecker:
    """The comparison of one folder's file index with the blocks that the pool holds. `disk` is the thread for calls
    that may hang.
    """

    folder: WatchedFolder
    node: NodeAccess
    disk: Workers
    _dropped: set[Root] = field(default_factory=set)
    """The contents whose links the store has just dropped, which the engine may not know yet."""

    async def confirm_gone(self) -> list[LeftOut]:
        """Return the files that have left the disk and are not whole in the pool. Mark the other departed files in the
        index, so that they are not checked again.
        """
        index, key = self.node.file_index, self.folder.index_key
        lost: list[LeftOut] = []
        async for page in self._pages(Presence.GONE_UNCONFIRMED):
            stale = {root for root in self._with_blocks(page, LINKED) if await self._drop_references(root)}
            self._dropped.update(stale)
            paths = await self._incomplete(stale | self._with_blocks(page, ABSENT))
            lost += [_never_copied(each, paths[each.digest]) for each in page if each.digest in paths]
            if safe := [each._replace(presence=Presence.GONE) for each in page if each.digest not in paths]:
                kept = [each for each in safe if DISPLACED not in each.path]
                await self.disk.run(partial(index.update, key, kept, [each.path for each in safe]))
        return lost

    async def invalidate_incomplete(self) -> list[bytes]:
        """Mark files for rereading if the machines that are online lack some of their blocks. Return their paths."""
        engine = self.node.engine
        if not self._dropped and engine.is_listed() and not engine.table.count(ABSENT):
            return []
        found: list[bytes] = []
        async for page in self._pages(Presence.HERE):
            suspects = self._with_blocks(page, ABSENT) | self._dropped.intersection(each.digest for each in page)
            roots = await self._incomplete(suspects)
            if stale := [each.marked_for_rereading() for each in page if each.digest in roots]:
                await self.disk.run(partial(self.node.file_index.update, self.folder.index_key, stale))
                found += [each.path for each in stale]
        self._dropped.clear()
        return found

    async def count_uncopied(self) -> int:
        """Count the files that the pool can read only in this folder."""
        count = 0
        async for page in self._pages(Presence.HERE):
            # References are dropped while the folder is away, and made again only a while after it is back.
            suspects = self._with_blocks(page, LINKED) | self._with_blocks(page, ABSENT)
            roots = await self._incomplete(suspects)
            count += sum(each.digest in roots for each in page)
        return count

    async def count_short_of_copies(
        self, copies_max: int, version_vector: Mapping[bytes, int], reported_paths: Set[bytes]
    ) -> int:
        """Count the files that have fewer copies than they should, but expect no more than `copies_max`.

        Only peers that have merged `version_vector` count. A file that has just left the disk is included, unless it is
        among the `reported_paths` of files that were never copied.
        """
        count = 0
        for presence in (Presence.HERE, Presence.GONE_UNCONFIRMED):
            async for page in self._pages(presence):
                files = [each for each in page if each.kind == FILE]
                roots = [each.digest for each in files if each.path.partition(DISPLACED)[0] not in reported_paths]
                short = await self._short_of_copies(set(roots), copies_max, version_vector)
                count += sum(root in short for root in roots)
        return count

    def _pages(self, presence: Presence) -> AsyncIterator[list[IndexEntry]]:
        return index_pages(self.node.file_index, self.folder.index_key, self.disk, presence, _PAGE_ENTRIES)

    async def _short_of_copies(
        self, roots: set[Root], copies_max: int, version_vector: Mapping[bytes, int]
    ) -> set[Root]:
        """Return the contents that lack copies, and that a live file refers to."""
        counts = await self.node.namespace.copies.of(roots, version_vector)
        short = set()
        for root in roots:
            source = self.node.engine.content_set.get(root)
            if source is None or counts.get(root, 0) < min(source.copies, copies_max):
                short.add(root)
        return set(await self.node.namespace.read(partial(live_paths, short)))

    def _with_blocks(self, entries: Sequence[IndexEntry], state: int) -> set[Root]:
        """Return the contents that have a block in this state here. Those whose blocks are unknown count as absent."""
        table, roots = self.node.engine.table, {each.digest for each in entries if each.kind == FILE}
        found = {root for root in roots if root not in table} if state == ABSENT else set()
        return found | _having(table, roots, state)

    async def _incomplete(self, roots: set[Root]) -> dict[Root, str]:
        """Return the contents that a live file refers to and that lack a replica of some block, each with the path of
        such a file.
        """
        incomplete = roots - await self.node.namespace.copies.whole(roots)
        return await self.node.namespace.read(partial(live_paths, incomplete)) if incomplete else {}

    async def _drop_references(self, root: Root) -> bool:
        """Read a content's first and last linked block, so that the store notices if their file has gone. Return
        whether it has.
        """
        storage, source = self.node.storage, self.node.engine.content_set.get(root)
        with suppress(NotFoundError):
            keys = list(await self.node.dag.leaf_keys(source)) if source else []
            linked = [key for key, held in zip(keys, await storage.held(keys), strict=True) if held is Held.LINKED]
            return not linked or None in await storage.get_many([linked[0], linked[-1]])
        return True


async def count_linked_only(node: NodeAccess) -> int | None:
    """Count the contents, old versions included, that have linked blocks here and are not whole without them.

    This covers `add --link` as well as watched folders. Return None while the node does not know all its blocks.
    """
    table = node.engine.table
    if not node.engine.is_listed():
        return None
    roots, count = [each.root for each in node.engine.content_set.all()] if table.count(LINKED) else [], 0
    for start in range(0, len(roots), _PAGE_ENTRIES):
        linked = _having(table, {root for root in roots[start : start + _PAGE_ENTRIES] if root in table}, LINKED)
        count += len(linked - await node.namespace.copies.whole(linked))
        await asyncio.sleep(0)
    return count


async def unlink_if_copied(
    node: NodeAccess, store: Storage, folder: Path, on_unlinked: Callable[[Sequence[BlockKey]], None]
) -> int | None:
    """Drop the store's links into a folder if no content needs a link. Return what `count_linked_only` has found."""
    count = await count_linked_only(node)
    if count == 0 and isinstance(store, UnlinkingStorage):
        await store.unlink_folder(folder, on_unlinked)
    return count


def _having(table: BlockTable, roots: set[Root], state: int) -> set[Root]:
    """Return those of the contents that have a block in this state here."""
    if not table.count(state):
        return set()
    keys, files = table.leaves(table.roots.numbers_of(roots))
    return set(table.roots.at(distinct(files[table.held_of(keys) == state])))


def _never_copied(entry: IndexEntry, pool_path: str) -> LeftOut:
    detail = (
        "it was deleted before it was copied, unless a machine that is offline has it. Put it back, or clear this with: "
        f"ralnode rm -- {shlex.quote(pool_path)}"
    )
    return LeftOut(entry.path.partition(DISPLACED)[0], Reason.NEVER_COPIED, detail)
