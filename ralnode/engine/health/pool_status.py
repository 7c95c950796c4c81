"""`HealthAssessor` judges the health of each top-level file or folder and of the whole pool, and builds the
`ClusterStatus` that users see. It only reports: no decision of the engine is made here.

`StatusBuilder` supplies the `HealthInputs`. Knowledge of replicas comes from the nodes' reports (replica_reports.py)
and from the plan. findings.py and headline.py word the result. The pool is called *whole* when every block has all its
replicas.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from ralnode.api import (
    Activity,
    ClusterStatus,
    Entry,
    EntryStatus,
    EventLine,
    Health,
    Instant,
    Liveness,
    NodeId,
    NodeInfo,
    NodeStatus,
    PlanChange,
    Root,
    Usage,
)
from ralnode.api.problems import RUNNING_KINDS, Problem
from ralnode.api.status import NodeWarning
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import SNAPSHOT_ENTRY, ContentSet
from ralnode.engine.blockmap.root_numbers import Numbers
from ralnode.engine.cluster.hosts import Machines, disks_in_use_beside
from ralnode.engine.cluster.problem_records import locked_names
from ralnode.engine.health.findings import find_absences, find_planner_differences, find_shortages
from ralnode.engine.health.headline import CHANGING_OVER, HeadlineInputs, statements
from ralnode.engine.health.health_caveats import compared_nodes, find_caveat
from ralnode.engine.health.replica_reports import ReplicaSummary
from ralnode.engine.health.room_status import RoomAssessor, RoomInputs
from ralnode.engine.health.unreadable_contents import TRACED_BLOCKS_MAX, Damaged
from ralnode.status.repair_outlook import DRAINED, assess_repair
from ralnode.status.text import divide, statements_in
from ralnode.util.phrases import listed

_COPYING_BYTES_PER_SECOND: Final = 10_000
"""The least traffic from which the remaining time is estimated. Less than this is gossip, not copying."""
_CERTAIN_SECONDS: Final = 10.0
"""The time for which replicas must lack a place before the status says so. When offers change, the nodes' reports
follow one after another.
"""
CHECKING_FILES: Final = "checking files"
"""The activity in a node's record from its start until it knows which blocks it has."""


@dataclass(frozen=True, slots=True)
class NodeInputs:
    """One node's record, with this node's observations of it."""

    info: NodeInfo
    liveness: Liveness
    last_seen_seconds: float
    repair_in_seconds: float | None
    warnings: tuple[NodeWarning, ...] = ()
    is_cut_off: bool = False


@dataclass(frozen=True, slots=True)
class HealthInputs:
    """Everything from which a status is made, taken at one instant."""

    me: NodeId
    group: str
    version: str
    now: Instant
    nodes: Sequence[NodeInputs]
    unlisted: Set[str]
    """The top-level files and folders whose blocks are not all known yet."""
    holders: Sequence[NodeId]
    """The nodes of the active plan. Empty while there is no plan."""
    digest: bytes
    copies: ReplicaSummary
    usage: Usage
    events: Sequence[EventLine]
    node_text: Callable[[NodeId], str]
    """A function that formats a node id for people."""
    root_text: Callable[[Root], str]
    machines: Machines
    damaged: Damaged
    is_damage_exact: bool = True
    rates: Mapping[NodeId, tuple[float, float]] = field(default_factory=dict)
    """The bytes per second received from and sent to each peer. This node's own id maps to the totals."""
    default_copies: int = 2
    plan_changes: tuple[PlanChange, ...] = ()
    checking: Activity | None = None
    """The progress of the check of local blocks that follows this node's start."""
    names_from: Sequence[str] = ()
    """The machines that have a namespace, as long as this node's is still empty."""
    is_settling: bool = False
    """Whether this node has just started, so that peers may answer at any moment."""
    alarm: str = ""
    """Sentences that say why this node cannot judge the pool or accept changes, or ""."""
    disagreeing_seconds: float = 0.0
    """The time for which some live node has had a different plan."""
    is_planner_at_fault: bool = False
    """Whether replicas lack a place in the plan although the machines have room for all of them."""
    changing: Set[NodeId] = frozenset()
    """The live nodes that have yet to plan in the way that the owner has just chosen."""


