"""Fetches and copies of linked blocks report exactly what they stored, and always end with exactly one event."""

import asyncio
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from ralnode.api import (
    BadBlockError,
    FileSlice,
    Keys,
    PeerError,
    Source,
    StorageError,
    StorageFullError,
    UnavailableError,
)
from ralnode.engine.blockmap.block_rows import ABSENT, COPY, LINKED
from ralnode.engine.events import BlocksGone, BlocksStored, CopyLinked, FetchBlocks, FetchEnded
from ralnode.testing.content import content

SIZE_BYTES = 40 * 16 * 1024


@pytest.fixture
async def source(bench: Any) -> Source:
    return await bench.source(content("a", SIZE_BYTES))  # type: ignore[no-any-return]


async def effect(bench: Any, source: Source, count: int = 40, task: int = 7) -> FetchBlocks:
    """Return an effect that fetches the first blocks of the file."""
    return FetchBlocks(task, bench.peer, np.sort((await bench.keys(source))[:count]), count * 16 * 1024)


async def fetch(bench: Any, source: Source, count: int = 40) -> tuple[int, FetchEnded]:
    """Run a fetch, and return how many blocks were stored and the event that ended it."""
    wanted = await effect(bench, source, count)
    bench.fetches().begin_fetch(wanted)
    stored, ended = outcome(await bench.until(FetchEnded))
    assert np.isin(stored, wanted.keys).all()
    assert (await bench.states(source)).count(COPY) == len(stored), "what is told is what is here"
    assert bench.storage.usage().reserved_bytes == 0
    return len(stored), ended


def outcome(events: list[Any]) -> tuple[Keys, FetchEnded]:
    (ended,) = [event for event in events if isinstance(event, FetchEnded)]
    stored = [event for event in events if isinstance(event, BlocksStored)]
    assert all(event.task == ended.task for event in stored)
    assert events[-1] is ended
    return np.concatenate([np.empty(0, np.uint64), *(event.keys for event in stored)]), ended


async def test_what_is_reported_stored_is_exactly_what_is_held(bench: Any, source: Source) -> None:
    assert await fetch(bench, source, 21) == (21, FetchEnded(7))
    assert await bench.states(source) == [COPY] * 21 + [ABSENT] * 19
    assert bench.stored_count > 0


async def test_blocks_the_holder_does_not_have_are_left_out_without_an_error(bench: Any, source: Source) -> None:
    for key in (await bench.dag.leaf_keys(source)).keys[5:7]:
        del bench.holder.stored[key]
    assert await fetch(bench, source) == (38, FetchEnded(7))


def failing_after(bench: Any, count: int, error: Exception) -> None:
    async def before_batch() -> None:
        nonlocal count
        count -= 1
        if count < 0:
            raise error

    bench.transport.before_batch = before_batch


async def test_what_came_before_the_holder_failed_is_kept(bench: Any, source: Source) -> None:
    failing_after(bench, 3, UnavailableError("it went away"))
    assert await fetch(bench, source) == (12, FetchEnded(7, "it went away"))


@pytest.mark.parametrize(
    ("error", "ended"),
    [
        (BadBlockError("does not hash"), FetchEnded(7, "does not hash", peer_fault=True)),
        (PeerError("cut off"), FetchEnded(7, "cut off")),
        (ConnectionResetError("reset"), FetchEnded(7, "reset")),
    ],
)
async def test_only_wrong_bytes_are_the_peers_fault(
    bench: Any, source: Source, error: Exception, ended: FetchEnded
) -> None:
    failing_after(bench, 0, error)
    assert await fetch(bench, source) == (0, ended)


async def test_a_full_store_is_reported_before_anything_is_fetched(bench: Any, source: Source) -> None:
    await bench.storage.set_capacity(bench.storage.usage().used_bytes + 16 * 1024)
    assert (await fetch(bench, source))[1].full
    assert bench.transport.asked == []


