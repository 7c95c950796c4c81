"""Keeps SQLite's commits durable when their fsync is deferred, and after an fsync has failed. All calls block.

After a failed fsync, Linux marks the unwritten pages as clean, and the next fsync succeeds without them. For an
ordinary commit that is harmless, because SQLite rolls it back, and the next commit writes the same frames of the WAL
again. But SQLite never rewrites the frames of an earlier, deferred commit. They would leave a hole in the WAL, and a
reboot would lose every commit after that hole. `WalFlusher` therefore writes them again itself.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from ralnode.api.disk_errors import describe, is_full
from ralnode.api.limits import MIB
from ralnode.api.migrations import read_user_version

_WAL_HEADER_BYTES: Final = 32
_COPY_BYTES_MAX: Final = 16 * MIB
"""The most of the WAL that is copied into memory. It is four times the usual size."""
_CHECKPOINT_PAGES: Final = 900
"""The length of the WAL at which a commit starts a checkpoint. It is a little below SQLite's default, so that a few
deferred commits do not push the WAL beyond the size at which it is truncated.
"""


def rewrite_header(connection: sqlite3.Connection) -> None:
    """Write and sync a database's header without changing its content. Raises sqlite3.Error if the disk still fails."""
    _touch_header(connection)
    connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()


def _touch_header(connection: sqlite3.Connection) -> None:
    connection.execute(f"PRAGMA user_version = {read_user_version(connection):d}")


class WalFlusher:
    """Begins and commits the transactions of one connection. The methods raise sqlite3.Error.

    While `has_unflushed`, nothing else may write through the connection or start a checkpoint, since the failure of
    that fsync would go unnoticed here.
    """

    def __init__(self, connection: sqlite3.Connection, wal: Path) -> None:
        self.has_unflushed = False
        """Whether some commit would survive the end of this process, but not yet a power cut."""
        self._db = connection
        self._wal = wal
        self._is_deferring = False
        self._unwritten: bytes | None = None
        """After a failed fsync, the WAL as it was before. The kernel may drop its own copy at any time."""

    @contextmanager
    def deferring(self) -> Iterator[None]:
        """Let the enclosed commits return without an fsync."""
        try:
            self._db.execute("PRAGMA wal_autocheckpoint = 0")  # SQLite ignores the errors of such a checkpoint
            self._db.execute("PRAGMA synchronous = NORMAL")
            self._is_deferring = True
            yield
        finally:
            self._is_deferring = False
            self._db.execute("PRAGMA synchronous = FULL")
            self._db.execute(f"PRAGMA wal_autocheckpoint = {_CHECKPOINT_PAGES}")

    def begin(self) -> None:
        """Begin a transaction. After a failed fsync, that succeeds only once the WAL is whole again."""
        if self._unwritten is not None:
            self.flush()
        self._db.execute("BEGIN IMMEDIATE")

    def commit(self) -> None:
        """Commit. Outside `deferring`, the commit's one fsync makes all earlier commits durable too."""
        if self._is_deferring or not self.has_unflushed:
            self._db.execute("COMMIT")
        else:
            _touch_header(self._db)  # SQLite syncs only if the transaction has written a page
            with self._open_wal() as wal:
                before = _copy(wal)
            try:
                self._db.execute("COMMIT")
            except sqlite3.Error as error:
                if error.sqlite_errorcode == sqlite3.SQLITE_IOERR_FSYNC:
                    self._unwritten = before
                raise
        self.has_unflushed = self._is_deferring

    def flush(self) -> None:
        """Make all commits durable. Unlike a commit, this does not lengthen the WAL, so it works on a full disk."""
        with self._open_wal() as wal:
            if self._unwritten is None:
                self._unwritten = _copy(wal)
            else:
                _rewrite(wal, self._unwritten)
            os.fdatasync(wal)
        self.has_unflushed, self._unwritten = False, None

    @contextmanager
    def _open_wal(self) -> Iterator[BinaryIO]:
        """Open the WAL, and report errors as SQLite would. SQLite has no lock on this file that closing would end."""
        try:
            with self._wal.open("r+b") as wal:
                yield wal
        except OSError as error:
            translated = sqlite3.OperationalError(describe(error))
            translated.sqlite_errorcode = sqlite3.SQLITE_FULL if is_full(error) else sqlite3.SQLITE_IOERR
            raise translated from error


def _copy(wal: BinaryIO) -> bytes:
    return wal.read(min(os.fstat(wal.fileno()).st_size, _COPY_BYTES_MAX))


def _rewrite(wal: BinaryIO, copy: bytes) -> None:
    """Write the whole WAL again: its start from the copy, and any remainder from the page cache."""
    if wal.read(_WAL_HEADER_BYTES) != copy[:_WAL_HEADER_BYTES]:
        return  # SQLite has begun a new WAL, which it does only when the database has all earlier commits
    wal.seek(0)
    wal.write(copy)
    while len(copy) == _COPY_BYTES_MAX and (part := wal.read(MIB)):
        wal.seek(-len(part), os.SEEK_CUR)
        wal.write(part)
    wal.flush()
