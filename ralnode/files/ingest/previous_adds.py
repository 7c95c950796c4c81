"""What this machine has added from the same place before, by the index of local files.

It answers which files need not be read again, and which only share their name with an older file.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final, TypeAlias

import numpy as np

from ralnode.api import LocalError, Root
from ralnode.api.filenames import escape_path
from ralnode.files.ingest.file_index import FileIndex, IndexEntry, split_local
from ralnode.files.ingest.model import Added, AddOptions
from ralnode.localfs.model import DIRECTORY, FILE, IngestedFile, Item
from ralnode.namespace.model.add_target import AddOutcome, AddTarget
from ralnode.namespace.model.rows import NEVER, Content
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb

_log = logging.getLogger(__name__)
_Stored: TypeAlias = dict[bytes, tuple[IndexEntry, Content]]
_KEY_PREFIX: Final = "add:"
_UNUSED_SECONDS_MAX: Final = 400 * 86_400
"""After so long a place is forgotten. A yearly add still finds its entries."""
_CACHED_ENTRIES_MAX: Final = 4096
"""Beside those of the folders that a client is in. It asks about 256 entries ahead of those that it sends."""
_FOLDER_WEIGHT: Final = 12
"""What a folder counts for by itself."""
_ASKED_ENTRIES: Final = 900
_PAGE_ENTRIES: Final = 5000


class PreviousAdds:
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
        self._state: dict[str, Any] = {}
        """Of the index, before this add."""
        self._paths = array("q")
        """Hashes of the paths that were recorded."""

    async def content(self, item: Item) -> Content | None:
        """Return the content of a file that is unchanged, and live and whole in the pool; None if it must be read."""
        if item.kind != FILE or not item.stamp.ctime_ns or not item.lineage:
            return None
        parent = b"/".join(item.path[:-1])
        files = self._folders.get(parent)
        if files is None:
            files = await self._stored(await asyncio.to_thread(self._children, parent))
            self._make_room(parent)
            self._folders[parent] = files
        return _unchanged(item, files)

    def _make_room(self, parent: bytes) -> None:
        """Forget the oldest folders, but neither those above `parent` nor the latest, which a client may still be sending."""
        others = [each for each in self._folders if each and not parent.startswith(each + b"/")][:-1]
        count = sum(_FOLDER_WEIGHT + len(self._folders[each]) for each in others)
        for each in others:
            if count <= _CACHED_ENTRIES_MAX:
                return
            count -= _FOLDER_WEIGHT + len(self._folders.pop(each))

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
        live = await self._names.read(partial(_live_contents, roots={entry.digest for entry in entries}))
        whole = await self._whole(live) if live else set()
        return {entry.path: (entry, live[entry.digest]) for entry in entries if entry.digest in whole}

    def _children(self, parent: bytes) -> list[IndexEntry]:
        try:
            is_same_cut = self._index.state(self._key).get("profile") == self._profile
            return list(self._index.children(self._key, parent).values()) if is_same_cut else []
        except LocalError:  # `record` reports it
            return []

    def compare(self, added: Added) -> None:
        """Find out what `newcomers` and `record` need to know of the add as a whole. Blocking."""
        self._refilled, self._paths = set(), array("q")
        try:
            self._state = self._index.state(self._key)
            if self._state:
                self._refilled = self._refilled_folders(added)
        except LocalError:
            self._state = {}

    def forget_refilled(self) -> None:
        """Drop the entries of refilled directories, after `compare` and before an add in parts. Blocking; raises LocalError.

        Else the next try would find this one's first part among them, and take the other new files for edits of the old.
        """
        if self._refilled:
            self._index.update(
                self._key, (), [entry.path for entry in self._entries() if self._is_refilled(entry.path)]
            )

    def newcomers(self, files: Sequence[IngestedFile]) -> dict[str, int]:
        """Return `AddTarget.newcomers` for some files, after `compare`. Blocking."""
        is_indexed = bool(self._state)
        try:
            lineages = {
                entry.path: entry.birth_ns for _, entry in self._indexed(files) if not self._is_refilled(entry.path)
            }
        except LocalError:
            is_indexed, lineages = False, {}
        return {
            item.pool_path: NEVER if is_indexed else item.since_ms or NEVER
            for item in (made.item for made in files)
            if item.lineage and lineages.get(b"/".join(item.path)) != item.lineage
        }

    def record(
        self, pages: Iterable[tuple[Sequence[IngestedFile], AddOutcome]], place: AddTarget, *, is_last: bool = True
    ) -> None:
        """Index files that were published; at last forget files and places that are gone. Blocking; a failure is only logged."""
        now, is_same_cut = int(time.time()), self._state.get("profile") == self._profile
        try:
            new: list[IndexEntry] = []
            for files, outcome in pages:
                old = {entry.path: entry for _, entry in self._indexed(files)}
                entries = list(_entries_of(files, place, outcome))
                if self._state:
                    self._paths.extend(hash(entry.path) for entry in entries)
                new += (entry for entry in entries if old.get(entry.path) != entry)
            # While entries of two cuts are mixed, none may be used.
            state = {"profile": self._profile if is_last or is_same_cut or not self._state else "", "used": now}
            gone = self._gone(place, is_same_cut=is_same_cut) if is_last and self._state else []
            self._index.update(self._key, new, gone, state)
            self._index.forget_unused(_KEY_PREFIX, now - _UNUSED_SECONDS_MAX)
        except LocalError as error:
            _log.warning("the next add of %s will read every file again: %s", place.path, error)

    def _gone(self, place: AddTarget, *, is_same_cut: bool) -> list[bytes]:
        np.frombuffer(self._paths, np.int64).sort()

        def is_added(path: bytes) -> bool:
            at = bisect_left(self._paths, hash(path))
            return at < len(self._paths) and self._paths[at] == hash(path)

        return [
            path
            for path in (entry.path for entry in self._entries() if not is_added(entry.path))
            if self._is_refilled(path) or not (is_same_cut and place.leaves_out(escape_path(path)))
        ]

    def _indexed(self, files: Iterable[IngestedFile]) -> Iterator[tuple[Item, IndexEntry]]:
        """Yield the items that the index had before this add, each with its entry."""
        items = (made.item for made in files)
        while self._state and (page := {b"/".join(item.path): item for item in islice(items, _ASKED_ENTRIES)}):
            yield from ((page[path], entry) for path, entry in self._index.with_paths(self._key, page).items())

    def _refilled_folders(self, added: Added) -> set[bytes]:
        """Return the directories that had several files and have none of them left, as after `rm camera/*`.

        An editor's save also makes a new file, but seldom of every file in a directory.
        """
        with_survivor = {
            split_local(entry.path)[0]
            for item, entry in self._indexed(added.files)
            if entry.kind == FILE and item.stamp.inode == entry.stamp.inode and item.birth_ns <= entry.stamp.ctime_ns
        }
        lost = Counter(
            parent
            for entry in self._entries()
            if entry.kind == FILE
            and (parent := split_local(entry.path)[0]) not in with_survivor
            and not added.place.leaves_out(escape_path(entry.path))
        )
        return {parent for parent, count in lost.items() if count > 1}

    def _is_refilled(self, path: bytes) -> bool:
        return split_local(path)[0] in self._refilled

    def _entries(self) -> Iterator[IndexEntry]:
        if single := self._index.get(self._key, b""):
            yield single
        after = b""
        while page := self._index.page(self._key, after, _PAGE_ENTRIES):
            yield from page
            after = page[-1].path


def _unchanged(item: Item, files: _Stored) -> Content | None:
    found = files.get(b"/".join(item.path))
    return found[1] if found and (found[0].stamp, abs(found[0].birth_ns)) == (item.stamp, item.lineage) else None


def _entries_of(files: Sequence[IngestedFile], place: AddTarget, outcome: AddOutcome) -> Iterator[IndexEntry]:
    """Yield the entries of an add. The lineage is negated where another file has kept the name in the pool."""
    for made in files:
        item = made.item
        if item.kind != DIRECTORY:
            is_renamed = outcome.path != place.path or (
                outcome.stored_as and f"{outcome.path}/{item.pool_path}" in outcome.stored_as
            )
            root = made.same.root if made.same else made.built.cid if made.built else b""
            yield IndexEntry(
                b"/".join(item.path), item.kind, item.stamp, -item.lineage if is_renamed else item.lineage, root
            )


def _live_contents(names: ReadTransaction, roots: Iterable[Root]) -> dict[Root, Content]:
    where = f"r.root = :root AND r.root != x'' AND r.ended = {NEVER} LIMIT 1"
    return {root: row.content for root in roots for row in names.table.rows(where, root=root)}
