"""The optional index of symbolic links. test_query_plans.py shows that the lookups of links use it."""

import shutil
import sqlite3
from contextlib import closing
from types import SimpleNamespace

import pytest

from ralnode.namespace.integrity import salvage
from ralnode.namespace.integrity.checksums import DamagedError
from ralnode.namespace.model import link_index
from ralnode.namespace.model.table import FILE, Table


def column_count(db):
    return len(db.execute("PRAGMA index_xinfo(by_link)").fetchall())


def test_a_full_disk_postpones_the_index_until_the_next_start(tmp_path):
    lines = []
    with closing(Table(tmp_path / FILE)) as table:
        table.db.executescript("DROP INDEX by_link; VACUUM; PRAGMA max_page_count = 1")
        link_index.build_if_missing(table.db, tmp_path / FILE, lines.append)
        assert column_count(table.db) == 0
    assert ["no room for an index" in line for line in lines] == [True]
    with closing(Table(tmp_path / FILE)) as table:
        assert column_count(table.db) > 0
        assert (False, column_count(table.db)) not in (salvage._ROW, salvage._SUM, salvage._PAIR)


def test_the_index_is_not_attempted_on_a_disk_that_is_nearly_full(tmp_path, monkeypatch):
    lines = []
    with closing(Table(tmp_path / FILE)) as table:
        table.db.execute("DROP INDEX by_link")
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=0))
    with closing(Table(tmp_path / FILE, report=lines.append)) as table:
        assert column_count(table.db) == 0
    assert ["no room for an index" in line for line in lines] == [True]


def test_a_changed_definition_of_the_index_counts_as_damage(tmp_path):
    Table(tmp_path / FILE).close()
    change = "UPDATE sqlite_master SET sql = replace(sql, 'kind = 2', 'kind = 3') WHERE name = 'by_link'"
    with closing(sqlite3.connect(tmp_path / FILE)) as db:
        db.executescript(f"PRAGMA writable_schema = ON; {change}")
    with pytest.raises(DamagedError, match="its schema is wrong"):
        Table(tmp_path / FILE)
