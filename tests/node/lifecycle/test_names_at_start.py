"""Real nodes before they have all names: while a large table is being checked, and during the first pull."""

import asyncio
import socket
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from pools.home_nodes import Home, add, faults_of, know_each_other, whole
from pools.status_words import words_of
from waits import LIMIT_SECONDS, until

from ralnode.api import Health, RalnodeError
from ralnode.api.problems import NAMES_MISSING
from ralnode.namespace.integrity import salvage
from ralnode.namespace.model.table import FILE
from ralnode.namespace.service import database
from ralnode.node import assembly

pytestmark = pytest.mark.slow


@pytest.fixture
async def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Home:
    """Return a home with a stopped node `a`, whose table counts as large."""
    (tmp_path / "album").mkdir()
    for name in ("one", "two"):
        (tmp_path / "album" / name).write_text(name)
    made = Home(tmp_path / "home")
    async with made.node("a") as a:
        await add(a, tmp_path / "album")
    monkeypatch.setattr(salvage, "_CHECKED_AT_ONCE_BYTES_MAX", 0)
    return made


@pytest.fixture
def may_check(monkeypatch: pytest.MonkeyPatch) -> Iterator[threading.Event]:
    event, check_all = threading.Event(), database.check_all
    monkeypatch.setattr(database, "check_all", lambda connection: event.wait(LIMIT_SECONDS) and check_all(connection))
    yield event
    event.set()


async def test_an_unchecked_table_is_read_but_sends_no_delta_and_frees_no_block(home: Home, may_check) -> None:
    async with home.node("a") as a, home.node("b", **{"node.known_peers": f"127.0.0.1:{a.transport.port}"}) as b:
        await until(a.engine.live_others)
        assert a.engine.content_set.is_lost and not faults_of(a)
        assert await whole(a, "album/one") == b"one"
        news = asyncio.create_task(a.namespace_db.delta_for({}))
        await until(lambda: know_each_other(a, b) and b.namespace_sync.is_busy)
        assert b.status().health is Health.CHECKING
        assert words_of(b.status()).endswith("Waiting for the list of files from a.")
        assert not news.done()
        may_check.set()
        await until(lambda: "album" in b.engine.content_set.entries)
        assert await news and not a.engine.content_set.is_lost
    assert not (home.path / "a" / salvage.UNCHECKED_FILE).exists()


@pytest.mark.parametrize(
    "damage", ["born = 1", "parent = CAST(parent AS BLOB)", "root = 'text'", "root = x'ff'", "size = 0.5"]
)
async def test_damage_that_the_later_check_finds_is_repaired(home: Home, may_check, damage: str) -> None:
    with closing(sqlite3.connect(home.path / "a" / FILE)) as table, table:
        table.execute(f"UPDATE rows SET {damage} WHERE name = 'two'")
    async with home.node("a") as a:
        await until(lambda: len(a.engine.content_set) or a.namespace_db.is_damaged.is_set())
        assert a.engine.is_loading
        may_check.set()
        await until(lambda: [each.kind for each in a.problems.current()] == [NAMES_MISSING])
        assert await whole(a, "album/one") == b"one" and a.engine.content_set.is_lost
        assert any((home.path / "a").glob("names-damaged-*"))


async def test_after_a_start_that_failed_the_table_is_checked_first(home: Home, may_check) -> None:
    (home.path / "a" / salvage.UNCHECKED_FILE).touch()
    async with home.node("a") as a:
        assert a.namespace_db.is_checked.is_set() and not (home.path / "a" / salvage.UNCHECKED_FILE).exists()


async def test_a_start_that_fails_during_the_check_reports_only_its_own_reason(home: Home, monkeypatch, caplog) -> None:
    endless = "WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers) SELECT max(n) FROM numbers"
    is_checking = threading.Event()

    def check_until_interrupted(connection):
        is_checking.set()
        connection.execute(endless).fetchall()

    async def start_services_during_the_check(*arguments):
        await until(is_checking.is_set)
        await start_services(*arguments)

    start_services = assembly._start_services
    monkeypatch.setattr(assembly, "_start_services", start_services_during_the_check)
    monkeypatch.setattr(database, "check_all", check_until_interrupted)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        with pytest.raises(RalnodeError, match=port):
            await home.create("a", **{"node.page_port": port}).run()
    assert "table of names" not in caplog.text


async def test_an_empty_pool_awaits_no_names_after_the_date_of_its_trash_has_moved(tmp_path: Path) -> None:
    """The date is part of the digest, so the digest that a peer sent before then differs until their next exchange."""
    home = Home(tmp_path)
    async with home.node("a") as a, home.node("b", **{"node.known_peers": f"127.0.0.1:{a.transport.port}"}) as b:
        await until(lambda: know_each_other(a, b) and b.status().health is Health.HEALTHY)
        now_ms = b.status().unix_ms
        await b.namespace_db.run_expiry_task(lambda store: store.expire_trash(now_ms, now_ms))
        assert "Waiting for the list of files" not in words_of(b.status())
