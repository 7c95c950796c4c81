"""From a locked folder to running parts (`open_store`, `start_store`); `Opened.close` is the way back. A refusal may
come after a part of the recovery (recovery.py): the next start continues it."""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from logging import Logger
from typing import NamedTuple

from ralnode.api import BlockKey, StorageError
from ralnode_storage_sqlite import ledger as room
from ralnode_storage_sqlite.disk import Disk
from ralnode_storage_sqlite.evicting import Evictor
from ralnode_storage_sqlite.home import Home
from ralnode_storage_sqlite.index import Index
from ralnode_storage_sqlite.ledger import Ledger
from ralnode_storage_sqlite.linking import Linking
from ralnode_storage_sqlite.losses import Losses
from ralnode_storage_sqlite.options import SqliteOptions
from ralnode_storage_sqlite.parts import Parts
from ralnode_storage_sqlite.reader import Reader
from ralnode_storage_sqlite.reclaim import Reclaimer
from ralnode_storage_sqlite.recovery import recover
from ralnode_storage_sqlite.schema import PAGE_BYTES
from ralnode_storage_sqlite.seal import Audit, break_seal, seal
from ralnode_storage_sqlite.segments import NO_ROOM, SegmentWriter
from ralnode_storage_sqlite.table import SegmentTable
from ralnode_storage_sqlite.threads import Threads
from ralnode_storage_sqlite.verified import Verified
from ralnode_storage_sqlite.writer import Writer

OnLost = Callable[[Sequence[BlockKey]], None]


@dataclass(slots=True)
class Opened:
    """The parts of an open store."""

    parts: Parts
    on_lost: OnLost
    writer: Writer
    losses: Losses
    reader: Reader
    linking: Linking
    reclaimer: Reclaimer
    evictor: Evictor
    tasks: list[asyncio.Task[None]] = field(default_factory=list)

    @classmethod
    def wire(cls, parts: Parts, on_lost: OnLost) -> Opened:
        writer = Writer(parts)
        losses = Losses(parts, writer, on_lost)
        reader = Reader(parts, losses)
        reclaimer = Reclaimer(parts, writer, reader)
        evictor = Evictor(parts, writer, reclaimer)
        linking = Linking(parts, writer, reader, losses, evictor)
        return cls(parts, on_lost, writer, losses, reader, linking, reclaimer, evictor)

    def start(self) -> None:
        self.writer.start()
        self.tasks = [
            asyncio.create_task(self._in_background("checking the index", self._audit)),
            asyncio.create_task(self._in_background("giving back space", self.reclaimer.run)),
            asyncio.create_task(self._in_background("checking linked files", self.linking.check_all)),
        ]

    async def _audit(self) -> None:
        parts = self.parts
        await parts.audit.run(parts.home, parts.threads)
        if parts.audit.failure:
            self.writer.fail(parts.audit.failure, "Check the disk")

    async def _in_background(self, what: str, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except StorageError as error:
            self.parts.log.warning("%s has ended: %s", what, error)
        except Exception:
            self.parts.log.exception("%s has failed", what)

    async def close(self) -> None:
        """Ends background work, carries out what was submitted, then closes the files."""
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)
        self.parts.audit.end()
        try:
            await self.writer.stop()
            await self.parts.index.close()
            if not (self.parts.ledger.read_only_reason or self.parts.index.has_failed):
                await self.parts.threads.write(seal, self.parts.home)
        except sqlite3.Error as error:  # the last checkpoint: the next start does it
            self.parts.log.warning("the index could not be closed well: %s", error)
        finally:
            self.parts.segments.close()
            self.parts.threads.stop()


class Recovery(NamedTuple):
    """Parts that are ready, and the blocks that the disk has lost."""

    parts: Parts
    lost: Sequence[BlockKey]


async def open_store(
    home: Home, disk: Disk, ledger: Ledger, options: SqliteOptions, log: Logger, progress: Callable[[str], None]
) -> Recovery:
    """Raises StorageError; no block was deleted then. `progress` is told what takes long, from threads."""

    def say(line: str) -> None:
        log.info("%s", line)
        progress(line)

    threads = Threads(options.read_threads, log)
    index = Index(home.index, threads)
    try:
        is_sealed = await threads.write(break_seal, home)
        lost = await threads.write(recover, home, disk, log, say, is_sealed=is_sealed)
        await index.open()
        rows = await index.segments()
        await threads.write(disk.set_aside, home.wal, room.wal_bytes(ledger.capacity_bytes))
        ledger.holes_free_space = await threads.write(disk.holes_free_space, home.segments)
        table = SegmentTable(rows, holes_free_space=ledger.holes_free_space)
        await _fill(ledger, index, home, table, threads)
        tail = (rows[-1].id, rows[-1].end) if rows else None
        segments = SegmentWriter(disk, home.segments, ledger.segment_length_bytes, tail, await index.last_segment_id())
        verified = Verified(options.verified_seconds)
        parts = Parts(
            home, disk, index, table, ledger, segments, threads, verified, Audit(is_due=is_sealed), options, log
        )
        return Recovery(parts, lost)
    except sqlite3.Error as error:
        await _abandon(index, threads)
        raise index.failure("open", error) from error
    except OSError as error:
        await _abandon(index, threads)
        remedy = "Make room on the disk" if error.errno in NO_ROOM else "Check the disk and its permissions"
        raise StorageError(
            f"cannot open storage {home.data_dir}: {error.strerror or error}. No block was deleted. {remedy}."
        ) from error
    except BaseException:
        await _abandon(index, threads)
        raise


async def start_store(recovery: Recovery, on_lost: OnLost) -> Opened:
    """Sets the parts going, and reports what the disk has lost."""
    opened = Opened.wire(recovery.parts, on_lost)
    opened.start()
    opened.losses.report(recovery.lost)
    return opened


async def _abandon(index: Index, threads: Threads) -> None:
    with contextlib.suppress(sqlite3.Error):
        await index.close()
    threads.stop()


async def _fill(ledger: Ledger, index: Index, home: Home, table: SegmentTable, threads: Threads) -> None:
    meta, wal_bytes = await index.meta(), await threads.write(home.wal_bytes)
    ledger.segment_bytes, ledger.block_count = table.physical_bytes, table.block_count
    ledger.live_bytes = table.live_bytes
    ledger.cache.load(meta["minutes"], await index.cached())
    ledger.linked_count, ledger.linked_bytes = meta["linked_count"], meta["linked_bytes"]
    ledger.index_bytes = await index.page_count() * PAGE_BYTES
    ledger.wal_bytes = max(room.wal_bytes(ledger.capacity_bytes), wal_bytes)
    ledger.wal_filled_bytes = wal_bytes
    ledger.disk_free_bytes, ledger.disk_total_bytes = await threads.write(home.free_bytes)
