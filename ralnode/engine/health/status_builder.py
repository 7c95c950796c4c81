"""`StatusBuilder` gathers the state of the engine's other parts into `HealthInputs`, has `HealthAssessor` judge it,
folds in the problems that nodes report, and adds advice about clocks, shared computers and upgrades. The result is the
status that users see.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from ralnode.api import ClusterStatus, Health, Instant, NodeId, NodeInfo, NodeStatus
from ralnode.api.problems import DISK_LOCKED, LIST_WITHHELD, WATCH_KINDS, Problem
from ralnode.api.status import NodeWarning
from ralnode.engine.blockmap.content_index import ContentIndex
from ralnode.engine.cluster.cluster import CUT_OFF_WARNING, Cluster
from ralnode.engine.cluster.features import FILE_GROUPS, TURNED_AWAY
from ralnode.engine.cluster.hosts import same_kernel
from ralnode.engine.cluster.local_record import LocalRecord
from ralnode.engine.cluster.own_clone import clone_remedy
from ralnode.engine.cluster.planner_records import FAILING, MISSING, PINNED
from ralnode.engine.health.laptop_status import with_laptops
from ralnode.engine.health.pool_status import HealthAssessor, HealthInputs, NodeInputs
from ralnode.engine.replication.replicator import Replicator
from ralnode.engine.state import EngineState
from ralnode.status.room import ALMOST_FULL
from ralnode.status.text import (
    advise_unlocking,
    describe_absence_remedy,
    problem_statement,
    split_locked,
    with_faults,
    with_remarks,
    with_text,
)
from ralnode.util.phrases import listed

_CLONE_WARNING_MS: Final = 86_400_000
"""The time for which the status of every node warns about a clone."""
_SAME_KERNEL: Final = "it shares a computer with another node, but counts as a machine of its own: set [node] host"
_LOST: Final = "The list of files was lost on this machine. It comes back from any machine that knows it, or from a backup (`ralnode restore`)."

_PLANNER_ADVICE: Final = {
    MISSING: "the pool's planner `{planner}` is missing on {machines}: install its plugin there, and restart ralnode",
    PINNED: "the settings of {machines} pin another planner than the pool's: `ralnode plan use {planner}` shows the remedy",
    FAILING: "the planner `{planner}` fails on {machines}: see `ralnode log`, or choose another with `ralnode plan use`",
}
"""The remedy for each obstacle that keeps a node from using the pool's planner."""
_HEADLINES_MAX: Final = 2


