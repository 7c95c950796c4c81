"""Opening and closing the parts of a store, for `SqliteStorage`.

`open_store` recovers a locked folder (recovery.py) and builds the shared `Parts`. `OpenStore` wires the workers
together and starts their background tasks. `OpenStore.close` stops them all. Opening may fail midway through recovery; the
next start then continues it.
"""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from logging import Logger

from ralnode.api import StorageError
from ralnode.disk.database import remedy_for
from ralnode.disk.disk_errors import is_damage, is_full
from ralnode_storage_sqlite import space_account as room
from ralnode_storage_sqlite.checksums import LearnedChecksums
from ralnode_storage_sqlite.clean_shutdown import Audit, mark_clean_shutdown, take_shutdown_mark
from ralnode_storage_sqlite.disk import Disk
from ralnode_storage_sqlite.evictor import Evictor
from ralnode_storage_sqlite.faults import DiskHealth
from ralnode_storage_sqlite.index import Index
from ralnode_storage_sqlite.linked_files import LinkManager
from ralnode_storage_sqlite.losses import Losses, OnBlocks
from ralnode_storage_sqlite.monitor import DiskMonitor
from ralnode_storage_sqlite.options import SqliteOptions
from ralnode_storage_sqlite.parts import Parts
from ralnode_storage_sqlite.quarantine import Quarantine
from ralnode_storage_sqlite.reader import Reader
from ralnode_storage_sqlite.reclaim import Reclaimer
from ralnode_storage_sqlite.recovery import Check, RecoveryResult, recover
from ralnode_storage_sqlite.schema import PAGE_BYTES
from ralnode_storage_sqlite.segments import SegmentWriter
from ralnode_storage_sqlite.small_reader import SmallReader
from ralnode_storage_sqlite.space_account import SpaceAccount
from ralnode_storage_sqlite.store_dir import StoreDir
from ralnode_storage_sqlite.table import SegmentTable
from ralnode_storage_sqlite.threads import Threads
from ralnode_storage_sqlite.writer import Writer


@dataclass(slots=True)
class Listeners:
    """The callbacks by which the store reports lost blocks, recovered blocks and a rebuild. They run on the event loop."""

    on_lost: OnBlocks = lambda _keys: None
    on_recovered: OnBlocks = lambda _keys: None
    on_rebuilt: Callable[[], None] = lambda: None


class OpenStore:
    """The workers of an open store, and their background tasks, which start at once."""

    def __init__(self, parts: Parts, listeners: Listeners, monitor: DiskMonitor) -> None:
        self.parts = parts
        self.writer = Writer(parts)
        self.losses = Losses(parts, self.writer, listeners.on_lost, listeners.on_recovered)
        self.learned = LearnedChecksums(parts, self.writer)
        self.reader = Reader(parts, self.losses, self.learned)
        self.small_reader = SmallReader(parts, self.losses)
        self.reclaimer = Reclaimer(parts, self.writer, self.reader)
        self.evictor = Evictor(parts, self.writer, self.reclaimer)
        self.links = LinkManager(parts, self.writer, self.reader, self.losses, self.evictor)
        self.quarantine = Quarantine(parts, self.writer, self.reader, self.losses, self.reclaimer)
        self.writer.start()
        work: dict[str, Callable[[], Awaitable[None]]] = {
            "checking the index": self._audit,
            "giving back space": self.reclaimer.run,
            "saving checksums": self.learned.run,
            "checking linked files": self.links.check_all,
            "trying quarantined blocks": self.quarantine.run,
            "watching for hangs": partial(monitor.watch_for_hangs, parts.threads),
            "watching for recovery": partial(monitor.watch_for_recovery, parts.threads, parts.store_dir, parts.disk),
        }
        self.tasks = [asyncio.create_task(self._in_background(*each)) for each in work.items()]

    async def _audit(self) -> None:
        parts = self.parts
        await parts.audit.run(parts.store_dir, parts.threads)
        if parts.audit.failure:
            parts.account.faults.is_index_suspect = True

    async def _in_background(self, what: str, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except StorageError as error:
            self.parts.log.warning("%s has ended: %s", what, error)
        except Exception:
            self.parts.log.exception("%s has failed", what)

    async def close(self) -> None:
        """Stop the background tasks, finish the submitted changes, and close the files. Mark the shutdown as clean if
        nothing has failed.
        """
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)
        self.parts.audit.end()
        faults = self.parts.account.faults
        try:
            if faults.is_index_suspect:
                await self.parts.threads.write(save_suspicion, self.parts.store_dir, faults)
            await self.writer.stop()
            await self.parts.index.close()
            if not (faults.read_only_reason or self.parts.index.has_failed):
                await self.parts.threads.write(mark_clean_shutdown, self.parts.store_dir)
        except sqlite3.Error as error:  # the last checkpoint: the next start does it
            self.parts.log.warning("the index could not be closed well: %s", error)
        finally:
            self.parts.segments.close()
            self.parts.threads.stop()


