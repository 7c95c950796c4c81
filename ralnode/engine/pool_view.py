"""`PoolView` is the read-only face of the engine, for all code that needs the pool's state but feeds no events.

`Engine` extends it with the methods that take events. Call it only on the thread that runs the engine; any event may
change the answers.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

import numpy as np

from ralnode.api import Instant, Keys, Member, NodeId, NodeInfo, Peer, Readers, Root, Usage
from ralnode.engine.cluster.problem_records import locked_names
from ralnode.vectors.version_vector import VersionVector

if TYPE_CHECKING:
    from ralnode.engine.blockmap.content_index import ContentIndex
    from ralnode.engine.cluster.local_record import LocalRecord
    from ralnode.engine.cluster.planner_records import PlannerChoice
    from ralnode.engine.health.status_builder import StatusBuilder
    from ralnode.engine.placement.plan_scheduler import ActivePlan
    from ralnode.engine.state import EngineState

_RESTART_SECONDS: Final = 60.0
"""A node that has been silent for less than this time may just be restarting."""


class PoolView:
    """A read-only view of one node's knowledge of the pool: its members, contents, plan and health."""

    def __init__(self, state: EngineState, contents: ContentIndex, record: LocalRecord, status: StatusBuilder) -> None:
        self._state = state
        self._contents = contents
        self._record = record
        self.table: Final = state.table
        """The block table. Readers must not change it."""
        self.content_set: Final = state.content_set
        """The contents that the pool keeps. Readers must not change them."""
        self.clocks: Final = state.clocks
        """The judge of which dates can be trusted."""
        # These queries are methods of the engine's parts, and are documented there.
        self.nodes = state.nodes
        self.node = state.node
        self.is_member = state.is_member
        self.machines = state.machines
        self.damage = state.damage
        self.liveness = state.membership.liveness
        self.live = state.membership.live
        self.live_others = state.membership.live_others
        self.live_storing = state.membership.live_storing
        self.is_away = state.membership.is_away
        self.peer = state.membership.peer
        self.features_of = state.node_records.features_of
        self.is_outdated = state.node_records.is_outdated
        self.ever_met = state.node_records.known
        self.unaware_of_sharing = state.node_records.unaware_of_sharing
        self.clock_fault = state.clocks.fault
        self.is_listed = contents.is_listed
        self.problems = record.problems
        self.copies = record.copies
        self.members_without_feature = record.members_without_feature
        self.status = status.status

    @property
    def me(self) -> NodeInfo:
        """This node's record, as last published."""
        return self._state.me

    @property
    def own_copy_count(self) -> int:
        """The number of copies that a replica on this node counts for: 0 on a laptop, and otherwise 1."""
        return 0 if self.me.laptop else 1

    @property
    def usage(self) -> Usage:
        """The latest measurement of this node's store."""
        return self._state.usage

    def unrestricted_offer_bytes(self, usage: Usage) -> int:
        """Return this node's space offer before any temporary restriction, for the latest usage of its store."""
        return self._state.space_offer.unrestricted_bytes(usage, self.content_set.interior_bytes)

    def storing_members(self) -> list[NodeInfo]:
        """Return the members to which plans may give a share, online or not."""
        return [info for info in self.nodes() if info.takes_copies and self.is_member(info)]

    @property
    def cut_off(self) -> frozenset[NodeId]:
        """The live nodes that no other node can reach."""
        return self._state.cut_off

    @property
    def members(self) -> Sequence[Member]:
        """The members as gossip reports them."""
        return self._state.membership.all()

    @property
    def active_plan(self) -> ActivePlan | None:
        """The plan in force with its inputs, or None before the first plan."""
        return self._state.planning.active_plan

    @property
    def assigned_nodes(self) -> frozenset[NodeId]:
        """The nodes to which the active plan gives blocks."""
        return self._state.planning.given

    @property
    def is_freeing(self) -> bool:
        """Tell whether blocks of removed files are still to be deleted or to become cache."""
        return self._contents.is_freeing

    @property
    def is_seeking_orphans(self) -> bool:
        """Tell whether replicas that belong to no content may soon be found and freed."""
        return self._contents.is_seeking_orphans

    @property
    def is_freeing_paused(self) -> bool:
        """Tell whether freeing waits for an offline member that may hold missing interior nodes of the trash."""
        return self._contents.is_freeing_paused

    @property
    def is_loading(self) -> bool:
        """Tell whether the blocks of many contents are still unknown after a start."""
        return self._contents.is_loading

    def is_pacing(self, now_seconds: float) -> bool:
        """Tell whether this node is in a burst of writes that have all been pushed; see pace.py."""
        return now_seconds < self._state.pace.delays_announcements_until

    @property
    def is_drained(self) -> bool:
        """Tell whether this node is draining and has released all its replicas."""
        return self._record.is_drained

    @property
    def least_copies(self) -> int:
        """The fewest replicas that must remain elsewhere when this node releases its own."""
        return 1 if self._state.accepts_one_copy() else self._state.releaser.least_copies

    @property
    def readers(self) -> Readers:
        """The choice of who may read the files, as a user last decided on any node."""
        return "members" if self._state.node_records.members_only else "lan"

    @property
    def planner_choice(self) -> PlannerChoice:
        """The planner that a user last chose for the pool. Its name is empty if nobody has chosen one."""
        return self._state.node_records.planner_choice

    @property
    def active_features(self) -> frozenset[str]:
        """The features that the cluster has activated."""
        return self._state.node_records.features.active

    def version_vector(self) -> VersionVector:
        """Return the version vector of this node's namespace."""
        return self.content_set.version_vector

    def has_same_names(self, node: NodeId) -> bool:
        """Tell whether a peer is live, and had exactly this node's present namespace at their last exchange."""
        state = self._state
        return state.membership.is_live(node) and self.content_set.has_digest(state.peer_digests.get(node))

    def holders_of(self, keys: Keys) -> list[list[Peer]]:
        """Return, for each block, the live peers to which the plan assigns it."""
        rows, found = self.table.lookup(keys)
        owners = iter(rows.owner_table().T.tolist())
        holders, live = self._state.planning.holders, set(self._state.membership.live_others())
        answer: list[list[Peer]] = []
        for is_known in found.tolist():
            named: list[int] = next(owners, []) if is_known else []
            answer.append([self.peer(holders[place]) for place in named if place >= 0 and holders[place] in live])
        return answer

    def holders_if_small(self, key: int, size_bytes_max: int) -> list[Peer]:
        """Return the live peers to which the plan assigns one block, or none if the block exceeds this size."""
        size_bytes, places = self.table.size_and_owners(key)
        holders, membership = self._state.planning.holders, self._state.membership
        nodes = [holders[place] for place in places] if size_bytes <= size_bytes_max else []
        return [membership.peer(node) for node in nodes if membership.is_live(node)]

    def locked_names(self) -> set[str]:
        """Name the nodes that a live node reports as locked."""
        peers = (info for info in self.nodes() if self._state.membership.is_live(info.id))
        return locked_names([self.me, *peers])

    def names_of_absent(self, keys: Keys) -> list[str]:
        """Name the offline nodes that hold some of these blocks, by the plan or by what they held when they went."""
        state, places = self._state, np.unique(self.table.lookup(keys)[0].owner_table())
        named = [state.planning.holders[place] for place in places.tolist() if place >= 0]
        named += [node for node in state.losses.last_holders(keys) if node not in named and self.node(node)]
        return [state.name(node) for node in named if node != self.me.id and not state.membership.is_live(node)]

    def author_of(self, root: Root) -> Peer | None:
        """Return the node that added a content, if it is live. It has the blocks that others have not fetched yet."""
        source = self.content_set.get(root)
        is_live = self._state.membership.is_live
        return self.peer(source.author) if source is not None and is_live(source.author) else None

    def left_out(self, now: Instant) -> list[NodeId]:
        """Return the peers that the plan omits but may soon include: they are online, or were a minute ago."""
        state, membership = self._state, self._state.membership
        if membership.is_away():
            return []

        def is_expected(node: NodeId) -> bool:
            is_restarting = membership.has_died(node) and membership.silent_seconds(node, now) < _RESTART_SECONDS
            return node not in state.cut_off and (membership.is_live(node) or is_restarting)

        others = [info.id for info in state.node_records.node_infos() if info.takes_copies and info.id != self.me.id]
        return [node for node in others if node not in state.planning.holders and is_expected(node)]
