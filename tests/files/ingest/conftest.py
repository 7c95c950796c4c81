"""Provides an `Ingest` over a single store, without peers or a namespace."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field

import pytest
from names.described import leaves_of
from stand_ins.lone_writes import lone_writes
from stand_ins.memory_storage import MemoryStorage

from ralnode.api import Held
from ralnode.api.limits import GIB
from ralnode.blocks.dag_index import DagIndex
from ralnode.files.ingest import Added, Progress
from ralnode.files.ingest.ingest import Ingest


@dataclass
class Bench:
    """A store, its index, an ingest, and what it reported."""

    storage: MemoryStorage
    index: DagIndex
    ingest: Ingest
    progress: list[Progress] = field(default_factory=list)
    lost: list[bytes] = field(default_factory=list)

    async def held(self, added: Added) -> Counter[Held]:
        """Return how the store holds the leaves of an add. They count as cached until the add is published."""
        return Counter(await self.storage.held(leaves_of(added)))

    def again(self) -> Bench:
        """Return a new bench on the same store, as after a restart of the node."""
        index = DagIndex(self.storage)
        return Bench(self.storage, index, Ingest(lone_writes(self.storage, index)))


MakeBench = Callable[..., Bench]


@pytest.fixture
async def make_bench() -> AsyncIterator[MakeBench]:
    benches: list[Bench] = []

    def make(storage: MemoryStorage | None = None, capacity_bytes: int = GIB) -> Bench:
        store = storage or MemoryStorage(capacity_bytes)
        index = DagIndex(store)
        bench = Bench(store, index, Ingest(lone_writes(store, index)))
        benches.append(bench)
        return bench

    yield make
    for bench in benches:
        bench.ingest.close()


@pytest.fixture
async def bench(make_bench: MakeBench) -> Bench:
    new_bench = make_bench()
    await new_bench.storage.open(lambda keys: new_bench.lost.extend(keys))
    return new_bench
