"""Finds the paths of the files that cannot be read now.

The engine reports damage by content root. `DamageIndex` maps those roots to paths in the namespace, for the list of
damaged files and for the counts in folder listings. It also tells the gateways whether one content can be read
(`ralnode.internal.entrances.known_damage`). It changes nothing.
"""

from __future__ import annotations

import asyncio
import heapq
from bisect import bisect_left
from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from operator import itemgetter
from typing import Final

import numpy as np

from ralnode.api import Instant, Keys, Root, UnavailableError, UsageError
from ralnode.api.damaged import PAGE_FILES_MAX, DamagedFile, DamagedPage
from ralnode.api.limits import KEYS_MAX, SNAPSHOT_PREFIX
from ralnode.blocks.dag_index import bounds_of
from ralnode.blocks.fallbacks import reference_of
from ralnode.blocks.finder import BlockFinder, WantedBlocks
from ralnode.blocks.reader import Reader
from ralnode.dag import cid as cids
from ralnode.dag.drive import drive
from ralnode.dag.errors import DagError
from ralnode.dag.walk import enumerate_dag
from ralnode.engine.blockmap.block_rows import ABSENT
from ralnode.engine.blockmap.content_set import FILE_IN_SNAPSHOT
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.engine.health.unreadable_contents import Damage
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.model.folders import imported_folder_above
from ralnode.namespace.query.by_content import ShownFile, shown_files
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.snapshots.catalogue import with_references

_ROOTS_PER_QUERY: Final = 500
"""The most roots in one query, so that other reads of the namespace are served in between."""
_PAGE_CHARACTERS_MAX: Final = 100_000
"""The limit on the total length of the paths in a page, which keeps the page small enough to send to a peer."""
_PAGING_SECONDS: Final = 30.0
"""The age up to which cached paths may serve the pages after the first. Otherwise a pool that is being written to would
redo the lookup for each page.
"""


@dataclass(frozen=True, slots=True)
class DamagedPaths:
    """All damaged files at one moment."""

    damage: Mapping[Root, Damage]
    roots: frozenset[Root] = frozenset()
    files: Sequence[ShownFile] = ()
    """The damaged files, sorted by path."""

    def count(self, path: str) -> int:
        """Count the damaged files at and below a path."""
        return len(self.span(path))

    def span(self, path: str) -> range:
        """Return the positions in `files` of the file at a path, or of all below it."""
        if not path:
            return range(len(self.files))
        at = self.position(path)
        if at < len(self.files) and self.files[at].path == path:
            return range(at, at + 1)
        return range(self.position(f"{path}/"), self.position(f"{path}0"))  # "0" comes after "/"

    def position(self, path: str) -> int:
        return bisect_left(self.files, path, key=itemgetter(0))