class StatusBuilder:
    """Reads the engine's parts to build a `ClusterStatus` on request."""

    def __init__(
        self, state: EngineState, replicator: Replicator, contents: ContentIndex, record: LocalRecord, cluster: Cluster
    ) -> None:
        self._state = state
        self._replicator = replicator
        self._contents = contents
        self._record = record
        self._cluster = cluster
        self._assessor = HealthAssessor(state.table, state.content_set)

    def status(
        self,
        now: Instant,
        rates: Mapping[NodeId, tuple[float, float]] | None = None,
        problems: tuple[Problem, ...] | None = None,
    ) -> ClusterStatus:
        """Build the status. `problems` are this node's current problems, which its record follows with a delay."""
        state = self._state
        own = state.me.problems if problems is None else problems
        laptop = self._record.laptop.current(own, now)
        infos = [
            replace(info, problems=own, laptop=laptop) if info.id == state.me.id else info
            for info in self._record.all_nodes()
        ]
        infos = state.clocks.with_problems(infos, now)
        is_urgent, twins = state.planning.is_urgent(), self._on_one_kernel()
        disagreeing_since, copies = self._cluster.disagreeing_since, self._record.copies()
        plan = state.planning.active_plan
        inputs = HealthInputs(
            me=state.me.id,
            group=state.options.group,
            version=state.options.version,
            now=now,
            nodes=[self._node_inputs(info, now, twins, is_urgent=is_urgent) for info in infos],
            unlisted=self._contents.unlisted_entries(),
            holders=state.planning.holders,
            digest=state.planning.digest,
            copies=copies,
            is_planner_at_fault=copies.is_misplanned and plan is not None and plan.has_room_for_all,
            usage=state.usage,
            events=list(state.log.lines),
            node_text=state.options.node_text,
            root_text=state.options.root_text,
            machines=state.machines(),
            damaged=state.damage(now),
            is_damage_exact=state.losses.census.is_exact,
            disagreeing_seconds=0.0 if disagreeing_since is None else now.seconds - disagreeing_since,
            rates=rates or {},
            default_copies=state.options.default_copies,
            plan_changes=state.plan_changes.all(),
            checking=self._contents.check_progress(),
            names_from=self._names_awaited(),
            is_settling=now.seconds < self._replicator.settled_at,
            alarm=self._alarm(now),
            changing=self._changing_nodes(),
        )
        merged_counts = {
            inputs.node_text(info.id): state.content_set.number_of(info.id) for info in infos if info.laptop
        }
        status = with_problems(with_laptops(self._assessor.make(inputs), merged_counts, inputs.alarm))
        advice = [state.clocks.describe_jump(now)]
        if names := [info.name for info in twins]:
            advice.append(f"{listed(names)} run on one computer: give them the same `[node] host`.")
        if names := sorted(map(state.name, self._cluster.turned_away)):
            advice.append(f"Upgrade ralnode on {listed(names)}: an outdated machine counts as offline.")
        advice += self._planner_advice()
        advice += _almost_full_advice(status)
        status = self._replicator.copy_census.unmark(status, inputs.unlisted)
        status = replace(status, clone_warning=self._cluster.own_clone.warning(now))
        return with_remarks(status, advice)

    def note_changeover(self, now: Instant) -> None:
        """Judge the pool once more under the former plan, so that the replicas of the next are not taken for losses."""
        if self._state.planning.active_plan is not None:
            self.status(now)

    def _planning_nodes(self) -> set[NodeId]:
        """Return the nodes on whose plans this status depends: this node, and the live nodes of its plan."""
        return {self._state.me.id, *filter(self._state.membership.is_live, self._state.planning.holders)}

    def _changing_nodes(self) -> set[NodeId]:
        state, plan = self._state, self._state.planning.active_plan
        changing = set(filter(state.changeover.is_changing, self._planning_nodes()))
        if plan is not None and FILE_GROUPS in state.node_records.features.active and not plan.demand.has_groups:
            changing.add(state.me.id)
        return changing

    def _planner_advice(self) -> Iterator[str]:
        state = self._state
        obstacles = {node: state.changeover.obstacle_of(node) for node in self._planning_nodes()}
        for obstacle in _PLANNER_ADVICE:
            if names := sorted(state.name(node) for node, found in obstacles.items() if found == obstacle):
                advice = _advice_on_obstacle(obstacle, state.node_records.planner_choice.name, listed(names))
                yield f"{advice[0].upper()}{advice[1:]}."

    def _on_one_kernel(self) -> Sequence[NodeInfo]:
        """Return the live nodes that share a computer but count as separate machines."""
        storing = (info for info in self._state.nodes() if not info.laptop)
        return same_kernel(info for info in storing if self._state.membership.liveness(info.id).is_live)

    def _alarm(self, now: Instant) -> str:
        """Give every reason why this node cannot take changes or judge the pool, as sentences."""
        state = self._state
        outdated = f"{TURNED_AWAY[0].upper()}{TURNED_AWAY[1:]}." if state.node_records.is_outdated(state.me.id) else ""
        lost = _LOST if state.content_set.is_all_lost else ""
        return " ".join(filter(None, (outdated, state.clocks.fault(now), lost)))

    def _upgrade_advice(self, info: NodeInfo) -> str:
        if self._state.node_records.is_outdated(info.id):
            return f"its ralnode {info.version} is too old for this pool: it counts for no copies until you upgrade it"
        if info.version and self._state.options.features - self._state.node_records.features_of(info.id).supported:
            return f"it runs ralnode {info.version}: upgrade it to use everything in {self._state.options.version}"
        return ""

    def _node_inputs(self, info: NodeInfo, now: Instant, twins: Sequence[NodeInfo], *, is_urgent: bool) -> NodeInputs:
        twin = _SAME_KERNEL if any(each.id == info.id for each in twins) else ""
        is_cut_off = info.id in self._state.cut_off
        obstacle = self._state.changeover.obstacle_of(info.id)
        warnings = (
            NodeWarning(self._copied_disk_warning(info, now), "clone"),
            NodeWarning(self._state.clocks.warning_of(info.id, now), "clock"),
            NodeWarning(CUT_OFF_WARNING if is_cut_off else ""),
            NodeWarning(twin),
            NodeWarning(self._upgrade_advice(info)),
            NodeWarning(_advice_on_obstacle(obstacle, self._state.node_records.planner_choice.name, info.name)),
        )
        repair_at = self._state.eligibility.repair_at(info, now, is_urgent=is_urgent)
        return NodeInputs(
            info,
            self._state.membership.liveness(info.id),
            self._state.membership.silent_seconds(info.id, now),
            None if repair_at is None else max(0.0, repair_at - now.seconds),
            warnings=tuple(each for each in warnings if each.text),
            is_cut_off=is_cut_off,
        )

    def _names_awaited(self) -> list[str]:
        """Name the live peers that have a namespace, as long as this node has seen no change at all."""
        state = self._state
        if state.content_set.version_vector:
            return []
        uninformative = (None, b"", state.content_set.vector_digest, *self._cluster.empty_digests.values())
        others = state.membership.live_others()
        return sorted(state.name(each) for each in others if state.peer_digests.get(each) not in uninformative)

    def _copied_disk_warning(self, info: NodeInfo, now: Instant) -> str:
        """Warn if a second machine runs, or has lately run, on a copy of this node's disk."""
        if info.copied_unix_ms and now.unix_ms - info.copied_unix_ms < _CLONE_WARNING_MS:
            remedy = f"{clone_remedy(info)}, unless you have done that already"
            return f"another machine was started with a copy of its disk in the last day. {remedy}"
        if self._cluster.clones.is_cloned(info.id, now.seconds):
            return f"two machines run as this node, one of them on a copy of its disk. {clone_remedy(info)}"
        return ""


