"""An upload hashes several chunks together, unless it is slow or too many others are gathering theirs."""

import asyncio
import hashlib
import random

import pytest
from pools.home_nodes import Home, whole
from waits import NEVER_SECONDS, in_background, until

from ralnode.api.limits import MIB
from ralnode.files.ingest import staging

pytestmark = pytest.mark.slow
CONTENT = random.Random(1).randbytes(10 * MIB + 5)


@pytest.fixture
async def node(tmp_path):
    async with Home(tmp_path).node("attic") as node:
        yield node


@pytest.fixture
def run_lengths(monkeypatch):
    lengths, make_leaves = [], staging.make_leaves

    def recording(profile, chunks):
        lengths.append(len(chunks))
        return make_leaves(profile, chunks)

    monkeypatch.setattr(staging, "make_leaves", recording)
    monkeypatch.setattr(staging, "_GATHER_SECONDS", NEVER_SECONDS)
    return lengths


async def upload(node, path):
    async def pieces():
        for start in range(0, len(CONTENT), 300_000):
            yield CONTENT[start : start + 300_000]

    staged = await node.tree.stage(pieces(), path=path)
    assert staged.md5 == hashlib.md5(CONTENT).hexdigest()
    await node.tree.put(path, [staged])
    assert await whole(node, path) == CONTENT


async def test_an_upload_gathers_eight_chunks(node, run_lengths):
    await upload(node, "film")
    assert run_lengths == [8, 3]


@pytest.mark.parametrize("breaks_off", [False, True])
async def test_the_chunks_of_a_paused_upload_are_stored_meanwhile(node, run_lengths, monkeypatch, breaks_off):
    monkeypatch.setattr(staging, "_GATHER_SECONDS", 0.01)

    async def pausing():
        yield CONTENT[: 2 * MIB + 1]
        await until(lambda: sum(run_lengths) == 2)
        if breaks_off:
            raise ConnectionResetError
        yield CONTENT[2 * MIB + 1 :]

    if breaks_off:
        with pytest.raises(ConnectionResetError):
            await node.tree.stage(pausing(), path="film")
    else:
        await node.tree.put("film", [await node.tree.stage(pausing(), path="film")])
        assert await whole(node, "film") == CONTENT


async def test_an_upload_whose_source_fails_while_it_gathers_is_refused(node, run_lengths):
    async def failing():
        yield CONTENT[: 2 * MIB]
        raise ConnectionResetError

    with pytest.raises(ConnectionResetError):
        await node.tree.stage(failing(), path="film")


async def test_only_two_uploads_gather_at_once_and_a_cancelled_one_makes_way(node, run_lengths):
    stalled = []

    async def stalling():
        yield CONTENT[: 2 * MIB]
        stalled.append(True)
        await asyncio.Event().wait()

    async with (
        in_background(node.tree.stage(stalling(), path="a")),
        in_background(node.tree.stage(stalling(), path="b")),
    ):
        await until(lambda: len(stalled) == 2)
        await upload(node, "third")
        assert run_lengths == [1] * 11
    run_lengths.clear()
    await upload(node, "fourth")
    assert run_lengths == [8, 3]
