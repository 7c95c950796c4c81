"""Measures how many new bytes local files would add to the pool, without storing them.

`Ingest` needs this for files that the node reads itself, such as those of a watched folder, when their upper bound does
not fit. The files are hashed, and admission says which of their blocks are new.
"""

from __future__ import annotations

import time
from array import array
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import aclosing
from typing import Final, TypeAlias

from ralnode.dag import cid as cids
from ralnode.dag.profile import Profile
from ralnode.files.ingest.part_sources import Jobs, WorkSource, in_order, local_work
from ralnode.files.write.admission import Admission
from ralnode.localfs.measurement import MEASURED_BLOCKS_MAX, HashedBlock, Measurement, Tally
from ralnode.localfs.model import FILE, Item, Stamp

_JOBS_AHEAD: Final = 2
_CACHE_BYTES_MAX: Final = 16 << 20
"""The size of the cache, enough for the leaves of a terabyte."""
_CACHED_FILE_BYTES: Final = 400
_CACHE_SECONDS: Final = 86_400.0
_Leaves: TypeAlias = "array[int]"
"""A file's leaves as one flat array: short key, size, short key, size, and so on."""


class LocalMeasurer:
    """Measures local files. It caches their leaves for a day, since a watched folder offers a refused file again and
    again.
    """

    def __init__(self, admission: Admission) -> None:
        self._admission = admission
        self._cache: dict[tuple[str, Stamp, str], _Leaves] = {}
        self._cache_bytes = 0
        self._cached_since = time.monotonic()

    async def measure(
        self, items: Sequence[Item], profile: Profile, copies: int, jobs_for: Callable[[WorkSource], Jobs]
    ) -> Measurement:
        """Return what these items would add to the pool with this number of replicas. `jobs_for` reads the files as the
        add itself will.
        """
        if time.monotonic() > self._cached_since + _CACHE_SECONDS:
            self._cache = {}
            self._cache_bytes = 0
            self._cached_since = time.monotonic()
        tally = Tally()
        waiting: list[HashedBlock] = []
        file_number = 0

        async def count_waiting() -> None:
            keys = [each.short_key for each in waiting]
            sizes = [each.size_bytes for each in waiting]
            tally.add(waiting, await self._admission.measure_blocks(keys, sizes, copies))
            waiting.clear()

        async for item, leaves in self._leaves(items, profile, jobs_for):
            file_number += 1
            for key, size_bytes in zip(leaves[::2], leaves[1::2], strict=True):
                waiting.append(HashedBlock(key, size_bytes, file_number, item.stamp.size_bytes))
                if len(waiting) >= MEASURED_BLOCKS_MAX:
                    await count_waiting()
        await count_waiting()
        return tally.measurement

    async def _leaves(
        self, items: Sequence[Item], profile: Profile, jobs_for: Callable[[WorkSource], Jobs]
    ) -> AsyncIterator[tuple[Item, _Leaves]]:
        unread = []
        for item in (each for each in items if each.kind == FILE):
            if (cached := self._cache.get((item.origin, item.stamp, profile.tag))) is not None:
                yield item, cached
            else:
                unread.append(item)
        leaves, has_failed = array("Q"), False
        async with aclosing(in_order(jobs_for(local_work(iter(unread), profile, None)), _JOBS_AHEAD)) as jobs:
            async for parts in jobs:
                for part in parts:
                    has_failed |= part.has_failed
                    for leaf in part.leaves:
                        leaves.extend((cids.short_key(leaf.cid), leaf.stored_bytes))
                    if part.is_last:
                        if not has_failed:
                            self._remember(part.item, profile, leaves)
                            yield part.item, leaves
                        leaves, has_failed = array("Q"), False

    def _remember(self, item: Item, profile: Profile, leaves: _Leaves) -> None:
        size_bytes = _CACHED_FILE_BYTES + leaves.itemsize * len(leaves)
        if item.origin and self._cache_bytes + size_bytes <= _CACHE_BYTES_MAX:
            self._cache[item.origin, item.stamp, profile.tag] = leaves
            self._cache_bytes += size_bytes
