"""`LossDetector` decides when to run a block census and which blocks it covers, and turns the result into the set of
unreadable contents. The engine tells it about changes of membership, plans, reports and local blocks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

import numpy as np

from ralnode.api import Instant, Keys, NodeId, NodeInfo, Peer
from ralnode.engine.blockmap.block_rows import ABSENT, COPY, Rows
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.blockmap.key_sets import NO_KEYS, Flags, extended, within
from ralnode.engine.cluster.membership import Membership
from ralnode.engine.cluster.node_records import NodeRecords
from ralnode.engine.health.block_census import BlockCensus
from ralnode.engine.health.unreadable_contents import Damaged, LastShares
from ralnode.engine.placement.plan_scheduler import PlanScheduler
from ralnode.engine.replication.have import HaveRequest


class LossDetector:
    """Drives the `BlockCensus`. No peer is asked while the plan names a live node for every block and no node searches
    in vain.
    """

    def __init__(
        self,
        table: BlockTable,
        content_set: ContentSet,
        planning: PlanScheduler,
        membership: Membership,
        node_records: NodeRecords,
        interiors: InteriorScheduler,
    ) -> None:
        self.census = BlockCensus()
        self._table = table
        self._content_set = content_set
        self._planning = planning
        self._membership = membership
        self._node_records = node_records
        self._interiors = interiors
        self._shares = LastShares(table)
        self._lost_copies = NO_KEYS
        self._nowhere: dict[NodeId, int] = {}
        """The number of blocks that each live node has searched for in vain."""
        self._damaged: tuple[object, Keys, Damaged] | None = None

    def went_offline(self, node: NodeId, now: Instant) -> None:
        self._nowhere.pop(node, None)
        self._note_shares()
        self.census.again(now.seconds, may_be_worse=True)

    def came_online(self, node: NodeId, now: Instant) -> None:
        self._shares.drop(node)
        self.census.restart(now.seconds)
        if (info := self._node_records.node_info(node)) is not None:
            self.reported(node, info.report.nowhere_count, now)

    def reported(self, node: NodeId, nowhere_count: int, now: Instant) -> None:
        """Note how many blocks a live node, or this node, finds nowhere. Schedule a census if the number has
        changed.
        """
        before = self._nowhere.pop(node, 0)
        if nowhere_count:
            self._nowhere[node] = nowhere_count
        if nowhere_count != before:
            self.census.again(now.seconds, may_be_worse=nowhere_count > before)

    def lost_copy_count(self) -> int:
        """Count the replicas that were lost here and are being fetched again. Peers cannot tell that from a harmless
        move.
        """
        if len(self._lost_copies):
            parts = self._table.lookup_in_parts(self._lost_copies)
            self._lost_copies = np.concatenate([rows.keys[rows.are_missing] for rows in parts])
        return int((~within(self._lost_copies, self.census.lost)).sum())

    def blocks_gone(self, keys: Keys, now: Instant) -> None:
        """Note that blocks have vanished from the local store. Call this before the block table is updated."""
        self._lost_copies = extended(self._lost_copies, keys[self._table.held_of(keys) == COPY])
        self.census.again(now.seconds, may_be_worse=True)

    def planned(self, now: Instant) -> None:
        """Schedule a census after a new plan, if any block may be lost."""
        is_anybody_off = self._note_shares()
        if is_anybody_off or self._nowhere or len(self.census.lost) or not self._membership.live_others():
            self.census.again(now.seconds)
        elif self.census.is_exact:
            self._shares.keep_only(())

    def schedule(self, now: Instant) -> list[tuple[Peer, HaveRequest]]:
        return self.census.schedule(self._suspects, self._membership.live_peers(), now.seconds)

    def damaged(self, may_help: Callable[[NodeInfo], bool]) -> Damaged:
        """Return the unreadable contents. `may_help` tells which offline nodes may bring blocks back."""
        lost, is_alone = self.census.lost, not self._membership.live_others()
        unlisted = self._interiors.wanted.numbers() if is_alone else self._interiors.nowhere()
        offline = [
            info
            for info in self._node_records.node_infos()
            if info.id != self._membership.me and not self._membership.is_live(info.id) and may_help(info)
        ]
        stamp = (self._content_set.turn, self._table.figures(), unlisted.tobytes(), offline)
        if self._damaged is None or self._damaged[0] != stamp or self._damaged[1] is not lost:
            shares = [(info, self._shares.of(info.id)) for info in offline]
            self._damaged = (stamp, lost, Damaged(self._table, lost, unlisted, shares))
        return self._damaged[2]

    def last_holders(self, keys: Keys) -> list[NodeId]:
        """Return the nodes that had some of these blocks when they went offline."""
        return self._shares.with_any(keys)

    def _note_shares(self) -> bool:
        """Remember the shares of the plan's offline nodes, and tell whether there are any such nodes."""
        places = self._offline_places()
        for place in places:
            if (info := self._node_records.node_info(self._planning.holders[place])) is not None:
                self._shares.note(info, place, self._planning.digest)
        return bool(places)

    def _offline_places(self) -> list[int]:
        me, is_live = self._membership.me, self._membership.is_live
        return [place for place, node in enumerate(self._planning.holders) if node != me and not is_live(node)]

    def _suspects(self) -> Iterator[tuple[Keys, bool]]:
        return self._table.keys_where(self._are_suspect) if self._table.count(ABSENT) else iter([(NO_KEYS, True)])

    def _are_suspect(self, rows: Rows) -> Flags:
        """Flag the blocks to search for: those absent here that have no live owner or were lost before. If this node is
        alone, or some node searches in vain, flag all absent blocks.
        """
        are_suspect: Flags = rows.held == ABSENT
        if not self._nowhere and self._membership.live_others():
            has_no_owner = rows.count_owners([-1, *self._offline_places()]) == len(rows.owners)
            are_suspect &= has_no_owner | within(rows.keys, self.census.lost)
        return are_suspect
