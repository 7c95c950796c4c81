"""`Engine` makes a node's decisions: `handle(event, now)` returns effects, which the shell carries out in order.

The engine does no IO, reads no clock, and draws only from the `Random` that it is given, so every run can be replayed.
It builds the components, sends each event to the part that owns the state concerned, and schedules plans. A part refers
only to parts above it in this list:

- `EventLog` keeps the lines that users see.
- `Roster` knows the nodes and their hosts.
- `Replicator` fetches and releases replicas.
- `ContentIndex` keeps the block table in step with the namespace.
- `LocalRecord` publishes this node's record.
- `Cluster` handles gossip, anti-entropy and clocks.
- `StatusBuilder` builds the status.

Code that only reads takes the engine as a `PoolView`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import Any, Final

from ralnode.api import (
    Address,
    Gossip,
    Identity,
    Instant,
    Liveness,
    Member,
    NodeId,
    NodeInfo,
    Peer,
    Readers,
    Usage,
)
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_index import ContentIndex
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.blockmap.dag_indexer import DagIndexer
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.cluster.anti_entropy import AntiEntropy
from ralnode.engine.cluster.clock_guard import DOCUMENT as CLOCK_DOCUMENT
from ralnode.engine.cluster.clock_guard import ClockGuard
from ralnode.engine.cluster.clone_detector import CloneDetector
from ralnode.engine.cluster.cluster import Cluster
from ralnode.engine.cluster.exchange_failures import FailureStreaks
from ralnode.engine.cluster.fault_boundary import PeerFaultBoundary
from ralnode.engine.cluster.features import PLACING_RULES
from ralnode.engine.cluster.local_record import LocalRecord
from ralnode.engine.cluster.membership import Membership
from ralnode.engine.cluster.node_records import NodeRecords
from ralnode.engine.cluster.record_schedule import RecordSchedule
from ralnode.engine.cluster.roster import Roster
from ralnode.engine.cluster.sync_scheduler import SyncScheduler
from ralnode.engine.encoding import dagcbor
from ralnode.engine.event_log import EventLog
from ralnode.engine.events import Effect, Event
from ralnode.engine.health.loss_detector import LossDetector
from ralnode.engine.health.replica_reports import ReplicaReports
from ralnode.engine.health.status_builder import StatusBuilder
from ralnode.engine.options import EngineOptions
from ralnode.engine.placement.eligibility import Eligibility
from ralnode.engine.placement.plan_changes import Moves, PlanChanges
from ralnode.engine.placement.plan_scheduler import ActivePlan, PlanScheduler
from ralnode.engine.placement.space_offer import SpaceOffer
from ralnode.engine.placement.stalled_nodes import StallDetector
from ralnode.engine.replication.fetch_scheduler import FetchScheduler
from ralnode.engine.replication.release import ReplicaReleaser
from ralnode.engine.replication.replicator import Replicator

_ABSENCES: Final = b"catalogue/absences"
"""The name of the state document that records how long this node has waited for each offline node."""
_CLOCK_REPORT_SECONDS: Final = 10.0
_LOOK_SECONDS: Final = 86_400.0
"""The interval between two scans of the store for replicas that belong to no content."""
_SETTLING_SECONDS: Final = 30.0
"""The time that a starting node gets to meet its peers. Until then it releases no surplus replica and reports no block
as unavailable.
"""
_BACK_SECONDS: Final = 60.0
"""A node that has been silent for less than this time may just be restarting."""
_REPORT_SECONDS: Final = 0.3
"""The delay between a new plan and the record that reports what is missing here. Small files have been copied by
then.
"""


class Engine:
    """The state machine of one node. The monotonic time in `now` must never go back. After each call, read `wake_at`,
    and send `Ticked` at that time.
    """

    def __init__(
        self,
        me: NodeInfo,
        identity: Identity,
        gossip: Gossip,
        options: EngineOptions,
        rng: Random,
        gossip_address: Address,
        border: PeerFaultBoundary | None = None,
    ) -> None:
        self.options = options
        self.border = border or PeerFaultBoundary()
        self._gossip = gossip
        self._gossip_address = gossip_address
        self._rng = rng
        self._node_records = NodeRecords(me.id, identity, options.features)
        self._files = ContentSet()
        self._table = BlockTable(self._files.roots)
        self._membership = Membership(me.id, self._node_records)
        self._roster = Roster(
            replace(me, planner=options.planner, version=options.version), options, self._node_records, self._membership
        )
        self._eligibility = Eligibility(me.id, options.repair_grace_seconds, options.repair_grace_last_copy_seconds)
        self._plan_changes = PlanChanges(options.planner, self._roster.name, self.liveness)
        self._planning = PlanScheduler(
            options.plan,
            options.planner,
            self._table,
            self._eligibility,
            self._membership,
            StallDetector(self._membership, options.repair_grace_last_copy_seconds),
            self._files,
        )
        self._fetcher = FetchScheduler(self._table, rng)
        self._releaser = ReplicaReleaser(me.id, self._table, rng)
        self._reports = ReplicaReports(self._table, self._files.are_trash)
        self._space_offer = SpaceOffer()
        self._interiors = InteriorScheduler(self._files.roots, rng)
        self._indexer = DagIndexer(self._files, self._table, self._interiors)
        self._losses = LossDetector(
            self._table, self._files, self._planning, self._membership, self._node_records, self._interiors
        )
        self._failed_syncs, self._failed_pulls = FailureStreaks(), FailureStreaks()
        self._sync_scheduler = SyncScheduler(me.id, self._membership, options.rounds, rng)
        self._anti_entropy = AntiEntropy(gossip, self._node_records, self._files, self._sync_scheduler)
        self._record_schedule = RecordSchedule(
            options.record_interval_seconds, options.announce_interval_seconds, lambda: len(self._membership.live())
        )
        self.clocks = ClockGuard(self._roster.me, self._membership, self._node_records, self._files, self._roster.name)
        self._runs = CloneDetector()
        self._peer_digests: dict[NodeId, bytes] = {}
        """The vector digest of each peer's namespace, as the peer last sent it. `Cluster` writes it."""
        self._absences: Mapping[NodeId, int] = {}
        """The waiting times for offline nodes, as they were last saved."""
        self._documents: dict[bytes, bytes | None] = {}
        """The state documents to save at the end of this turn. None deletes a document."""
        self._log = EventLog()
        self._replicator = Replicator(
            self.border,
            self._files,
            self._table,
            self._membership,
            self._planning,
            self._fetcher,
            self._releaser,
            self._space_offer,
            self._interiors,
            self._indexer,
            self._losses,
            self._record_schedule,
            self._log,
            self._roster,
        )
        self._contents = ContentIndex(
            self.options,
            self._files,
            self._table,
            self._membership,
            self._planning,
            self._releaser,
            self._interiors,
            self._indexer,
            self._record_schedule,
            self._peer_digests,
            self._log,
            self._roster,
            self._replicator,
        )
        self._record = LocalRecord(
            self._node_records,
            self._table,
            self._membership,
            self._planning,
            self._fetcher,
            self._releaser,
            self._reports,
            self._space_offer,
            self._interiors,
            self._indexer,
            self._losses,
            self._failed_syncs,
            self._failed_pulls,
            self._record_schedule,
            self._documents,
            self._roster,
            self._replicator,
            self._contents,
        )
        self._cluster = Cluster(
            self.border,
            self._gossip,
            self._rng,
            self._node_records,
            self._files,
            self._membership,
            self._eligibility,
            self._planning,
            self._fetcher,
            self._releaser,
            self._interiors,
            self._indexer,
            self._losses,
            self._failed_syncs,
            self._failed_pulls,
            self._sync_scheduler,
            self._anti_entropy,
            self._record_schedule,
            self.clocks,
            self._runs,
            self._peer_digests,
            self._documents,
            self._log,
            self._roster,
            self._replicator,
            self._record,
        )
        self._status_builder = StatusBuilder(
            self.options,
            self._node_records,
            self._files,
            self._table,
            self._membership,
            self._eligibility,
            self._plan_changes,
            self._planning,
            self._losses,
            self.clocks,
            self._runs,
            self._peer_digests,
            self._log,
            self._roster,
            self._replicator,
            self._contents,
            self._record,
            self._cluster,
        )
        self.events = self._log.lines
        self.nodes = self._roster.nodes
        self.node = self._roster.node
        self.machines = self._roster.machines
        self.holders_of = self._replicator.holders_of
        self.names_of_absent = self._replicator.names_of_absent
        self.author_of = self._replicator.author_of
        self.damage = self._replicator.damage
        self.is_listed = self._contents.is_listed
        self.problems = self._record.problems
        self.copies = self._record.copies
        self.lacking_feature = self._record.lacking_feature
        self.status = self._status_builder.status
        self._handlers: dict[type, Callable[[Any, Instant], list[Effect]]] = {
            ev.Ticked: lambda _event, _now: [],
            ev.DatagramReceived: self._cluster.datagram_received,
            ev.PeerHinted: self._cluster.peer_hinted,
            ev.SyncRequested: self._cluster.sync_requested,
            ev.SyncAnswered: self._cluster.sync_answered,
            ev.SyncFailed: self._cluster.sync_failed,
            ev.NamesChanged: self._contents.names_changed,
            ev.ContentsChanged: self._contents.contents_changed,
            ev.ListsRecalled: self._contents.lists_recalled,
            ev.HeldListed: self._contents.held_listed,
            ev.Loaded: self._loaded,
            ev.NamesPulled: self._cluster.names_pulled,
            ev.CopiesListed: self._contents.copies_listed,
            ev.InteriorStored: self._contents.interior_stored,
            ev.InteriorFailed: self._replicator.interior_failed,
            ev.BlocksListed: self._contents.blocks_listed,
            ev.BlocksStored: self._replicator.blocks_stored,
            ev.BlocksKept: self._replicator.blocks_kept,
            ev.BlocksGone: self._replicator.blocks_gone,
            ev.BlocksRecovered: self._replicator.blocks_recovered,
            ev.EvictedFound: self._replicator.evicted_found,
            ev.BlocksDeleted: self._replicator.blocks_deleted,
            ev.BlocksReleased: self._replicator.release_ended,
            ev.FetchEnded: self._replicator.fetch_ended,
            ev.PlanComputed: self._plan_computed,
            ev.UsageMeasured: self._replicator.usage_measured,
            ev.NodeChanged: self._record.node_changed,
            ev.ProblemsChanged: self._record.problems_changed,
            ev.NodeForgotten: self._cluster.node_forgotten,
            ev.ReadersChosen: self._cluster.readers_chosen,
            ev.FeatureActivated: self._cluster.feature_activated,
            ev.TimeConfirmed: self._cluster.time_confirmed,
            ev.Stopping: self._cluster.stopping,
        }

    def start(
        self,
        saved: Mapping[bytes, bytes],
        names: ev.NamesChanged,
        usage: Usage,
        now: Instant,
        *,
        is_loading: bool = False,
    ) -> list[Effect]:
        """Start the engine. Call this once, before any event.

        `saved` holds the state documents of an earlier run, and `names` describes the whole namespace. With
        `is_loading`, `names` omits the contents: they follow in events, which end with `Loaded`.
        """
        self._roster.me = replace(self._roster.me, started_unix_ms=max(0, now.unix_ms))
        self._anti_entropy.start(self._rng.getrandbits(32), now)
        records = {name: document for name, document in saved.items() if name != _ABSENCES}
        for unread in self._node_records.load(records)[:3]:
            self._log.add(now, "warning", f"ignored a stored record: {unread}")
        self._roster.cached_machines = None
        self._files.is_loading = is_loading
        self._indexer.ask(self._files.take(names).new, is_old=True)
        self.clocks.start(saved.get(CLOCK_DOCUMENT, b""), now)
        # the space offer excludes the contents' interior nodes
        self._replicator.usage_measured(ev.UsageMeasured(usage), now)
        transport_port = self._roster.me.addresses[0].port if self._roster.me.addresses else 0
        member = Member(self._roster.me.id, self._roster.me.name, self._gossip_address, transport_port)
        effects = self._cluster.apply_gossip(self._gossip.start(member, now), now)
        for info in self._node_records.node_infos():
            self._eligibility.observe(info.id, Liveness.DEAD, now)
        self._contents.orphan_scan_at = now.seconds
        self._eligibility.resume(_decode_absences(saved.get(_ABSENCES, b"")), now)
        self._replicator.settled_at = now.seconds + _SETTLING_SECONDS
        self._sync_scheduler.start(now.seconds)
        former = self._node_records.node_info(self._roster.me.id)
        self._record.former = former if is_loading else None
        self._roster.me = replace(
            self._roster.me, problems=former.problems if former else ()
        )  # a restart mends nothing
        self._cluster.probe_for_clones(former.addresses if former else (), now)
        self._record.publish(now)
        self._planning.again(now)
        self._cluster.maintain_at = now.seconds
        return effects + self._advance(now)

    def handle(self, event: Event, now: Instant) -> list[Effect]:
        """Handle one event, and return all effects that follow at this instant."""
        return self.handle_all([event], now)

    def handle_all(self, batch: Sequence[Event], now: Instant) -> list[Effect]:
        """Handle several events of one instant. The work that follows from them is scheduled once, after the last
        event.
        """
        effects: list[Effect] = []
        for event in batch:
            effects += self._handlers[type(event)](event, now)
        return effects + self._advance(now)

    @property
    def wake_at(self) -> float:
        """The monotonic time, in seconds, at which the next `Ticked` is due."""
        parts = (self._gossip, self._sync_scheduler, self._planning, self._record_schedule)
        return min(self._replicator.retry_at, self._contents.sweep_at, *(part.wake_at for part in parts))

    def _advance(self, now: Instant) -> list[Effect]:
        """End a turn: run every timer that is due, and schedule the work that the turn's events have made possible."""
        effects: list[Effect] = []
        self.clocks.follow(now)
        if now.seconds >= self._cluster.clock_reported_at + _CLOCK_REPORT_SECONDS:
            self._cluster.report_clock(now)
        if self.clocks.is_save_due(now):
            self._documents[CLOCK_DOCUMENT] = self.clocks.document(now)
        if now.seconds >= self._gossip.wake_at:
            effects += self._cluster.apply_gossip(self._gossip.tick(now), now)
        if now.seconds >= self._record_schedule.record_at:
            self._record.publish(now)
        self._contents.maintain_table(now)
        effects += self._indexer.next()
        effects += self._plan_if_due(now)
        if (absences := self._eligibility.waited(now)) != self._absences:
            self._absences = absences
            self._documents[_ABSENCES] = dagcbor.encode([[node, seconds] for node, seconds in sorted(absences.items())])
        effects += self._replicator.schedule(now)
        effects += self._contents.free_unused_blocks(now)
        if now.seconds >= self._contents.orphan_scan_at and not self._indexer.is_checking and not self._interiors.count:
            self._contents.orphan_scan_at = now.seconds + _LOOK_SECONDS
            effects.append(ev.ListCopies())
        if now.seconds >= self._sync_scheduler.wake_at:
            effects += self._anti_entropy.begin(now)
        version = self._anti_entropy.version(self._roster.me.id)
        if self._record_schedule.is_due(version, now):
            effects += self._cluster.apply_gossip(self._gossip.announce(self._roster.me.id, version, now), now)
        return self._saved() + effects + self._log.take_reports()

    def _loaded(self, _event: ev.Loaded, now: Instant) -> list[Effect]:
        self._files.end_loading()
        if self._record.former is not None:  # a change of the space offer would move blocks
            self._space_offer.offered_bytes, self._record.former = self._record.former.room_bytes, None
        self._contents.note_checked(now, was_checking=True)
        self._contents.checked_version = self._table.version
        self._planning.soon(now)
        return self._replicator.usage_measured(ev.UsageMeasured(self._replicator.usage), now)

    def _plan_if_due(self, now: Instant) -> Sequence[Effect]:
        """Request a plan if one is due. A large pool that already has a plan waits until all its contents are known."""
        planning = self._planning
        if now.seconds < planning.wake_at:
            return []
        is_partial = self._files.is_partial or self._indexer.is_checking
        if not self._table.is_swept or (is_partial and planning.is_large and planning.made is not None):
            planning.put_off(now)
            return []
        may_use_rule = planning.is_large and not self._record.lacking_feature(PLACING_RULES)
        return planning.begin(self._roster.me.id, self._planned_infos(), now, may_use_rule=may_use_rule)

    def _planned_infos(self) -> Mapping[NodeId, NodeInfo]:
        infos = (info for info in self._node_records.node_infos() if not self._node_records.is_outdated(info.id))
        return {info.id: info for info in infos} | {self._roster.me.id: self._roster.me}

    def _plan_computed(self, event: ev.PlanComputed, now: Instant) -> list[Effect]:
        """Adopt a new plan, and let fetches and releases follow it. If the planner failed, the old plan stays in
        force.
        """
        if not self._planning.computed(event, now):
            self._log.add(
                now, "error", f"planner {self.options.planner} failed: {event.reason}; the last plan stays in force"
            )
        elif self._planning.made is not None and event.outcome is not None:
            counts, sizes = zip((0, 0), *(each.gained for each in event.outcome.placed), strict=True)
            entries, gained = dict(self._files.entries), (sum(counts), sum(sizes))
            self._plan_changes.taken_over(self._planning.made, entries, self._table.figures(), now, gained)
            self._releaser.soon(now.seconds)
            self._losses.planned(now)
            self._cluster.compare_plans(now)
        self._fetcher.look_again()
        self._replicator.is_due = True
        self._record_schedule.record_soon(now, _REPORT_SECONDS)
        return []

    def _saved(self) -> list[Effect]:
        if not self._documents:
            return []
        effect = ev.SaveState(dict(self._documents))
        self._documents.clear()
        return [effect]

    # --- PoolView, which documents these members ----------------------------------------------------------------------

    @property
    def me(self) -> NodeInfo:
        return self._roster.me

    @property
    def usage(self) -> Usage:
        return self._replicator.usage

    @property
    def cut_off(self) -> frozenset[NodeId]:
        return self._roster.cut_off

    @property
    def is_freeing(self) -> bool:
        return self._contents.is_freeing

    @property
    def is_freeing_paused(self) -> bool:
        return self._contents.is_freeing_paused

    @property
    def is_loading(self) -> bool:
        return self._contents.is_loading

    @property
    def is_drained(self) -> bool:
        return self._record.is_drained

    @property
    def members(self) -> Sequence[Member]:
        return self._membership.all()

    @property
    def made(self) -> ActivePlan | None:
        return self._planning.made

    @property
    def table(self) -> BlockTable:
        return self._table

    @property
    def files(self) -> ContentSet:
        return self._files

    @property
    def plan_moves(self) -> Sequence[Moves]:
        return tuple(self._plan_changes.moves)

    def liveness(self, node: NodeId) -> Liveness:
        return self._membership.liveness(node)

    def live(self) -> Sequence[NodeId]:
        return self._membership.live()

    def peer(self, node: NodeId) -> Peer:
        return self._membership.peer(node)

    def left_out(self, now: Instant) -> list[NodeId]:
        others = [
            info.id for info in self._node_records.node_infos() if not info.draining and info.id != self._roster.me.id
        ]
        return [
            node
            for node in others
            if node not in self._planning.holders
            and node not in self._roster.cut_off
            and (
                self._membership.is_live(node)
                or (self._membership.has_died(node) and self._membership.silent_seconds(node, now) < _BACK_SECONDS)
            )
        ]

    def seen(self) -> Mapping[bytes, int]:
        return self._files.seen

    @property
    def least_copies(self) -> int:
        return self._releaser.least_copies

    @property
    def readers(self) -> Readers:
        return "members" if self._node_records.members_only else "lan"

    def unaware_of_sharing(self) -> list[NodeId]:
        return self._node_records.unaware_of_sharing()

    def ever_met(self) -> Sequence[NodeId]:
        return self._node_records.known()

    @property
    def active_features(self) -> frozenset[str]:
        return self._node_records.features.active

    def clock_fault(self, now: Instant) -> str:
        return self.clocks.fault(now)


def _decode_absences(document: bytes) -> Mapping[NodeId, int]:
    """Decode the saved waiting times. A damaged document gives none, so the wait for every node begins again."""
    try:
        return {bytes(node): int(seconds) for node, seconds in dagcbor.decode(document)}
    except (ValueError, TypeError):
        return {}