async def open_store(
    store_dir: StoreDir,
    disk: Disk,
    account: SpaceAccount,
    options: SqliteOptions,
    log: Logger,
    progress: Callable[[str], None],
    timeout_seconds: float,
) -> tuple[Parts, RecoveryResult]:
    """Recover the store and build its parts, or raise StorageError without having deleted a block. `progress` is called
    from threads with lines about slow steps.
    """

    def announce(step: str, hint: str = "") -> None:
        log.info("%s", step + hint)
        progress(step if account.faults.reopening else step + hint)  # the hint is for somebody who waits for a start

    threads = Threads(options.read_threads, log, timeout_seconds)
    index = Index(store_dir.index, threads, account.faults)
    try:
        usual_check = Check.LATER if await threads.write(take_shutdown_mark, store_dir) else Check.QUICK
        check = await threads.write(required_check, store_dir, account.faults) or usual_check
        recovered = await threads.write(recover, store_dir, disk, log, announce, check)
        if check is not usual_check:
            await threads.write(clear_suspicion, store_dir)
        await index.open()
        rows = await index.segments()
        await threads.write(disk.preallocate, store_dir.wal, room.wal_bytes(account.capacity_bytes))
        account.holes_free_space = await threads.write(disk.holes_free_space, store_dir.segments)
        table = SegmentTable(rows, holes_free_space=account.holes_free_space)
        await _fill(account, index, store_dir, table, threads)
        tail = (rows[-1].id, rows[-1].end) if rows else None
        segments = SegmentWriter(
            disk, store_dir.segments, account.segment_length_bytes, tail, await index.last_segment_id()
        )
        audit = Audit(is_due=check is Check.LATER)
        return Parts(store_dir, disk, index, table, account, segments, threads, audit, options, log), recovered
    except BaseException as error:
        with contextlib.suppress(sqlite3.Error):
            await index.close()
        if is_damage(error):
            await threads.write(save_suspicion, store_dir, account.faults)
        threads.stop()
        if isinstance(error, sqlite3.Error | OSError):
            raise _open_error(error, store_dir) from error
        raise


def _open_error(error: sqlite3.Error | OSError, store_dir: StoreDir) -> StorageError:
    if isinstance(error, OSError):
        path, reason = store_dir.data_dir, error.strerror or str(error)
        remedy = "Make room on the disk" if is_full(error) else "Check the disk and its permissions"
    elif is_damage(error):  # the check has just passed, so this may be a read that failed with EIO
        path, reason = store_dir.index, "corruption or a disk I/O error"
        remedy = "Check the disk, and start again, which checks the index anew"
    else:
        path, reason, remedy = store_dir.index, str(error), remedy_for(error)
    if isinstance(error, sqlite3.Error) and not is_full(error):
        remedy += ". If that does not help, run `ralnode rebuild-index`"
    return StorageError(f"cannot open storage {path}: {reason}. No block was deleted. {remedy}.")


async def _fill(
    account: SpaceAccount, index: Index, store_dir: StoreDir, table: SegmentTable, threads: Threads
) -> None:
    """Initialise the space account from the index and the disk."""
    meta, wal_bytes = await index.meta(), await threads.write(store_dir.wal_bytes)
    account.segment_bytes, account.block_count = table.physical_bytes, table.block_count
    account.live_bytes = table.live_bytes
    account.cache.load(meta["minutes"], await index.cached())
    account.linked_count, account.linked_bytes = meta["linked_count"], meta["linked_bytes"]
    account.index_bytes = await index.page_count() * PAGE_BYTES
    account.wal_bytes = max(room.wal_bytes(account.capacity_bytes), wal_bytes)
    account.wal_filled_bytes = wal_bytes
    account.disk_free_bytes, account.disk_total_bytes = await threads.write(store_dir.free_bytes)


def save_suspicion(store_dir: StoreDir, faults: DiskHealth) -> None:
    """Write the mark for a suspect index. Do nothing if the index file is missing, as on an unmounted disk.

    The quick check misses some damage. If a starting node runs into such damage, it ends before repair.py can act.
    Without the mark, every further start would end in the same way. An empty mark calls for a thorough check, and any
    other for a rebuild. It stays until that is done. The functions for the mark block, and ignore errors, since the
    damage would be found again.
    """
    with suppress(OSError):
        if store_dir.index.exists():
            with store_dir.suspicion_mark.open("a") as mark:
                mark.write("inconsistent\n" if faults.is_index_inconsistent else "")


def required_check(store_dir: StoreDir, faults: DiskHealth) -> Check | None:
    """Return the check that `faults` or the mark calls for, or None if the index is not suspect."""
    if faults.is_index_suspect:
        return Check.KNOWN_CORRUPT if faults.is_index_inconsistent else Check.THOROUGH
    try:
        return Check.KNOWN_CORRUPT if store_dir.suspicion_mark.stat().st_size else Check.THOROUGH
    except OSError:
        return None


def clear_suspicion(store_dir: StoreDir) -> None:
    """Remove the mark of an index that has passed its check."""
    with suppress(OSError):
        store_dir.suspicion_mark.unlink()
