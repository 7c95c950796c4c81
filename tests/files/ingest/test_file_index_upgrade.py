"""The index of inodes that an earlier release has made is replaced only if that leaves room on the disk."""

import shutil
import sqlite3
from contextlib import closing
from types import SimpleNamespace

from ralnode.api.limits import MIB
from ralnode.files.ingest.file_index import FILE, NO_VERSION, FileIndex, IndexEntry, Presence
from ralnode.localfs import model

OLD_INDEX = "CREATE INDEX by_inode ON files(inode)"


def test_a_nearly_full_disk_postpones_the_new_index_of_inodes(tmp_path, monkeypatch):
    """A WAL that does not fit into the database would stay, and take the room that `names.db` needs."""
    stamp = model.Stamp(1, 2, 3, 4)
    entries = [
        IndexEntry(b"%0200d" % number, model.FILE, stamp, 5, b"", NO_VERSION, Presence.HERE) for number in range(2000)
    ]
    with closing(FileIndex(tmp_path)) as index:
        index.update("camera", entries)
    with closing(sqlite3.connect(tmp_path / FILE)) as db:
        db.executescript(f"DROP INDEX by_inode; {OLD_INDEX};")

    def index_after_opening(free_bytes):
        monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=free_bytes))
        with closing(FileIndex(tmp_path)) as index:
            assert sorted(index.with_inodes("camera", [stamp.inode])) == entries
        with closing(sqlite3.connect(tmp_path / FILE)) as db:
            return db.execute("SELECT sql FROM sqlite_master WHERE name = 'by_inode'").fetchone()[0]

    assert index_after_opening(MIB) == OLD_INDEX
    assert index_after_opening(100 * MIB) != OLD_INDEX
