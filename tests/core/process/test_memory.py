"""Buffers are kept while there is work, and given back afterwards. Each in a process of its own: it changes the allocator."""

from __future__ import annotations

import subprocess
import sys

import pytest

from ralnode.core.process.memory import resident_bytes

pytestmark = pytest.mark.slow

PRELUDE = """
import resource
from ralnode.core.process.memory import HeapTrimmer
from ralnode.core.process.memory import keep_buffers
from ralnode.core.process.memory import resident_bytes
MIB = 1 << 20
def faults():
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt
"""


def outcome_of(program: str) -> str:
    done = subprocess.run([sys.executable, "-c", PRELUDE + program], capture_output=True, text=True, check=True)
    return done.stdout.strip()


needs_glibc = pytest.mark.skipif(
    sys.platform != "linux" or not resident_bytes(), reason="how memory is kept can only be seen on Linux"
)


@needs_glibc
def test_buffers_of_block_size_are_used_again_without_asking_the_system() -> None:
    program = """
keep_buffers()
for _ in range(3):
    bytes(3 * MIB)
before = faults()
for _ in range(100):
    bytes(3 * MIB)
print(faults() - before)
"""
    assert int(outcome_of(program)) < 100 * 3 * 256 / 10, "or each page of each was asked for anew"


@needs_glibc
def test_what_a_burst_of_work_took_is_given_back() -> None:
    program = """
keep_buffers()
spare = HeapTrimmer()
spare.trim()
blocks = [bytes(MIB) + b"x" for _ in range(60)]
kept = blocks[::20]
del blocks
before = resident_bytes()
spare.trim()
print((before - resident_bytes()) // MIB)
"""
    assert int(outcome_of(program)) >= 30


@needs_glibc
def test_a_small_process_that_is_never_idle_gives_back_free_memory_and_garbage() -> None:
    program = """
import asyncio, gc
from ralnode.core.process import memory
memory._SMALL_POLL_SECONDS = memory._SMALL_TRIM_SECONDS = 0.01
keep_buffers()
gc.disable()
async def main():
    running = asyncio.create_task(HeapTrimmer().run())
    kept = []
    for _ in range(2):
        cycle = [bytes(MIB) + b"x" for _ in range(60)]
        kept += cycle[::-20]
        cycle.append(cycle)
        before = resident_bytes()
        del cycle
        async with asyncio.timeout(20):
            while resident_bytes() > before - 30 * MIB:
                await asyncio.sleep(0.01)
        print("returned")
asyncio.run(main())
"""
    assert outcome_of(program).split() == ["returned"] * 2


@needs_glibc
def test_memory_that_was_in_use_at_the_last_trim_is_given_back_once_it_is_free() -> None:
    program = """
import asyncio
from ralnode.core.process import memory
memory._SMALL_POLL_SECONDS = memory._SMALL_TRIM_SECONDS = 0.01
keep_buffers()
async def main():
    buffers = [bytes(MIB) + b"x" for _ in range(60)]
    trimmer = HeapTrimmer()
    trimmer.trim()
    running = asyncio.create_task(trimmer.run())
    before = resident_bytes()
    del buffers[:-1]
    async with asyncio.timeout(20):
        while resident_bytes() > before - 30 * MIB:
            await asyncio.sleep(0.01)
    print("returned")
asyncio.run(main())
"""
    assert outcome_of(program) == "returned"


@needs_glibc
def test_a_process_that_has_not_grown_is_left_alone() -> None:
    program = """
import gc
spare = HeapTrimmer()
spare.trim()
before = gc.get_stats()[2]["collections"]
spare.trim()
print(gc.get_stats()[2]["collections"] - before)
"""
    assert outcome_of(program) == "0"


def test_collections_do_not_look_through_what_was_there_at_the_start() -> None:
    program = """
import gc
from ralnode.core.process.memory import freeze_gc
freeze_gc()
kept, looked_through = gc.get_freeze_count(), len(gc.get_objects())
made_since = [[] for _ in range(100)]
gc.collect()
print(kept > 10_000, looked_through < 100, len(gc.get_objects()) < 500)
"""
    assert outcome_of(program) == "True True True"