def _almost_full_advice(status: ClusterStatus) -> Iterator[str]:
    """Yield the statements of the finding "almost full", if the status has it."""
    for finding in status.findings:
        if finding.kind == ALMOST_FULL:
            if status.stored_health is not Health.FULL:  # the headline of a full pool says so already
                yield finding.found
            yield finding.remedy


def _advice_on_obstacle(obstacle: str, planner: str, machines: str) -> str:
    """Return the advice as a clause, or "" if there is no obstacle that this release knows."""
    return _PLANNER_ADVICE.get(obstacle, "").format(planner=planner, machines=machines)


def with_problems(status: ClusterStatus) -> ClusterStatus:
    """Return the status with its health and headline adjusted for the nodes' problems. An offline node's last report
    still counts.
    """
    found = [(node, problem) for node in status.nodes for problem in node.primary_problems]
    if not found:
        return status
    found.sort(key=lambda pair: not _needs_help(*pair))
    needs_help = _needs_help(*found[0])
    sentences = [problem_statement(node, problem) for node, problem in found[:_HEADLINES_MAX]]
    if more := len(found[_HEADLINES_MAX:]):
        sentences.append(f"There {'is 1 more problem' if more == 1 else f'are {more:,} more problems'}.")
    unlocking = advise_unlocking([node.name for node in status.nodes if node.is_locked])
    if unlocking not in f"{status.sentence} {status.details}":
        sentences.append(unlocking)
    missed = [name for _, problem in found if problem.kind != DISK_LOCKED for name in problem.machines]
    _, off = split_locked(status, missed)
    if off:
        remedy = describe_absence_remedy(off)
        sentences.append(f"{remedy[0].upper()}{remedy[1:]}.")
    withholding = [node.name for node, problem in found if problem.kind == LIST_WITHHELD]
    if withholding:
        sentences.append(
            f"To let sync programs use the old list, run `ralnode verify --accept-list` on {min(withholding)}."
        )
    if needs_help:
        sentences.append(f"See `ralnode {'watch left-out' if found[0][1].kind in WATCH_KINDS else 'doctor'}`.")
    if status.health is Health.FULL:
        sentences.append("There is no room for more.")
    is_well = status.health in (Health.HEALTHY, Health.FULL)
    told = with_text(status, sentences) if is_well else with_faults(status, sentences)
    health = max(status.health, Health.AT_RISK if needs_help else Health.UNCOPIED, key=list(Health).index)
    return replace(told, health=health, health_without_problems=status.health)


def _needs_help(node: NodeStatus, problem: Problem) -> bool:
    return not problem.is_transient or not node.liveness.is_live
