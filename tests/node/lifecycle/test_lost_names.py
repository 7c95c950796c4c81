"""A table of names that is gone or damaged comes back from the other machines, and takes no copy with it."""

import random
import shutil
import sqlite3
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
from pools.home_nodes import Home, add, know_each_other, whole
from waits import until

from ralnode.api import LocalError
from ralnode.engine import engine
from ralnode.namespace.model.table import FILE

pytestmark = pytest.mark.slow

SIZE_BYTES = 3_000_000


def remove(folder: Path) -> None:
    for path in folder.glob(f"{FILE}*"):
        path.unlink()


def empty(folder: Path) -> None:
    remove(folder)
    (folder / FILE).touch()


def tear(folder: Path) -> None:
    """Half of it was written when the power went."""
    data = (folder / FILE).read_bytes()
    (folder / FILE).write_bytes(data[: len(data) // 2 + 100])


def scramble(folder: Path) -> None:
    data = bytearray((folder / FILE).read_bytes())
    data[8192:16384] = random.Random(1).randbytes(8192)
    (folder / FILE).write_bytes(data)


def overwrite(folder: Path) -> None:
    (folder / FILE).write_bytes(random.Random(1).randbytes(50_000))


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Home:
    monkeypatch.setattr(engine, "_SETTLING_SECONDS", 0.5)
    monkeypatch.setattr("ralnode.engine.blockmap.content_index._SCAN_SECONDS", 0.3)  # for copies that no file has
    monkeypatch.setattr("ralnode.engine.blockmap.content_index._RETRY_SECONDS", 0.3)
    return Home(tmp_path / "home")


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("harm", [remove, empty, scramble, overwrite])
async def test_a_lost_table_comes_back_from_the_others_and_no_copy_goes_meanwhile(
    home: Home, tmp_path: Path, harm: Callable[[Path], None]
) -> None:
    async with home.node("a") as a, home.node("b") as b:
        await until(lambda: know_each_other(a, b))
        await add(a, tmp_path / "film", SIZE_BYTES)
        await until(lambda: "film" in b.engine.content_set.entries)
        copies = await a.storage.copies()
    assert len(copies) > 1
    harm(home.path / "a")
    async with home.node("a") as a:
        assert a.engine.content_set.is_lost and not a.engine.content_set.entries
        assert any("list of files was lost" in line.text for line in a.engine.events)
        shutil.copy(tmp_path / "film", tmp_path / "same")
        await add(a, tmp_path / "same")
        await add(a, tmp_path / "new", 1000)
        await a.api.command("rm", {"path": "same", "now": True})
        turns = a.core_loop.turn_count
        await until(lambda: a.core_loop.turn_count > turns + 10)
        assert np.isin(copies, await a.storage.copies()).all()
        async with home.node("b", **{"node.known_peers": f"127.0.0.1:{a.transport.port}"}) as b:
            await until(
                lambda: set(a.engine.content_set.entries) == set(b.engine.content_set.entries) == {"film", "new"}
            )
            assert not a.engine.content_set.is_lost
            assert await whole(a, "film") == (tmp_path / "film").read_bytes()
    is_kept = harm not in (remove, empty)
    assert len(list((home.path / "a").glob("names-damaged-*.db"))) == is_kept


async def test_a_torn_table_keeps_its_rows(home: Home, tmp_path: Path) -> None:
    async with home.node("a") as a:
        await add(a, tmp_path / "film", SIZE_BYTES)
    tear(home.path / "a")
    async with home.node("a") as a:
        assert not a.engine.content_set.is_lost
        assert await whole(a, "film") == (tmp_path / "film").read_bytes()


async def test_a_table_of_a_newer_version_is_left_alone(home: Home, tmp_path: Path) -> None:
    async with home.node("a") as a:
        await add(a, tmp_path / "film", SIZE_BYTES)
    table = sqlite3.connect(home.path / "a" / FILE)
    table.execute("PRAGMA user_version = 99")
    table.close()
    before = (home.path / "a" / FILE).read_bytes()
    with pytest.raises(LocalError, match=r"made by a newer ralnode.*Nothing was changed"):
        async with home.node("a"):
            pass
    assert (home.path / "a" / FILE).read_bytes() == before


async def test_the_table_of_another_node_goes_on_under_a_new_writer(home: Home, tmp_path: Path) -> None:
    async with home.node("a") as a, home.node("b") as b:
        await until(lambda: know_each_other(a, b))
        await add(a, tmp_path / "film", SIZE_BYTES)
        await until(lambda: "film" in b.engine.content_set.entries)
    shutil.copy(home.path / "a" / FILE, home.path / "b" / FILE)
    async with home.node("a") as a, home.node("b", **{"node.known_peers": f"127.0.0.1:{a.transport.port}"}) as b:
        await add(a, tmp_path / "one", 1000)
        await add(b, tmp_path / "two", 1000)
        await until(
            lambda: set(a.engine.content_set.entries) == set(b.engine.content_set.entries) == {"film", "one", "two"}
        )


async def test_the_table_of_names_counts_in_the_capacity(home: Home, tmp_path: Path) -> None:
    folder = tmp_path / "many"
    folder.mkdir()
    for number in range(3000):
        (folder / f"a file with a long name {number}").touch()
    async with home.node("a") as a:
        before = (await a.storage.measure()).used_bytes
        await add(a, folder)
        used_bytes = (await a.storage.measure()).used_bytes
        table_bytes = sum(path.stat().st_size for path in (home.path / "a").glob(f"{FILE}*"))
        assert table_bytes > 1_000_000
        assert used_bytes - before > 0.8 * table_bytes
