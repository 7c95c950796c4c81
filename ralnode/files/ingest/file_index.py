"""Keeps `files.db`, the index of what this machine has published of each local file.

Watched folders and repeated adds (previous_adds.py) use it to skip unchanged files. The index is never shared with
peers, and no block is freed because of it. Without it, files are merely read again, so a damaged index is deleted and
started anew.

A *departed* entry is one whose file has left the disk. A folder may have very many, so only `page`, `get`, `with_paths`
and `departed_matches` return them. The watcher deletes them when the pool lacks their version, content and name.
"""

from __future__ import annotations

import asyncio
import json
import os
import sqlite3
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from enum import IntEnum
from functools import partial
from pathlib import Path
from threading import RLock
from typing import Any, Final, NamedTuple

from ralnode.api import LocalError, StorageFullError, UnavailableError
from ralnode.disk.database import checkpoint_old_wal, database_error, database_uri
from ralnode.disk.disk_errors import is_damage
from ralnode.disk.migrations import Schema, migrate, require_space, run_script
from ralnode.identity.disk.monitor import FileMonitor, FolderMonitor
from ralnode.localfs.file_identity import is_coarse
from ralnode.localfs.model import Stamp
from ralnode.namespace.integrity.durability import rewrite_header
from ralnode.namespace.integrity.readability import require_readable
from ralnode.namespace.model.rows import Dot, Writer
from ralnode.namespace.model.value_lists import value_list
from ralnode.namespace.write.compaction import Compactor

FILE: Final = "files.db"
_DEPARTED_BIRTH: Final = "iif(presence, substr(stamp, length(rtrim(stamp, '-0123456789')) + 1), NULL)"
_DEPARTED_STAMP: Final = "iif(presence, stamp, NULL)"
_BY_INODE: Final = f"CREATE INDEX by_inode ON files(inode, {_DEPARTED_BIRTH}, {_DEPARTED_STAMP})"
"""The index of inodes. A file system gives one inode to many files in turn, so departed entries are told apart by their
birth time, which is the last number of `stamp`, and by the whole stamp.
"""
_TABLES: Final = f"""
CREATE TABLE folders(id INTEGER PRIMARY KEY, key TEXT UNIQUE NOT NULL, state TEXT NOT NULL DEFAULT '{{}}');
CREATE TABLE files(
    folder INTEGER, parent BLOB, name BLOB, kind TEXT NOT NULL, stamp TEXT NOT NULL, inode INTEGER NOT NULL,
    digest BLOB NOT NULL, writer BLOB NOT NULL, number INTEGER NOT NULL, presence INTEGER NOT NULL,
    PRIMARY KEY(folder, parent, name)) WITHOUT ROWID;
{_BY_INODE};
CREATE INDEX unconfirmed ON files(folder) WHERE presence = 2;
"""
"""The schema. `stamp` is text because inodes and nanosecond dates can exceed SQLite's integers."""
SCHEMA: Final = Schema("the index of local files", 1, partial(run_script, script=_TABLES))
_PRAGMAS: Final = (
    "journal_mode = WAL",
    "synchronous = FULL",
    "wal_autocheckpoint = 256",
    "journal_size_limit = 0",
    "secure_delete = ON",
)
_DEPARTED_INODES: Final = (
    "SELECT value FROM json_each(?) WHERE EXISTS "
    f"(SELECT 1 FROM files INDEXED BY by_inode WHERE inode = value AND {_DEPARTED_BIRTH} >= '')"
)
"""Given a JSON list of inodes, selects each that has a departed entry in any folder. `>= ''` means "is not NULL"."""
_COLUMNS: Final = "parent, name, kind, stamp, digest, writer, number, presence"
_FOLDER: Final = "folder = (SELECT id FROM folders WHERE key = ?)"
_INODE_MASK: Final = (1 << 63) - 1
_INDEX_ENTRY_OVERHEAD_BYTES: Final = 48
_COPIES_WHILE_RENEWING: Final = 3
"""The new index is in a file for sorting, in the WAL, and at last in the database."""
_BULK_ENTRIES: Final = 4096
_REREAD_CTIME_NS: Final = -1
"""The stored change time of a file that must be read again. It differs from the file's real one."""
_DISPLACED_BIRTH_NS: Final = -1
"""The stored birth time of an entry that must match no file on the disk."""
NO_VERSION: Final = Dot(b"", 0)


class Presence(IntEnum):
    """Whether an indexed file is still on the local disk."""

    HERE = 0
    GONE = 1
    GONE_UNCONFIRMED = 2
    """The file has left the disk, and its content is not yet known to be complete in the pool."""


