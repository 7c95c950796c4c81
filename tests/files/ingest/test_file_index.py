"""Many entries are written to `files.db` with another journal than a few, and as safely."""

import sqlite3
from contextlib import closing

import pytest

from ralnode.files.ingest.file_index import FILE, FileIndex, IndexEntry
from ralnode.localfs.model import Stamp

MANY = [IndexEntry(b"a/%05d" % number, "file", Stamp(number, 1, number, 2)) for number in range(5000)]


def journal_mode(folder):
    with closing(sqlite3.connect(folder / FILE)) as db:
        return db.execute("PRAGMA journal_mode").fetchone()[0]


def test_many_entries_pass_no_wal_and_later_ones_do(tmp_path):
    with closing(FileIndex(tmp_path)) as index:
        index.update("f", MANY)
        assert sum(path.stat().st_size for path in tmp_path.glob(f"{FILE}-[wj]*")) == 0
        index.update("f", [single := MANY[0]._replace(path=b"b")])
        assert (tmp_path / f"{FILE}-wal").stat().st_size
    with closing(FileIndex(tmp_path)) as index:
        assert index.page("f", b"", 6000) == [single, *MANY]


def test_many_entries_are_written_all_or_none(tmp_path):
    with closing(FileIndex(tmp_path)) as index:
        index.update("f", MANY[:1])
        with pytest.raises(OverflowError):
            index.update("f", [*MANY, MANY[0]._replace(version=(b"w", 1 << 70))])
        assert index.page("f", b"", 6000) == MANY[:1]
    assert journal_mode(tmp_path) == "wal"


def test_deleted_rows_are_overwritten_whatever_the_default_of_sqlite(tmp_path, monkeypatch):
    connections, connect = [], sqlite3.connect

    def connect_without_secure_delete(*arguments, **options):
        connections.append(db := connect(*arguments, **options))
        db.execute("PRAGMA secure_delete = OFF")
        return db

    monkeypatch.setattr(sqlite3, "connect", connect_without_secure_delete)
    with closing(FileIndex(tmp_path)) as index:
        index.update("f", MANY[:1])
        assert connections[-1].execute("PRAGMA secure_delete").fetchone() == (1,)
