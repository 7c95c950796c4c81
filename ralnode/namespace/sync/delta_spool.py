"""`DeltaSpool`: news on their way between two tables, in a file without a name, so that not even a kill leaves it behind."""

from __future__ import annotations

import os
import tempfile
import threading
from pathlib import Path
from typing import BinaryIO, Final

from ralnode.api import LocalError, StorageFullError, UnavailableError
from ralnode.api.limits import MIB

_BUFFER_BYTES: Final = MIB
"""Smaller news never touch the disk."""
_UNWRITTEN_BYTES_MAX: Final = 256 * MIB
"""Kept in memory if the disk refuses: a full machine must still be able to tell a new one its names."""


class DeltaSpool:
    """Bytes that are appended, and read by slices. Everything but `len` may block, and any thread may call it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._file: BinaryIO | None = None
        self._written_bytes = 0
        self._size_bytes = 0
        self._buffer = bytearray()
        self._is_closed = False
        self._lock = threading.Lock()

    def __len__(self) -> int:
        return self._size_bytes

    def append(self, data: bytes) -> None:
        """Raises StorageFullError, and UnavailableError once it is closed."""
        with self._lock:
            self._check_open()
            self._buffer += data
            self._size_bytes += len(data)
            try:
                if len(self._buffer) > _BUFFER_BYTES:
                    self._flush()
            except OSError as error:
                if len(self._buffer) > _UNWRITTEN_BYTES_MAX:
                    raise StorageFullError(
                        f"cannot exchange the list of files through {self._folder}: {error.strerror}. Make room there"
                    ) from error

    def _flush(self) -> None:
        if self._file is None:
            self._file = tempfile.TemporaryFile(dir=self._folder, prefix=".ralnode-", buffering=0)  # noqa: SIM115 - see `close`
        while self._buffer:
            count = os.pwrite(self._file.fileno(), self._buffer, self._written_bytes)
            self._written_bytes += count
            del self._buffer[:count]

    def __getitem__(self, span: slice) -> bytes:
        """Raises LocalError, and UnavailableError once it is closed."""
        with self._lock:
            self._check_open()
            start, end, _ = span.indices(self._size_bytes)
            cut = self._written_bytes
            rest = bytes(self._buffer[max(0, start - cut) : max(0, end - cut)])
            if self._file is None or start >= min(end, cut):
                return rest
            try:
                return os.pread(self._file.fileno(), min(end, cut) - start, start) + rest
            except OSError as error:
                raise LocalError(f"cannot read the list of files back from {self._folder}: {error.strerror}") from error

    def close(self) -> None:
        """Free the space. Whoever still fills or reads it gets an error, and so stops."""
        with self._lock:
            self._is_closed = True
            self._buffer = bytearray()
            if self._file is not None:
                self._file.close()

    def _check_open(self) -> None:
        if self._is_closed:
            raise UnavailableError("the exchange of names was given up")
