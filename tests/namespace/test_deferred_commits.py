"""A deferred commit is visible at once, but neither the engine nor a peer learns of it before it is flushed."""

import asyncio
import errno
import os
import shutil
import sqlite3
import threading
from contextlib import closing
from unittest.mock import Mock

import pytest
from names.named_files import file
from waits import LIMIT_SECONDS, NEVER_SECONDS, until, watching

from ralnode.api import LocalError
from ralnode.namespace.integrity import durability
from ralnode.namespace.integrity.high_water_mark import HighWaterMarkFile
from ralnode.namespace.service import flush_gate
from ralnode.vectors.version_vector import VersionVector


@pytest.fixture(autouse=True)
def no_timer(monkeypatch):
    monkeypatch.setattr(flush_gate, "FLUSH_SECONDS", NEVER_SECONDS)


async def defer(machine, path):
    await machine.namespace_db.change(lambda batch: batch.put(path, file(path)), may_defer=True)


def wal_of(machine):
    return machine.names.table.folder / "names.db-wal"


def names_in_files(machine, tmp_path):
    """Return the names that a new process would recover from the database and its WAL."""
    copy = shutil.copytree(machine.names.table.folder, tmp_path / "copy", ignore=shutil.ignore_patterns("*-shm"))
    with closing(sqlite3.connect(copy / "names.db")) as db:
        return sorted(name for (name,) in db.execute("SELECT name FROM rows"))


def fail_flushes(patch, machine):
    """Make each flush fail, and lose whatever is written to the WAL from now on."""
    start = wal_of(machine).stat().st_size

    def fail(descriptor):
        os.pwrite(descriptor, bytes(os.fstat(descriptor).st_size - start), start)
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    patch.setattr(os, "fdatasync", fail)


async def test_only_queries_see_a_deferred_commit(attic):
    await attic.put("old")
    told, vector = len(attic.told), attic.files.version_vector
    await defer(attic, "new")
    await attic.namespace_db.change(lambda batch: batch.erase("old"), may_defer=True)
    await attic.namespace_db.compact()
    await attic.namespace_db.gate.flush_to_reach(vector)
    await attic.namespace_db.gate.flush_to_reach(VersionVector.of({bytes(36): 1}))
    assert await attic.paths() == ["new"]
    assert len(attic.told) == told
    assert await attic.namespace_db.version_vector() == vector
    assert HighWaterMarkFile(attic.names.table.folder).read().vector == vector


FLUSHES = {
    "a request": lambda machine: machine.namespace_db.gate.flush(),
    "an empty change": lambda machine: machine.namespace_db.change(lambda _batch: None),
    "a pull": lambda machine: machine.namespace_db.delta_for({}),
    "a push": lambda machine: machine.namespace_db.small_delta(VersionVector()),
    "a have request": lambda machine: machine.namespace_db.gate.flush_to_reach(machine.names.version_vector()),
    "loading": lambda machine: machine.namespace_db.load(),
    "a repair": lambda machine: machine.namespace_db.repair(machine.files, print),
}


@pytest.mark.parametrize("cause", FLUSHES)
async def test_whatever_needs_durable_rows_flushes_them(attic, cause):
    await defer(attic, "new")
    await FLUSHES[cause](attic)
    assert not attic.names.has_unflushed
    assert file("new").root in attic.files
    assert HighWaterMarkFile(attic.names.table.folder).read().vector == attic.files.version_vector != {}


async def test_an_empty_change_writes_a_page_so_that_sqlite_syncs(attic):
    await defer(attic, "new")
    size_bytes = wal_of(attic).stat().st_size
    attic.names.check_peer_vector({})
    assert wal_of(attic).stat().st_size > size_bytes


async def test_a_group_with_one_ordinary_change_is_not_deferred(attic):
    await asyncio.gather(defer(attic, "a"), attic.put("b"), defer(attic, "c"))
    assert set(attic.files.entries) == {"a", "b", "c"}


async def test_no_commit_is_deferred_while_a_delta_is_being_made(attic):
    has_begun, may_end = threading.Event(), threading.Event()
    sending = asyncio.create_task(
        attic.namespace_db.write_delta({}, lambda _frame: (has_begun.set(), may_end.wait(LIMIT_SECONDS)))
    )
    with watching(sending):
        await until(has_begun.is_set)
    await defer(attic, "new")
    may_end.set()
    await sending
    assert not attic.names.has_unflushed


