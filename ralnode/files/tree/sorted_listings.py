"""Reads and sorts whole folders and search results, and keeps the latest ones while somebody pages through them.

`NodeTree` delegates `sorted_listing` to this module, and `ralnode.api.PoolTree` documents it. The namespace has no index
by date, size or natural order, so every entry is read, in short transactions.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

from ralnode.api import OccupiedError, Root
from ralnode.api.ordering import STEP_ENTRIES, FolderSizes, SortedListing, sort_lines, with_totals
from ralnode.api.tree_answers import ListingLine
from ralnode.files.tree.access import NamespaceAccess, check_not_hidden
from ralnode.files.tree.damaged import DamagedPaths
from ralnode.files.tree.name_finder import line_of
from ralnode.namespace.model.rows import Kind, decode_mtime
from ralnode.namespace.query.paged_walk import Walk, find_step
from ralnode.namespace.query.patterns import Pattern
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.query.views import BulkView, NameRange, view_of
from ralnode.util.folders import joined

_CACHED_ENTRIES_MAX: Final = 300_000
"""The most entries in all cached listings, about 36 MB. The latest listing is kept even if it is larger."""
_CACHED_LISTINGS_MAX: Final = 16
_IDLE_SECONDS: Final = 120.0
"""The cache is emptied when nobody has asked for a listing for this long."""
_SORTS_MAX: Final = 4
"""The most listings that are built at a time, which limits their memory."""


class _Request(NamedTuple):
    folder: str
    order: str
    words: str
    time_ms: int | None


class SortedListings:
    """Implements `sorted_listing` of `PoolTree`, with a cache that every change of names or damage empties."""

    def __init__(self, namespace: NamespaceAccess, folder_sizes: FolderSizes) -> None:
        self._namespace = namespace
        self._folder_sizes = folder_sizes
        self._cache: dict[_Request, SortedListing] = {}
        self._revision: tuple[int, frozenset[Root]] | None = None
        self._expiry: asyncio.TimerHandle | None = None
        self._locks: WeakValueDictionary[_Request, asyncio.Lock] = WeakValueDictionary()
        self._slots = asyncio.Semaphore(_SORTS_MAX)

    async def get(self, folder: str, order: str = "name", words: str = "", time_ms: int | None = None) -> SortedListing:
        check_not_hidden(folder)
        request = _Request(folder, order, words, time_ms)
        async with self._locks.setdefault(request, asyncio.Lock()):
            change_count, damaged = self._namespace.db.change_count, await self._namespace.damaged.paths()
            if (revision := (change_count, damaged.roots)) != self._revision:
                self._revision = revision
                self._cache.clear()
            listing = self._cache.pop(request, None)
            if listing is None:
                async with self._slots:
                    listing = await sort_lines(self._read_with_counts(request, damaged), order, is_search=bool(words))
            if revision == self._revision:
                self._remember(request, listing)
            return listing

    def _remember(self, request: _Request, listing: SortedListing) -> None:
        cache = self._cache
        while cache and (
            len(cache) >= _CACHED_LISTINGS_MAX or sum(map(len, cache.values())) + len(listing) > _CACHED_ENTRIES_MAX
        ):
            del cache[next(iter(cache))]
        cache[request] = listing
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = asyncio.get_running_loop().call_later(_IDLE_SECONDS, cache.clear)

    async def _read_with_counts(self, request: _Request, damaged: DamagedPaths) -> AsyncIterator[Sequence[ListingLine]]:
        """Yield the entries with their counts of unreadable files, and with the sizes of subfolders if those matter."""
        folder = request.folder
        async for batch in self._read(request):
            lines = batch
            if request.time_ms is None and damaged.count(folder):
                lines = [replace(line, unreadable_count=damaged.count(joined(folder, line.path))) for line in lines]
            if request.order == "size":
                lines = await with_totals(self._folder_sizes, folder, lines, request.time_ms)
            yield lines

    async def _read(self, request: _Request) -> AsyncIterator[Sequence[ListingLine]]:
        if not request.words and request.time_ms is None:
            top = await self._namespace.read(partial(ReadTransaction.stat, path=request.folder))
            if top is None or (top.row is not None and top.row.content.kind is not Kind.FOLDER):
                async for lines in self._read_dag(request.folder):
                    yield lines
                return
        position = ""
        while True:
            lines, position = await self._namespace.read(partial(_read_step, request=request, position=position))
            for start in range(0, len(lines), STEP_ENTRIES):
                yield lines[start : start + STEP_ENTRIES]
            if not position:
                return

    async def _read_dag(self, path: str) -> AsyncIterator[Sequence[ListingLine]]:
        """Yield the entries of a folder that was added by its CID, or of a folder inside it."""
        opened, lines = await self._namespace.reader.open(path), list[ListingLine]()
        if opened.kind != "directory":
            raise OccupiedError(f"{path} is a file, no folder")
        async for listed in opened.entries():
            lines.append(ListingLine(listed.name, "", listed.size_bytes))
            if len(lines) == STEP_ENTRIES:
                yield lines
                lines = []
        yield lines


def _read_step(txn: ReadTransaction, request: _Request, position: str) -> tuple[Sequence[ListingLine], str]:
    """Return the next entries, and the position of those that follow or "" at the end."""
    folder, _, words, time_ms = request
    view = BulkView(txn) if time_ms is None else view_of(txn, time_ms, folder)
    pattern, cut, lines = Pattern(words), len(folder) + bool(folder), list[ListingLine]()

    def add_files(name_range: NameRange) -> None:
        if isinstance(view, BulkView):
            files = view.files(name_range, pattern)
            lines.extend(ListingLine(path[cut:], "", size, "file", "", mtime_ms) for path, size, mtime_ms in files)

    found, position = find_step(view, Walk(folder, position, None if words else 1), pattern, STEP_ENTRIES, add_files)
    return [*lines, *(_line(entry, entry.path[cut:]) for entry in found)], position


def _line(entry: DirEntry, name: str) -> ListingLine:
    """Convert an entry like `line_of`, but without a file's CID, which is slow to format."""
    row = entry.row
    if row is None or row.content.kind is not Kind.FILE:
        return replace(line_of(entry), path=name)
    return ListingLine(name, "", row.content.size_bytes, "file", "", decode_mtime(row.facts) or row.born)
