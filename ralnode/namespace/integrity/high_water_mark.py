"""Records the version vector and row digest of the last commit in `names.witness`, a small file beside `names.db`.

`NamespaceStore` compares the two at start to notice a database that was replaced by an older copy, and salvage.py uses
the digest to tell whether it found all rows. The file is overwritten after each flush and never synced. A power cut
can therefore leave it behind the database, but never ahead.
"""

from __future__ import annotations

import os
import struct
import zlib
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from ralnode.api import LocalError
from ralnode.api.disk_errors import is_damage
from ralnode.namespace.integrity.checksums import digest_of
from ralnode.namespace.model.rows import WRITER_BYTES, Writer
from ralnode.namespace.model.table import FILE as TABLE_FILE
from ralnode.namespace.model.table import Table

FILE: Final = "names.witness"
_HEAD: Final = struct.Struct(">II")
"""The length and CRC-32 of the body, which holds the digest of the rows and then the version vector."""
_DIGEST_BYTES: Final = 8
_COUNTER: Final = struct.Struct(f">{WRITER_BYTES}sQ")


class HighWaterMark(NamedTuple):
    """The row digest and the version vector of a commit. They are None and empty if no mark could be read."""

    digest: int | None
    vector: Mapping[Writer, int]


class HighWaterMarkFile:
    """The file `names.witness` in one data folder."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / FILE
        self._written = b""

    def read(self) -> HighWaterMark:
        """Return the last mark, or an empty one if the file is missing or damaged. Raises LocalError for a transient
        read error.
        """
        try:
            data = self._path.read_bytes()
        except OSError as error:
            if not is_damage(error, disk_answers=True):
                raise LocalError(f"cannot read {self._path}: {error.strerror}. Nothing was changed") from error
            data = b""
        with suppress(struct.error):
            length, crc = _HEAD.unpack_from(data)
            body = data[_HEAD.size :][:length]
            if body and zlib.crc32(body) == crc:
                digest, counters = body[:_DIGEST_BYTES], body[_DIGEST_BYTES:]
                return HighWaterMark(int.from_bytes(digest), dict(_COUNTER.iter_unpack(counters)))
        return HighWaterMark(None, {})

    def write(self, table: Table) -> None:
        """Record the table's state after a commit. Errors such as a full disk are ignored, since the commit stands
        anyway.
        """
        with suppress(OSError, OverflowError, struct.error, table.db.Error):
            counters = b"".join(_COUNTER.pack(*each) for each in table.version_vector().items())
            body = digest_of(table.db).to_bytes(_DIGEST_BYTES) + counters
            if body != self._written:
                descriptor = self._open()
                try:
                    os.write(descriptor, _HEAD.pack(len(body), zlib.crc32(body)) + body)
                finally:
                    os.close(descriptor)
                self._written = body

    def _open(self) -> int:
        """Open the file. Create it only if `names.db` is there, and so never in the mount point of a missing disk."""
        try:
            return os.open(self._path, os.O_WRONLY | os.O_NOFOLLOW)
        except FileNotFoundError:
            self._path.with_name(TABLE_FILE).stat()
        return os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