class IndexEntry(NamedTuple):
    """A local file, link or folder as it was when it was last read.

    Three marks are stored as negative numbers in `stamp.ctime_ns` and `birth_ns`. Set and test them only with the
    methods below.
    """

    path: bytes
    """The path relative to the indexed folder."""
    kind: str
    stamp: Stamp
    birth_ns: int = 0
    """In a watched folder, the time at which the file was created. The entry of an add stores its `lineage` here."""
    digest: bytes = b""
    """The root of a file, or the target of a link."""
    version: Dot = NO_VERSION
    """The row that has this content in the pool."""
    presence: Presence = Presence.HERE

    # --- entries of watched folders -----------------------------------------------------------------------------------

    def marked_for_rereading(self) -> IndexEntry:
        """Return this entry without its change time, so that the next scan reads the file again."""
        return self._replace(stamp=self.stamp._replace(ctime_ns=_REREAD_CTIME_NS))

    @property
    def is_marked_for_rereading(self) -> bool:
        return self.stamp.ctime_ns < 0

    def marked_as_displaced(self) -> IndexEntry:
        """Return this entry without its birth time, so that it is never taken for the source of a move."""
        return self._replace(birth_ns=_DISPLACED_BIRTH_NS)

    # --- entries of adds ----------------------------------------------------------------------------------------------

    @property
    def lineage(self) -> int:
        """Return the `Item.lineage` of the added file, even if that lineage has been ended."""
        return abs(self.birth_ns)

    def with_ended_lineage(self) -> IndexEntry:
        """Return this entry marked so that no later file counts as an edit of it.

        An add still skips the file for as long as it is unchanged.
        """
        return self._replace(birth_ns=-self.lineage)

    def is_continued_by(self, lineage: int) -> bool:
        """Tell whether a file with this lineage is a version of the added file. An ended lineage matches no file."""
        return self.birth_ns == lineage