@dataclass(frozen=True, slots=True)
class _OfflineImpact:
    """The offline nodes of the plan, and the files that they affect."""

    nodes: tuple[NodeInfo, ...] = ()
    thinned: Set[str] = frozenset()
    """The top-level files and folders that have fewer replicas while those nodes are offline."""


@dataclass(frozen=True, slots=True)
class _Unreadable:
    """The top-level entries that contain unreadable files, and the number of such files."""

    entries: Set[str]
    file_count: int


@dataclass(frozen=True, slots=True)
class _Shortfall:
    """The top-level entries that lack replicas, and the evidence about the cause."""

    missing: Set[str]
    nowhere: Set[str]
    """The entries with blocks that no reachable node has."""
    is_unsure: bool
    """Whether some node has not reported yet, or if replicas cannot be counted."""
    is_lossy: bool
    """Whether nodes have died or been forgotten since the pool was last whole."""
    is_after_restart: bool
    """Whether a node that lacks blocks has restarted since the pool was last whole."""


class HealthAssessor:
    """Builds the `ClusterStatus`. It remembers when the pool was last whole, to tell lost replicas from those not made
    yet.
    """

    def __init__(self, table: BlockTable, content_set: ContentSet) -> None:
        self._table = table
        self._content_set = content_set
        self._room = RoomAssessor(table, content_set)
        self._whole_turn = 0
        """The `ContentSet.turn` at which the pool was last whole. Entries unchanged since then once had all their
        replicas.
        """
        self._whole_digest = b""
        """The digest of the plan when the pool was last whole."""
        self._whole_holders: Sequence[NodeId] = ()
        """The nodes of the plan when the pool was last whole."""
        self._whole_machine_count = 0
        """The number of machines on which `_whole_holders` ran."""
        self._whole_starts: Mapping[NodeId, int] = {}
        """The start times of `_whole_holders`. A node that has restarted since may have come back without its
        replicas.
        """
        self._with_lost_copies: Set[str] = frozenset()
        """The entries that have lost replicas on live nodes. Under a later plan, their repair would look like a move."""
        self._away: tuple[object, _OfflineImpact] = (None, _OfflineImpact())
        self._damaged: tuple[Damaged, _Unreadable] | None = None
        self._lacks_room_since: float | None = None

    def make(self, inputs: HealthInputs) -> ClusterStatus:
        """Build the status, and remember the present state if the pool is whole."""
        planned = [node.info for node in inputs.nodes if node.info.id in inputs.holders and node.liveness.is_live]
        if inputs.machines.count(self._whole_holders) < self._whole_machine_count:  # disks were counted as machines
            self._whole_holders, self._whole_machine_count = (), 0
        if inputs.copies.is_whole and inputs.digest and self._table.is_planned and not inputs.unlisted:
            self._whole_turn = self._content_set.turn
            self._whole_digest = inputs.digest
            self._whole_holders = inputs.holders
            self._whole_starts = {info.id: info.started_unix_ms for info in planned}
            self._whole_machine_count = inputs.machines.count(inputs.holders)
        if inputs.copies.unplaced_bytes and self._lacks_room_since is None:
            self._lacks_room_since = inputs.now.seconds
        elif not inputs.copies.unplaced_bytes and not inputs.copies.disagreeing:  # plans differ after every write
            self._lacks_room_since = None
        awaited = _awaited(inputs)
        is_unsure = bool(awaited)
        away = self._offline_impact(inputs)
        is_lossy = self._has_lost_nodes(inputs)
        missing, unreadable = self._content_set.entries_with(inputs.copies.missing_files), self._unreadable(inputs)
        is_after_restart = any(
            info.report.missing_count and self._whole_starts.get(info.id, info.started_unix_ms) != info.started_unix_ms
            for info in planned
        )
        self._note_lost_copies(inputs, missing, is_loss=is_after_restart or inputs.digest == self._whole_digest)
        if inputs.me in inputs.changing:  # peers may already report what the next plan moves, which is no loss
            self._whole_digest = b""
        shortfall = _Shortfall(missing, unreadable.entries, is_unsure, is_lossy, is_after_restart)
        entries = tuple(
            self._entry(inputs, entry, self._health(inputs, away, entry, shortfall)) for entry in self._judged_entries()
        )
        room_inputs = _room_inputs(inputs)
        room = self._room.measure(room_inputs)
        health = _overall(entries, is_full=room.is_full)
        unanswered = [
            node.info.name for node in inputs.nodes if node.liveness is Liveness.SUSPECT and node.info.copy_bytes
        ]
        health = Health.CHECKING if unanswered and health in (Health.HEALTHY, Health.FULL) else health
        deficit_bytes = inputs.copies.missing_bytes + inputs.copies.unplaced_bytes
        addresses = shown_addresses([node.info for node in inputs.nodes], inputs.me)
        locked = locked_names(node.info for node in inputs.nodes if node.liveness.is_live)
        nodes = tuple(self._node(inputs, node, addresses[node.info.id], locked) for node in inputs.nodes)
        seconds_left = _seconds_left(inputs.copies.missing_bytes, nodes, sum(inputs.rates.get(inputs.me, ())))
        outlook = self._headline_inputs(inputs, away, health, entries, seconds_left)
        outlook = replace(outlook, unreadable_count=unreadable.file_count, has_trash=self._content_set.trash_bytes > 0)
        outlook = replace(outlook, locked=[node.name for node in nodes if node.is_locked])
        if entries and not self._content_set.entries:
            outlook = replace(outlook, has_only_snapshots=True)
        if health in (Health.REPAIRING, Health.UNCOPIED):
            outlook = replace(outlook, repair=assess_repair(nodes, entries, deficit_bytes))
        describe_no_room = partial(self._room.describe_no_room, room_inputs, inputs.copies.unplaced_bytes)
        shortages = list(find_shortages(outlook, describe_no_room))
        has_no_room = any(each.kind == Health.NO_ROOM for each in shortages)
        warnings = [] if has_no_room else list(self._room.find_almost_full(room_inputs))
        told = statements(outlook, shortages, awaited=awaited, unanswered=unanswered)
        me = next(node.info for node in inputs.nodes if node.info.id == inputs.me)
        if inputs.changing and entries and health in (Health.HEALTHY, Health.FULL):
            health, told = Health.MOVING, [CHANGING_OVER]
        why = find_caveat(health, me, planned, inputs.copies, inputs.disagreeing_seconds, inputs.changing)
        if why and not inputs.checking:
            health, told = Health.CHECKING, why
            entries = tuple(replace(entry, health=health) for entry in entries)
        if inputs.names_from:
            health = Health.CHECKING
            told = [f"Waiting for the list of files from {listed(inputs.names_from)}."]
        absences = list(find_absences(outlook, health, told))
        if inputs.alarm:
            health = health if health is Health.UNAVAILABLE else Health.AT_RISK
            told = statements_in(inputs.alarm) + (told if entries else [])
        sentence, details = divide(told)
        compared = compared_nodes(me, planned, inputs.disagreeing_seconds, inputs.changing)
        name_count = len(self._content_set.entries)
        return ClusterStatus(
            sentence=sentence,
            details=details,
            findings=(*shortages, *absences, *find_planner_differences(me, compared, inputs.copies), *warnings),
            health=health,
            me=inputs.node_text(inputs.me),
            group=inputs.group,
            planner=me.planner,
            plan_digest=inputs.digest.hex(),
            plan_agreement=not inputs.copies.disagreeing,
            nodes=nodes,
            entries=entries[:name_count],
            snapshots=entries[name_count] if len(entries) > name_count else None,
            deficit_bytes=deficit_bytes,
            storable_bytes=room.storable_bytes,
            used_percent=room.used_percent,
            seconds_left=seconds_left,
            events=tuple(inputs.events),
            unix_ms=inputs.now.unix_ms,
            version=inputs.version,
            default_copies=inputs.default_copies,
            plan_changes=inputs.plan_changes,
            activities=(inputs.checking,) if inputs.checking else (),
            trash_bytes=self._content_set.trash_bytes,
            is_planner_at_fault=health is Health.NO_ROOM and inputs.is_planner_at_fault,
            awaited=tuple(unanswered or awaited) if health is Health.CHECKING else (),
            unreadable_count=0 if inputs.is_settling else unreadable.file_count,
            is_unreadable_count_exact=inputs.is_damage_exact and not (inputs.is_settling and unreadable.file_count),
        )

    def _judged_entries(self) -> list[Entry]:
        """List the top-level entries by name, followed by what only snapshots hold."""
        entries = [entry for _, entry in sorted(self._content_set.entries.items())]
        if snapshots := self._content_set.snapshot_entry():
            entries.append(snapshots)
        return entries

    def _note_lost_copies(self, inputs: HealthInputs, missing: Set[str], *, is_loss: bool) -> None:
        """Remember the entries that have lost replicas, until all nodes report on one plan that they lack nothing."""
        if not inputs.copies.disagreeing:
            lacking = set(missing if inputs.copies.are_all_named else self._content_set.judged_names())
            self._with_lost_copies = lacking if is_loss else lacking & self._with_lost_copies

    def _entry(self, inputs: HealthInputs, entry: Entry, health: Health) -> EntryStatus:
        return EntryStatus(
            name="snapshot content" if entry.name == SNAPSHOT_ENTRY else entry.name,
            size_bytes=entry.size_bytes,
            file_count=entry.file_count,
            copies=entry.copies,
            health=health,
            is_folder=entry.is_folder,
            changed_unix_ms=entry.changed_unix_ms,
            root=inputs.root_text(entry.root) if entry.root else "",
            other_copies=entry.other_copies,
        )

    def _health(self, inputs: HealthInputs, away: _OfflineImpact, entry: Entry, shortfall: _Shortfall) -> Health:
        """Judge one top-level entry."""
        name, copies, wanted = entry.name, inputs.copies, max((entry.copies, *entry.other_copies))
        was_whole = self._content_set.changed_at(name) <= self._whole_turn and wanted <= self._whole_machine_count
        if name in shortfall.nowhere:
            return Health.CHECKING if inputs.is_settling else Health.UNAVAILABLE
        if inputs.checking or (shortfall.is_unsure and was_whole):
            return Health.CHECKING
        if name in away.thinned or (
            shortfall.is_lossy and was_whole and (copies.disagreeing or not copies.are_all_named)
        ):
            return Health.REPAIRING
        if was_whole and not copies.are_all_named and inputs.digest == self._whole_digest:
            return Health.REPAIRING
        if was_whole and name in self._with_lost_copies:
            return Health.REPAIRING
        if name in shortfall.missing:
            if not was_whole:
                return Health.UNCOPIED
            is_loss = shortfall.is_lossy or shortfall.is_after_restart or inputs.digest == self._whole_digest
            return Health.REPAIRING if is_loss else Health.MOVING
        is_planned = self._table.is_planned and name not in inputs.unlisted
        if not was_whole and (copies.missing_bytes or copies.disagreeing or not is_planned):
            return Health.UNCOPIED
        if copies.unplaced_bytes:
            is_certain = inputs.now.seconds >= (self._lacks_room_since or 0.0) + _CERTAIN_SECONDS
            if is_certain or not was_whole:
                return Health.NO_ROOM if is_certain else Health.UNCOPIED
            return Health.REPAIRING if shortfall.is_lossy else Health.MOVING
        return Health.TOO_FEW_MACHINES if wanted > inputs.machines.count(inputs.holders) else Health.HEALTHY

    def _has_lost_nodes(self, inputs: HealthInputs) -> bool:
        """Tell whether a node of the last whole plan has since died or been forgotten."""
        if inputs.copies.is_whole:
            return False
        staying = {node.info.id for node in inputs.nodes if node.liveness is not Liveness.DEAD or node.info.draining}
        return not staying.issuperset(self._whole_holders)

    # --- machines that are off --------------------------------------------------------------------------------------

    def _offline_impact(self, inputs: HealthInputs) -> _OfflineImpact:
        """Return the impact of offline nodes. It is cached until those nodes, the plan or the number of blocks
        change.
        """
        infos = {node.info.id: node for node in inputs.nodes}
        off = tuple(infos[node].info for node in inputs.holders if node in infos and not infos[node].liveness.is_live)
        stamp = (tuple(info.id for info in off), inputs.digest, len(self._table))
        if self._away[0] != stamp:
            self._away = (stamp, self._compute_offline_impact(inputs, off) if off else _OfflineImpact())
        return self._away[1]

    def _compute_offline_impact(self, inputs: HealthInputs, off: tuple[NodeInfo, ...]) -> _OfflineImpact:
        places = [inputs.holders.index(info.id) for info in off]
        parts = self._table.parts()
        if not parts[0].owners or len(self._table) > TRACED_BLOCKS_MAX:  # it is not known who has what
            return _OfflineImpact(off, self._content_set.judged_names())
        thinned = self._table.files_with(rows[rows.count_owners(places) > 0] for rows in parts)
        return _OfflineImpact(off, self._content_set.entries_at(thinned))

    def _unreadable(self, inputs: HealthInputs) -> _Unreadable:
        """Return the unreadable entries. Until the block census is exact, the few files that reports name count too."""
        if self._damaged is None or self._damaged[0] is not inputs.damaged:
            self._damaged = (inputs.damaged, self._count(inputs.damaged.numbers))
        known = self._damaged[1]
        if inputs.is_damage_exact:
            return known
        more = self._count(
            self._content_set.roots.numbers_of(
                root for root in inputs.copies.nowhere_files if root not in inputs.damaged
            )
        )
        return _Unreadable({*known.entries, *more.entries}, known.file_count + more.file_count)

    def _count(self, numbers: Numbers) -> _Unreadable:
        return _Unreadable(self._content_set.entries_at(numbers), self._content_set.file_count_at(numbers))

    def _headline_inputs(
        self,
        inputs: HealthInputs,
        away: _OfflineImpact,
        health: Health,
        entries: Sequence[EntryStatus],
        seconds_left: float | None,
    ) -> HeadlineInputs:
        """Gather the inputs of the headline."""
        staying = [node for node in inputs.nodes if node.liveness.is_live and node.info.id in inputs.holders]
        gone = [node.info for node in inputs.nodes if node.liveness is Liveness.DEAD and not node.info.laptop]
        repairs = [node.repair_in_seconds or 0.0 for node in inputs.nodes if node.info in away.nodes]
        leaving = [node.info for node in inputs.nodes if node.info.draining and node.liveness.is_live]
        me = next(node.info for node in inputs.nodes if node.info.id == inputs.me)
        return HeadlineInputs(
            health=health,
            entries=entries,
            missing_bytes=inputs.copies.missing_bytes,
            seconds_left=seconds_left,
            machine_count=max(1, inputs.machines.count(node.info.id for node in staying)),
            checking=inputs.checking,
            damage=inputs.damaged.overall(),
            is_count_exact=inputs.is_damage_exact,
            away=[info.name for info in away.nodes],
            repair_in_seconds=min(repairs, default=0.0),
            leaving=[info.name for info in leaving if info.activity != DRAINED],
            drained=[info.name for info in leaving if info.activity == DRAINED],
            disks_beside_drained=disks_in_use_beside(
                (info for info in leaving if info.activity == DRAINED), (node.info for node in staying)
            ),
            taking=[node.info.name for node in staying if node.info.report.missing_bytes],
            offline=[info.name for info in gone],
            is_one_host=inputs.machines.is_one_host,
            is_crowded=inputs.copies.is_crowded,
            faulty_planner_name=me.planner.partition("/")[0] if inputs.is_planner_at_fault else "",
        )

    def _node(self, inputs: HealthInputs, node: NodeInputs, address: str, locked: Set[str]) -> NodeStatus:
        info, is_me, report = node.info, node.info.id == inputs.me, node.info.report
        rates = inputs.rates.get(info.id, (0.0, 0.0))
        return NodeStatus(
            id=inputs.node_text(info.id),
            name=info.name,
            is_me=is_me,
            liveness=node.liveness,
            activity=info.activity,
            capacity_bytes=inputs.usage.capacity_bytes if is_me else info.capacity_bytes,
            used_bytes=inputs.usage.used_bytes if is_me else info.used_bytes,
            copy_bytes=info.copy_bytes,
            cache_bytes=inputs.usage.cache_bytes if is_me else info.cache_bytes,
            planned_count=report.planned_count,
            planned_bytes=report.planned_bytes,
            missing_count=report.missing_count,
            missing_bytes=report.missing_bytes,
            zone=info.zone,
            version=info.version,
            address=address,
            page_url=info.page_url,
            last_seen_seconds=0.0 if is_me else node.last_seen_seconds,
            repair_in_seconds=node.repair_in_seconds if info.id in inputs.holders else None,
            receive_bytes_per_second=rates[0],
            send_bytes_per_second=rates[1],
            draining=info.draining,
            disk_total_bytes=inputs.usage.disk_total_bytes if is_me else info.disk_total_bytes,
            disk_free_bytes=inputs.usage.disk_free_bytes if is_me else info.disk_free_bytes,
            started_unix_ms=info.started_unix_ms,
            away_until_ms=info.away_until_ms,
            planner=info.planner,
            read_only_reason=inputs.usage.read_only_reason if is_me else "",
            warning="; ".join(each.text for each in node.warnings),
            warnings=node.warnings,
            problems=_problems(node),
            host=info.host,
            laptop=info.laptop,
            is_encrypted=info.is_encrypted,
            is_locked=info.name in locked and not node.liveness.is_live,
        )


