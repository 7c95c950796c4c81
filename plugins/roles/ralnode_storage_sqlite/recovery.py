"""`recover` makes the index and the segments agree whenever the store is opened (lifecycle.py). A record that verifies
is always taken into the index, never cut off.

After a crash, records may lie beyond the end that the index knows. After a power cut, these include the records of
answered puts (committer.py). They are read and indexed, and a torn last record is cut off. An index that is damaged,
missing, older than the segments or made for other segments is rebuilt (rebuild.py), since it may name bytes that are
gone and lack blocks anywhere.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Mapping
from contextlib import closing
from enum import Enum
from logging import Logger
from typing import Final, NamedTuple

from ralnode.api import BlockKey, StorageError
from ralnode.api.limits import MIB
from ralnode.disk.database import checkpoint_old_wal
from ralnode.disk.disk_errors import describe, is_damage
from ralnode.disk.migrations import check_version
from ralnode_storage_sqlite import carfile, schema
from ralnode_storage_sqlite.clean_shutdown import damage_in
from ralnode_storage_sqlite.disk import Disk
from ralnode_storage_sqlite.faults import CHECK_DISK
from ralnode_storage_sqlite.rebuild import Rebuild
from ralnode_storage_sqlite.schema import Announce
from ralnode_storage_sqlite.segment_scan import Progress, SegmentScan, count_links, prune_quarantine
from ralnode_storage_sqlite.segments import segment_ids, segment_path
from ralnode_storage_sqlite.store_dir import StoreDir

_REPORT_SECONDS: Final = 10.0
_CHECKPOINT_PAGES: Final = 1000


class Check(Enum):
    """The depth to which the index is checked before it is used."""

    LATER = "the caller checks them: see clean_shutdown.py"
    QUICK = "as at every start"
    THOROUGH = "SQLite has reported corruption"
    KNOWN_CORRUPT = "the index is known to be damaged"


class RecoveryResult(NamedTuple):
    lost: list[BlockKey]
    """The blocks that are gone with their segment, or with its end."""
    is_rebuilt: bool


class _RebuildCause(NamedTuple):
    """The reason why the index must be rebuilt. An empty reason means that it can be used."""

    reason: str
    is_damage: bool = False


def recover(store_dir: StoreDir, disk: Disk, log: Logger, announce: Announce, check: Check) -> RecoveryResult:
    """Bring the index in line with the segments. This blocks; `announce` is called with lines about slow steps.

    StorageError, OSError and sqlite3.Error may be raised, but no block has been deleted then. The next start continues
    an interrupted recovery.
    """
    store_dir.check_owner()
    check_version(store_dir.index, schema.SCHEMA)
    cause = _confirmed_cause(store_dir, disk, announce, check)
    if cause.reason:
        if not segment_ids(store_dir.segments):
            store_dir.check_disk_is_there(cause.reason)
        log.warning("%s: all segments are read again, every block that verifies is kept", cause.reason)
        announce(f"{cause.reason}: reading all blocks again", "; you can interrupt it; the next start begins again")
        rebuild = Rebuild(store_dir, disk, log, _throttled_progress("reading all blocks again", announce))
        count = rebuild.run(is_old_damaged=cause.is_damage)
        announce(f"the index is new, with {count} blocks")
        if count and not rebuild.has_documents:
            log.warning("the names of files were in the old index: they come from the other nodes, or from a backup")
    return RecoveryResult(_Reconciler(store_dir, disk, log, announce).run(), bool(cause.reason))


def _segment_sizes(store_dir: StoreDir, disk: Disk) -> dict[int, int]:
    return {
        segment: disk.size(segment_path(store_dir.segments, segment)) for segment in segment_ids(store_dir.segments)
    }


def _throttled_progress(what: str, announce: Announce) -> Progress:
    """Return a progress callback that passes a line to `announce` at most every `_REPORT_SECONDS`."""
    reported_at = time.monotonic()

    def progress(done_bytes: int, total_bytes: int) -> None:
        nonlocal reported_at
        if time.monotonic() - reported_at >= _REPORT_SECONDS:
            reported_at = time.monotonic()
            announce(f"{what}: {done_bytes // MIB} of {total_bytes // MIB} MiB")

    return progress


# --- whether the index can be relied upon


def _confirmed_cause(store_dir: StoreDir, disk: Disk, announce: Announce, check: Check) -> _RebuildCause:
    """Believe in damage only if the whole file can be read, and a second check finds it too.

    SQLite reports a read that fails with EIO as corruption.
    """
    cause = _rebuild_cause(store_dir, disk, announce, check)
    if not cause.is_damage:
        return cause
    _read_through(store_dir, disk)
    return _rebuild_cause(store_dir, disk, announce, check)


def _rebuild_cause(store_dir: StoreDir, disk: Disk, announce: Announce, check: Check) -> _RebuildCause:
    """Return an empty reason if the index can be used. Raise StorageError when a disk seems not to be mounted."""
    sizes = _segment_sizes(store_dir, disk)
    if not store_dir.index.exists():
        if sizes or store_dir.old_index.exists():
            return _RebuildCause("there is no index.db")
        store_dir.write_marker()  # A new store gets it before its index, so that an interrupted start can be repeated.
        return _RebuildCause("")
    _prefetch(store_dir, disk)
    try:
        with closing(schema.connect(store_dir.index)) as index:
            schema.prepare(index, store_dir.index, announce)
            schema.check_layout(index)
            if sizes and schema.has_first_generation(index) and store_dir.generation() is None:
                store_dir.write_generation(schema.generation(index))  # or an upgrade would hash every block again
            if not sizes and (block_count := _live_count(index)):
                store_dir.check_disk_is_there(f"its index says that there are {block_count} blocks")
            if sizes and (mismatch := _generation_mismatch(store_dir, index, sizes)):
                return _RebuildCause(mismatch)
            if check is Check.KNOWN_CORRUPT:
                return _RebuildCause("index.db contradicts itself", is_damage=True)
            damage = "" if check is Check.LATER else damage_in(index, is_thorough=check is Check.THOROUGH)
            return _RebuildCause(damage, bool(damage))
    except sqlite3.Error as error:
        if not is_damage(error):
            raise
        return _RebuildCause(f"index.db is damaged ({error})", is_damage=True)


def _read_through(store_dir: StoreDir, disk: Disk) -> None:
    """Raise StorageError unless the disk gives all bytes of the index. SQLite must not have the file open."""
    try:
        with disk.opened(store_dir.index) as descriptor:
            for offset in range(0, disk.size(store_dir.index), MIB):
                disk.read(descriptor, MIB, offset)
    except OSError as error:
        raise StorageError(
            f"cannot read {store_dir.index}: {describe(error)}. No block was deleted. {CHECK_DISK}; to go on without "
            "what cannot be read: ralnode rebuild-index"
        ) from error


def _prefetch(store_dir: StoreDir, disk: Disk) -> None:
    """Have the kernel read the index ahead, since the check visits its pages in random order. Call this before SQLite
    opens the file: closing a descriptor would drop SQLite's locks.
    """
    with disk.opened(store_dir.index) as descriptor:
        disk.will_read(descriptor, 0, 0)


def _generation_mismatch(store_dir: StoreDir, index: sqlite3.Connection, sizes: Mapping[int, int]) -> str:
    """Compare the index's generation with the one noted beside the segments. Return why they do not belong together, or
    "".
    """
    generation, written = schema.generation(index), store_dir.generation()
    if written is None or written.lineage != generation.lineage:
        return "index.db is not the one that these segments were last used with"
    if written.removals > generation.removals:
        return "index.db is older than the segments"
    if written.removals < generation.removals and any(sizes.get(row[0], 0) < row[1] for row in _live_ends(index)):
        return "index.db is newer than the segments"  # what they lack may still lie where it was moved from
    return ""


def _live_count(index: sqlite3.Connection) -> int:
    return int(index.execute("SELECT total(live_count) FROM segments").fetchone()[0])


def _ends(index: sqlite3.Connection) -> list[tuple[int, int]]:
    return index.execute("SELECT id, end FROM segments ORDER BY id").fetchall()


def _last_id(index: sqlite3.Connection) -> int:
    """Return the highest segment id ever used."""
    return int(index.execute("SELECT total(seq) FROM sqlite_sequence WHERE name = 'segments'").fetchone()[0])


def _live_ends(index: sqlite3.Connection) -> list[tuple[int, int]]:
    """Return the id and end of each segment with live blocks. An empty segment's file is removed before its row, so it
    may be missing.
    """
    return index.execute("SELECT id, end FROM segments WHERE live_count > 0").fetchall()


# --- where they differ


class _Reconciler:
    """Brings a reliable index up to date with the segments."""

    def __init__(self, store_dir: StoreDir, disk: Disk, log: Logger, announce: Announce) -> None:
        self._dir = store_dir
        self._disk = disk
        self._log = log
        self._announce = announce

    def run(self) -> list[BlockKey]:
        """Forget what short or missing segments have lost, index unknown records, and return the keys that stay
        lost.
        """
        sizes = _segment_sizes(self._dir, self._disk)
        with closing(schema.connect(self._dir.index)) as index:
            schema.prepare(index, self._dir.index, self._announce)
            index.execute(f"PRAGMA wal_autocheckpoint = {_CHECKPOINT_PAGES}")
            checkpoint_old_wal(index)
            schema.set_owner(index, self._dir.owner)
            self._dir.write_marker()
            short = [segment for segment, end in _ends(index) if sizes.get(segment, 0) < end]
            lost = [key for segment in short for key in self._forget(index, segment, sizes.get(segment, 0))]
            self._index_tails(index, sizes)
            self._dir.write_generation(schema.generation(index))
            schema.end_first_generation(index)
            schema.reorder_cache(index)
            schema.add_checksum_column(index)
            return [key for key in lost if not index.execute("SELECT 1 FROM blocks WHERE key = ?", (key,)).fetchall()]

    def _forget(self, index: sqlite3.Connection, segment: int, size_bytes: int) -> list[BlockKey]:
        """Remove the blocks that lay beyond a segment's present size, and return their keys. The file is not shortened,
        since it may hold quarantined bytes.

        If nothing is left, remove the segment's row too. Should the file come back with its disk, it is read like any
        unknown segment.
        """
        sql = "SELECT key, length, offset + length FROM blocks WHERE file = ? ORDER BY offset"
        rows = index.execute(sql, (segment,)).fetchall()
        kept = [row for row in rows if row[2] <= size_bytes]
        lost = [row[0] for row in rows[len(kept) :]]
        index.execute("BEGIN IMMEDIATE")
        index.executemany("DELETE FROM blocks WHERE key = ?", [(key,) for key in lost])
        index.execute("DELETE FROM dead WHERE segment = ? AND offset + length > ?", (segment, size_bytes))
        if size_bytes > len(carfile.HEADER):
            live_bytes = sum(carfile.record_bytes(key, length) for key, length, _ in kept)
            sql = "UPDATE segments SET end = ?, live_count = ?, live_bytes = ? WHERE id = ?"
            index.execute(sql, (size_bytes, len(kept), live_bytes, segment))
        else:
            index.execute("DELETE FROM segments WHERE id = ?", (segment,))
        prune_quarantine(index)
        index.execute("COMMIT")
        if lost:
            name = segment_path(self._dir.segments, segment).name
            how = "cut short" if size_bytes else "missing"
            self._log.warning("%s is %s: %d blocks are lost here", name, how, len(lost))
        return lost

    def _index_tails(self, index: sqlite3.Connection, sizes: Mapping[int, int]) -> None:
        """Index the records that lie beyond the known end of each segment, and those of unknown segments."""
        ends = dict(_ends(index))
        tails = {segment: ends.get(segment, 0) for segment, size in sizes.items() if size > ends.get(segment, 0)}
        total_bytes = sum(sizes[segment] - start for segment, start in tails.items())
        progress = _throttled_progress("reading blocks that index.db does not name", self._announce)
        scan = SegmentScan(self._dir, self._disk, self._log, progress, total_bytes, skips_unreadable=False)
        count = _live_count(index)
        if tails:
            self._disk.sync_folder(self._dir.segments)
        for segment, start in tails.items():
            self._index_tail(index, scan, segment, start)
        if tails:
            found = _live_count(index) - count
            self._log.info("index.db did not name %d B: %d blocks in them verify and are kept", total_bytes, found)

    def _index_tail(self, index: sqlite3.Connection, scan: SegmentScan, segment: int, start: int) -> None:
        """Index one segment from `start` on, in a transaction of its own, so that a crash loses little work."""
        may_be_torn = start > 0 or segment > _last_id(index)  # or its disk was away, and it is older than the index
        index.execute("BEGIN IMMEDIATE")
        try:
            end = scan.add_segment(index, segment, start, may_be_torn=may_be_torn)
            if end:
                count_links(index)
                self._cut_off(segment, end)
            index.execute("COMMIT")
        except BaseException:
            index.execute("ROLLBACK")
            raise
        if not end:
            scan.discard(segment, may_be_torn=may_be_torn)

    def _cut_off(self, segment: int, end: int) -> None:
        """Truncate a segment to `end`, which removes a torn last record."""
        path = segment_path(self._dir.segments, segment)
        if self._disk.size(path) > end:
            with self._disk.opened(path, to_write=True) as descriptor:
                self._disk.truncate(descriptor, end)
