"""`DeltaSpool` buffers a delta that is being sent or received, so that a large delta need not fit into memory.

It uses an unnamed temporary file, which not even a killed process leaves behind. service/peer_sync.py keeps one spool
per transfer.
"""

from __future__ import annotations

import os
import tempfile
import threading
from pathlib import Path
from typing import BinaryIO, Final

from ralnode.api import LocalError, StorageFullError, UnavailableError
from ralnode.api.limits import MIB

_BUFFER_BYTES: Final = MIB
"""The size up to which a delta stays in memory and never touches the disk."""
_UNWRITTEN_BYTES_MAX: Final = 256 * MIB
"""The most bytes kept in memory if the disk refuses them. A full node must still be able to send its namespace to a new
one.
"""


class DeltaSpool:
    """An append-only byte buffer that is read by slices. It is thread-safe, and every method but `len` may block."""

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
        """Append bytes. Raises StorageFullError if neither disk nor memory takes them, and UnavailableError after
        `close`.
        """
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
        """Return a range of the bytes. Raises LocalError if the read fails, and UnavailableError after `close`."""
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
        """Free the space. A thread that still fills or reads the spool gets an error, which stops it."""
        with self._lock:
            self._is_closed = True
            self._buffer = bytearray()
            if self._file is not None:
                self._file.close()

    def _check_open(self) -> None:
        if self._is_closed:
            raise UnavailableError("the exchange of names was given up")
