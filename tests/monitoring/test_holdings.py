"""A node counts what it stores and lacks, only when it is asked after a change, and then rests."""

import asyncio
import random

import pytest
from page.nodes import put, running
from waits import until

from ralnode.api import Instant
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED
from ralnode.monitoring import holdings
from ralnode.monitoring.holdings import HoldingsCounter
from ralnode.status.holdings import Held

pytestmark = pytest.mark.slow


class Clock:
    """Each reading takes a second, so a count takes one too."""

    seconds = 0.0

    def __call__(self):
        self.seconds += 1
        return Instant(self.seconds, 0)


async def store(node, files):
    """Store files of one block each, whose content depends only on their size, and wait for the plan."""
    before = len(node.engine.table)
    for path, size_bytes in files.items():
        await put(node, path, random.Random(size_bytes).randbytes(size_bytes))
    await until(lambda: node.engine.table.figures().planned_count == before + len(set(files.values())))


async def test_each_block_counts_once_for_each_row_and_for_the_trash_only_if_no_file_has_it(tmp_path):
    async with running(tmp_path, "nas") as node:
        large = {f"large{number}": 9000 + number for number in range(9)}
        shared = {"top/a": 20_000, "top/same as a": 20_000, "gone/same as a": 20_000, "gone/own": 700}
        await store(node, {**large, **shared, "small": 1000, "same as small": 1000, "tiny": 500})
        await node.tree.remove("gone")
        await until(lambda: node.status().trash_bytes == 700)
        found = await HoldingsCounter(node.engine, Clock()).read()
    assert found.names == {"top": Held(20_000, 0)} | {name: Held(size, 0) for name, size in large.items()}
    assert (found.others, found.trash) == (Held(1500, 0), Held(700, 0))
    assert set(found.grid) == {"9"}


@pytest.mark.parametrize("state", [ABSENT, CACHED])
async def test_a_planned_block_that_is_no_copy_is_not_stored(tmp_path, state):
    async with running(tmp_path, "nas") as node:
        await store(node, {"film": 5000})
        node.engine.table.set_held(node.engine.table.all_rows().keys, state)
        found = await HoldingsCounter(node.engine, Clock()).read()
    assert (found.names, found.grid) == ({"film": Held(0, 5000)}, "0")


async def test_a_count_needs_a_change_and_a_rest_and_an_old_answer_says_its_age(tmp_path, monkeypatch):
    counts = []
    count_by_entry = holdings.count_by_entry
    monkeypatch.setattr(holdings, "RECOUNT_WAIT_SECONDS", None)
    monkeypatch.setattr(holdings, "count_by_entry", lambda *given: counts.append(1) or count_by_entry(*given))
    async with running(tmp_path, "nas") as node:
        await store(node, {"first": 5000})
        clock = Clock()
        counter = HoldingsCounter(node.engine, clock)
        await counter.read()
        await store(node, {"second": 6000})
        clock.seconds += 15
        resting = await counter.read()
        assert (len(counts), list(resting.names)) == (1, ["first"]) and resting.age_seconds > 15
        clock.seconds += 5
        assert list((await counter.read()).names) == ["second", "first"]
        clock.seconds += 1000
        assert ((await counter.read()).age_seconds, len(counts)) == (0, 2)


async def test_a_long_recount_does_not_hold_up_the_answer(tmp_path, monkeypatch):
    async with running(tmp_path, "nas") as node:
        await store(node, {"first": 5000})
        clock = Clock()
        counter = HoldingsCounter(node.engine, clock)
        await counter.read()
        await store(node, {"second": 6000})
        clock.seconds += 100
        monkeypatch.setattr(holdings, "count_by_entry", lambda *_: asyncio.Event().wait())
        earlier = await counter.read()
    assert list(earlier.names) == ["first"] and earlier.age_seconds > 100
