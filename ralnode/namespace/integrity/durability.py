"""Keeps SQLite's commits durable when their fsync is deferred, and after an fsync has failed. All calls block.

After a failed fsync, Linux marks the unwritten pages as clean, and the next fsync succeeds without them. For an
ordinary commit that is harmless, because SQLite rolls it back, and the next commit writes the same frames of the WAL
again. But SQLite never rewrites the frames of an earlier, deferred commit. They would leave a hole in the WAL, and a
reboot would lose every commit after that hole. `WalFlusher` therefore writes them again itself.

A WAL is a header and a sequence of frames (https://sqlite.org/fileformat2.html#walformat). Every committed frame
repeats the header's salt, which changes when SQLite begins the file anew. A transaction writes consecutive frames after
the last commit, and marks only its last frame as a commit. The frames of a failed transaction stay until they are
overwritten, so the file alone does not tell where the last commit ends.

SQLite has that position in the file `-shm`, which is not used here. Some file systems get no such file (see
`database_uri`), and closing a descriptor of it would end SQLite's locks. The functions that read the WAL instead raise
OSError.
"""

from __future__ import annotations

import mmap
import os
import sqlite3
import time
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from ralnode.api.limits import MIB
from ralnode.disk.disk_errors import describe, is_full
from ralnode.disk.migrations import read_user_version

_CHECKPOINT_PAGES: Final = 900
"""The length of the WAL at which a commit starts a checkpoint. It is a little below SQLite's default, so that a few
deferred commits do not push the WAL beyond the size at which it is truncated.
"""
_OVERDUE_SECONDS: Final = 0.9
"""The age of a deferred commit at which a running transaction syncs it, since no flush can come before that ends."""
_INSTRUCTIONS: Final = 50_000
"""The number of SQLite instructions between two checks for an overdue commit."""
_HEADER_BYTES: Final = 32
_HEADER_PAGE_SIZE: Final = slice(8, 12)
_HEADER_SALT: Final = slice(16, 24)
_FRAME_HEADER_BYTES: Final = 24
_FRAME_COMMIT_MARK: Final = slice(4, 8)
_FRAME_SALT: Final = slice(8, 16)
_COPY_BYTES_MAX: Final = 16 * MIB
"""The most of the WAL that is copied into memory. It is four times the usual size."""


def rewrite_header(connection: sqlite3.Connection) -> None:
    """Write and sync a database's header without changing its content. Raises sqlite3.Error if the disk still fails."""
    _touch_header(connection)
    connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()


def _touch_header(connection: sqlite3.Connection) -> None:
    connection.execute(f"PRAGMA user_version = {read_user_version(connection):d}")


