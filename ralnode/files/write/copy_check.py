"""Asks peers whether written content has enough replicas to survive the loss of this machine.

Commits under `sync`, `add --wait` and the release of held versions rely on `CopyCheck`. It adds a check of the interior
nodes to the counts of leaves from blocks/replica_counts.py.
"""

from __future__ import annotations

from collections.abc import Mapping

from ralnode.api import Root
from ralnode.blocks.dag_index import DagIndex
from ralnode.blocks.finder import BlockFinder
from ralnode.blocks.replica_counts import ReplicaCounter
from ralnode.engine.health.replica_reports import has_disk_problem
from ralnode.engine.pool_view import PoolView


class CopyCheck(ReplicaCounter):
    """Checks contents against a wanted number of replicas. A peer's replicas count only if it has merged
    `version_vector`.
    """

    def __init__(self, engine: PoolView, finder: BlockFinder, index: DagIndex) -> None:
        super().__init__(engine, finder)
        self._index = index

    def machine_count(self) -> int:
        """Return how many hosts are online, reachable from here, and accepting replicas."""
        cut_off = self._engine.cut_off - {self._engine.me.id}
        infos = filter(None, (self._engine.node(node) for node in self._engine.live() if node not in cut_off))
        return self._engine.machines().count(
            each.id for each in infos if each.takes_copies and not has_disk_problem(each)
        )

    async def count(self, wanted: Mapping[Root, int], version_vector: Mapping[bytes, int]) -> tuple[int, bool]:
        """Return the lowest replica count of any leaf, and whether every content has its `wanted` replicas, including
        its interior nodes. A content whose leaves are unknown here counts as 0. Without contents the count is
        `machine_count`.
        """
        found = await self.of(wanted, version_vector, is_urgent=True)
        least = min((found.get(root, 0) for root in wanted), default=self.machine_count())
        has_leaves = all(found.get(root, 0) >= copies for root, copies in wanted.items())
        return least, has_leaves and await self._have_interiors(wanted)

    async def with_enough_replicas(
        self, wanted: Mapping[Root, int], version_vector: Mapping[bytes, int] | None = None
    ) -> set[Root]:
        """Return the contents that have their `wanted` replicas, including their interior nodes. Passing `version_vector` marks
        the requests as urgent, since a write is waiting.
        """
        found = await self.of(wanted, version_vector, is_urgent=version_vector is not None)
        copied = {root: copies for root, copies in wanted.items() if found.get(root, 0) >= copies}
        if self._plans_agree():
            return set(copied)
        return {root for root, copies in copied.items() if await self._have_interiors({root: copies})}

    def _plans_agree(self) -> bool:
        """Tell whether all nodes have computed the same plan. If so, they all have the interior nodes of the same
        files.
        """
        engine, plan = self._engine, self._engine.active_plan
        reports = (engine.node(node) for node in (plan.holders if plan else ()) if node != engine.me.id)
        digest = plan.digest if plan else None
        return engine.table.is_planned and all(each and each.report.digest == digest for each in reports)

    async def _have_interiors(self, wanted: Mapping[Root, int]) -> bool:
        """Tell whether enough hosts have the interior nodes. A peer may have the leaves from a spill, but nothing yet
        to assemble them with.
        """
        engine = self._engine
        if self._plans_agree():
            return True
        for root, copies in wanted.items():
            source = engine.content_set.get(root)
            if source is not None and source.interior_count and copies > engine.own_copy_count:
                interior = (await self._index.dag(source)).interior
                peers = await self._finder.peers_with(interior[len(interior) - 1])  # the last one stands for all
                holders = [engine.me.id] * engine.own_copy_count + [*set(peers).intersection(engine.live_storing())]
                if engine.machines().count(holders) < copies:
                    return False
        return True
