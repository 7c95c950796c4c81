"""`EngineState` holds the components and facts that the engine's event handlers share, and `Change` names what a
handler can report to have changed.

`Engine` builds one state and gives it to `Replicator`, `ContentIndex`, `LocalRecord`, `Cluster` and `StatusBuilder`.
Whatever only one of those classes needs is kept in that class. No component knows the state or a handler.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from enum import Flag, auto
from random import Random

from ralnode.api import Gossip, Identity, Instant, NodeId, NodeInfo, Usage
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.blockmap.dag_indexer import DagIndexer
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.burst import BurstDetector
from ralnode.engine.cluster.anti_entropy import AntiEntropy
from ralnode.engine.cluster.clock_guard import ClockGuard
from ralnode.engine.cluster.exchange_failures import FailureStreaks
from ralnode.engine.cluster.fault_boundary import PeerFaultBoundary
from ralnode.engine.cluster.hosts import Machines
from ralnode.engine.cluster.membership import Membership
from ralnode.engine.cluster.node_records import NodeRecords
from ralnode.engine.cluster.planner_records import PlannerReport
from ralnode.engine.cluster.record_schedule import RecordSchedule
from ralnode.engine.cluster.sync_scheduler import SyncScheduler
from ralnode.engine.event_log import EventLog
from ralnode.engine.health.loss_detector import LossDetector
from ralnode.engine.health.pool_status import has_left
from ralnode.engine.health.unreadable_contents import Damaged
from ralnode.engine.options import EngineOptions
from ralnode.engine.pace import Pace
from ralnode.engine.placement.changeover import Changeover
from ralnode.engine.placement.eligibility import Eligibility
from ralnode.engine.placement.plan_changes import PlanChanges
from ralnode.engine.placement.plan_scheduler import PlanScheduler
from ralnode.engine.placement.space_offer import SpaceOffer
from ralnode.engine.placement.stalled_nodes import StallDetector
from ralnode.engine.replication.fetch_scheduler import FetchScheduler
from ralnode.engine.replication.release import ReplicaReleaser


class Change(Flag):
    """The kinds of state that the events of a turn have changed. `Engine` decides at the end of the turn which
    schedulers to wake.
    """

    NOTHING = 0
    REPLICATION = auto()
    """Something that fetches, releases or have requests may have been waiting for."""
    AVAILABILITY = auto()
    """The blocks that are missing here, or the peers that may have them."""
    CACHE = auto()
    """The blocks in the cache, which affect the room for fetches."""
    FIGURES = auto()
    """The stored bytes or the progress that this node's record reports."""
    START_CHECK = auto()
    """The check of this node's files after its start, which has just ended."""
    SPACE_OFFER = auto()
    """The space that this node offers to the pool."""
    CONTENTS = auto()
    """The contents or their block lists. A user may be waiting for the plan."""
    PLAN_INPUTS = auto()
    """Any other input of the planner, such as the nodes."""
    OWN_VERSION = auto()
    """This node's own records or namespace rows, of which peers should hear at once."""


