"""Reads a node's data folder as ralnode/docs/format.md describes it. It imports nothing of ralnode, and changes nothing there."""

import hashlib
import re
import shutil
import sqlite3
import tempfile
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from chaos.ledger import digest_of

_CID = re.compile(b"\x01[\x55\x70]\x12\x20")
_CID_BYTES = 36
_RAW = 0x55
EMPTY_ROOT = b"\x01\x55\x12\x20" + hashlib.sha256().digest()
_FILES = "SELECT parent, shown, root FROM rows WHERE shown IS NOT NULL AND kind = 1"
_FACTS = "SELECT parent, shown, facts FROM rows WHERE shown IS NOT NULL"
_COPIES = "SELECT key, file, offset, length FROM blocks WHERE until <= 0 AND file >= 0"
_VERSIONS = (
    "SELECT w.writer, r.number, r.parent || '/' || r.name, r.born, r.ended, r.until FROM rows r "
    "JOIN writers w ON w.id = r.writer WHERE r.root != x'' AND r.parent || r.name NOT GLOB '.ralnode *'"
)
_SIZES = "SELECT ltrim(parent || '/' || name, '/'), root, size FROM rows WHERE parent || name NOT GLOB '.ralnode *'"
_TICK_SECONDS = 0.05
_LOG_HEADER_BYTES = 32
_COPY_ATTEMPTS = 10


class _Reading(NamedTuple):
    stamps: list
    since: float
    """When the files were first seen with these stamps."""
    read_at: float
    result: object


class DataFolder:
    """May be read while its node runs. What is damaged counts as absent."""

    def __init__(self, path):
        self.path = path
        self._readings = {}

    def files(self):
        """Return the root of each file that the table of names shows, by path."""
        return self._cached("files", self._database("names.db"), self._read_files)

    def digests(self):
        """Return the digest of each user's file, by path. Raises KeyError if this folder lacks a block."""
        blocks = self.blocks() | {EMPTY_ROOT: b""}
        roots = {path: root for path, root in self.files().items() if not path.startswith(".ralnode ")}
        return {path: digest_of(assemble(root, blocks)[0]) for path, root in roots.items()}

    def versions(self):
        """Return the path, birth, end and `until` of each version that has content, by its writer and number."""
        return {row[:2]: row[2:] for row in self._query("names.db", _VERSIONS)}

    def version_vector(self):
        """Return the number of the last change that the table has from each writer."""
        return dict(self._query("names.db", "SELECT writer, seen FROM writers WHERE seen > 0"))

    def facts(self):
        """Return the encoded attributes of each file and folder that the table of names shows, by path."""
        return {f"{parent}/{name}".lstrip("/"): facts for parent, name, facts in self._query("names.db", _FACTS)}

    def sizes(self):
        """Return the path, root and size of every row, also in the trash. A row that was erased has no root."""
        return self._cached("sizes", self._database("names.db"), lambda: self._query("names.db", _SIZES))

    def blocks(self):
        """Return the data of every record in the segments that matches its hash, by CID."""
        return dict(self._records().values())

    def copies(self):
        """Return the CIDs of the blocks that are whole where the index says, and that may not be evicted."""
        rows = self._cached("copies", self._database("index.db"), lambda: self._query("index.db", _COPIES))
        records = self._records()
        found = ((key, length, records.get((file, offset))) for key, file, offset, length in rows)
        return {key for key, length, record in found if record and (record[0], len(record[1])) == (key, length)}

    def _read_files(self):
        rows = self._query("names.db", _FILES)
        return {f"{parent}/{name}".lstrip("/"): root for parent, name, root in rows if isinstance(root, bytes)}

    def _records(self):
        records, segments = {}, set(self.path.glob("segments/*.car"))
        self._readings = {key: each for key, each in self._readings.items() if isinstance(key, str) or key in segments}
        for segment in segments:
            with suppress(FileNotFoundError):
                records |= self._cached(segment, [segment], lambda segment=segment: _read_segment(segment))
        return records

    def _database(self, name):
        return [self.path / name, self.path / f"{name}-wal"]

    def _query(self, name, statement):
        """Ask a copy of the database: opening the original would take its locks and might mend it."""
        with tempfile.TemporaryDirectory() as folder:
            _copy_database(*self._database(name), Path(folder))
            with suppress(sqlite3.Error, UnicodeDecodeError), closing(sqlite3.connect(Path(folder) / name)) as database:
                database.text_factory = lambda text: text.decode(errors="replace")
                database.execute("PRAGMA synchronous = OFF")
                return database.execute(statement).fetchall()
        return []

    def _cached(self, key, files, read):
        """Read again if the files have changed, also meanwhile, or may have within one tick of their dates."""
        for _ in range(3):
            stamps, now = [_stamp(file) for file in files], time.monotonic()
            known = self._readings.get(key)
            since = known.since if known and known.stamps == stamps else now
            if since == now or known.read_at < since + _TICK_SECONDS:
                self._readings[key] = _Reading(stamps, since, now, read())
            if stamps == [_stamp(file) for file in files]:
                break
        return self._readings[key].result


def assemble(root, blocks):
    """Return a UnixFS file's content and the CIDs of its blocks. Raises KeyError if `blocks` lacks one."""
    cid = b"\x01\x70" + root if len(root) == _CID_BYTES - 2 else root  # segments have no CIDs of version 0
    data = blocks[cid]
    if cid[1] == _RAW:
        return data, {cid}
    node = list(_fields(data))
    content, cids = dict(_fields(dict(node)[1])).get(2, b""), {cid}
    for link in (value for number, value in node if number == 2):
        part, below = assemble(dict(_fields(link))[1], blocks)
        content, cids = content + part, cids | below
    return content, cids


def _copy_database(database, log, folder):
    """Copy a database and its log. The copies belong together only if the log has not begun anew meanwhile."""
    for _ in range(_COPY_ATTEMPTS):
        header = _log_header(log)
        for file in (database, log):
            (folder / file.name).unlink(missing_ok=True)
            with suppress(FileNotFoundError):
                shutil.copyfile(file, folder / file.name)
        if header == _log_header(log):
            return


def _log_header(log):
    with suppress(FileNotFoundError), log.open("rb") as file:
        return file.read(_LOG_HEADER_BYTES)
    return b""


def _read_segment(segment):
    """Return (CID, data) by (number of the segment, offset of the data)."""
    data, records, at = segment.read_bytes(), {}, 0
    while found := _CID.search(data, at):
        start, at = found.start(), found.start() + 1
        cid, offset = data[start : start + _CID_BYTES], start + _CID_BYTES
        for width in range(1, min(4, start) + 1):  # the length stands before the CID
            size, end = _varint(data[start - width : start] + b"\0", 0)
            if end == width and hashlib.sha256(content := data[offset : start + size]).digest() == cid[4:]:
                records[int(segment.stem), offset] = cid, content
                at = offset + len(content)
                break
    return records


def _stamp(file):
    with suppress(FileNotFoundError):
        found = file.stat()
        return found.st_ino, found.st_size, found.st_ctime_ns
    return None


def _varint(data, at):
    value = shift = 0
    while data[at] >= 128:
        value, shift, at = value | (data[at] & 127) << shift, shift + 7, at + 1
    return value | data[at] << shift, at + 1


def _fields(message):
    """Yield (number, value) of a protobuf message."""
    at = 0
    while at < len(message):
        tag, at = _varint(message, at)
        value, at = _varint(message, at)
        if tag & 7 == 2:
            value, at = message[at : at + value], at + value
        yield tag >> 3, value