async def test_a_store_that_fills_up_or_becomes_read_only_is_reported_as_full(bench: Any, source: Source) -> None:
    bench.storage.faults.next_put = StorageFullError("no room")
    assert await fetch(bench, source) == (0, FetchEnded(7, "no room", full=True))
    bench.storage.faults.read_only_reason = "fsync failed"
    assert (await fetch(bench, source))[1].full


async def test_a_cancelled_fetch_ends_once_and_leaves_no_stream_open(bench: Any, source: Source) -> None:
    begun = asyncio.Event()

    async def before_batch() -> None:
        begun.set()
        await asyncio.Event().wait()

    bench.transport.before_batch = before_batch
    fetches = bench.fetches()
    for is_begun in (False, True):
        fetches.begin_fetch(await effect(bench, source))
        if is_begun:
            await begun.wait()
        fetches.cancel(7)
        fetches.cancel(99)
        stored, ended = outcome(await bench.until(FetchEnded))
        assert (len(stored), ended) == (0, FetchEnded(7, "cancelled"))
        assert (bench.transport.open_streams, bench.storage.usage().reserved_bytes) == (0, 0)


async def test_at_most_four_streams_run_at_once(bench: Any, source: Source) -> None:
    most, go = 0, asyncio.Event()

    async def before_batch() -> None:
        nonlocal most
        most = max(most, bench.transport.open_streams)
        if bench.transport.open_streams >= 4:
            go.set()
        await go.wait()

    bench.transport.before_batch = before_batch
    fetches = bench.fetches()
    for task in range(8):
        fetches.begin_fetch(await effect(bench, source, 5 * task + 5, task))
    ended: set[int] = set()
    while len(ended) < 8:
        ended |= {event.task for event in await bench.until(FetchEnded) if isinstance(event, FetchEnded)}
    assert most == 4
    assert await bench.states(source) == [COPY] * 40


# --- copies of linked blocks ------------------------------------------------------------------------------------------


@pytest.fixture
async def linked(bench: Any, source: Source, tmp_path: Path) -> Path:
    """Return the local file to which all leaves are linked."""
    path = tmp_path / "file"
    path.write_bytes(content("a", SIZE_BYTES))
    keys = (await bench.dag.leaf_keys(source)).keys
    await bench.storage.link(path, [FileSlice(key, i * 16384, 16384) for i, key in enumerate(keys)])
    return path


async def copy(bench: Any, source: Source, count: int = 40, **options: Any) -> list[Any]:
    wanted = await effect(bench, source, count)
    bench.fetches(**options).begin_copy(CopyLinked(7, wanted.keys, wanted.size_bytes))
    return await bench.until(FetchEnded)  # type: ignore[no-any-return]


async def test_linked_blocks_become_own_copies(bench: Any, source: Source, linked: Path) -> None:
    stored, ended = outcome(await copy(bench, source, 30))
    assert (len(stored), ended) == (30, FetchEnded(7))
    assert await bench.states(source) == [COPY] * 30 + [LINKED] * 10


async def test_a_changed_file_is_reported_before_the_copy_ends(bench: Any, source: Source, linked: Path) -> None:
    """Otherwise the engine would request the same copy again and again."""
    linked.write_bytes(b"something else")
    gone, ended = await copy(bench, source)
    assert isinstance(gone, BlocksGone) and len(gone.keys) == 40
    assert ended == FetchEnded(7)


async def test_a_copy_that_the_disk_refuses_is_not_begun_again_at_once(
    bench: Any, source: Source, linked: Path
) -> None:
    bench.storage.faults.next_put = StorageError("the disk failed")
    began = asyncio.get_running_loop().time()
    events = await copy(bench, source, copy_retry_seconds=0.05)
    assert outcome(events)[1] == FetchEnded(7, "the disk failed")
    assert asyncio.get_running_loop().time() - began >= 0.05
