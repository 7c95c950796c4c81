"""Changes of the namespace are atomic and durable on return, and changes that wait together are committed together."""

import asyncio
import sqlite3
import threading
import time
from pathlib import Path
from typing import Any

import pytest
from names.named_files import START, Machine, MakeMachine
from waits import LIMIT_SECONDS

from ralnode.api import Instant, LocalError, PeerError, RefusedError, UsageError
from ralnode.engine.events import NamesChanged
from ralnode.namespace.model.rows import KEEP_MS
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.store import NamespaceStore
from ralnode.namespace.write.batch import WriteBatch


@pytest.mark.slow
async def test_changes_that_wait_for_the_disk_become_durable_together(attic: Machine) -> None:
    before = len(attic.told)
    await asyncio.gather(*(attic.put(f"file {number:03}") for number in range(200)))
    assert await attic.paths() == [f"file {number:03}" for number in range(200)]
    assert len(attic.told) - before <= 2, "one wait for the disk, and perhaps one for the first that came"
    assert len(attic.files.entries) == 200


@pytest.mark.parametrize("error", [RefusedError("no"), ZeroDivisionError("a bug")])
async def test_a_change_that_fails_leaves_nothing_behind_and_the_others_whole(attic: Machine, error: Exception) -> None:
    def fail(batch: WriteBatch) -> None:
        batch.delete("old")
        batch.put("half", batch.table.shown_at("other").content)  # type: ignore[union-attr]
        raise error

    await asyncio.gather(attic.put("old"), attic.put("other"))
    found = await asyncio.gather(
        attic.put("a"), attic.namespace_db.change(fail), attic.put("b"), return_exceptions=True
    )
    assert found == [None, error, None]
    assert await attic.paths() == ["a", "b", "old", "other"]
    assert set(attic.files.entries) == {"a", "b", "old", "other"}


@pytest.mark.parametrize(
    ("trouble", "cure", "says"),
    [
        ("max_page_count = 1", "max_page_count = 100000", "full"),
        ("query_only = 1", "query_only = 0", "readonly"),
    ],
)
async def test_a_disk_that_refuses_writes_is_reported_and_nothing_has_changed(
    attic: Machine, trouble: str, cure: str, says: str
) -> None:
    await attic.put("before")
    told = len(attic.told)
    attic.names.table.db.execute(f"PRAGMA {trouble}")

    def many(batch: WriteBatch) -> None:
        for number in range(500):
            batch.put(f"folder/{number}", batch.table.shown_at("before").content)  # type: ignore[union-attr]

    with pytest.raises(LocalError, match=rf"cannot be written: .*{says}.*\. Nothing was changed"):
        await attic.namespace_db.change(many)
    assert (await attic.paths(), len(attic.told)) == (["before"], told)
    attic.names.table.db.execute(f"PRAGMA {cure}")
    await attic.namespace_db.change(many)
    assert len(await attic.paths()) == 501


async def test_a_change_whose_caller_has_gone_harms_nobody(attic: Machine) -> None:
    gone = asyncio.create_task(attic.put("gone"))
    other = asyncio.create_task(attic.put("other"))
    await asyncio.sleep(0)
    gone.cancel()
    await other
    assert "other" in await attic.paths()
    assert set(attic.files.entries) == set(await attic.paths())


async def test_a_peers_delta_is_merged_whole_or_refused(make_machine: MakeMachine, attic: Machine) -> None:
    cellar = make_machine("cellar")
    await asyncio.gather(attic.put("a"), cellar.put("b"))
    delta = await cellar.namespace_db.delta_for(await attic.namespace_db.version_vector())
    for bad in (delta[:-1], b"", b"\x80", delta + b"\0"):
        with pytest.raises(PeerError, match="malformed"):
            await attic.namespace_db.merge(bad)
    cellar.now = attic.now._replace(unix_ms=attic.now.unix_ms + 10 * 86_400_000)
    await cellar.put("late")
    with pytest.raises(PeerError, match="clocks is wrong"):
        await attic.namespace_db.merge(await cellar.namespace_db.delta_for(await attic.namespace_db.version_vector()))
    assert await attic.paths() == ["a"]
    assert isinstance(await attic.namespace_db.merge(delta), NamesChanged)
    assert await attic.paths() == ["a", "b"]
    assert set(attic.files.entries) == {"a", "b"}


async def test_names_that_are_no_text_are_refused(attic: Machine) -> None:
    with pytest.raises(UsageError, match="not valid UTF-8"):
        await attic.namespace_db.read(lambda txn: txn.stat("\udcff"))
    with pytest.raises(UsageError, match="not valid UTF-8"):
        await attic.namespace_db.change(lambda batch: batch.delete("\udcff"))
    await attic.put("good")
    assert await attic.paths() == ["good"]


async def test_the_engine_hears_of_a_change_whose_caller_has_gone(
    attic: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ctrl-C while old files go to make room."""
    await attic.put("film")
    await attic.namespace_db.change(lambda batch: batch.delete("film"))
    expire_trash, begun = attic.names.expire_trash, threading.Event()

    def slow(*dates: int) -> NamesChanged:
        begun.set()
        time.sleep(0.1)
        return expire_trash(*dates)

    monkeypatch.setattr(attic.names, "expire_trash", slow)
    attic.now = Instant(attic.now.seconds, attic.now.unix_ms + 2 * KEEP_MS)
    caller = asyncio.create_task(
        attic.namespace_db.run_expiry_task(lambda names: names.expire_trash(attic.now.unix_ms, attic.now.unix_ms))
    )
    await asyncio.to_thread(begun.wait)
    caller.cancel()
    await asyncio.wait([caller])
    await attic.namespace_db.version_vector()
    assert not len(attic.files)


async def test_changes_go_on_while_a_delta_is_written(attic: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    await attic.put("film")
    may_end, write_delta = threading.Event(), attic.names.write_delta

    def slow(*arguments: Any, **form: bool) -> None:
        assert may_end.wait(LIMIT_SECONDS)
        write_delta(*arguments, **form)

    monkeypatch.setattr(attic.names, "write_delta", slow)
    delta_task = asyncio.create_task(attic.namespace_db.delta_for({}))
    await asyncio.sleep(0)
    await attic.put("book")
    may_end.set()
    assert await delta_task


def test_a_database_that_cannot_open_its_readers_closes_the_table(tmp_path: Path) -> None:
    names = NamespaceStore.in_folder(tmp_path, bytes(32), "attic", bytes(4))
    with pytest.raises(LocalError, match="cannot open"):
        NamespaceDb(names, tmp_path / "gone", lambda: START, print)
    with pytest.raises(sqlite3.ProgrammingError, match="closed"):
        names.table.version_vector()
