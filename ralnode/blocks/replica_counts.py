"""Counts on how many machines a content has replicas.

No node keeps a list of the blocks of other nodes, so each count sends have requests to the peers. The write path,
restores and the search for readable versions rely on these counts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Final

import numpy as np

from ralnode.api import Keys, Root, UnavailableError
from ralnode.api.limits import KEYS_MAX
from ralnode.blocks.finder import BlockFinder
from ralnode.core import limits
from ralnode.core.batcher import Batcher
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.blockmap.key_sets import union
from ralnode.engine.health.replica_reports import has_disk_problem
from ralnode.engine.placement.space_offer import has_failed
from ralnode.engine.pool_view import PoolView

_ATTEMPTS: Final = 20
"""The number of times that peers are asked for blocks which none of them reports. A peer may be busy, or replicas may
be on their way.
"""


class ReplicaCounter:
    """Counts replicas by combining this node's block table with the answers of its peers."""

    def __init__(self, engine: PoolView, finder: BlockFinder) -> None:
        self._engine = engine
        self._finder = finder
        self._whole_together = Batcher(self._whole_among)

    async def have_all_merged(self, version_vector: Mapping[bytes, int]) -> bool:
        """Tell whether every responding storing peer has merged the changes up to this version vector. The request
        urges the others to catch up. A peer that reports a disk problem is ignored, since it may never catch up.
        """
        answers = await self._finder.who_has(np.zeros(1, np.uint64), version_vector, is_urgent=True, asks_laptops=False)
        behind = (self._engine.node(node) for node, answer in answers.items() if answer.is_behind)
        return all(info is not None and has_disk_problem(info) for info in behind)

    async def of(
        self, roots: Iterable[Root], version_vector: Mapping[bytes, int] | None = None, *, is_urgent: bool = False
    ) -> Mapping[Root, int]:
        """Return, for each content, how many machines have a replica of its rarest leaf. Leave out contents whose
        leaves are not known here.

        A peer counts only if it answers and has merged `version_vector`, which defaults to this node's. A laptop never counts.
        """
        version_vector = self._engine.version_vector() if version_vector is None else version_vector
        return await self._count(roots, version_vector, is_urgent=is_urgent, counts_own=not self._engine.me.laptop)

    async def _count(
        self, roots: Iterable[Root], version_vector: Mapping[bytes, int], *, is_urgent: bool, counts_own: bool
    ) -> Mapping[Root, int]:
        table = self._engine.table
        leaves = {root: keys for root, keys in table.leaves_by_root(roots).items() if len(keys)}
        if not leaves:
            return {}
        keys = union(*leaves.values())
        counts = np.zeros(len(keys), np.int64)
        for start in range(0, len(keys), KEYS_MAX):
            part = keys[start : start + KEYS_MAX]
            answers = await self._finder.who_has(part, version_vector, is_urgent=is_urgent, asks_laptops=False)
            has = {node: answer.copies for node, answer in answers.items()}
            has[self._engine.me.id] = (table.held_of(part) == COPY) & (
                counts_own and not has_failed(self._engine.usage)
            )
            counts[start : start + KEYS_MAX] = self._engine.machines().copies(has, len(part))
        starts = np.cumsum([0, *(len(each) for each in leaves.values())])[:-1]
        found = np.minimum.reduceat(counts[np.searchsorted(keys, np.concatenate(list(leaves.values())))], starts)
        return dict(zip(leaves, found.tolist(), strict=True))

    async def whole(self, roots: Iterable[Root]) -> set[Root]:
        """Return the contents of which every leaf has a replica here, even on a laptop, or on a peer that answers."""
        counts = await self._count(roots, self._engine.version_vector(), is_urgent=False, counts_own=True)
        return {root for root, count in counts.items() if count}

    async def _whole_among(self, groups: Sequence[Set[Root]]) -> list[set[Root]]:
        """Answer several callers with one count. One S3 request may bring back a thousand files, each by itself."""
        whole = await self.whole(set[Root]().union(*groups))
        return [whole] * len(groups)

    async def confirm(self, roots: Iterable[Root]) -> None:
        """Wait until restored old versions are safe, or raise UnavailableError.

        Their old rows may expire at any moment. So each leaf needs a replica on a machine that already knows the new
        row.
        """
        left = set(roots)
        for _ in range(_ATTEMPTS):
            left -= await self._whole_together.ask(left)
            if not left:
                return
            await asyncio.sleep(limits.ROOM_SECONDS)
        raise UnavailableError(
            f"it has its name again, but {len(left):,} of its files cannot be read now: their blocks are on no machine that is online. "
            "See: ralnode status"
        )

    async def are_elsewhere(self, keys: Keys) -> bool:
        """Tell whether all these blocks belong to published content, such as spilled parts, and a responding peer can
        send each of them.
        """
        if not self._engine.table.has(keys).all():
            return False
        for start in range(0, len(keys), KEYS_MAX):
            part = keys[start : start + KEYS_MAX]
            present = np.zeros(len(part), bool)
            for _ in range(_ATTEMPTS):
                for answer in (await self._finder.who_has(part)).values():
                    present |= answer.there
                if present.all():
                    break
                await asyncio.sleep(limits.ROOM_SECONDS)
            else:
                return False
        return True
