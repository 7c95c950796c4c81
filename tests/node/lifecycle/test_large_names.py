"""Real nodes whose table of names meets its limits: the number of rows, and the capacity."""

import os
from contextlib import closing
from pathlib import Path

import pytest
from names.name_tables import content
from pools.home_nodes import Home, add
from pools.status_words import words_of
from waits import until

from ralnode.api import RefusedError, Usage, limits
from ralnode.api.problems import NAMES_TOO_LARGE
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import Profile
from ralnode.namespace.model import quota, table
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.store import NamespaceStore
from ralnode.node.node import Node

pytestmark = pytest.mark.slow


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return Home(tmp_path / "home")


def files(node: Node, name: str) -> int:
    return entry.file_count if (entry := node.engine.content_set.entries.get(name)) else 0


def problems(node: Node) -> set[str]:
    return {problem.kind for each in node.status().nodes for problem in each.problems}


def with_peer(node: Node) -> dict[str, str]:
    return {"node.known_peers": f"127.0.0.1:{node.transport.port}"}


async def fill(node: Node, name: str, count: int) -> None:
    await node.namespace_db.change(lambda batch: [batch.put(f"{name}/{n}", content(n)) for n in range(count)])


async def test_past_the_limit_of_rows_only_own_writes_are_refused(home: Home, tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "note").write_text("note")

    async def unread():
        raise AssertionError("the upload was read")
        yield b""

    async with home.node("a") as a:
        monkeypatch.setattr(limits, "NAME_ROWS_MAX", 20)
        with pytest.raises(RefusedError, match="at most 20 files"):
            await fill(a, "many", 21)
        await fill(a, "many", 20)
        monkeypatch.setattr(limits, "NAME_ROWS_MAX", 10)
        for write in (
            lambda: add(a, tmp_path / "note"),
            lambda: a.tree.stage(unread(), path="upload"),
            lambda: a.tree.make_folder("folder"),
            lambda: a.tree.rename("many", "other"),
        ):
            with pytest.raises(RefusedError, match="at most 10 files"):
                await write()
    async with home.node("a") as a, home.node("b", **with_peer(a)) as b:
        await until(lambda: files(b, "many") == 20)
        await b.tree.remove("many/1")
        await b.tree.remove("many/2", for_good=True)
        await until(lambda: files(a, "many") == 18)


async def test_a_node_too_small_for_the_names_says_so_until_it_is_larger(home: Home, monkeypatch) -> None:
    monkeypatch.setattr(quota, "_STORE_BYTES", 19_500_000)
    async with home.node("a") as a:
        await fill(a, "many", 2000)
        async with home.node("b", "20 MB", **with_peer(a)) as b:
            with pytest.raises(RefusedError, match="ralnode capacity"):
                await fill(b, "own", 2000)
            await until(lambda: NAMES_TOO_LARGE in problems(a) & problems(b))
            assert "list of files does not fit the capacity (it needs about" in words_of(b.status())
            assert not files(b, "many")
            await b.admin.set_capacity(30_000_000)
            await until(lambda: files(b, "many") == 2000 and NAMES_TOO_LARGE not in problems(b))


async def fill_with_long_names(node: Node, name: str, count: int) -> None:
    """Each takes 1.2 kB of the table, and no block."""
    await node.namespace_db.change(
        lambda batch: [batch.put(f"{name}/{n:0200}", Content(Kind.FOLDER)) for n in range(count)]
    )
    await node.storage.measure()
    node.usage.changed()


async def measured(node: Node) -> Usage:
    await until(
        lambda: node.engine.active_plan is not None and node.engine.usage.used_bytes == node.storage.usage().used_bytes
    )
    return node.engine.usage


@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
async def test_a_lone_node_that_its_names_fill_says_so(home: Home, tmp_path: Path) -> None:
    (tmp_path / "note").write_text("note")
    async with home.node("a", "20 MB") as a:
        await fill_with_long_names(a, "first", 5000)
        await measured(a)
        assert NAMES_TOO_LARGE not in problems(a)
        with pytest.raises(RefusedError, match="ralnode capacity"):
            for number in range(30):
                await fill_with_long_names(a, f"more {number}", 500)
        await until(lambda: NAMES_TOO_LARGE in problems(a))
        assert "list of files does not fit the capacity (it needs about" in words_of(a.status())
        await a.admin.set_capacity(40_000_000)
        await until(lambda: NAMES_TOO_LARGE not in problems(a))
        await add(a, tmp_path / "note")


async def test_a_lone_node_full_of_blocks_takes_no_names_beyond_its_capacity(home: Home, tmp_path: Path) -> None:
    (tmp_path / "film").write_bytes(os.urandom(13_000_000))
    async with home.node("a", "20 MB") as a:
        await add(a, tmp_path / "film")
        await measured(a)
        with pytest.raises(RefusedError, match="ralnode capacity"):
            await fill_with_long_names(a, "many", 5000)
        await a.tree.rename("film", "movie")
        assert (await a.storage.measure()).used_bytes <= 20_000_000


async def test_trash_does_not_keep_a_lone_node_from_taking_names(home: Home, tmp_path: Path) -> None:
    (tmp_path / "film").write_bytes(os.urandom(13_000_000))
    async with home.node("a", "20 MB") as a:
        await add(a, tmp_path / "film")
        await a.tree.remove("film")
        await measured(a)
        await fill_with_long_names(a, "many", 2000)
        assert await a.tree.is_folder("many")


async def test_names_of_others_that_take_a_full_node_beyond_its_capacity_are_reported(home: Home, tmp_path) -> None:
    (tmp_path / "film").write_bytes(os.urandom(13_000_000))
    async with home.node("a", "20 MB") as a:
        await add(a, tmp_path / "film")
        with closing(NamespaceStore(table.MEMORY, b"o" * 32, "other", b"0000")) as other:
            other.change(lambda batch: [batch.put(f"many/{n:0200}", Content(Kind.FOLDER)) for n in range(5000)], 1)
            await a.namespace_db.merge(other.delta_for({}))
        a.usage.changed()
        await until(lambda: NAMES_TOO_LARGE in problems(a))
        assert a.storage.usage().used_bytes > 20_000_000
        await a.tree.remove("film", for_good=True)
        await until(lambda: NAMES_TOO_LARGE not in problems(a))


async def test_cache_gives_way_to_names(home: Home) -> None:
    async with home.node("a", "20 MB") as a:
        blocks = [make_leaf(Profile(), os.urandom(1_000_000))[1] for _ in range(13)]
        for block in blocks:
            await a.storage.put([block])
        await a.storage.release([block.key for block in blocks])
        await fill_with_long_names(a, "many", 5000)
        usage = a.storage.usage()  # some of the cache may have gone already
        assert usage.used_bytes - usage.cache_bytes + 13_000_000 > 20_000_000
        await until(lambda: a.storage.usage().used_bytes <= 20_000_000)
        assert NAMES_TOO_LARGE not in problems(a)


async def test_the_wal_of_a_large_change_is_given_back_at_once(home: Home, monkeypatch) -> None:
    monkeypatch.setattr(table, "WAL_BYTES_KEPT", 400_000)
    async with home.node("a") as a:
        await fill(a, "many", 2000)

        async def is_trimmed() -> bool:  # a reader may have been in the way
            await a.namespace_db.change(lambda _batch: None)
            return (a.data.path / f"{table.FILE}-wal").stat().st_size <= 400_000

        assert any([await is_trimmed() for _ in range(20)])