def has_left(info: NodeInfo, liveness: Liveness) -> bool:
    """Tell whether a node has gone for good."""
    return liveness is Liveness.LEFT or (liveness is Liveness.DEAD and info.activity == DRAINED)


def _problems(node: NodeInputs) -> tuple[Problem, ...]:
    if has_left(node.info, node.liveness):
        return ()
    keeps_all = node.liveness.is_live or node.info.laptop is not None  # laptop_status.py judges an absent laptop
    return tuple(each for each in node.info.problems if keeps_all or each.kind not in RUNNING_KINDS)


def shown_addresses(infos: Sequence[NodeInfo], me: NodeId | None = None) -> dict[NodeId, str]:
    """Pick for each node its first address that the fewest others have too: host-only networks repeat on every machine.

    The node `me` always gets its first address, which its links name, even if a machine elsewhere has or had the same.
    """
    claims = Counter(host for info in infos for host in {each.host for each in info.addresses})
    return {
        info.id: str(min(info.addresses, key=lambda each: 0 if info.id == me else claims[each.host]))
        if info.addresses
        else ""
        for info in infos
    }


def _awaited(inputs: HealthInputs) -> list[str]:
    """Name the live nodes of the plan that have not reported on any plan yet."""
    infos = {node.info.id: node for node in inputs.nodes}
    silent = [infos[node] for node in inputs.copies.disagreeing if node in infos]
    return [node.info.name for node in silent if node.liveness.is_live and not node.info.report.digest]


