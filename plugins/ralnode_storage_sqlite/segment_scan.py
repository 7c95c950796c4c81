"""`Scan`: reads segments and enters into an index every block that verifies. What verifies is data, whether an index names it or
not. Blocking and slow (every block is hashed): run in a thread, store closed.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Callable, Iterator
from logging import Logger
from pathlib import Path
from typing import Final, TypeAlias

from ralnode.api import StorageError
from ralnode.api.disk_errors import is_damage, is_full
from ralnode.api.limits import MIB
from ralnode_storage_sqlite import carfile
from ralnode_storage_sqlite.disk import Disk
from ralnode_storage_sqlite.segments import segment_path
from ralnode_storage_sqlite.store_dir import Home, unused

_REPORT_BYTES: Final = 32 * MIB
_BLANK_BYTES: Final = 64 * 1024
"""What cannot be read is taken for zeros in pieces of this size."""

UNREADABLE: Final = b""
"""Stands for a key in the notes about damage: blocks in this segment that could not be read; it is unknown which."""

_ENTER: Final = (
    "INSERT INTO blocks(key, file, offset, length) VALUES(?, ?, ?, ?) ON CONFLICT(key) DO UPDATE"
    " SET file = excluded.file, offset = excluded.offset, length = excluded.length WHERE file < 0"
)
"""A block of our own is better than one in a user's file; of two of our own the first is as good."""
_COUNT: Final = (
    "INSERT INTO segments(id, end, live_count, live_bytes, punched_bytes) VALUES(?, ?, ?, ?, ?)"
    " ON CONFLICT(id) DO UPDATE SET end = excluded.end, live_count = live_count + excluded.live_count,"
    " live_bytes = live_bytes + excluded.live_bytes"
)

Progress: TypeAlias = Callable[[int, int], None]
"""(bytes done, bytes in all)"""


