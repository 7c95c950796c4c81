"""A small write does no more work in an old pool than in a new one. The nodes are real, and run in this process.

The work is counted and not timed: the bytes between the nodes, and the rows and steps of all their SQLite databases.
"""

import asyncio
import os
import sqlite3
from collections import Counter
from contextlib import asynccontextmanager

import pytest
from pools.aged_pool import past_of
from pools.home_nodes import Home, know_each_other
from waits import until

AGE = 500
"""The old pool has so many starts, deleted top-level names, and versions of one file."""
WRITE_COUNT = 10
FACTOR_MAX = 1.5
"""Timing moves the counts by a fifth. One pass over the past in each write would double them."""
PATHS = {"a new file": "folder/file{}", "a new top-level name": "top{}", "a new version": "folder/status"}
_STEPS_PER_CALL = 100


def count_sqlite_work(monkeypatch):
    """Return a counter of the steps and the fetched rows of all connections that are opened from now on."""
    counts, connect = Counter(), sqlite3.connect

    def count_row(_cursor, row):
        counts["rows"] += 1
        return row

    class CountingConnection(sqlite3.Connection):
        def __init__(self, *arguments, **options):
            super().__init__(*arguments, **options)
            self.row_factory = count_row
            self.set_progress_handler(None, 0)

        def set_progress_handler(self, handler, period):
            """Keep counting while the product has a handler of its own."""
            steps_left = period

            def count_steps():
                nonlocal steps_left
                counts["steps"] += _STEPS_PER_CALL
                steps_left -= _STEPS_PER_CALL
                if handler is None or steps_left > 0:
                    return False
                steps_left = period
                return handler()

            super().set_progress_handler(count_steps, _STEPS_PER_CALL)

    def connect_counting(*arguments, **options):
        return connect(*arguments, factory=CountingConnection, **options)

    monkeypatch.setattr(sqlite3, "connect", connect_counting)
    return counts


@asynccontextmanager
async def running_pair(folder):
    home, patient = Home(folder), {"node.second_copy_wait_seconds": "30"}
    async with home.node("a", **patient) as a, home.node("b", **patient) as b:
        await until(lambda: know_each_other(a, b) and has_settled(a, b))
        yield a, b


def has_settled(*nodes):
    """Tell whether the nodes have the same names, and have counted all copies."""
    first, second = (node.engine for node in nodes)
    is_whole = all(node.engine.is_listed() and node.engine.copies().is_whole for node in nodes)
    return is_whole and first.content_set.vector_digest == second.content_set.vector_digest


def give_past(folder):
    with past_of({name: folder / name for name in "ab"}) as past:
        past.add_starts(AGE)
        past.add_deleted_names(AGE)
        past.add_versions(PATHS["a new version"], AGE)


async def upload(node, path):
    async def source():
        yield os.urandom(4096)

    await node.tree.put(path, [await node.tree.stage(source(), path=path)])


async def work_of_writes(folder, counts):
    """Return the work of both nodes for each kind of write, until they have settled again."""
    work = {}
    async with running_pair(folder) as nodes:

        def work_so_far():
            sent_bytes = sum(sent for node in nodes for _, sent in node.transport.traffic().values())
            return {"steps": counts["steps"], "rows": counts["rows"], "bytes": sent_bytes}

        await upload(nodes[0], "warm-up")  # the nodes may exchange their whole version vectors once
        await until(lambda: has_settled(*nodes))
        for kind, path in PATHS.items():
            before = work_so_far()
            for number in range(WRITE_COUNT):
                await upload(nodes[0], path.format(number))
            await until(lambda: has_settled(*nodes))
            for unit, count in work_so_far().items():
                work[kind, unit] = count - before[unit]
    return work


@pytest.mark.release(reason="a failure costs speed, and no data")
async def test_a_small_write_takes_no_more_bytes_rows_or_steps_in_an_old_pool(tmp_path, monkeypatch):
    async with running_pair(tmp_path / "old"):
        pass
    await asyncio.to_thread(give_past, tmp_path / "old")
    counts = count_sqlite_work(monkeypatch)
    new = await work_of_writes(tmp_path / "new", counts)
    old = await work_of_writes(tmp_path / "old", counts)
    print(new, old, sep="\n")
    assert all(new.values())
    assert {key: (old[key], new[key]) for key in new if old[key] > FACTOR_MAX * new[key]} == {}