def _overall(entries: Sequence[EntryStatus], *, is_full: bool) -> Health:
    """Return the worst health of any entry, or `full` for a healthy pool without free room."""
    worst = max((entry.health for entry in entries), key=list(Health).index, default=Health.HEALTHY)
    return Health.FULL if worst is Health.HEALTHY and is_full else worst


def _room_inputs(inputs: HealthInputs) -> RoomInputs:
    members = []
    online = []
    switched_off = []
    for node in inputs.nodes:
        info = node.info
        if not info.takes_copies or has_left(info, node.liveness):
            continue
        if info.id == inputs.me:  # the record follows these figures in coarse steps
            info = replace(info, used_bytes=inputs.usage.used_bytes, disk_free_bytes=inputs.usage.disk_free_bytes)
        members.append(info)
        if not node.liveness.is_live:
            switched_off.append(info)
        elif not node.is_cut_off:
            online.append(info)
    are_files_known = not (inputs.checking or inputs.unlisted or inputs.names_from)
    return RoomInputs(members, online, switched_off, inputs.default_copies, are_files_known, inputs.node_text)


def _seconds_left(missing_bytes: int, nodes: Sequence[NodeStatus], bytes_per_second: float) -> float | None:
    """Estimate from this node's traffic how long copying will take. Return None unless copying is under way."""
    is_copying = any(node.liveness is Liveness.ALIVE and node.activity == "downloading" for node in nodes)
    if not missing_bytes or not is_copying or bytes_per_second < _COPYING_BYTES_PER_SECOND:
        return None
    return missing_bytes / bytes_per_second