class Scan:
    """Of `total_bytes` in all. `skips_unreadable`: a bad spot of the disk costs the blocks that it lies in; otherwise it raises
    StorageError, since the next try may read it."""

    def __init__(
        self, home: Home, disk: Disk, log: Logger, progress: Progress, total_bytes: int, *, skips_unreadable: bool
    ) -> None:
        self._home = home
        self._disk = disk
        self._log = log
        self._progress = progress
        self._total_bytes = total_bytes
        self._skips_unreadable = skips_unreadable
        self._done_bytes = self._reported_bytes = 0
        self._segment = 0
        self._has_unreadable = False

    def enter(self, index: sqlite3.Connection, segment: int, start: int = 0, *, may_be_torn: bool = False) -> int:
        """Enters the blocks of a segment from `start` on, durable by now, in the transaction that is open. Returns how long the
        file should be; 0, and nothing entered, when nothing in it verifies. `may_be_torn`: nothing behind `start` was known to an
        index, so that a last record that does not verify is a write cut short, and no damaged block whose bytes are kept."""
        path = segment_path(self._home.segments, segment)
        size_bytes = self._disk.size(path)
        end, live_count, live_bytes = start, 0, 0
        self._segment, self._has_unreadable = segment, False
        descriptor = self._disk.open_to_write(path)
        try:
            if may_be_torn:
                self._write_again(descriptor, start, size_bytes)
            self._disk.sync(descriptor)
            # Memory may have what a failed sync lost. The kernel keeps pages that lie only partly in the range.
            self._disk.drop_cache(descriptor, 0, 0)
            for record in self._records(descriptor, size_bytes, start):
                end = record.offset + record.length
                row = (record.key, segment, record.offset, record.length)
                if not carfile.is_pad(record.key, record.length) and index.execute(_ENTER, row).rowcount:
                    live_count += 1
                    live_bytes += carfile.record_bytes(record.key, record.length)
        finally:
            self._disk.close(descriptor)
        if self._has_unreadable:
            self._protect(index, path)
        elif not end:
            return 0
        if self._has_unreadable or not may_be_torn or size_bytes - end > carfile.RECORD_BYTES_MAX:
            end = size_bytes
        index.execute(_COUNT, (segment, end, live_count, live_bytes, self._disk.hole_bytes(path)))
        return end

    def _write_again(self, descriptor: int, start: int, end: int) -> None:
        """Rewrite these bytes, so that the next fsync covers them. After a failed fsync the kernel marks their pages clean."""
        try:
            for offset in range(start, end, MIB):
                self._disk.write(descriptor, [self._read(descriptor, offset, min(MIB, end - offset))], offset)
        except OSError as error:
            if not is_full(error):  # a node must start on a full disk; the scan then bypasses the cache
                raise

    def _protect(self, index: sqlite3.Connection, path: Path) -> None:
        """What cannot be read now may be good: the note keeps the segment from being removed or rewritten as waste."""
        index.execute(
            "INSERT INTO quarantine(key, file, offset, length, reason, found_unix_ms) VALUES(?, ?, 0, 0, ?, ?)",
            (UNREADABLE, self._segment, "cannot be read in places", time.time_ns() // 1_000_000),
        )
        self._log.warning(
            "%s cannot be read in places: it is left as it is. Check the disk and its cables, then run `ralnode rebuild-index` "
            "again: what can be read by then is used",
            path.name,
        )

    def put_aside(self, segment: int, *, may_be_torn: bool = False) -> None:
        """For one in which nothing verifies. A first record that was cut short is removed, anything else keeps its bytes under
        another name."""
        path = segment_path(self._home.segments, segment)
        torn_bytes_max = len(carfile.HEADER) + (carfile.RECORD_BYTES_MAX if may_be_torn else 0)
        if self._disk.size(path) <= torn_bytes_max:
            self._disk.unlink(path)
            return
        kept = unused(path.with_suffix(".broken"))
        path.replace(kept)
        self._log.warning("no block in %s verifies: it is now %s; remove it if you do not need it", path.name, kept)

    def _records(self, descriptor: int, size_bytes: int, start: int) -> Iterator[carfile.Record]:
        base_bytes = self._done_bytes - start
        for item in carfile.records(lambda at, length: self._read(descriptor, at, length), size_bytes, start):
            if isinstance(item, carfile.Damage):
                self._log.warning(
                    "segment %06d: %d B at %d are no block that verifies: left out",
                    self._segment,
                    item.length,
                    item.offset,
                )
            else:
                yield item
            self._report(base_bytes + item.offset)
        self._done_bytes = base_bytes + size_bytes

    def _read(self, descriptor: int, offset: int, length: int) -> bytes:
        try:
            return self._disk.read(descriptor, length, offset)
        except OSError as error:
            if not (self._skips_unreadable and is_damage(error, disk_answers=True)):
                raise StorageError(
                    f"cannot open storage {self._home.data_dir}: segment {self._segment:06} cannot be read at {offset} "
                    f"({error.strerror}). No block was deleted. Check the disk and its cables, then start again; to go on "
                    "without what cannot be read: ralnode rebuild-index"
                ) from error
            self._has_unreadable = True
            if length <= _BLANK_BYTES:
                return bytes(length)
            starts = range(offset, offset + length, _BLANK_BYTES)
            return b"".join(
                self._read(descriptor, start, min(_BLANK_BYTES, offset + length - start)) for start in starts
            )

    def _report(self, done_bytes: int) -> None:
        if done_bytes - self._reported_bytes >= _REPORT_BYTES:
            self._reported_bytes = done_bytes
            self._progress(done_bytes, self._total_bytes)


def forget_lost_damage(index: sqlite3.Connection) -> None:
    """After a segment has become shorter: the place of a damaged block that lay behind its end is that of new blocks soon, and
    must not be given back as if it were still its own."""
    index.execute(
        "DELETE FROM quarantine WHERE file > 0"
        " AND offset + length > coalesce((SELECT end FROM segments WHERE segments.id = quarantine.file), 0)"
    )


def count_links(index: sqlite3.Connection) -> None:
    """After blocks in users' files have been entered, or have become ours."""
    count, size_bytes = index.execute("SELECT count(*), total(length) FROM blocks WHERE file < 0").fetchone()
    index.execute("UPDATE meta SET value = ? WHERE name = 'linked_count'", (count,))
    index.execute("UPDATE meta SET value = ? WHERE name = 'linked_bytes'", (int(size_bytes),))