class FileIndex:
    """The index, whose entries are addressed by a folder key and a path. The database is opened on first use. Any
    thread may call the methods, which block and raise LocalError on failure.
    """

    def __init__(self, data_dir: Path, monitor: FolderMonitor | None = None) -> None:
        self._path = data_dir / FILE
        self._monitor = monitor.file(FILE) if monitor else FileMonitor(FILE)
        self._monitor.retry = partial(asyncio.to_thread, self._rewrite_header)
        self._lock = RLock()
        self._db: sqlite3.Connection | None = None
        self._is_closed = False
        self._pruned_seconds = 0
        self._compactor = Compactor()

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            self._disconnect()

    def state(self, folder: str) -> dict[str, Any]:
        """Return the state that was saved for a folder as a whole. It is empty for an unknown folder."""
        with self._connected() as db:
            found = db.execute("SELECT state FROM folders WHERE key = ?", (folder,)).fetchone()
            return dict(json.loads(found[0])) if found else {}

    def keys_with_entries(self, prefix: str) -> list[str]:
        """Return the keys with this prefix whose folders have entries. This does not create a missing database."""
        query = "SELECT key FROM folders WHERE key GLOB ? AND EXISTS (SELECT 1 FROM files WHERE folder = folders.id)"
        if not os.path.exists(self._path):  # noqa: PTH110 - `Path.exists` raises if the disk fails
            return []
        with self._connected() as db:
            return [key for (key,) in db.execute(query, (f"{prefix}*",))]

    def get(self, folder: str, path: bytes) -> IndexEntry | None:
        return next(iter(self._select(folder, "parent = ? AND name = ?", *split_local(path))), None)

    def children(self, folder: str, parent: bytes) -> dict[bytes, IndexEntry]:
        """Return the entries that are on the disk directly in a directory, by path."""
        return {entry.path: entry for entry in self._select(folder, "parent = ? AND presence = 0", parent)}

    def count_children(self, folder: str) -> list[tuple[bytes, int, bool]]:
        """Return each directory that has `children`, their number, and whether any of them may have a mark."""
        query = f"SELECT parent, count(*), max(instr(stamp, '-')) > 0 FROM files WHERE {_FOLDER} AND presence = 0 GROUP BY parent"
        with self._connected() as db:
            return db.execute(query, (folder,)).fetchall()

    def iter_children(self, folder: str, parent: bytes) -> Iterator[IndexEntry]:
        """Yield the `children` of a directory, with only a page of them in memory."""
        where = f"parent = ? AND name >= ? AND presence = 0 ORDER BY name LIMIT {_BULK_ENTRIES}"
        page = self._select(folder, where, parent, b"")
        while len(page) == _BULK_ENTRIES:
            yield from page[:-1]
            page = self._select(folder, where, parent, split_local(page[-1].path)[1])
        yield from page

    def has_entries_within(self, folder: str, path: bytes) -> bool:
        """Tell whether there is an entry of any presence at a path or below it. The path must not be empty."""
        return bool(
            self.get(folder, path)
            or self._select(folder, "parent = ? LIMIT 1", path)
            or self._select(folder, "parent > ? AND parent < ? LIMIT 1", path + b"/", path + b"0")
        )

    def with_paths(self, folder: str, paths: Iterable[bytes]) -> dict[bytes, IndexEntry]:
        """Return the entries at these paths, by path. Pass at most a few thousand paths."""
        names: dict[bytes, list[bytes]] = {}
        for parent, name in map(split_local, paths):
            names.setdefault(parent, []).append(name)
        found: dict[bytes, IndexEntry] = {}
        for parent, inner in names.items():
            marks, values = value_list(inner)
            entries = self._select(folder, f"parent = ? AND name IN {marks}", parent, *values)
            found.update((entry.path, entry) for entry in entries)
        return found

    def with_inodes(self, folder: str, inodes: Iterable[int]) -> list[IndexEntry]:
        """Return the entries that are on the disk and have these inodes."""
        listed = json.dumps([inode & _INODE_MASK for inode in inodes])
        where = f"inode IN (SELECT value FROM json_each(?)) AND {_DEPARTED_BIRTH} IS NULL"
        return self._select(folder, where, listed, source="files INDEXED BY by_inode")

    def departed_matches(self, folder: str, files: Collection[tuple[Stamp, int]]) -> list[IndexEntry]:
        """Return the departed entries that may describe these files, which are given by their stamps and birth times.

        Such an entry has the file's inode and birth time. If the birth time is coarse, the size and date must match too.
        """
        where = f"inode = ? AND {_DEPARTED_BIRTH} = ? AND {_DEPARTED_STAMP} BETWEEN ? AND ?"
        query = f"SELECT {_COLUMNS} FROM files INDEXED BY by_inode WHERE {_FOLDER} AND {where}"
        found: set[IndexEntry] = set()
        listed = json.dumps([stamp.inode & _INODE_MASK for stamp, _ in files])
        with self._connected() as db:
            departed_inodes = {inode for (inode,) in db.execute(_DEPARTED_INODES, (listed,))}
            for stamp, birth_ns in files:
                inode = stamp.inode & _INODE_MASK
                if inode not in departed_inodes:
                    continue
                prefix = f"{stamp.size_bytes} {stamp.mtime_ns} " if is_coarse(birth_ns) else ""
                values = (folder, inode, str(birth_ns), prefix, f"{prefix}~")
                found.update(map(_entry, db.execute(query, values)))
        return sorted(found)

    def with_digests(self, folder: str, digests: Collection[bytes]) -> list[IndexEntry]:
        """Return the entries that are on the disk and have these digests, by one pass over the folder. Pass at most a
        few thousand.
        """
        marks, values = value_list(digests)
        return self._select(folder, f"presence = 0 AND digest IN {marks}", *values)

    def page(self, folder: str, after: bytes, limit: int, presence: Presence = Presence.HERE) -> list[IndexEntry]:
        """Return the next entries with this presence. `after` is the last path of the previous page, or empty for the
        first page.
        """
        where = f"(parent, name) > (?, ?) AND presence = {presence:d} ORDER BY parent, name LIMIT ?"
        source = "files INDEXED BY unconfirmed" if presence is Presence.GONE_UNCONFIRMED else "files"
        return self._select(folder, where, *split_local(after), limit, source=source)

    def update(
        self,
        folder: str,
        entries: Collection[IndexEntry] = (),
        removed: Iterable[bytes] = (),
        state: Mapping[str, Any] | None = None,
    ) -> None:
        """Remove paths, write entries and replace the folder's state, durably and in one transaction."""
        with self._bulk_transaction() if len(entries) >= _BULK_ENTRIES else self._transaction() as db:
            db.execute("INSERT OR IGNORE INTO folders(key) VALUES(?)", (folder,))
            (number,) = db.execute("SELECT id FROM folders WHERE key = ?", (folder,)).fetchone()
            if state is not None:
                db.execute("UPDATE folders SET state = ? WHERE id = ?", (json.dumps(state), number))
            paths = ((number, *split_local(path)) for path in removed)
            db.executemany("DELETE FROM files WHERE folder = ? AND parent = ? AND name = ?", paths)
            rows = ((number, *_columns(entry)) for entry in entries)
            db.executemany("INSERT OR REPLACE INTO files VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", rows)

    def mark_gone(self, folder: str, paths: Iterable[bytes]) -> None:
        """Record that these paths, and all below them, have left the disk. The empty path is the whole folder."""
        update = f"UPDATE files SET presence = 2 WHERE {_FOLDER} AND presence = 0"
        with self._transaction() as db:
            for path in paths:
                db.execute(f"{update} AND parent = ? AND name = ?", (folder, *split_local(path)))
                db.execute(f"{update} AND parent = ?", (folder, path))
                db.execute(f"{update} AND parent > ? AND parent < ?", (folder, path + b"/", path + b"0"))
                if not path:
                    db.execute(update, (folder,))

    def forget_departed(self, folder: str, paths: Iterable[bytes]) -> None:
        """Drop the entries at these paths if they are `GONE`."""
        delete = f"DELETE FROM files WHERE {_FOLDER} AND parent = ? AND name = ? AND presence = 1"
        with self._transaction() as db:
            db.executemany(delete, ((folder, *split_local(path)) for path in paths))

    def compact(self) -> None:
        """Shrink the file if enough of it is unused. Its size counts against the node's capacity."""
        with self._connected() as db:
            self._compactor.run(db, self._path.parent)

    def forget_unseen(self, folder: str, version_vector: Mapping[Writer, int]) -> None:
        """Drop the entries whose rows are not covered by the version vector `version_vector`. The namespace has been lost or
        rolled back since they were published.
        """
        with self._transaction() as db:
            query = f"SELECT writer, max(number) FROM files WHERE {_FOLDER} GROUP BY writer"
            for writer, last in db.execute(query, (folder,)).fetchall():
                if last > (known := version_vector.get(writer, 0)):
                    db.execute(
                        f"DELETE FROM files WHERE {_FOLDER} AND writer = ? AND number > ?", (folder, writer, known)
                    )

    def forget_entries(self, folder: str) -> None:
        """Drop all entries of a folder, and keep its state."""
        with self._transaction() as db:
            db.execute(f"DELETE FROM files WHERE {_FOLDER}", (folder,))

    def forget(self, folder: str) -> None:
        """Drop a folder with its state and all its entries."""
        with self._transaction() as db:
            db.execute(f"DELETE FROM files WHERE {_FOLDER}", (folder,))
            db.execute("DELETE FROM folders WHERE key = ?", (folder,))

    def forget_unused(self, prefix: str, before_seconds: int) -> None:
        """Drop the folders with this key prefix whose state has a `used` time before `before_seconds`. Do this at most
        once a day.
        """
        if before_seconds < self._pruned_seconds + 86_400:
            return
        self._pruned_seconds = before_seconds
        unused = "SELECT id FROM folders WHERE key GLOB ? AND json_extract(state, '$.used') < ?"
        with self._transaction() as db:
            db.execute(f"DELETE FROM files WHERE folder IN ({unused})", (f"{prefix}*", before_seconds))
            db.execute(f"DELETE FROM folders WHERE id IN ({unused})", (f"{prefix}*", before_seconds))

    def _select(self, folder: str, where: str, *values: object, source: str = "files") -> list[IndexEntry]:
        query = f"SELECT {_COLUMNS} FROM {source} WHERE {_FOLDER} AND {where}"
        with self._connected() as db:
            return list(map(_entry, db.execute(query, (folder, *values))))

    def _rewrite_header(self) -> None:
        with self._connected() as db:
            rewrite_header(db)

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._connected() as db, db:
            db.execute("BEGIN IMMEDIATE")
            yield db

    @contextmanager
    def _bulk_transaction(self) -> Iterator[sqlite3.Connection]:
        """Run a transaction with a rollback journal. That takes more syncs than the WAL, but writes each new page once
        instead of twice.
        """
        with self._connected() as db:
            self._monitor.check_folder()
            db.execute("PRAGMA journal_mode = TRUNCATE")
            try:
                with db:
                    db.execute("BEGIN IMMEDIATE")
                    yield db
            finally:
                with suppress(sqlite3.Error):  # either mode is safe, and the next opening sets it again
                    db.execute("PRAGMA journal_mode = WAL")

    @contextmanager
    def _connected(self) -> Iterator[sqlite3.Connection]:
        with self._lock, self._monitor.using():
            if self._is_closed:
                raise UnavailableError("this node is stopping")
            try:
                with self._discarding_damage():
                    yield self._db or self._connect()
            except OSError as error:
                raise LocalError(f"cannot use {self._path}: {error.strerror}") from error
            except sqlite3.Error as error:
                self._disconnect()  # after a transient error, SQLite may have opened the file read-only
                raise database_error(f"cannot use {self._path}", error) from error

    @contextmanager
    def _discarding_damage(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, ValueError, TypeError) as error:
            if isinstance(error, sqlite3.Error) and not self._is_damaged(error):
                raise
            self._discard()
            raise LocalError(f"{self._path} was damaged ({error}) and is started anew. Try again") from error

    def _is_damaged(self, error: sqlite3.Error) -> bool:
        """Tell whether an error means damage that a new connection also finds. Raise OSError if the disk itself is
        failing.
        """
        if not is_damage(error):
            return False
        self._disconnect()
        self._monitor.check_folder()
        require_readable(self._path)
        try:
            with closing(sqlite3.connect(database_uri(self._path), uri=True)) as db:
                is_sound = db.execute("PRAGMA integrity_check(1)").fetchone() == ("ok",)
                for table in ("folders", "files"):  # text that cannot be decoded passes that check
                    deque(db.execute(f"SELECT * FROM {table}"), maxlen=0)
        except (sqlite3.Error, UnicodeDecodeError) as second:
            is_sound = not (is_damage(second) or isinstance(second, UnicodeDecodeError))
        require_readable(self._path)
        return not is_sound

    def _connect(self) -> sqlite3.Connection:
        try:
            return self._open()
        except sqlite3.Error as error:
            if not self._is_damaged(error):
                raise
        self._discard()
        return self._open()

    def _open(self) -> sqlite3.Connection:
        self._monitor.check_folder()
        self._path.touch(0o600)
        db = sqlite3.connect(database_uri(self._path), uri=True, isolation_level=None, check_same_thread=False)
        try:
            for setting in _PRAGMAS:
                db.execute(f"PRAGMA {setting}")
            migrate(db, self._path, SCHEMA)
            _renew_inode_index(db, self._path)
            checkpoint_old_wal(db)
        except BaseException:
            db.close()
            raise
        self._db = db
        return db

    def _disconnect(self) -> None:
        if self._db is not None:
            self._db.close()
            self._db = None

    def _discard(self) -> None:
        self._disconnect()
        for suffix in ("-wal", "-shm", "-journal", ""):
            self._path.with_name(FILE + suffix).unlink(missing_ok=True)


