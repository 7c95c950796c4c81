"""`LocalRecord` works out what this node should say about itself (space, progress, activity and problems), and
publishes that as its node record. The other parts of the engine ask for a new record through `RecordSchedule`, or call
`publish` directly.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from ralnode.api import Instant, NodeId, NodeInfo, Report
from ralnode.api.laptop import LaptopReport
from ralnode.api.problems import (
    COPIES_LOST,
    DISK_FILLED,
    NAMES_STUCK,
    READ_ONLY,
    UNREACHABLE,
    UNREADABLE,
    Problem,
)
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.blockmap.content_index import ContentIndex
from ralnode.engine.cluster.laptops import LaptopReporter
from ralnode.engine.cluster.problem_records import bounded, merge
from ralnode.engine.cluster.record_schedule import published_free_bytes
from ralnode.engine.cluster.signed_records import DROPPED_ID_BYTES, DROPPED_MAX, UNREACHABLE_MAX
from ralnode.engine.health.pool_status import CHECKING_FILES
from ralnode.engine.health.replica_reports import DISK_FULL, FULL, ReplicaReports, ReplicaSummary
from ralnode.engine.state import Change, EngineState
from ralnode.status.repair_outlook import DRAINED
from ralnode.util.phrases import listed

LOOKING_FOR_PEERS: Final = "looking for others"


class LocalRecord:
    def __init__(self, state: EngineState, contents: ContentIndex) -> None:
        self._state = state
        self._contents = contents
        self._reports = ReplicaReports(state.table, state.content_set.are_trash)
        self.laptop = LaptopReporter(state)
        self.former: NodeInfo | None = None
        """This node's record from before the start. Its space figures stand until the contents are loaded."""

    def publish(self, now: Instant) -> None:
        """Update this node's record. If it has changed, save it and schedule an announcement."""
        state = self._state
        state.me = replace(self._describe(), laptop=self.laptop.update(now))
        records, planner_report = state.node_records, state.changeover.report
        published = (records.node_info(state.me.id), records.planner_report_of(state.me.id))
        if has_changed := published != (state.me, planner_report):
            state.documents.update(records.put_node(state.me, now, planner_report))
        state.record_schedule.record_done(now, has_changed=has_changed)
        if state.me.laptop and self.laptop.is_starting(now):
            state.record_schedule.record_soon(now, 1.0)

    def report_progress(self, now: Instant, delay_seconds: float) -> None:
        """Request a record with new figures, which a burst may delay.

        There is no such delay while the published record shows no replicas. Peers would take a storing node for
        stalled, and they need the record of a laptop to know which files only that laptop has.
        """
        if self._state.me.copy_bytes:
            self._state.record_schedule.record_progress(now, delay_seconds)
        else:
            self._state.record_schedule.record_soon(now, delay_seconds)

    def _describe(self) -> NodeInfo:
        """Return this node's record as it should read now."""
        state = self._state
        info = replace(
            state.me,
            used_bytes=state.usage.used_bytes,
            room_bytes=self.former.room_bytes if self.former else state.space_offer.offered_bytes,
            copy_bytes=max(state.table.figures().copy_bytes, self.former.copy_bytes if self.former else 0),
            cache_bytes=state.usage.cache_bytes,
            report=self._reports.mine(
                state.planning.digest, state.fetcher.nowhere, state.interiors.nowhere(), state.fetcher.maybe_elsewhere
            ),
            activity=self._activity(),
            unreachable=self.unreachable(),
            dropped=self._id_prefixes(state.eligibility.dropped()),
            dropped_for_room=self._id_prefixes(state.eligibility.dropped_for_room()),
            disk_total_bytes=state.usage.disk_total_bytes,
            disk_free_bytes=published_free_bytes(state.me, state.usage),
        )
        return replace(info, room_bytes=0, copy_bytes=0, report=Report()) if info.laptop else info

    def _activity(self) -> str:
        state = self._state
        if state.me.draining:
            return DRAINED if not self._contents.check_progress() and not state.table.count(COPY) else "draining"
        if state.indexer.is_checking:
            return CHECKING_FILES
        if state.me.laptop:
            return "away" if state.membership.is_away() else "uploading" if state.table.count(COPY) else "online"
        if not state.membership.live_others():
            return LOOKING_FOR_PEERS
        if state.fetcher.full_reason or state.interiors.is_refused or state.space_offer.is_closed:
            return DISK_FULL if state.fetcher.is_disk_short else FULL
        if state.interiors.count:
            return "fetching metadata"
        if state.fetcher.is_busy:
            return "downloading"
        if state.planning.is_busy or state.planning.active_plan is None:
            return "picking blocks"
        return "online"

    def unreachable(self) -> tuple[NodeId, ...]:
        return tuple(sorted(self._state.failed_syncs.lasting())[:UNREACHABLE_MAX])

    def _id_prefixes(self, dropped: list[NodeId]) -> tuple[bytes, ...]:
        members = [node for node in dropped if self._state.node(node) is not None]
        return tuple(node[:DROPPED_ID_BYTES] for node in members[:DROPPED_MAX])

    def problems(self) -> Iterator[Problem]:
        """Yield what is wrong with this node's disk and with its connections."""
        state = self._state
        if state.usage.unreadable_reason:
            yield Problem(UNREADABLE, text=state.usage.unreadable_reason)
        elif state.usage.read_only_reason:
            yield Problem(READ_ONLY, text=state.usage.read_only_reason)
        elif state.usage.full_reason:
            yield Problem(DISK_FILLED, text=state.usage.full_reason)
        elif state.space_offer.is_closed and (state.fetcher.is_disk_short or state.fetcher.room_bytes > 0):
            yield Problem(DISK_FILLED)
        if lost_count := state.losses.lost_copy_count():
            yield Problem(COPIES_LOST, lost_count, is_transient=True)
        if unreachable := state.failed_syncs.lasting():
            yield Problem(UNREACHABLE, len(unreachable), listed(sorted(map(state.name, unreachable))))
        if stuck := [each for each in state.failed_delta_pulls.lasting().items() if each[0] not in unreachable]:
            yield Problem(NAMES_STUCK, len(stuck), f"{state.name(stuck[0][0])}: {stuck[0][1]}")

    def copies(self) -> ReplicaSummary:
        """Return the state of the pool's replicas, according to the nodes' reports."""
        infos = {info.id: info for info in (*self._state.nodes(), self._describe())}
        planning = self._state.planning
        other_options = set(filter(self._state.changeover.has_other_options, planning.holders))
        other_code = set(filter(self._state.changeover.has_other_code, planning.holders))
        return self._reports.read(planning.holders, infos, planning.digest, other_options, other_code)

    @property
    def is_drained(self) -> bool:
        """Tell whether this node is draining and has released all its replicas."""
        return self._state.me.draining and self._activity() == DRAINED

    def all_nodes(self) -> Sequence[NodeInfo]:
        """Return all nodes by name, with this node's current figures. Include live peers whose records do not count
        here, because they were forgotten or their clock is wrong.
        """
        infos = {info.id: info for info in (*self._state.nodes(), self._describe())}
        for node in self._state.membership.live_others():
            if node not in infos:
                name, addresses = self._state.membership.name(node), self._state.membership.peer(node).addresses
                infos[node] = NodeInfo(node, name, 0, addresses=addresses, activity="online")
        return sorted(infos.values(), key=lambda info: (info.name, info.id))

    def members_without_feature(self, feature: str) -> list[str]:
        """Name the members that are not known to support a feature. Offline members count unless they are drained."""
        state = self._state
        members = (
            each for each in self.all_nodes() if each.activity != DRAINED or state.membership.liveness(each.id).is_live
        )
        return [info.name for info in members if feature not in state.node_records.features_of(info.id).supported]

    def node_changed(self, event: ev.NodeChanged, now: Instant) -> None:
        names = (
            "capacity_bytes", "addresses", "page_url", "away_until_ms", "draining", "gateway_port",
            "replaces", "upload_bytes",
        )  # fmt: skip
        if event.least_copies is not None:
            self._state.releaser.least_copies = event.least_copies
            self._state.wake_releaser(now)
        changes: dict[str, Any] = {name: value for name in names if (value := getattr(event, name)) is not None}
        if event.is_laptop is not None and event.is_laptop != bool(self._state.me.laptop):
            changes |= {"laptop": LaptopReport() if event.is_laptop else None, "draining": False}
            self._state.cached_machines = None
        self._state.me = replace(self._state.me, **changes)
        self.publish(now)
        self._state.changes |= Change.PLAN_INPUTS

    def problems_changed(self, event: ev.ProblemsChanged, now: Instant) -> None:
        self._state.me = replace(self._state.me, problems=bounded(merge(event.problems)))
        self.publish(now)
