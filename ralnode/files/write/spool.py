"""Provides a temporary file for what a large write must remember until its commit, so that this takes no memory.

A large add keeps its entries there (ingest/spooled_files.py), and its transaction keeps the keys of its blocks there.
"""

from __future__ import annotations

import errno
import os
import tempfile
import weakref
from pathlib import Path
from threading import Lock
from typing import NamedTuple

from ralnode.api import LocalError, RalnodeError, StorageFullError


class Record(NamedTuple):
    """The position of one record in a spool."""

    offset: int
    length: int


class Spool:
    """An append-only list of records in an unnamed file, which disappears with this object or the process. Any thread
    may call the methods, which block.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock = Lock()
        self._end = 0
        try:
            self._file = tempfile.TemporaryFile(dir=folder, buffering=0)  # noqa: SIM115 - closed by the finalizer
        except OSError as error:
            raise self._failure(error) from error
        weakref.finalize(self, self._file.close)

    def append(self, data: bytes) -> Record:
        """Append a record and return its position. Raise StorageFullError if the disk is full, and LocalError for other
        failures.
        """
        with self._lock:
            record, done = Record(self._end, len(data)), 0
            try:
                while done < len(data):
                    done += os.pwrite(self._file.fileno(), data[done:], record.offset + done)
            except OSError as error:
                raise self._failure(error) from error
            self._end += len(data)
            return record

    def read(self, record: Record) -> bytes:
        """Return the data of a record. Raise LocalError if the disk fails."""
        try:
            return os.pread(self._file.fileno(), record.length, record.offset)
        except OSError as error:
            raise self._failure(error) from error

    def _failure(self, error: OSError) -> RalnodeError:
        kind = StorageFullError if error.errno in (errno.ENOSPC, errno.EDQUOT) else LocalError
        return kind(f"cannot keep the list of added files in {self._folder}: {error.strerror}. Nothing was changed")
