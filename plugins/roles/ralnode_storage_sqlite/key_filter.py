"""`KeyFilter` saves most index lookups while a node asks about very many blocks that it lacks, as on a join.

It is a Bloom filter with a single hash function. It is filled from the index in key order, and the committer adds
every new block. A clear bit proves that a block is absent; only the index ever says that a block is held.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api import BlockKey, Keys
from ralnode.dag import cid
from ralnode_storage_sqlite.index import FEW_KEYS, Index
from ralnode_storage_sqlite.short_keys import held_between

_KEY_END: Final = 1 << 64
_PREFIX_BITS: Final = 25
"""The leading bits of a short key that choose its bit. The filter takes 4 MiB."""
_BLOCKS_MAX: Final = 1 << _PREFIX_BITS - 1
"""A store with more blocks than this gets no filter, because over 40 % of the bits would be set."""
_MISSES_MIN: Final = 200_000
"""The filter is built only after at least this many lookups have found no block."""
_BLOCKS_PER_MISS: Final = 8
"""The number of blocks that a scan lists in the time of one lookup."""
_RANGE_BLOCKS: Final = 32_768
"""The approximate number of blocks that one call adds to the filter, so that no caller waits for the whole index."""
_IDLE_SECONDS: Final = 30.0


class _Bits:
    """The bits of one filter. They are complete for the short keys below `end`."""

    def __init__(self) -> None:
        self.end = 0
        self._bytes = np.zeros(1 << _PREFIX_BITS - 3, np.uint8)

    def add(self, keys: Keys) -> None:
        np.bitwise_or.at(self._bytes, *_positions(keys))

    def candidates(self, keys: Keys) -> list[int]:
        """Return the indexes of the keys that may be held."""
        at, masks = _positions(keys)
        return list(np.flatnonzero(self._bytes[at] & masks).tolist())


class KeyFilter:
    """Looks keys up in one open index. The filter exists only during a run of large lookups. Use it on the event loop."""

    def __init__(self) -> None:
        self._bits: _Bits | None = None
        self._miss_count = 0
        self._timer: asyncio.TimerHandle | None = None

    def add(self, keys: Sequence[BlockKey]) -> None:
        """Note blocks that have entered the index. Call this after their commit, and before it is answered."""
        if self._bits is not None:
            self._bits.add(cid.short_keys(keys))

    async def kinds(self, index: Index, keys: Sequence[BlockKey], block_count: int) -> list[int]:
        """Return what `Index.kinds` returns. `block_count` is the number of blocks in the store."""
        if len(keys) <= FEW_KEYS or block_count > _BLOCKS_MAX:
            return await index.kinds(keys)
        self._restart_idle_timer()
        if self._bits is None or self._bits.end < _KEY_END:
            kinds = await index.kinds(keys)
            self._miss_count += kinds.count(0)
            if self._miss_count > max(_MISSES_MIN, block_count // _BLOCKS_PER_MISS):
                await self._scan_next_range(index, block_count)
            return kinds
        kinds = [0] * len(keys)
        if candidates := self._bits.candidates(cid.short_keys(keys)):
            for at, kind in zip(candidates, await index.kinds([keys[at] for at in candidates]), strict=True):
                kinds[at] = kind
        return kinds

    async def _scan_next_range(self, index: Index, block_count: int) -> None:
        bits = self._bits = self._bits or _Bits()
        end = min(_KEY_END, bits.end + _KEY_END // (1 + block_count // _RANGE_BLOCKS) + 1)
        if bits.end < end:
            keys, _ = await held_between(index, bits.end, end - 1, banned=())
            bits.add(keys)
            bits.end = max(bits.end, end)  # another call may have gone further meanwhile

    def _restart_idle_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(_IDLE_SECONDS, self._drop)

    def _drop(self) -> None:
        self._bits, self._miss_count = None, 0


def _positions(keys: Keys) -> tuple[npt.NDArray[np.intp], npt.NDArray[np.uint8]]:
    """Return the byte and the mask of each key's bit."""
    prefixes = (keys >> np.uint64(64 - _PREFIX_BITS)).astype(np.intp)
    return prefixes >> 3, (1 << (prefixes & 7)).astype(np.uint8)