@pytest.mark.parametrize("inline_contents_max", [1000, 2])
async def test_the_engine_never_loses_a_content_that_came_back_before_the_flush(attic, inline_contents_max):
    await asyncio.gather(attic.put("back"), attic.put("gone"))
    attic.names.inline_contents_max, gone = inline_contents_max, []
    attic.listener = lambda event: gone.extend(event.erased)
    await attic.namespace_db.change(lambda batch: (batch.erase("back"), batch.erase("gone")), may_defer=True)
    await defer(attic, "new")
    await asyncio.gather(*map(attic.put, ("back", "a", "b")))
    assert gone == [file("gone").root]
    assert {each.name for each in attic.files.all()} == set(attic.files.entries) == {"back", "new", "a", "b"}


@pytest.mark.parametrize("cause", FLUSHES)
async def test_the_engine_hears_of_every_deletion_in_a_run(attic, cause):
    await asyncio.gather(*map(attic.put, "abcd"))
    for path in "abc":
        await attic.namespace_db.remove(lambda batch, path=path: batch.delete(path), may_defer=True)
    assert attic.names.postponed.roots and set(attic.files.entries) == set("abcd")
    await FLUSHES[cause](attic)
    assert set(attic.files.entries) == {"d"}
    assert [attic.files.get(file(path).root).file_count for path in "abcd"] == [0, 0, 0, 1]


async def test_the_engine_gets_to_list_a_pushed_content_that_was_deleted_and_erased_before_the_flush(attic):
    await defer(attic, "pushed")
    attic.namespace_db.gate.after_flush(lambda: None)  # as the lease of a push does
    await attic.namespace_db.remove(lambda batch: batch.delete("pushed"), may_defer=True)
    await attic.namespace_db.change(lambda batch: batch.erase("pushed"))
    assert any(each.root == file("pushed").root for event in attic.told for each in event.sources)


async def test_a_run_of_deletions_that_cannot_be_described_starts_a_repair(attic, monkeypatch):
    await asyncio.gather(*map(attic.put, "ab"))
    for path in "ab":
        await attic.namespace_db.remove(lambda batch, path=path: batch.delete(path), may_defer=True)
    monkeypatch.setattr(attic.names, "describe_postponed", Mock(side_effect=LocalError("unreadable")))
    await attic.namespace_db.gate.flush()
    assert attic.namespace_db.is_damaged.is_set()
    await FLUSHES["a repair"](attic)
    assert not attic.files.entries


async def test_after_a_failed_flush_nothing_leaves_until_the_wal_is_written_again(attic, monkeypatch, tmp_path):
    await attic.put("before")
    with monkeypatch.context() as patch:
        fail_flushes(patch, attic)
        await defer(attic, "deferred")
        for cause in ("a request", "an empty change", "a pull", "a push"):
            with pytest.raises(LocalError, match="Check the disk"):
                await FLUSHES[cause](attic)
        with pytest.raises(LocalError, match="Nothing was changed"):
            await defer(attic, "refused")
        assert set(attic.files.entries) == {"before"}
    await attic.put("later")
    assert names_in_files(attic, tmp_path) == sorted(attic.files.entries) == ["before", "deferred", "later"]


async def test_the_timer_flushes_and_tries_again_after_a_failure(attic, monkeypatch, tmp_path):
    monkeypatch.setattr(flush_gate, "FLUSH_SECONDS", 0.01)
    with monkeypatch.context() as patch:
        fail_flushes(patch, attic)
        await defer(attic, "deferred")
        await until(lambda: attic.namespace_db._monitor.failure)
    await until(lambda: "deferred" in attic.files.entries)
    assert names_in_files(attic, tmp_path) == ["deferred"]


async def test_a_long_change_syncs_the_commits_before_it_and_fails_with_them(attic, monkeypatch, tmp_path):
    monkeypatch.setattr(durability, "_OVERDUE_SECONDS", 0)
    monkeypatch.setattr(durability, "_INSTRUCTIONS", 10)
    with monkeypatch.context() as patch:
        fail_flushes(patch, attic)
        await defer(attic, "deferred")
        with pytest.raises(LocalError, match="Nothing was changed"):
            await attic.put("long")
    await attic.put("later")
    assert names_in_files(attic, tmp_path) == ["deferred", "later"]


async def test_an_ordinary_pull_flushes_but_does_not_count_as_a_change(attic):
    await attic.put("old")
    await attic.namespace_db.delta_for({})
    vector = attic.files.version_vector
    await defer(attic, "new")
    change_count = attic.namespace_db.change_count
    assert b"new" in await attic.namespace_db.delta_for(vector)
    assert not attic.names.has_unflushed
    assert attic.namespace_db.change_count == change_count


async def test_the_periodic_compaction_trims_a_wal_that_its_commit_has_left_long(attic, monkeypatch):
    await attic.put("a")
    monkeypatch.setattr("ralnode.namespace.model.table.WAL_BYTES_KEPT", 1000)
    await attic.namespace_db.compact()
    assert wal_of(attic).stat().st_size == 0
