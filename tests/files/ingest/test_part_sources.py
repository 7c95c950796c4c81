"""The division of an add into hashing jobs."""

import tracemalloc
from contextlib import aclosing

from ralnode.dag.profile import V1_2025
from ralnode.files.ingest.part_sources import local_work
from ralnode.localfs.model import FILE, Item, Stamp


async def test_the_spans_of_a_huge_file_are_made_one_at_a_time():
    item = Item((), FILE, Stamp(100 << 30, 0))
    tracemalloc.start()
    try:
        async with aclosing(local_work(iter([item]), V1_2025, None)) as work:
            first = await anext(work)
            held_bytes = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert first.item is item
    assert held_bytes < 500_000