def split_local(path: bytes) -> tuple[bytes, bytes]:
    """Split a relative local path into its directory and its name."""
    parent, _, name = path.rpartition(b"/")
    return parent, name


def join_local(parent: bytes, name: bytes) -> bytes:
    return parent + b"/" + name if parent and name else parent or name


def _renew_inode_index(db: sqlite3.Connection, path: Path) -> None:
    """Replace an index of inodes that has another definition. If the disk has no room for that, the old index
    stays until the next opening, and gives the same answers more slowly.
    """
    if db.execute("SELECT sql FROM sqlite_master WHERE name = 'by_inode'").fetchone() == (_BY_INODE,):
        return
    entry_bytes = f"length(parent) + length(name) + length(stamp) + {_INDEX_ENTRY_OVERHEAD_BYTES}"
    (size_bytes,) = db.execute(f"SELECT total({entry_bytes}) FROM files").fetchone()
    with suppress(StorageFullError, sqlite3.OperationalError), db:
        # A WAL that does not fit into the database would stay, and take the last of the room.
        require_space(path, int(size_bytes) * _COPIES_WHILE_RENEWING)
        db.execute("BEGIN IMMEDIATE")
        db.execute("DROP INDEX by_inode")
        db.execute(_BY_INODE)


def _columns(entry: IndexEntry) -> tuple[object, ...]:
    path, kind, (size_bytes, mtime_ns, inode, ctime_ns), birth_ns, digest, (writer, number), presence = entry
    parent, _, name = bytearray(path).rpartition(b"/")  # sqlite3 binds a bytearray faster than bytes
    stamp = f"{size_bytes} {mtime_ns} {inode} {ctime_ns} {birth_ns}"
    return parent, name, kind, stamp, inode & _INODE_MASK, bytearray(digest), bytearray(writer), number, int(presence)


def _entry(columns: Sequence[Any]) -> IndexEntry:
    parent, name, kind, stamp, digest, writer, number, presence = columns
    *numbers, birth = map(int, stamp.split())
    return IndexEntry(
        join_local(parent, name), kind, Stamp(*numbers), birth, digest, Dot(writer, number), Presence(presence)
    )