class EngineState:
    """The shared state of one engine. It also joins the peers' stored records with this node's own."""

    def __init__(
        self,
        me: NodeInfo,
        identity: Identity,
        gossip: Gossip,
        options: EngineOptions,
        rng: Random,
        fault_boundary: PeerFaultBoundary,
    ) -> None:
        self.me = replace(me, planner=options.planner, version=options.version)
        self.gossip = gossip
        self.options = options
        self.rng = rng
        self.fault_boundary = fault_boundary

        self.changes = Change.NOTHING
        """The changes on which the engine has not acted yet. Handlers add to them."""
        self.documents: dict[bytes, bytes | None] = {}
        """The state documents to save at the end of this turn. None deletes a document."""
        self.usage = Usage(me.capacity_bytes, 0)
        """The latest measurement of this node's store."""
        self.cut_off: frozenset[NodeId] = frozenset()
        """The live nodes that no other node can reach; see cluster/reachability.py."""
        self.peer_digests: dict[NodeId, bytes] = {}
        """The vector digest of each peer's namespace, as the peer last sent it."""
        self.recent_authors: dict[NodeId, int] = {}
        """The nodes that have added files in the last minutes, with the wall-clock time in milliseconds."""
        self.cached_machines: Machines | None = None
        """The last result of `machines`. `Cluster` clears it when a record or a node's liveness changes."""

        self.log = EventLog()
        self.node_records = NodeRecords(me.id, identity, options.features)
        self.membership = Membership(me.id, self.node_records)
        self.content_set = ContentSet()
        self.table = BlockTable(self.content_set.roots)
        self.interiors = InteriorScheduler(self.content_set.roots, rng)
        self.indexer = DagIndexer(self.content_set, self.table, self.interiors)
        self.eligibility = Eligibility(me.id, options.repair_grace_seconds, options.repair_grace_last_copy_seconds)
        stalls = StallDetector(self.membership, options.repair_grace_last_copy_seconds)
        self.planning = PlanScheduler(
            options.plan, options.planner, self.table, self.eligibility, self.membership, stalls, self.content_set
        )
        report = PlannerReport(options.planner_options_digest, code_digest=options.planner_code_digest)
        self.changeover = Changeover(me.id, self.node_records, self.planning, report)
        self.plan_changes = PlanChanges(options.planner, self.name, self.membership.liveness)
        self.space_offer = SpaceOffer()
        self.fetcher = FetchScheduler(self.table, rng)
        self.releaser = ReplicaReleaser(me.id, self.table, rng)
        self.losses = LossDetector(
            self.table, self.content_set, self.planning, self.membership, self.node_records, self.interiors
        )
        self.failed_syncs = FailureStreaks()
        self.failed_delta_pulls = FailureStreaks()
        self.sync_scheduler = SyncScheduler(me.id, self.membership, options.rounds, rng)
        self.anti_entropy = AntiEntropy(
            gossip, self.node_records, self.content_set, self.sync_scheduler, self.has_planned_blocks
        )
        self.burst = BurstDetector()
        self.pace = Pace(me.id, self.burst)
        self.record_schedule = RecordSchedule(
            options.record_interval_seconds,
            options.announce_interval_seconds,
            lambda: len(self.membership.live()),
            self.burst,
            self.pace,
        )
        self.clocks = ClockGuard(self.me, self.membership, self.node_records, self.content_set, self.name)

    def has_planned_blocks(self) -> bool:
        """Tell whether the plan covers every known file, and this node holds all blocks that the plan gives it."""
        if self.interiors.count or self.indexer.is_busy:
            return False
        return self.table.is_planned and not self.table.figures().missing_count

    def may_have_surplus(self) -> bool:
        """Tell whether this node holds replicas that the plan does not give it. A node without a share, such as a laptop,
        assumes so until it has indexed its files.
        """
        if self.indexer.is_busy and not self.me.takes_copies:
            return True
        return self.table.figures().has_surplus

    def wake_releaser(self, now: Instant) -> None:
        """Have the releaser try a batch within a second.

        This cannot wait for the end of the turn as a `Change` does: each call draws a random delay, so the number and
        order of the calls affect every later draw.
        """
        self.releaser.soon(now.seconds)
        self.changes |= Change.REPLICATION

    def nodes(self) -> Sequence[NodeInfo]:
        """Return all nodes that have a record, this node included, sorted by name."""
        infos = {info.id: info for info in self.node_records.node_infos()} | {self.me.id: self.me}
        return sorted(infos.values(), key=lambda info: (info.name, info.id))

    def node(self, node: NodeId) -> NodeInfo | None:
        """Return a node's record, or None if no record is known."""
        return self.me if node == self.me.id else self.node_records.node_info(node)

    def name(self, node: NodeId) -> str:
        """Return a node's name from its record or from gossip, or else its formatted id."""
        info = self.node(node)
        return info.name if info else self.membership.name(node) or self.options.node_text(node)

    def is_member(self, info: NodeInfo) -> bool:
        """Tell whether a node still belongs to the pool, online or not."""
        return not has_left(info, self.membership.liveness(info.id))

    def may_have_last_copies(self, info: NodeInfo) -> bool:
        """Tell whether a node may have blocks that no other has. A laptop qualifies only if it left with new files."""
        if info.laptop is None:
            return self.is_member(info)
        return bool(info.laptop.held_count) or self.content_set.number_of(info.id) > info.laptop.change_count

    def machines(self) -> Machines:
        """Return the hosts of all storing members, online or not."""
        if self.cached_machines is None:
            self.cached_machines = Machines([info for info in self.nodes() if self.is_member(info) and not info.laptop])
        return self.cached_machines

    def accepts_one_copy(self) -> bool:
        """Tell whether this is a laptop whose pool has a single storing machine. If it waited for two confirmations, it
        would be the second copy for ever, and fill up.
        """
        return bool(self.me.laptop) and self.machines().total_count == 1

    def keeps_all_replicas(self) -> bool:
        """Tell whether this node may release nothing, because it lacks the planner that knows its share. A laptop or a
        draining node has no share under any planner.
        """
        return self.changeover.lacks_planner and self.me.takes_copies

    def damage(self, now: Instant) -> Damaged:
        """Return the contents that cannot be read now."""
        return self.losses.damaged(self.may_have_last_copies)
