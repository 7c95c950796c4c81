"""An idle node neither reads its names nor wakes for each periodic task on its own."""

import asyncio
import inspect
from collections import Counter

import pytest
from pools.home_nodes import Home
from waits import until

from ralnode.util.ticks import seconds_to_tick


@pytest.mark.slow
async def test_an_idle_node_reads_no_names_and_its_periodic_tasks_wake_together(tmp_path, monkeypatch):
    loop = asyncio.get_running_loop()
    monkeypatch.setattr("ralnode.core.process.memory._LARGE_BYTES", 0)  # a large process looks at its memory more often
    rounds, trips, deadlines = [], [], Counter()
    sleep = asyncio.sleep

    async def noted_sleep(seconds):
        if 0.3 < seconds <= 1.001:
            deadlines[round(loop.time() + seconds, 2), inspect.currentframe().f_back.f_code.co_qualname] += 1
        await sleep(seconds)

    async def pass_seconds(count):
        wanted = len(rounds) + count
        await until(lambda: len(rounds) >= wanted)

    async with Home(tmp_path).node("a") as node:
        node.rates.observe_lag = rounds.append
        await pass_seconds(2)
        reader = node.namespace_db._reader
        run = reader.run
        monkeypatch.setattr(reader, "run", lambda work: trips.append(work) or run(work))
        monkeypatch.setattr(asyncio, "sleep", noted_sleep)
        await pass_seconds(3)
        assert len(trips) <= 2  # a task with a long period may have fallen due
        assert deadlines.total() >= 15
        between_ticks = [at for at, _sleeper in deadlines if 0.05 < at % 0.5 < 0.45]
        assert len(between_ticks) <= 3, deadlines


async def test_settings_show_each_change_at_once_and_no_change_by_their_reader(tmp_path):
    async with Home(tmp_path).node("a") as node:
        for value in ("one", "two"):
            earlier_read = asyncio.create_task(node.api.pool_settings("demo"))
            await node.api.change_pool_settings("demo", {"key": value})
            await earlier_read
            (await node.api.pool_settings("demo")).clear()
            assert await node.api.pool_settings("demo") == {"key": value}


@pytest.mark.parametrize(
    ("now", "period", "expected"), [(7.25, 1, 0.75), (7.25, 5, 2.75), (8.0, 1, 1), (7.9995, 1, 1.0005), (7.25, 0, 0)]
)
async def test_a_tick_is_the_next_multiple_of_its_period_also_after_an_early_timer(now, period, expected, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "time", lambda: now)
        assert seconds_to_tick(period) == pytest.approx(expected)
