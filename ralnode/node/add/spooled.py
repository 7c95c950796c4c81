"""`SpooledFiles`: the entries of a large add, kept on the disk from when they are stored until they are published."""

from __future__ import annotations

import marshal
import zlib
from collections.abc import Container, Iterator, Sequence
from dataclasses import fields as fields_of
from io import BytesIO
from itertools import islice
from operator import attrgetter
from typing import Any, Final, NamedTuple, overload

import numpy as np

from ralnode.dag.build import Built
from ralnode.dag.keys import KEY_BYTES, KeyList
from ralnode.dag.walk import Dag
from ralnode.names.rows import Content, Kind
from ralnode.node.add.model import DIRECTORY, Item, Made, Stamp, Sums
from ralnode.node.write.spool import Record, Spool

WHOLE_ENTRIES_MAX: Final = 10_000
"""An add of no more entries stays in memory, at about 4 KB each, and is published in one step."""
PART_ENTRIES: Final = 8192
"""Published in one step. Each step rewrites much of the index of contents, so smaller ones write more."""
_PART_BLOCKS: Final = 1 << 15
"""Or so many blocks, which take memory too."""
_STRETCH_BLOCKS: Final = 1 << 19
"""Made copies in one pass over the store's index: 18 MiB of keys."""
_content_fields: Final = attrgetter(*(field.name for field in fields_of(Content)[1:]))


class Part(NamedTuple):
    rows: list[Record]
    keys: list[Record]
    """Of the blocks of each record of `rows`, packed."""

    @property
    def block_count(self) -> int:
        return sum(record.length for record in self.keys) // KEY_BYTES


class SpooledFiles(Sequence[Made]):
    """Depth first, in parts. A folder shares its part with the first thing in it. Methods block, and raise as `Spool`."""

    def __init__(self, spool: Spool, failed: Container[Item]) -> None:
        """What is among `failed` by the time it is read is left out."""
        self.parts = [Part([], [])]
        self.sums = Sums()
        self._spool = spool
        self._failed = failed
        self._folders: list[Made] = []
        """Not written yet, since something in them may follow."""
        self._count = self._part_count = 0

    def extend(self, files: Sequence[Made], *, is_last: bool = False) -> None:
        files = [*self._folders, *files]
        end = len(files)
        while not is_last and end and _is_open(files, end - 1):
            end -= 1
        files, self._folders = files[:end], files[end:]
        if not files:
            return
        if self._part_count >= PART_ENTRIES or self.parts[-1].block_count >= _PART_BLOCKS:
            self.parts.append(Part([], []))
            self._part_count = 0
        keys: list[bytes] = []
        self.parts[-1].rows.append(
            self._spool.append(zlib.compress(marshal.dumps([_row(made, keys) for made in files]), 1))
        )
        self.parts[-1].keys.append(self._spool.append(b"".join(keys)))
        self._count += len(files)
        self._part_count += len(files)
        self.sums = self.sums.plus(files)

    def recount(self) -> None:
        """Take files that have failed after they were spooled out of the sums."""
        self.sums, self._count = Sums(), 0
        for files in map(self.files_of, self.parts):
            self.sums, self._count = self.sums.plus(files), self._count + len(files)

    def files_of(self, part: Part) -> list[Made]:
        files = [made for rows, keys in zip(*part, strict=True) for made in self._read(rows, keys)]
        return [made for made in files if made.item not in self._failed] if self._failed else files

    def stretches(self) -> Iterator[list[Part]]:
        """Yield runs of parts whose keys fit in memory together."""
        stretch: list[Part] = []
        for part in self.parts:
            if stretch and sum(each.block_count for each in (*stretch, part)) > _STRETCH_BLOCKS:
                yield stretch
                stretch = []
            stretch.append(part)
        yield stretch

    def sorted_keys(self, parts: Sequence[Part]) -> KeyList:
        """Return the keys of all blocks of some parts, in the order of the store's index."""
        if self._failed:
            dags = (made.dag for part in parts for made in self.files_of(part) if made.dag is not None)
            pieces = (dag.leaves.keys.packed() + dag.interior.packed() for dag in dags)
        else:
            pieces = (self._spool.read(record) for part in parts for record in part.keys)
        packed = bytearray()
        for piece in pieces:
            packed += piece
        np.frombuffer(packed, f"S{KEY_BYTES}").sort()
        keys = KeyList()
        keys.extend_packed(packed)
        return keys

    def _read(self, rows: Record, keys: Record) -> Iterator[Made]:
        each = BytesIO(self._spool.read(keys))
        return (_made(row, each) for row in marshal.loads(zlib.decompress(self._spool.read(rows))))  # noqa: S302 - written by this process

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Made]:
        files = (made for part in self.parts for records in zip(*part, strict=True) for made in self._read(*records))
        return (made for made in files if not (self._failed and made.item in self._failed))

    @overload
    def __getitem__(self, index: int) -> Made: ...

    @overload
    def __getitem__(self, index: slice) -> list[Made]: ...

    def __getitem__(self, index: int | slice) -> Made | list[Made]:
        """Read all that comes before."""
        if isinstance(index, slice):
            return list(islice(self, *index.indices(len(self))))
        return next(islice(self, range(len(self))[index], None))


def _is_open(files: Sequence[Made], index: int) -> bool:
    """Tell whether an entry is a folder in which the last entry lies, or that entry itself."""
    item = files[index].item
    return item.kind == DIRECTORY and files[-1].item.path[: len(item.path)] == item.path


def _row(made: Made, keys: list[bytes]) -> tuple[Any, ...]:
    """Return an entry as plain values, and append the keys of its blocks."""
    item, dag, same = made.item, made.dag, made.same
    fields = (
        item.origin, item.local_path, item.target, item.is_executable, item.mode, item.lineage, item.since_ms, item.birth_ns,
    )  # fmt: skip
    shape = None
    if dag is not None:
        keys += dag.leaves.keys.packed(), dag.interior.packed()
        sizes = dag.leaves.known_sizes()
        shape = sizes, len(dag.interior), dag.interior_bytes, dag.content_bytes
    content = same and (int(same.kind), *_content_fields(same))
    return item.path, item.kind, tuple(item.stamp), fields, made.built and tuple(made.built), shape, content


def _made(row: tuple[Any, ...], keys: BytesIO) -> Made:
    path, kind, stamp, fields, built, shape, content = row
    dag = None
    if shape is not None:
        dag = Dag(interior_bytes=shape[2], content_bytes=shape[3])
        dag.leaves.extend_known(keys.read(len(shape[0]) * KEY_BYTES), shape[0])
        dag.interior.extend_packed(keys.read(shape[1] * KEY_BYTES))
    same = content and Content(Kind(content[0]), *content[1:])
    return Made(Item(path, kind, Stamp(*stamp), *fields), built and Built(*built), dag, same)
