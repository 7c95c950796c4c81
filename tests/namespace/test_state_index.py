"""The index of states is added to old tables, and no node depends on it."""

import hashlib
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from names.name_tables import content

from ralnode.namespace.integrity import salvage
from ralnode.namespace.integrity.checksums import DamagedError
from ralnode.namespace.model import state_index
from ralnode.namespace.model.table import FILE, Table
from ralnode.namespace.retention.holds import find_holds
from ralnode.namespace.store import NamespaceStore


def rewrite(table, *labels):
    """Overwrite a file, close the table, and return the number of held versions."""
    with closing(NamespaceStore(table, bytes(32), "attic", bytes(4))) as store:
        for label in labels:
            store.change(lambda batch, label=label: batch.put("top/file", content(label)), 1_800_000_000_000)
        (hold,) = find_holds(store.table, ["top/file"])
        return len(hold.held)


def execute(path, script):
    with closing(sqlite3.connect(path)) as db:
        db.executescript(script)


@pytest.fixture
def old_file(tmp_path):
    rewrite(Table(tmp_path / FILE), 1, 2, 3)
    execute(tmp_path / FILE, f"DROP INDEX {state_index.NAME}")
    return tmp_path / FILE


def test_an_old_table_gets_the_index_and_its_readers_use_it(old_file):
    assert rewrite(Table(old_file), 4) == 3
    with closing(Table(old_file, is_reader=True)) as reader:
        assert state_index.NAME in reader.rows_by_state


@pytest.mark.parametrize("is_foreseen", [True, False])
def test_a_full_disk_only_postpones_the_index(old_file, monkeypatch, is_foreseen):
    lines, build = [], state_index.build_if_missing

    def build_without_room(db, *arguments):
        db.execute("PRAGMA max_page_count = 1")
        build(db, *arguments)
        db.execute("PRAGMA max_page_count = 100000")

    execute(old_file, "VACUUM")
    with monkeypatch.context() as patch:
        if is_foreseen:
            patch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=0))
        else:
            patch.setattr(state_index, "build_if_missing", build_without_room)
        table = Table(old_file, report=lines.append)
    assert state_index.NAME not in table.rows_by_state
    assert ["no room for a new index" in line for line in lines] == [True]
    assert rewrite(table, 4) == 3
    with closing(Table(old_file)) as table:
        assert state_index.NAME in table.rows_by_state


def test_a_changed_definition_of_the_index_counts_as_damage(tmp_path):
    Table(tmp_path / FILE).close()
    change = f"UPDATE sqlite_master SET sql = replace(sql, '300', '700') WHERE name = '{state_index.NAME}'"
    execute(tmp_path / FILE, f"PRAGMA writable_schema = ON; {change}")
    with pytest.raises(DamagedError, match="its schema is wrong"):
        Table(tmp_path / FILE)


def test_salvage_takes_no_entry_of_the_index_for_a_record_of_a_table():
    with closing(Table(":memory:")) as table:
        column_count = len(table.db.execute(f"PRAGMA index_xinfo({state_index.NAME})").fetchall())
    assert column_count > 0
    assert (False, column_count) not in (salvage._ROW, salvage._SUM, salvage._PAIR)


def test_the_definition_never_changes_under_its_name():
    """It is put together from other modules' conditions. Stored tables would count as damaged if those were reworded."""
    digest = hashlib.sha256(state_index.STATEMENT.encode()).hexdigest()[:16]
    assert (state_index.NAME, digest) == ("by_state", "606dbbf27a7a5a52")


def written_bytes():
    return int(Path("/proc/thread-self/io").read_text().split()[3])


def test_the_index_does_not_make_sqlite_journal_each_row_of_a_large_add(tmp_path):
    rows = [(f"top/{number}", content(number), b"") for number in range(2017)]
    with closing(NamespaceStore(Table(tmp_path / FILE), bytes(32), "attic", bytes(4))) as store:
        before = written_bytes()
        store.change(lambda batch: batch.put_all_new(rows), 1_800_000_000_000)
        assert (written_bytes() - before) / len(rows) < 8192
        assert [(row.path, row.content, row.facts) for row in store.table.all_rows()] == rows
