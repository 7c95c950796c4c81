"""What this machine has added from the same place before, by the index of local files.

It answers which files need not be read again, and which only share their name with an older file.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, TypeAlias

from ralnode.api import LocalError, Root
from ralnode.api.filenames import escape_path
from ralnode.names.looking import ReadTransaction
from ralnode.names.place import Outcome
from ralnode.names.rows import NEVER, Content
from ralnode.node.add.file_index import FileIndex, IndexEntry, split_local
from ralnode.node.add.model import DIRECTORY, FILE, Added, AddOptions, Item
from ralnode.node.namespace.db import NamespaceDb

_log = logging.getLogger(__name__)
_Stored: TypeAlias = dict[bytes, tuple[IndexEntry, Content]]
_KEY_PREFIX: Final = "add:"
_UNUSED_SECONDS_MAX: Final = 400 * 86_400
"""After so long a place is forgotten. A yearly add still finds its entries."""
_CACHED_FOLDERS_MAX: Final = 512
"""A client asks about 256 entries ahead of those that it sends."""
_PAGE_ENTRIES: Final = 5000


class EarlierAdds:
    """The index of one origin and destination. Its entries hold `Item.lineage` in place of a birth time."""

    def __init__(
        self,
        index: FileIndex,
        names: NamespaceDb,
        whole: Callable[[Iterable[Root]], Awaitable[set[Root]]],
        options: AddOptions,
    ) -> None:
        """`whole` returns the contents of which every block is a copy on some machine."""
        self._index = index
        self._names = names
        self._whole = whole
        self._profile = options.profile.tag
        self._key = _KEY_PREFIX + json.dumps([options.origin.partition(":/")[2], options.place.path])
        self._folders: dict[bytes, _Stored] = {}
        self._refilled: set[bytes] = set()

    async def content(self, item: Item) -> Content | None:
        """Return the content of a file that is unchanged, and live and whole in the pool; None if it must be read."""
        if item.kind != FILE or not item.stamp.ctime_ns or not item.lineage:
            return None
        parent = b"/".join(item.path[:-1])
        files = self._folders.pop(parent, None)
        if files is None:
            files = await self._stored(await asyncio.to_thread(self._children, parent))
        self._folders[parent] = files
        if len(self._folders) > _CACHED_FOLDERS_MAX:
            del self._folders[next(iter(self._folders))]
        return _unchanged(item, files)

    async def release(self, items: Sequence[Item]) -> list[bool]:
        """Tell which originals may be removed, and record that a later file of such a name is another one.

        Asks what `content` does, without a cache. Raises LocalError.
        """
        entries = await asyncio.to_thread(self._index.with_paths, self._key, [b"/".join(item.path) for item in items])
        files = await self._stored(list(entries.values()))
        released = [entry._replace(birth_ns=-abs(entry.birth_ns)) for entry in entries.values()]
        await asyncio.to_thread(self._index.update, self._key, released)
        return [_unchanged(item, files) is not None for item in items]

    async def _stored(self, entries: Sequence[IndexEntry]) -> _Stored:
        if not entries:
            return {}
        live = await self._names.look(partial(_live_contents, roots={entry.digest for entry in entries}))
        whole = await self._whole(live) if live else set()
        return {entry.path: (entry, live[entry.digest]) for entry in entries if entry.digest in whole}

    def _children(self, parent: bytes) -> list[IndexEntry]:
        try:
            is_same_cut = self._index.state(self._key).get("profile") == self._profile
            return list(self._index.children(self._key, parent).values()) if is_same_cut else []
        except LocalError:  # `record` reports it
            return []

    def mark_newcomers(self, added: Added) -> Added:
        """Fill in `Place.newcomers`. Blocking."""
        try:
            is_indexed = bool(self._index.state(self._key))
            self._refilled = _refilled_folders(self._entries(), added)
            lineages = {entry.path: entry.birth_ns for entry in self._entries() if not self._is_refilled(entry.path)}
        except LocalError:
            is_indexed, lineages = False, {}
        newcomers = {
            item.pool_path: NEVER if is_indexed else item.since_ms or NEVER
            for item in (made.item for made in added.files)
            if item.lineage and lineages.get(b"/".join(item.path)) != item.lineage
        }
        return replace(added, place=replace(added.place, newcomers=newcomers))

    def record(self, added: Added, outcome: Outcome) -> None:
        """Index what was published, and forget files and places that are gone. Blocking; a failure is only logged."""
        now = int(time.time())
        try:
            old = {entry.path: entry for entry in self._entries()}
            new = [entry for entry in _entries_of(added, outcome) if old.pop(entry.path, None) != entry]
            is_same_cut = self._index.state(self._key).get("profile") == self._profile
            gone = [
                path
                for path in old
                if self._is_refilled(path) or not (is_same_cut and added.place.leaves_out(escape_path(path)))
            ]
            self._index.update(self._key, new, gone, {"profile": self._profile, "used": now})
            self._index.forget_unused(_KEY_PREFIX, now - _UNUSED_SECONDS_MAX)
        except LocalError as error:
            _log.warning("the next add of %s will read every file again: %s", outcome.path, error)

    def _is_refilled(self, path: bytes) -> bool:
        return split_local(path)[0] in self._refilled

    def _entries(self) -> Iterator[IndexEntry]:
        if single := self._index.get(self._key, b""):
            yield single
        after = b""
        while page := self._index.page(self._key, after, _PAGE_ENTRIES):
            yield from page
            after = page[-1].path


def _refilled_folders(entries: Iterable[IndexEntry], added: Added) -> set[bytes]:
    """Return the directories that had several files and have none of them left, as after `rm camera/*`.

    An editor's save also makes a new file, but seldom of every file in a directory.
    """
    items = {b"/".join(made.item.path): made.item for made in added.files}
    lost, with_survivor = Counter[bytes](), set[bytes]()
    for entry in (each for each in entries if each.kind == FILE):
        item, parent = items.get(entry.path), split_local(entry.path)[0]
        if item and item.stamp.inode == entry.stamp.inode and item.birth_ns <= entry.stamp.ctime_ns:
            with_survivor.add(parent)
        elif item or not added.place.leaves_out(escape_path(entry.path)):
            lost[parent] += 1
    return {parent for parent, count in lost.items() if count > 1} - with_survivor


def _unchanged(item: Item, files: _Stored) -> Content | None:
    found = files.get(b"/".join(item.path))
    return found[1] if found and (found[0].stamp, abs(found[0].birth_ns)) == (item.stamp, item.lineage) else None


def _entries_of(added: Added, outcome: Outcome) -> Iterator[IndexEntry]:
    """Yield the entries of an add. The lineage is negated where another file has kept the name in the pool."""
    for made in added.files:
        item = made.item
        if item.kind != DIRECTORY:
            is_renamed = outcome.path != added.place.path or f"{outcome.path}/{item.pool_path}" in outcome.stored_as
            root = made.same.root if made.same else made.built.cid if made.built else b""
            yield IndexEntry(
                b"/".join(item.path), item.kind, item.stamp, -item.lineage if is_renamed else item.lineage, root
            )


def _live_contents(names: ReadTransaction, roots: Iterable[Root]) -> dict[Root, Content]:
    where = f"r.root = :root AND r.root != x'' AND r.ended = {NEVER} LIMIT 1"
    return {root: row.content for root in roots for row in names.table.rows(where, root=root)}