class DamageIndex:
    """Maps damaged contents to paths. It caches the result until the namespace or the set of damaged contents
    changes.
    """

    def __init__(
        self, db: NamespaceDb, engine: PoolView, finder: BlockFinder, reader: Reader, now: Callable[[], Instant]
    ) -> None:
        self._finder = finder
        self._db = db
        self._engine = engine
        self._reader = reader
        self._now = now
        self._lock = asyncio.Lock()
        self._known = DamagedPaths({})
        self._known_change_count = -1
        self._known_at_seconds = 0.0

    def roots(self) -> Container[Root]:
        """Return the contents that were last found to be unreadable. The result is valid until the next `await`."""
        damage = self._engine.damage(self._now())
        return damage if len(damage) else ()

    async def check_readable(self, root: Root) -> None:
        """Raise UnavailableError if a content is known to be unreadable.

        The engine learns only after some seconds that a file was repaired on another machine. So the peers are asked
        again before a content is refused.
        """
        if root in self.roots() and not await self._has_all_leaves_online(root):
            raise UnavailableError(
                "this file cannot be read now: a part of it is on no machine that is online. Switch on the other "
                "machines, or upload the file again"
            )

    async def _has_all_leaves_online(self, root: Root) -> bool:
        """Tell whether this node or a responding peer can send each leaf of a content."""
        try:
            leaves = await self._leaves_of(root)
        except UnavailableError, DagError:
            return False
        absent = leaves[self._engine.table.held_of(leaves) == ABSENT]
        for start in range(0, len(absent), KEYS_MAX):
            part = absent[start : start + KEYS_MAX]
            are_there = np.zeros(len(part), bool)
            for answer in (await self._finder.who_has(part)).values():
                are_there |= answer.there
            if not are_there.all():
                return False
        return True

    async def _leaves_of(self, root: Root) -> Keys:
        """Return the ascending leaves of a content. Raise UnavailableError if its interior nodes cannot be fetched."""
        source = self._engine.content_set.get(root)
        if source is None or root in self._engine.table:
            return self._engine.table.leaves_of(root)
        walk = enumerate_dag(root, bounds_of(source))
        dag = await drive(walk, lambda keys: self._finder.get(WantedBlocks(source, keys)))
        return distinct(await asyncio.to_thread(cids.short_keys, dag.leaves))

    async def paths(self, *, names_age_seconds_max: float = 0.0) -> DamagedPaths:
        """Return the files that cannot be read now. A cached result younger than `names_age_seconds_max` is used even
        if the namespace has changed.
        """
        async with self._lock:
            now, change_count = self._now(), self._db.change_count
            damage = self._engine.damage(now)
            is_recent = now.seconds - self._known_at_seconds < names_age_seconds_max
            roots = self._known.roots if damage is self._known.damage else frozenset(damage)
            has_same_roots = roots is self._known.roots or roots == self._known.roots
            if has_same_roots and (change_count == self._known_change_count or is_recent):
                self._known = replace(self._known, damage=damage)
            else:
                self._known = DamagedPaths(damage, roots, await self._files_with(list(roots)))
                self._known_change_count, self._known_at_seconds = change_count, now.seconds
            return self._known

    async def page(
        self, path: str = "", start: str = "", limit: int = PAGE_FILES_MAX, *, names_snapshots: bool = False
    ) -> DamagedPage:
        """Return one page of the damaged files at or below a path. This implements `PoolTree.damaged`.

        The list of the whole pool includes the files that only snapshots hold. Only an admin may see their paths,
        which `names_snapshots` asks for.
        """
        if not 1 <= limit <= PAGE_FILES_MAX:
            raise UsageError(f"limit = {limit}: must be from 1 to {PAGE_FILES_MAX:,}")
        path = await self._row_path(path)
        is_exact = bool(start) or self._engine.status(self._now()).is_unreadable_count_exact
        known = await self.paths(names_age_seconds_max=_PAGING_SECONDS if start else 0.0)
        span = known.span(path)
        files, characters, following = list[ShownFile](), 0, ""
        for at in range(max(span.start, known.position(start)), span.stop):
            file = known.files[at]
            if len(files) == limit or characters > _PAGE_CHARACTERS_MAX:
                following = file.path
                break
            files.append(file)
            characters += len(file.path)
        lines = await self._describe(files, known)
        if names_snapshots:
            named = await self._db.read(lambda txn: with_references(txn.table, files))
            lines = tuple(replace(line, path=file.path) for line, file in zip(lines, named, strict=True))
        else:
            lines = tuple(_without_hidden_path(line) for line in lines)
            if following.startswith(SNAPSHOT_PREFIX):  # the cursor would show a path, so the next page skips them all
                following = f"{SNAPSHOT_PREFIX}~"
        return DamagedPage(path, len(span), lines, following, is_exact)

    async def _row_path(self, typed: str) -> str:
        """Return the stored spelling of a path. For a path inside a folder that was added by its CID, return that
        folder. Raise NotFoundError if neither exists.
        """
        path = await self._reader.resolve(typed)
        if await self._db.read(partial(ReadTransaction.stat, path=path)) is not None:
            return path
        if above := await self._db.read(lambda txn: imported_folder_above(txn.table, path)):
            return above[0]
        raise await self._reader.not_found_error(typed)

    async def _files_with(self, roots: Sequence[Root]) -> Sequence[ShownFile]:
        runs = [
            await self._db.read(partial(_shown_with, roots=roots[at : at + _ROOTS_PER_QUERY]))
            for at in range(0, len(roots), _ROOTS_PER_QUERY)
        ]
        # One sort of all would hold the GIL, and with it the event loop, from start to end.
        return await asyncio.to_thread(list, heapq.merge(*runs)) if runs else ()

    async def _describe(self, files: Sequence[ShownFile], known: DamagedPaths) -> tuple[DamagedFile, ...]:
        earlier = await self._reader.fallbacks.last_whole({file.path: file.root for file in files})
        found = []
        for file in files:
            damage, row = known.damage[file.root], earlier.get(file.path)
            line = DamagedFile(
                file.path, file.size_bytes, damage.machines, damage.needs_all, damage.is_certain, file.is_folder
            )
            found.append(replace(line, last_whole=reference_of(row), last_whole_unix_ms=row.born) if row else line)
            await asyncio.sleep(0)  # the engine works out each answer only now, over all blocks of the file
        return tuple(found)


def _without_hidden_path(line: DamagedFile) -> DamagedFile:
    return replace(line, path=FILE_IN_SNAPSHOT) if line.path.startswith(SNAPSHOT_PREFIX) else line


def _shown_with(txn: ReadTransaction, roots: Sequence[Root]) -> list[ShownFile]:
    return shown_files(txn.table, roots)
