"""The marks of an index entry are stored in `files.db` as earlier releases have stored them."""

import sqlite3
from contextlib import closing

import pytest

from ralnode.files.ingest.file_index import FILE, FileIndex, IndexEntry
from ralnode.localfs.model import Stamp

ENTRY = IndexEntry(b"photo", "file", Stamp(10, 20, 30, 40), 50)


@pytest.mark.parametrize(
    ("entry", "stored"),
    [
        (ENTRY, "10 20 30 40 50"),
        (ENTRY.marked_for_rereading(), "10 20 30 -1 50"),
        (ENTRY.marked_as_displaced(), "10 20 30 40 -1"),
        (ENTRY.with_ended_lineage(), "10 20 30 40 -50"),
    ],
)
def test_each_mark_keeps_its_stored_form(tmp_path, entry, stored):
    with closing(FileIndex(tmp_path)) as index:
        index.update("folder", [entry])
        assert index.get("folder", b"photo") == entry
    with closing(sqlite3.connect(tmp_path / FILE)) as db:
        assert db.execute("SELECT stamp FROM files").fetchall() == [(stored,)]


def test_an_ended_lineage_is_still_known_but_no_file_continues_it():
    assert ENTRY.is_continued_by(50)
    assert not ENTRY.is_continued_by(51)
    ended = ENTRY.with_ended_lineage()
    assert ended.lineage == 50
    assert not ended.is_continued_by(50)
    assert ended.with_ended_lineage() == ended


def test_a_missing_change_time_is_no_mark_for_rereading():
    without_ctime = ENTRY._replace(stamp=Stamp(10, 20, 30, 0))
    assert not without_ctime.stamp.has_ctime
    assert not without_ctime.is_marked_for_rereading
    assert without_ctime.marked_for_rereading().is_marked_for_rereading
