"""Files larger than the machine they are added on, with real nodes: the others take them as they come."""

import asyncio
import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from pools.home_nodes import Home, whole
from pools.local_adds import add_path
from waits import until, watching

from ralnode.api import RefusedError, StorageFullError
from ralnode.engine.blockmap.content_set import HIDDEN
from ralnode.files.ingest import AddOptions
from ralnode.files.ingest.ingest import uploaded_totals
from ralnode.files.ingest.model import UploadEntry
from ralnode.localfs.model import FILE
from ralnode.node.node import Node

FILM_BYTES = 70_000_000

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def settled_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "ralnode.engine.engine._SETTLING_SECONDS", 1.0
    )  # before a node that has started lets go of anything


@pytest.fixture
async def pool(tmp_path: Path) -> AsyncIterator[list[Node]]:
    """The first is smaller than the film."""
    home = Home(tmp_path / "home")
    async with (
        home.node("small", "40 MB") as small,
        home.node("ann", "130 MB") as ann,
        home.node("bob", "130 MB") as bob,
    ):
        nodes = [small, ann, bob]
        await until(
            lambda: all(
                node.engine.active_plan is not None and len(node.engine.active_plan.holders) == 3 for node in nodes
            )
        )
        yield nodes


async def pieces(size_bytes: int, *, breaks: bool = False) -> AsyncIterator[bytes]:
    rng = random.Random(1)
    for _ in range(size_bytes // 1_000_000):
        yield rng.randbytes(1_000_000)
    if breaks:
        raise ConnectionResetError


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
async def test_a_film_goes_in_through_a_machine_that_is_smaller(pool: list[Node], tmp_path: Path) -> None:
    film, small = tmp_path / "film", pool[0]
    film.write_bytes(b"".join([piece async for piece in pieces(FILM_BYTES)]))
    adding = asyncio.create_task(add_path(small.ingest, film, AddOptions()))
    with watching(adding):
        await until(lambda: any(node.engine.content_set.parts() for node in pool[1:]))
    assert not any(node.engine.content_set.entries for node in pool), "nobody is shown a part"
    await small.publish(await adding)
    usage = small.storage.usage()
    assert usage.used_bytes <= usage.capacity_bytes
    await until(lambda: all(node.status().health == "healthy" and node.engine.content_set.entries for node in pool))
    await until(lambda: not any(node.engine.content_set.parts() for node in pool))
    await until(lambda: sum(node.engine.table.figures().copy_bytes for node in pool) == 2 * FILM_BYTES)
    for node in pool:
        assert await whole(node, "film") == film.read_bytes()


async def test_an_upload_that_breaks_off_leaves_nothing_behind(pool: list[Node]) -> None:
    async def entries() -> AsyncIterator[UploadEntry]:
        yield UploadEntry("", FILE, FILM_BYTES, chunks=pieces(FILM_BYTES - 10_000_000, breaks=True))

    with pytest.raises(ConnectionResetError):
        await pool[0].ingest.add_tree("film", entries(), uploaded_totals(FILM_BYTES, 1), AddOptions())
    await until(lambda: not any(node.engine.content_set.parts() for node in pool))
    await until(lambda: not any(len(node.engine.table) for node in pool))


async def test_what_all_machines_together_have_no_room_for_is_refused_at_once(pool: list[Node], tmp_path: Path) -> None:
    film = tmp_path / "film"
    with film.open("wb") as file:
        for number in range(200):  # holes alone would fit
            file.seek(number << 20)
            file.write(b"block %d" % number)
    with pytest.raises(StorageFullError, match="are missing for 2 copies of it"):
        await add_path(pool[0].ingest, film, AddOptions())
    assert not pool[0].engine.content_set.parts()


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
async def test_an_add_that_needs_all_machines_waits_for_one_that_restarts(tmp_path: Path) -> None:
    home, film = Home(tmp_path / "home"), tmp_path / "film"
    film.write_bytes(b"".join([piece async for piece in pieces(FILM_BYTES)]))
    async with home.node("ann", "60 MB") as ann, home.node("bob", "60 MB"):
        async with home.node("cat", "60 MB"):
            await until(lambda: ann.engine.active_plan is not None and len(ann.engine.active_plan.holders) == 3)
            adding = asyncio.create_task(add_path(ann.ingest, film, AddOptions()))
            with watching(adding):
                await until(ann.engine.content_set.parts)
        await until(lambda: ann.engine.active_plan is not None and len(ann.engine.active_plan.holders) == 2)
        await asyncio.wait([adding], timeout=3)
        assert not adding.done()
        async with home.node("cat", "60 MB"):
            async with asyncio.timeout(200):
                await ann.publish(await adding)
            assert await whole(ann, "film") == film.read_bytes()


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
async def test_an_add_that_broke_off_is_not_in_the_way_of_the_next(tmp_path: Path) -> None:
    async def film(*, breaks: bool) -> AsyncIterator[bytes]:
        async for piece in pieces(FILM_BYTES):
            yield piece
        if breaks:
            await until(ann.engine.content_set.parts)
            raise ConnectionResetError

    async def entries(*, breaks: bool) -> AsyncIterator[UploadEntry]:
        yield UploadEntry("", FILE, FILM_BYTES, chunks=film(breaks=breaks))

    home = Home(tmp_path / "home")
    async with home.node("ann", "60 MB") as ann, home.node("bob", "60 MB"), home.node("cat", "60 MB"):
        await until(lambda: ann.engine.active_plan is not None and len(ann.engine.active_plan.holders) == 3)
        totals = uploaded_totals(FILM_BYTES, 1)
        with pytest.raises(ConnectionResetError):
            await ann.ingest.add_tree("film", entries(breaks=True), totals, AddOptions())
        async with asyncio.timeout(200):
            await ann.publish(await ann.ingest.add_tree("film", entries(breaks=False), totals, AddOptions()))


async def test_nobody_adds_a_file_under_the_name_of_a_part(pool: list[Node], tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(b"a")
    with pytest.raises(RefusedError, match="Choose another one"):
        await add_path(pool[0].ingest, tmp_path / "a", AddOptions(name=f"{HIDDEN}a"))
