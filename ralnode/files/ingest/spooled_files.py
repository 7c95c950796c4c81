"""Keeps the entries of a large add on disk, from when they are stored until they are published.

`Ingest` appends entries to `SpooledFiles`, and publish.py reads them back. Three sizes bound the memory: a *page* is
read at a time, a *part* of several pages is published in one change, and the blocks of a *stretch* of parts become
replicas in one pass.
"""

from __future__ import annotations

import marshal
import zlib
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass, field
from dataclasses import fields as fields_of
from io import BytesIO
from itertools import islice
from operator import attrgetter
from typing import Any, Final, NamedTuple, cast, overload

import numpy as np

from ralnode.api import Root
from ralnode.dag.build import Built
from ralnode.dag.keys import KEY_BYTES, KeyList
from ralnode.dag.walk import Dag
from ralnode.files.ingest.model import EntryTotals
from ralnode.files.write.spool import Record, Spool
from ralnode.localfs.model import DIRECTORY, IngestedFile, Item, Stamp
from ralnode.namespace.model.rows import Content, Kind

WHOLE_ENTRIES_MAX: Final = 10_000
"""An add with at most this many entries stays in memory, at about 4 KB each, and is published in one change."""
PART_ENTRIES: Final = 16_384
"""The entries at which a part is full. Each change rewrites much of the namespace's index of contents, so smaller parts
would write more in total.
"""
_PART_BLOCKS: Final = 1 << 15
"""The blocks at which a part is full, since their keys take memory too."""
PAGE_ENTRIES: Final = 512
"""The entries at which a page is full."""
_STRETCH_BLOCKS: Final = 1 << 19
"""The most blocks that become replicas in one pass over the store's index. Their keys take 18 MiB."""
_content_fields: Final = attrgetter(*(each.name for each in fields_of(Content)[1:]))


class Page(NamedTuple):
    """The positions in the spool of the entries that are read together."""

    rows: list[Record]
    keys: list[Record]
    """The records with the packed keys of the blocks, one for each record in `rows`."""


@dataclass(slots=True)
class SpooledPart:
    """The pages that are published in one change."""

    pages: list[Page] = field(default_factory=list)
    entry_count: int = 0
    block_count: int = 0

    @property
    def is_small(self) -> bool:
        return 8 * self.entry_count <= PART_ENTRIES and 8 * self.block_count <= _PART_BLOCKS


