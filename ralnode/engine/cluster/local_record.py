"""`LocalRecord` works out what this node should say about itself (space, progress, activity and problems), and
publishes that as its node record. The other parts of the engine ask for a new record through `RecordSchedule`, or call
`publish` directly.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from ralnode.api import (
    Instant,
    NodeId,
    NodeInfo,
)
from ralnode.api.problems import COPIES_LOST, DISK_FILLED, NAMES_STUCK, READ_ONLY, UNREACHABLE, UNREADABLE, Problem
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_index import ContentIndex
from ralnode.engine.blockmap.dag_indexer import DagIndexer
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.cluster.exchange_failures import FailureStreaks
from ralnode.engine.cluster.membership import LIVE, Membership
from ralnode.engine.cluster.node_records import NodeRecords
from ralnode.engine.cluster.problem_records import bounded, merge
from ralnode.engine.cluster.record_schedule import RecordSchedule, published_free_bytes
from ralnode.engine.cluster.roster import Roster
from ralnode.engine.cluster.signed_records import UNREACHABLE_MAX
from ralnode.engine.events import Effect
from ralnode.engine.health.headline import listed
from ralnode.engine.health.loss_detector import LossDetector
from ralnode.engine.health.pool_status import CHECKING_FILES, DRAINED
from ralnode.engine.health.replica_reports import DISK_FULL, FULL, ReplicaReports, ReplicaSummary
from ralnode.engine.placement.plan_scheduler import PlanScheduler
from ralnode.engine.placement.space_offer import SpaceOffer
from ralnode.engine.replication.fetch_scheduler import FetchScheduler
from ralnode.engine.replication.release import ReplicaReleaser
from ralnode.engine.replication.replicator import Replicator

LOOKING_FOR_PEERS: Final = "looking for others"


class LocalRecord:
    def __init__(
        self,
        node_records: NodeRecords,
        table: BlockTable,
        membership: Membership,
        planning: PlanScheduler,
        fetcher: FetchScheduler,
        releaser: ReplicaReleaser,
        reports: ReplicaReports,
        room: SpaceOffer,
        interiors: InteriorScheduler,
        indexer: DagIndexer,
        losses: LossDetector,
        failed_syncs: FailureStreaks,
        failed_pulls: FailureStreaks,
        record_schedule: RecordSchedule,
        documents: dict[bytes, bytes | None],
        roster: Roster,
        replicator: Replicator,
        contents: ContentIndex,
    ) -> None:
        self._node_records = node_records
        self._table = table
        self._membership = membership
        self._planning = planning
        self._fetcher = fetcher
        self._releaser = releaser
        self._reports = reports
        self._space_offer = room
        self._interiors = interiors
        self._indexer = indexer
        self._losses = losses
        self._failed_syncs = failed_syncs
        self._failed_pulls = failed_pulls
        self._record_schedule = record_schedule
        self._documents = documents
        self._roster = roster
        self._replicator = replicator
        self._contents = contents
        self.former: NodeInfo | None = None
        """This node's record from before the start. Its space figures stand until the contents are loaded."""

    def publish(self, now: Instant) -> None:
        """Update this node's record. If it has changed, save it and schedule an announcement."""
        self._roster.me = self._describe()
        self._record_schedule.record_done()
        if self._node_records.node_info(self._roster.me.id) != self._roster.me:
            self._documents.update(self._node_records.put_node(self._roster.me, now))
            self._record_schedule.announce_soon(now)

    def _describe(self) -> NodeInfo:
        """Return this node's record as it should read now."""
        return replace(
            self._roster.me,
            used_bytes=self._replicator.usage.used_bytes,
            room_bytes=self.former.room_bytes if self.former else self._space_offer.offered_bytes,
            copy_bytes=max(self._table.figures().copy_bytes, self.former.copy_bytes if self.former else 0),
            cache_bytes=self._replicator.usage.cache_bytes,
            report=self._reports.mine(self._planning.digest, self._fetcher.nowhere, self._interiors.nowhere()),
            activity=self._activity(),
            unreachable=self.unreachable(),
            disk_total_bytes=self._replicator.usage.disk_total_bytes,
            disk_free_bytes=published_free_bytes(self._roster.me, self._replicator.usage),
        )

    def _activity(self) -> str:
        if self._roster.me.draining:
            return DRAINED if not self._contents.check_progress() and not self._table.count(COPY) else "draining"
        if self._indexer.is_checking:
            return CHECKING_FILES
        if not self._membership.live_others():
            return LOOKING_FOR_PEERS
        if self._fetcher.full_reason or self._interiors.is_refused or self._space_offer.is_closed:
            return DISK_FULL if self._fetcher.is_disk_short else FULL
        if self._interiors.count:
            return "fetching metadata"
        if self._fetcher.is_busy:
            return "downloading"
        if self._planning.is_busy or self._planning.made is None:
            return "picking blocks"
        return "online"

    def unreachable(self) -> tuple[NodeId, ...]:
        return tuple(sorted(self._failed_syncs.lasting())[:UNREACHABLE_MAX])

    def problems(self) -> Iterator[Problem]:
        """Yield what is wrong with this node's disk and with its connections."""
        if self._replicator.usage.unreadable_reason:
            yield Problem(UNREADABLE, text=self._replicator.usage.unreadable_reason)
        elif self._replicator.usage.read_only_reason:
            yield Problem(READ_ONLY, text=self._replicator.usage.read_only_reason)
        elif self._replicator.usage.full_reason:
            yield Problem(DISK_FILLED, text=self._replicator.usage.full_reason)
        elif self._space_offer.is_closed and (self._fetcher.is_disk_short or self._fetcher.room_bytes > 0):
            yield Problem(DISK_FILLED)
        if lost_count := self._losses.lost_copy_count():
            yield Problem(COPIES_LOST, lost_count, is_transient=True)
        if unreachable := self._failed_syncs.lasting():
            yield Problem(UNREACHABLE, len(unreachable), listed(sorted(map(self._roster.name, unreachable)), "and"))
        if stuck := [each for each in self._failed_pulls.lasting().items() if each[0] not in unreachable]:
            yield Problem(NAMES_STUCK, len(stuck), f"{self._roster.name(stuck[0][0])}: {stuck[0][1]}")

    def copies(self) -> ReplicaSummary:
        """Return the state of the pool's replicas, according to the nodes' reports."""
        infos = {info.id: info for info in (*self._roster.nodes(), self._describe())}
        return self._reports.read(self._planning.holders, infos, self._planning.digest)

    @property
    def is_drained(self) -> bool:
        """Whether this node is draining and has released all its replicas."""
        return self._roster.me.draining and self._activity() == DRAINED

    def all_nodes(self) -> Sequence[NodeInfo]:
        """Return all nodes by name, with this node's current figures. Include live peers whose records do not count
        here, because they were forgotten or their clock is wrong.
        """
        infos = {info.id: info for info in (*self._roster.nodes(), self._describe())}
        for node in self._membership.live_others():
            if node not in infos:
                name, addresses = self._membership.name(node), self._membership.peer(node).addresses
                infos[node] = NodeInfo(node, name, 0, addresses=addresses, activity="online")
        return sorted(infos.values(), key=lambda info: (info.name, info.id))

    def lacking_feature(self, feature: str) -> list[str]:
        """Name the members that are not known to support a feature. Offline members count unless they are drained."""
        members = (
            each for each in self.all_nodes() if each.activity != DRAINED or self._membership.liveness(each.id) in LIVE
        )
        return [info.name for info in members if feature not in self._node_records.features_of(info.id).supported]

    def node_changed(self, event: ev.NodeChanged, now: Instant) -> list[Effect]:
        names = (
            "capacity_bytes", "addresses", "page_url", "away_until_ms", "draining", "gateway_port",
            "replaces", "upload_bytes",
        )  # fmt: skip
        if event.least_copies is not None:
            self._releaser.least_copies = event.least_copies
            self._releaser.soon(now.seconds)
            self._replicator.is_due = True
        changes: dict[str, Any] = {name: getattr(event, name) for name in names}
        self._roster.me = replace(
            self._roster.me, **{name: value for name, value in changes.items() if value is not None}
        )
        self.publish(now)
        self._planning.again(now)
        return []

    def problems_changed(self, event: ev.ProblemsChanged, now: Instant) -> list[Effect]:
        self._roster.me = replace(self._roster.me, problems=bounded(merge(event.problems)))
        self.publish(now)
        return []
