"""This module is the node's side of `ralnode import`. It verifies and stores the blocks of an uploaded CAR file, and
checks that each root's DAG is complete. The caller then publishes each root as a file or folder.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from ralnode.api import Block, UsageError
from ralnode.api.limits import MIB
from ralnode.dag import cid
from ralnode.dag.car import CarReader
from ralnode.dag.errors import DagError
from ralnode.files.ingest import Added, AddOptions, Progress
from ralnode.files.ingest.model import Report
from ralnode.files.ingest.publish import added_by_root
from ralnode.files.write.sizes import car_bound, constant_measure
from ralnode.files.write.transaction import WriteOptions, WriteTransaction
from ralnode.files.write.write_path import WritePath
from ralnode.localfs.measurement import Measurement

READ_BYTES: Final = 4 * MIB
"""The bytes that one job of a worker thread hashes. That takes about 3 ms, which is worth the switch of threads."""

ROOTS_MAX: Final = 1000
"""The most roots in one CAR file. Each root becomes a name in the pool."""


@dataclass(eq=False)
class CarImport:
    """The import of one CAR file. `size_bytes` is the size of the file, or 0 if that is unknown; then no room is
    reserved beforehand.
    """

    writes: WritePath
    options: AddOptions
    size_bytes: int
    report: Report
    measurement: Measurement | None
    _reader: CarReader = field(default_factory=CarReader, init=False)
    _read_bytes: int = field(default=0, init=False)

    async def run(self, body: AsyncIterator[bytes]) -> list[Added]:
        """Store the blocks in one transaction, and return an add for each root.

        Raises UsageError for a file that is malformed, cut off, or whose DAG is not whole; and StorageFullError.
        """
        try:
            return await self._import(_regroup(body))
        except DagError as error:
            raise UsageError(f"the CAR file cannot be imported: {error}. Nothing was added") from error

    async def _import(self, pieces: AsyncIterator[bytes]) -> list[Added]:
        blocks, head_bytes = list[Block](), 0
        while self._reader.roots is None and (piece := await anext(pieces, b"")):  # the header names the destination
            blocks, head_bytes = await asyncio.to_thread(self._parse_blocks, piece), head_bytes + len(piece)
        if self._reader.roots is None:
            self._reader.finish()
        roots = self._reader.roots or ()
        if not 0 < len(roots) <= ROOTS_MAX:
            raise UsageError(f"the CAR file names {len(roots)} roots; 1 to {ROOTS_MAX} can be added. Nothing was added")
        name = self.options.name if len(roots) == 1 else ""
        named = {root: replace(self.options, name=name or cid.to_text(root)) for root in roots}
        measure = constant_measure(self.measurement)
        size = replace(car_bound(self.size_bytes), measure=measure) if self.size_bytes else None
        async with await self.writes.begin(named[roots[0]].target, size, WriteOptions(reserves=True)) as transaction:
            await transaction.put(blocks, partial(self._report_stored, head_bytes))
            async for piece in pieces:
                blocks = await asyncio.to_thread(self._parse_blocks, piece)
                await transaction.put(blocks, partial(self._report_stored, len(piece)))
            self._reader.finish()
            await transaction.flush()
            return [await _add_for_root(transaction, root, options) for root, options in named.items()]

    def _parse_blocks(self, piece: bytes) -> list[Block]:
        return list(self._reader.feed(piece))

    def _report_stored(self, size_bytes: int) -> None:
        self._read_bytes += size_bytes
        self.report(Progress(self._read_bytes, self.size_bytes))


async def _add_for_root(transaction: WriteTransaction, root: bytes, options: AddOptions) -> Added:
    """Return the add for a root. Raises UsageError if its DAG is not whole."""
    text = cid.to_text(root)
    try:
        dag = await transaction.walk_untrusted(root)
    except DagError as error:
        raise UsageError(f"the CAR file does not hold all of {text}: {error}. Nothing was published") from error
    if not (await transaction.has(dag.leaves.keys)).all():
        raise UsageError(f"the CAR file does not hold all of {text}. Nothing was published")
    return replace(added_by_root(root, dag, options), transaction=transaction)


async def _regroup(body: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Regroup a stream into pieces of at least READ_BYTES. The last piece may be smaller."""
    gathered = bytearray()
    async for piece in body:
        gathered += piece
        if len(gathered) >= READ_BYTES:
            yield bytes(gathered)
            gathered.clear()
    if gathered:
        yield bytes(gathered)