class WalFlusher:
    """Begins and commits the transactions of one connection. The methods raise sqlite3.Error.

    While `has_unflushed`, nothing else may write to the database or start a checkpoint, since the failure of
    that fsync would go unnoticed here.
    """

    def __init__(self, connection: sqlite3.Connection, wal: Path) -> None:
        self.has_unflushed = False
        """Whether some commit would survive the end of this process, but not yet a power cut."""
        self._db = connection
        self._path = wal
        self._descriptor: int | None = None
        self.is_deferring = False
        self._syncs_at_commit: bool | None = True
        """Whether the connection syncs its commits, or None after a failed attempt to change that."""
        self._deferred_at = 0.0
        """While `has_unflushed`, the monotonic time of the oldest deferred commit."""
        self._durable_end: WalEnd | None = None
        """While `has_unflushed`, the position at which the oldest deferred commit begins, or None if that is unknown."""
        self._unwritten: WalTail | None = None
        """After a failed fsync, the deferred commits as they were before. The kernel may drop its own copy at any time."""

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def _wal(self) -> int:
        """Return a descriptor of the WAL. It stays open, so that a flush needs neither the path nor a free descriptor."""
        if self._descriptor is None:
            self._descriptor = os.open(self._path, os.O_RDWR)
        return self._descriptor

    def can_defer(self, wal_bytes_max: int) -> bool:
        """Tell whether the WAL can be flushed later, and is not so long that it needs a checkpoint."""
        with suppress(OSError):
            return os.fstat(self._wal()).st_size <= wal_bytes_max
        return False

    @contextmanager
    def deferring(self) -> Iterator[None]:
        """Let the enclosed commits return without an fsync. Ask `can_defer` first."""
        try:
            self.is_deferring = True
            yield
        finally:
            self.is_deferring = False
            if not self.has_unflushed:
                self._set_syncing(is_on=True)

    def _set_syncing(self, *, is_on: bool) -> None:
        """Turn SQLite's fsyncs and checkpoints at a commit on or off. They stay off during a run of deferred commits."""
        if self._syncs_at_commit == is_on:
            return
        self._syncs_at_commit = None
        self._db.execute(f"PRAGMA synchronous = {'FULL' if is_on else 'NORMAL'}")
        # SQLite ignores the errors of an automatic checkpoint.
        self._db.execute(f"PRAGMA wal_autocheckpoint = {_CHECKPOINT_PAGES if is_on else 0}")
        self._syncs_at_commit = is_on

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Begin a transaction, and commit it at the exit. After an error, the caller must roll back.

        Outside `deferring`, the commit's one fsync makes all earlier commits durable too. After a failed fsync, no
        transaction begins until the WAL is whole again.
        """
        if self._unwritten is not None:
            self.flush()
        self._set_syncing(is_on=not self.is_deferring)
        self._db.execute("BEGIN IMMEDIATE")
        end = self._find_end() if self.is_deferring and not self.has_unflushed else None
        if self.has_unflushed:
            with self._syncing_if_long():
                yield
        else:
            yield
            self._deferred_at = time.monotonic()
        if self.has_unflushed and not self.is_deferring:
            self._commit_after_deferred()
        else:
            self._db.execute("COMMIT")
        if not self.has_unflushed:
            self._note_durable_end(end)
        self.has_unflushed = self.is_deferring

    def _find_end(self) -> WalEnd:
        with _as_sqlite_error():
            return find_end(self._wal())

    def _note_durable_end(self, end: WalEnd | None) -> None:
        """Remember the end that the WAL had before a commit, if that commit has begun there."""
        self._durable_end = None
        with suppress(OSError):  # the commit stands, and its flush copies the whole WAL
            if end is not None and was_appended_at(self._wal(), end):
                self._durable_end = end

    @contextmanager
    def _syncing_if_long(self) -> Iterator[None]:
        """Sync the WAL once if that becomes overdue during the enclosed statements. Raise its error at the exit."""
        due_at, errors = self._deferred_at + _OVERDUE_SECONDS, list[sqlite3.Error]()

        def sync_if_due() -> None:
            nonlocal due_at
            if time.monotonic() >= due_at:
                due_at = float("inf")
                try:
                    self._sync()
                except sqlite3.Error as error:
                    errors.append(error)

        self._db.set_progress_handler(sync_if_due, _INSTRUCTIONS)
        try:
            yield
        finally:
            self._db.set_progress_handler(None, 0)
        if errors:
            raise errors[0]

    def _commit_after_deferred(self) -> None:
        _touch_header(self._db)  # SQLite syncs only if the transaction has written a page
        with _as_sqlite_error():
            before = copy_tail(self._wal(), self._durable_end)
        try:
            self._db.execute("COMMIT")
        except sqlite3.Error as error:
            if error.sqlite_errorcode == sqlite3.SQLITE_IOERR_FSYNC:
                self._unwritten = before
            raise

    def flush(self) -> None:
        """Make all commits durable. Unlike a commit, this does not lengthen the WAL, so it works on a full disk."""
        self._sync()
        self._set_syncing(is_on=True)
        self.has_unflushed = False

    def _sync(self) -> None:
        with _as_sqlite_error():
            if self._unwritten is None:
                self._unwritten = copy_tail(self._wal(), self._durable_end)
            else:
                rewrite_tail(self._wal(), self._unwritten)
            os.fdatasync(self._wal())
        self._unwritten = None


@contextmanager
def _as_sqlite_error() -> Iterator[None]:
    """Report an error of the WAL as SQLite would, so that callers treat both alike."""
    try:
        yield
    except OSError as error:
        translated = sqlite3.OperationalError(describe(error))
        translated.sqlite_errorcode = sqlite3.SQLITE_FULL if is_full(error) else sqlite3.SQLITE_IOERR
        raise translated from error


class WalEnd(NamedTuple):
    """A position in a WAL after which no frame is committed."""

    header: bytes
    offset: int
    last_frame_header: bytes
    """The header of the frame before `offset`, which has a checksum of all frames so far. It is empty if there is none."""


class WalTail(NamedTuple):
    """The part of a WAL from `start` to `end`. `data` has its first `_COPY_BYTES_MAX`."""

    start: int
    end: WalEnd
    data: bytes


def find_end(wal: int) -> WalEnd:
    """Return the end of the last commit, or a later position if frames of a failed transaction follow that commit."""
    header = os.pread(wal, _HEADER_BYTES, 0)
    frame_bytes = _frame_bytes(header)
    offsets = range(_HEADER_BYTES, os.fstat(wal).st_size, frame_bytes)
    # Whatever follows the commits, the search stops at the end of the file or at a frame without the salt.
    frame_count = bisect_left(offsets, True, key=lambda offset: not _has_salt(wal, header, offset))
    offset = len(header) + frame_count * frame_bytes
    return WalEnd(header, offset, _frame_header_before(wal, header, offset))


def was_appended_at(wal: int, end: WalEnd) -> bool:
    """Tell whether the transaction just committed began at `end`. No other may have run since `find_end`.

    A transaction that began earlier has either not reached the end, or has overwritten the commit frame before it.
    """
    if not any(end.last_frame_header[_FRAME_COMMIT_MARK]):
        return False
    is_unchanged = _frame_header_before(wal, end.header, end.offset) == end.last_frame_header
    return is_unchanged and _has_salt(wal, end.header, end.offset)


def copy_tail(wal: int, durable: WalEnd | None) -> WalTail:
    """Copy the commits after the durable ones, or all commits if it is unknown where the durable ones end."""
    end = find_end(wal)
    start = 0
    if durable is not None and durable.header == end.header:
        start = durable.offset - durable.offset % mmap.PAGESIZE  # the kernel writes and loses whole pages
    return WalTail(start, end, os.pread(wal, min(end.offset - start, _COPY_BYTES_MAX), start))


def rewrite_tail(wal: int, tail: WalTail) -> None:
    """Write all commits again: from the copy where it has them, and otherwise from the file."""
    if os.pread(wal, _HEADER_BYTES, 0) != tail.end.header:
        return  # SQLite has begun a new WAL, which it does only when the database has all earlier commits
    offset = 0
    while offset < tail.end.offset and (part := _part_at(wal, tail, offset)):
        offset += os.pwrite(wal, part, offset)


def _part_at(wal: int, tail: WalTail, offset: int) -> bytes:
    if offset < tail.start:
        return os.pread(wal, min(MIB, tail.start - offset), offset)
    position = offset - tail.start
    return tail.data[position : position + MIB] or os.pread(wal, MIB, offset)


def _frame_bytes(header: bytes) -> int:
    return _FRAME_HEADER_BYTES + int.from_bytes(header[_HEADER_PAGE_SIZE])


def _frame_header_before(wal: int, header: bytes, offset: int) -> bytes:
    if offset <= _HEADER_BYTES:
        return b""
    return os.pread(wal, _FRAME_HEADER_BYTES, offset - _frame_bytes(header))


def _has_salt(wal: int, header: bytes, offset: int) -> bool:
    return os.pread(wal, _FRAME_HEADER_BYTES, offset)[_FRAME_SALT] == header[_HEADER_SALT]