class SpooledFiles(Sequence[IngestedFile]):
    """The entries of an add in depth-first order. A directory shares its page with its first child, so that it is not
    taken for empty. The methods block, and raise the errors of `Spool`.
    """

    def __init__(self, spool: Spool, failed: Container[Item]) -> None:
        """Create an empty list. Items that are in `failed` by the time they are read back are left out."""
        self.parts = [SpooledPart()]
        self.sums = EntryTotals()
        self._spool = spool
        self._failed = failed
        self._folders: list[IngestedFile] = []
        """The trailing directories that are held back, because their first child may follow."""
        self._count = self._page_count = 0

    def extend(self, files: Sequence[IngestedFile], *, is_last: bool = False) -> None:
        """Append entries. The final call must set `is_last`, which writes those held back and merges a small last part
        into the one before.
        """
        files = [*self._folders, *files]
        end = len(files)
        while not is_last and end and _is_open(files, end - 1):
            end -= 1
        files, self._folders = files[:end], files[end:]
        if files:
            self._append(files)
        if is_last and len(self.parts) > 1 and self.parts[-1].is_small:  # it would rewrite as much as a whole part
            last, part = self.parts.pop(), self.parts[-1]
            part.pages += last.pages
            part.entry_count += last.entry_count
            part.block_count += last.block_count

    def _append(self, files: Sequence[IngestedFile]) -> None:
        if self.parts[-1].entry_count >= PART_ENTRIES or self.parts[-1].block_count >= _PART_BLOCKS:
            self.parts.append(SpooledPart())
        part, keys = self.parts[-1], list[bytes]()
        if not part.pages or self._page_count >= PAGE_ENTRIES:
            part.pages.append(Page([], []))
            self._page_count = 0
        page = part.pages[-1]
        page.rows.append(self._spool.append(zlib.compress(marshal.dumps([_row(file, keys) for file in files]), 1)))
        page.keys.append(self._spool.append(b"".join(keys)))
        part.block_count += page.keys[-1].length // KEY_BYTES
        part.entry_count += len(files)
        self._count += len(files)
        self._page_count += len(files)
        self.sums = self.sums.plus(files)

    @property
    def pages(self) -> list[Page]:
        return [page for part in self.parts for page in part.pages]

    def recount(self) -> None:
        """Compute the totals again, without the files that failed after they were spooled."""
        self.sums, self._count = EntryTotals(), 0
        for files in map(self.files_of, self.pages):
            self.sums, self._count = self.sums.plus(files), self._count + len(files)

    def files_of(self, page: Page) -> list[IngestedFile]:
        """Read the entries of a page, without those that have failed."""
        files = [file for rows, keys in zip(*page, strict=True) for file in self._read(rows, keys)]
        return [file for file in files if file.item not in self._failed] if self._failed else files

    def roots_of(self, page: Page, bytes_min: int = 0) -> list[IngestedFile]:
        """Read the entries of a page that have at least `bytes_min`, as `files_of` does but without their DAGs."""
        rows = (row for record in page.rows for row in self._rows(record) if row[2][0] >= bytes_min)
        files = [_from_row(row, None) for row in rows]
        return [file for file in files if file.item not in self._failed] if self._failed else files

    def dags_of(self, page: Page) -> list[tuple[Root, Dag]]:
        """Read the root and the DAG of each file of a page that was stored by this add."""
        if self._failed:
            return [(file.built.cid, file.dag) for file in self.files_of(page) if file.built and file.dag]
        dags = []
        for rows, record in zip(*page, strict=True):
            keys = BytesIO(self._spool.read(record))
            dags += [(built[0], _dag_of(shape, keys)) for _, _, _, _, built, shape, _ in self._rows(rows) if shape]
        return dags

    def stretches(self) -> Iterator[list[SpooledPart]]:
        """Yield runs of parts whose keys fit in memory together."""
        stretch: list[SpooledPart] = []
        for part in self.parts:
            if stretch and sum(each.block_count for each in (*stretch, part)) > _STRETCH_BLOCKS:
                yield stretch
                stretch = []
            stretch.append(part)
        yield stretch

    def sorted_keys(self, parts: Sequence[SpooledPart]) -> KeyList:
        """Return the keys of all blocks of some parts, in the order of the store's index."""
        pages = [page for part in parts for page in part.pages]
        if self._failed:
            dags = (dag for page in pages for _, dag in self.dags_of(page))
            pieces = (dag.leaves.keys.packed() + dag.interior.packed() for dag in dags)
        else:
            pieces = (self._spool.read(record) for page in pages for record in page.keys)
        packed = bytearray()
        for piece in pieces:
            packed += piece
        np.frombuffer(packed, f"S{KEY_BYTES}").sort()
        keys = KeyList()
        keys.extend_packed(packed)
        return keys

    def _read(self, rows: Record, keys: Record) -> Iterator[IngestedFile]:
        each = BytesIO(self._spool.read(keys))
        return (_from_row(row, row[5] and _dag_of(row[5], each)) for row in self._rows(rows))

    def _rows(self, record: Record) -> list[tuple[Any, ...]]:
        rows: list[tuple[Any, ...]] = marshal.loads(zlib.decompress(self._spool.read(record)))  # noqa: S302 - written by this process
        return rows

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[IngestedFile]:
        return (file for page in self.pages for file in self.files_of(page))

    @overload
    def __getitem__(self, index: int) -> IngestedFile: ...

    @overload
    def __getitem__(self, index: slice) -> list[IngestedFile]: ...

    def __getitem__(self, index: int | slice) -> IngestedFile | list[IngestedFile]:
        """Return an entry or a slice. This is slow, since it reads all entries before the index."""
        if isinstance(index, slice):
            return list(islice(self, *index.indices(len(self))))
        return next(islice(self, range(len(self))[index], None))


def _is_open(files: Sequence[IngestedFile], index: int) -> bool:
    """Tell whether an entry is a directory that contains the last entry, or is itself the last entry."""
    item = files[index].item
    return item.kind == DIRECTORY and files[-1].item.path[: len(item.path)] == item.path


def _row(ingested: IngestedFile, keys: list[bytes]) -> tuple[Any, ...]:
    """Return an entry as plain values for `marshal`, and append the keys of its blocks to `keys`."""
    item, dag, unchanged = ingested.item, ingested.dag, cast("Content | None", ingested.unchanged)
    fields = (
        item.origin, item.local_path, item.target, item.is_executable, item.mode, item.lineage, item.since_ms, item.birth_ns,
    )  # fmt: skip
    shape = None
    if dag is not None:
        keys += dag.leaves.keys.packed(), dag.interior.packed()
        sizes = dag.leaves.known_sizes()
        shape = sizes, len(dag.interior), dag.interior_bytes, dag.content_bytes
    content = unchanged and (int(unchanged.kind), *_content_fields(unchanged))
    return item.path, item.kind, tuple(item.stamp), fields, ingested.built and tuple(ingested.built), shape, content


def _dag_of(shape: tuple[Any, ...], keys: BytesIO) -> Dag:
    """Rebuild a DAG from its shape in a row, reading the keys of its blocks from `keys`."""
    sizes, interior_count, interior_bytes, content_bytes = shape
    dag = Dag(interior_bytes=interior_bytes, content_bytes=content_bytes)
    dag.leaves.extend_known(keys.read(len(sizes) * KEY_BYTES), sizes)
    if interior_count:
        dag.interior.extend_packed(keys.read(interior_count * KEY_BYTES))
    return dag


def _from_row(row: tuple[Any, ...], dag: Dag | None) -> IngestedFile:
    """Rebuild an entry from the values of `_row`."""
    path, kind, stamp, fields, built, _, content = row
    unchanged = content and Content(Kind(content[0]), *content[1:])
    return IngestedFile(Item(path, kind, Stamp(*stamp), *fields), built and Built(*built), dag, unchanged)
