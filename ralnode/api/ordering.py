"""Sorts whole folders and search results for people: by name, by date or by size.

`PoolTree.sorted_listing` returns the types of this module. A listing may have 100,000 entries, so each is packed into
one `bytes` record that begins with its sort key, and all work is done in short steps between which the event loop runs.
"""

from __future__ import annotations

import asyncio
import heapq
import re
import struct
from bisect import bisect_left
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final, TypeAlias

from ralnode.api.errors import UsageError
from ralnode.api.finding import FolderSize
from ralnode.api.tree_answers import ListingLine
from ralnode.util.accents import strip_accents

FolderSizes: TypeAlias = Callable[[Sequence[str], int | None], Awaitable[Mapping[str, FolderSize]]]
"""The type of `PoolTree.folder_sizes`."""

ORDERS: Final = ("name", "new", "size")
"""By name with folders first, the latest first, and the largest first. Ties are broken by name."""
MATCHES_MAX: Final = 100_000
"""A search stops after this many matches, which take about 12 MB."""
STEP_ENTRIES: Final = 1000
"""The number of entries that are handled between two turns of the event loop, in a few milliseconds."""

_KINDS: Final = ("", "file", "directory", "symlink")
_TRAILER: Final = struct.Struct("<IIBQqI")
"""The end of a record: where its name starts and ends, then the kind, size, time and count of unreadable files."""
_NUMBER: Final = re.compile(r"0*([0-9]{1,100})")


@dataclass(frozen=True, slots=True)
class SortedListing:
    """An immutable list of entries in one order. It keeps neither the CIDs of files nor the totals of folders."""

    _records: Sequence[bytes] = ()
    is_truncated: bool = False
    """Whether a search stopped at `MATCHES_MAX`, so that further matches are missing."""

    def __len__(self) -> int:
        return len(self._records)

    def __getitem__(self, position: int) -> ListingLine:
        record = self._records[position]
        start, end, number, size_bytes, mtime_ms, unreadable_count = _TRAILER.unpack_from(record, -_TRAILER.size)
        kind, detail = _KINDS[number], _decode(record[end + 1 : -_TRAILER.size])
        cid, target = (detail, "") if kind == "directory" else ("", detail)
        return ListingLine(_decode(record[start:end]), cid, size_bytes, kind, target, mtime_ms, unreadable_count)

    def reversed(self, order: str) -> SortedListing:
        """Return this listing from its end. `order` is the one that sorted it: by name, the folders stay first."""
        folder_count = self.count_folders() if order == "name" else 0
        folders, others = self._records[:folder_count], self._records[folder_count:]
        return replace(self, _records=[*folders[::-1], *others[::-1]])

    def count_folders(self) -> int:
        """Return the number of folders in a listing that is sorted by name."""
        return bisect_left(range(len(self)), True, key=lambda position: self[position].kind != "directory")

    async def names(self) -> AsyncIterator[tuple[int, str]]:
        """Yield the position and name of each entry, and let the event loop run in between."""
        for position, record in enumerate(self._records):
            trailer = _TRAILER.unpack_from(record, -_TRAILER.size)
            yield position, _decode(record[trailer[0] : trailer[1]])
            if not position % STEP_ENTRIES:
                await asyncio.sleep(0)


async def sort_lines(
    batches: AsyncIterable[Sequence[ListingLine]], order: str, *, is_search: bool = False
) -> SortedListing:
    """Merge-sort entries that come in batches of about `STEP_ENTRIES`, leaving out the metadata files of macOS.

    Raises UsageError for an order that is not in `ORDERS`.
    """
    if order not in ORDERS:
        raise UsageError(f"order = {order[:40]!r}: must be one of {', '.join(ORDERS)}")
    runs, count, is_truncated = list[list[bytes]](), 0, False
    async for batch in batches:
        run = [_pack(line, order) for line in batch if line.kind == "directory" or not is_macos_metadata(line.path)]
        runs.append(sorted(run))
        count += len(run)
        if is_truncated := is_search and count > MATCHES_MAX:
            break
        await asyncio.sleep(0)
    merged, records = islice(heapq.merge(*runs), MATCHES_MAX if is_truncated else None), list[bytes]()
    while step := list(islice(merged, STEP_ENTRIES)):
        records += step
        await asyncio.sleep(0)
    return SortedListing(records, is_truncated)


async def with_totals(
    folder_sizes: FolderSizes, folder: str, lines: Sequence[ListingLine], time_ms: int | None = None
) -> Sequence[ListingLine]:
    """Return the lines with the missing file counts and sizes of subfolders filled in, except for those added by CID."""
    prefix = f"{folder}/" if folder else ""
    paths = [
        prefix + line.path for line in lines if line.kind == "directory" and not line.cid and line.file_count is None
    ]
    if not paths:
        return lines
    sizes = await folder_sizes(paths, time_ms)
    pairs = ((line, sizes.get(prefix + line.path)) for line in lines)
    return [
        replace(line, file_count=size.file_count, total_bytes=size.size_bytes) if size else line for line, size in pairs
    ]


def natural_sort_key(name: str) -> str:
    """Return a sort key that ignores case and accents, and puts `photo 9` before `photo 10`."""
    return _NUMBER.sub(lambda number: f"\x01{chr(len(number[1]))}{number[1]}", strip_accents(name).casefold())


def is_macos_metadata(path: str) -> bool:
    """Tell whether a file is one that macOS writes for itself: `._*` or `.DS_Store`."""
    name = path.rpartition("/")[2]
    return name.startswith("._") or name == ".DS_Store"


def _pack(line: ListingLine, order: str) -> bytes:
    """Return an entry's record: its sort key, its name, a folder's CID or a link's target, and the trailer."""
    is_folder = line.kind == "directory"
    if order == "name":
        rank = b"\0" if is_folder else b"\1"
    else:
        amount = line.mtime_unix_ms if order == "new" else line.total_bytes or line.size_bytes
        rank = max(0, 2**64 - amount).to_bytes(9)
    key, name = rank + _encode(natural_sort_key(line.path)), _encode(line.path)
    start = len(key) + 1
    trailer = _TRAILER.pack(
        start, start + len(name), _KINDS.index(line.kind), line.size_bytes, line.mtime_unix_ms, line.unreadable_count
    )
    return b"%b\0%b\0%b%b" % (key, name, _encode(line.cid if is_folder else line.target), trailer)


def _encode(text: str) -> bytes:
    return text.encode("utf-8", "surrogatepass")


def _decode(data: bytes) -> str:
    return data.decode("utf-8", "surrogatepass")
