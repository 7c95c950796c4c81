"""The lookups that a transaction remembers never differ from what the table holds."""

import sqlite3
from contextlib import closing

import pytest
from names.named_files import file

from ralnode.api import RefusedError
from ralnode.namespace.store import NamespaceStore

NOW = 1_800_000_000_000


@pytest.fixture
def store(tmp_path):
    with closing(NamespaceStore.in_folder(tmp_path, bytes(32), "attic", bytes(4))) as made:
        yield made


def look_up(batch):
    table = batch.table
    return table.shown_at("a"), table.kind_at("a"), table.value("note"), table.version_vector(), table.size_bytes()


def write_everything(batch):
    batch.put_all_new([(path, file(path), b"") for path in ("a", *map(str, range(200)))])
    batch.table.set_value("note", 1)
    batch.rows.finish()


def test_a_change_sees_its_own_writes(store):
    def work(batch):
        before = look_up(batch)
        write_everything(batch)
        assert all(old != new for old, new in zip(before, look_up(batch), strict=True))
        assert batch.table.shown_at("a/b") is None
        batch.rows.insert_live("a/b", file("b"), b"")  # only a trigger writes here
        assert batch.table.shown_at("a/b") is not None
        batch.table.set_value("note", b"bytes")
        assert batch.table.value("note") == b"bytes"

    store.change(work, NOW)


def test_nothing_is_remembered_of_a_change_that_was_rolled_back(store):
    def refused(batch):
        write_everything(batch)
        look_up(batch)
        raise RefusedError("no")

    before = store.change(look_up, NOW)[0]
    assert store.write([look_up, refused], NOW)[0][0] == before
    assert store.write([refused, look_up], NOW)[0][1] == before
    store.write([refused], NOW)
    assert store.change(look_up, NOW)[0] == before


def test_each_transaction_reads_the_file_anew(store, tmp_path):
    store.change(look_up, NOW)
    with closing(sqlite3.connect(tmp_path / "names.db")) as other, other:
        other.execute("INSERT INTO meta VALUES('note', 7)")
    assert store.change(lambda batch: batch.table.value("note"), NOW)[0] == 7
