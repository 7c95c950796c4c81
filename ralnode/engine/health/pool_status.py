"""From the engine's facts to the status that people read: nodes, files, and how safe they are; its sentence is in headline.py.

The engine hands in `HealthInputs`; nothing here decides anything. What is known of copies comes from the nodes' reports (replica_reports.py) and
from the plan, which says who has what.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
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
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.blockmap.root_numbers import Numbers
from ralnode.engine.cluster.hosts import Machines
from ralnode.engine.cluster.membership import LIVE
from ralnode.engine.health.headline import HeadlineInputs, listed, sentence
from ralnode.engine.health.health_caveats import find_caveat
from ralnode.engine.health.replica_reports import DISK_FULL, ReplicaSummary
from ralnode.engine.health.unreadable_contents import TRACED_BLOCKS_MAX, Damaged
from ralnode.engine.placement.space_offer import storable_bytes

_COPYING_BYTES_PER_SECOND: Final = 10_000
"""Less than this is gossip, not copying: no time left can be told from it."""
_CERTAIN_SECONDS: Final = 10.0
"""Copies without a place for so long have none: when rooms change, the nodes' reports do so one after the other."""
CHECKING_FILES: Final = "checking files"
"""What a node's record says after its start, until it knows which blocks it has."""
DRAINED: Final = "drained"


@dataclass(frozen=True, slots=True)
class NodeInputs:
    info: NodeInfo
    liveness: Liveness
    last_seen_seconds: float
    repair_in_seconds: float | None
    warning: str = ""
    is_cut_off: bool = False


@dataclass(frozen=True, slots=True)
class HealthInputs:
    """What a status is made from, at one instant."""

    me: NodeId
    group: str
    version: str
    now: Instant
    nodes: Sequence[NodeInputs]
    unlisted: Set[str]
    """Files and folders of which it is not known yet of which blocks they are made."""
    holders: Sequence[NodeId]
    """The nodes of the plan in force; empty while there is none."""
    digest: bytes
    copies: ReplicaSummary
    usage: Usage
    events: Sequence[EventLine]
    node_text: Callable[[NodeId], str]
    """Peer id as people see it."""
    root_text: Callable[[Root], str]
    machines: Machines
    damaged: Damaged
    is_damage_exact: bool = True
    rates: Mapping[NodeId, tuple[float, float]] = field(default_factory=dict)
    """Bytes per second (received from, sent to) each node; under my own id the sums."""
    default_copies: int = 2
    plan_changes: tuple[PlanChange, ...] = ()
    checking: Activity | None = None
    """How far this node is with that after its start."""
    names_from: Sequence[str] = ()
    """While this node knows no names at all: the machines that have some."""
    is_settling: bool = False
    """This node has just started: others may answer any moment."""
    alarm: str = ""
    """What makes this whole node unfit to tell the truth or to take changes; sentences."""
    disagreeing_seconds: float = 0.0
    """For how long some live node has had another plan."""


@dataclass(frozen=True, slots=True)
class _OfflineImpact:
    """What planned machines that are off mean for the files."""

    nodes: tuple[NodeInfo, ...] = ()
    thinned: Set[str] = frozenset()
    """Files and folders with fewer copies until these are back."""


@dataclass(frozen=True, slots=True)
class _Unreadable:
    entries: Set[str]
    file_count: int


@dataclass(frozen=True, slots=True)
class _Shortfall:
    """What the nodes report to lack, and how certain that is."""

    missing: Set[str]
    nowhere: Set[str]
    """Of these, some blocks are on no node that can be reached."""
    is_unsure: bool
    """Not everybody has said what it has."""
    is_lossy: bool
    """Machines have gone since all was well, and not all of their copies are known to be elsewhere."""
    is_after_restart: bool
    """A node that lacks blocks has restarted since all was well."""


class HealthAssessor:
    """Makes a ClusterStatus. Remembers which files have had all their copies: what lacks some now has lost them."""

    def __init__(self, table: BlockTable, files: ContentSet) -> None:
        self._table = table
        self._files = files
        self._whole_turn = 0
        """Everything that has not changed since had all its copies."""
        self._whole_digest = b""
        """Of the plan at that time."""
        self._whole_holders: Sequence[NodeId] = ()
        """The nodes that the plan had then."""
        self._whole_machine_count = 0
        """On how many machines they were."""
        self._whole_starts: Mapping[NodeId, int] = {}
        """When they had started. One that has restarted since may have come back without its copies."""
        self._away: tuple[object, _OfflineImpact] = (None, _OfflineImpact())
        self._damaged: tuple[Damaged, _Unreadable] | None = None
        self._lacks_room_since: float | None = None

    def make(self, facts: HealthInputs) -> ClusterStatus:
        planned = [node.info for node in facts.nodes if node.info.id in facts.holders and node.liveness in LIVE]
        if facts.machines.count(self._whole_holders) < self._whole_machine_count:  # what was whole counted disks
            self._whole_holders, self._whole_machine_count = (), 0
        if facts.copies.is_whole and facts.digest and self._table.is_planned and not facts.unlisted:
            self._whole_turn = self._files.turn
            self._whole_digest = facts.digest
            self._whole_holders = facts.holders
            self._whole_starts = {info.id: info.started_unix_ms for info in planned}
            is_by_machine = all(info.host for info in planned)  # else the plan counts nodes
            self._whole_machine_count = facts.machines.count(facts.holders) if is_by_machine else len(facts.holders)
        if not facts.copies.unplaced_bytes:
            self._lacks_room_since = None
        elif self._lacks_room_since is None:
            self._lacks_room_since = facts.now.seconds
        awaited = _awaited(facts)
        is_unsure = bool(awaited) or not facts.copies.is_counted
        away = self._look_at_absent(facts)
        is_lossy = self._has_lost_nodes(facts)
        missing, unreadable = self._files.entries_with(facts.copies.missing_files), self._unreadable(facts)
        is_after_restart = any(
            info.report.missing_count and self._whole_starts.get(info.id, info.started_unix_ms) != info.started_unix_ms
            for info in planned
        )
        lacking = _Shortfall(missing, unreadable.entries, is_unsure, is_lossy, is_after_restart)
        entries = tuple(
            self._entry(facts, entry, self._health(facts, away, entry, lacking))
            for _, entry in sorted(self._files.entries.items())
        )
        health = _overall(entries, facts)
        unanswered = [
            node.info.name for node in facts.nodes if node.liveness is Liveness.SUSPECT and node.info.copy_bytes
        ]
        health = Health.CHECKING if unanswered and health in (Health.HEALTHY, Health.FULL) else health
        deficit_bytes = facts.copies.missing_bytes + facts.copies.unplaced_bytes
        addresses = shown_addresses([node.info for node in facts.nodes])
        nodes = tuple(self._node(facts, node, addresses[node.info.id]) for node in facts.nodes)
        seconds_left = _seconds_left(facts.copies.missing_bytes, nodes, sum(facts.rates.get(facts.me, ())))
        outlook = self._outlook(facts, away, health, entries, seconds_left)
        outlook = replace(outlook, unreadable_count=unreadable.file_count, has_trash=self._files.trash_bytes > 0)
        told = sentence(outlook, awaited=awaited, unanswered=unanswered)
        me = next(node.info for node in facts.nodes if node.info.id == facts.me)
        if not facts.checking and (why := find_caveat(health, me, planned, facts.copies, facts.disagreeing_seconds)):
            health, told = Health.CHECKING, why
            entries = tuple(replace(entry, health=health) for entry in entries)
        if facts.names_from:
            health, told = Health.CHECKING, f"Waiting for the list of files from {listed(facts.names_from, 'and')}."
        if facts.alarm:
            health = health if health is Health.UNAVAILABLE else Health.AT_RISK
            told = f"{facts.alarm} {told}" if entries else facts.alarm
        return ClusterStatus(
            sentence=told,
            health=health,
            me=facts.node_text(facts.me),
            group=facts.group,
            planner=me.planner,
            plan_digest=facts.digest.hex(),
            plan_agreement=not facts.copies.disagreeing,
            nodes=nodes,
            entries=entries,
            deficit_bytes=deficit_bytes,
            storable_bytes=_storable(facts, nodes),
            seconds_left=seconds_left,
            events=tuple(facts.events),
            unix_ms=facts.now.unix_ms,
            version=facts.version,
            default_copies=facts.default_copies,
            plan_changes=facts.plan_changes,
            activities=(facts.checking,) if facts.checking else (),
            trash_bytes=self._files.trash_bytes,
            awaited=tuple(unanswered or awaited) if health is Health.CHECKING else (),
            unreadable_count=0 if facts.is_settling else unreadable.file_count,
            is_unreadable_count_exact=facts.is_damage_exact and not (facts.is_settling and unreadable.file_count),
        )

    def _entry(self, facts: HealthInputs, entry: Entry, health: Health) -> EntryStatus:
        return EntryStatus(
            name=entry.name,
            size_bytes=entry.size_bytes,
            file_count=entry.file_count,
            copies=entry.copies,
            health=health,
            is_folder=entry.is_folder,
            changed_unix_ms=entry.changed_unix_ms,
            root=facts.root_text(entry.root) if entry.root else "",
            other_copies=entry.other_copies,
        )

    def _health(self, facts: HealthInputs, away: _OfflineImpact, entry: Entry, lacking: _Shortfall) -> Health:
        name, copies, wanted = entry.name, facts.copies, max((entry.copies, *entry.other_copies))
        was_whole = self._files.changed_at(name) <= self._whole_turn and wanted <= self._whole_machine_count
        if name in lacking.nowhere:
            return Health.CHECKING if facts.is_settling else Health.UNAVAILABLE
        if facts.checking or (lacking.is_unsure and (was_whole or not copies.is_counted)):
            return Health.CHECKING
        if name in away.thinned or (
            lacking.is_lossy and was_whole and (copies.disagreeing or not copies.are_all_named)
        ):
            return Health.REPAIRING
        if was_whole and not copies.are_all_named and facts.digest == self._whole_digest:
            return Health.REPAIRING
        if name in lacking.missing:
            if not was_whole:
                return Health.UNCOPIED
            is_loss = lacking.is_lossy or lacking.is_after_restart or facts.digest == self._whole_digest
            return Health.REPAIRING if is_loss else Health.MOVING
        is_planned = self._table.is_planned and name not in facts.unlisted
        if not was_whole and (copies.missing_bytes or copies.disagreeing or not is_planned):
            return Health.UNCOPIED
        if copies.unplaced_bytes:
            is_certain = facts.now.seconds >= (self._lacks_room_since or 0.0) + _CERTAIN_SECONDS
            if is_certain or not was_whole:
                return Health.NO_ROOM if is_certain else Health.UNCOPIED
            return Health.REPAIRING if lacking.is_lossy else Health.MOVING
        return Health.TOO_FEW_MACHINES if wanted > facts.machines.count(facts.holders) else Health.HEALTHY

    def _has_lost_nodes(self, facts: HealthInputs) -> bool:
        """Whether nodes that had copies when all was well are dead now, or were forgotten."""
        if facts.copies.is_whole:
            return False
        staying = {node.info.id for node in facts.nodes if node.liveness is not Liveness.DEAD or node.info.draining}
        return not staying.issuperset(self._whole_holders)

    # --- machines that are off --------------------------------------------------------------------------------------

    def _look_at_absent(self, facts: HealthInputs) -> _OfflineImpact:
        """Worked out again when another machine is off, or another plan in force."""
        infos = {node.info.id: node for node in facts.nodes}
        off = tuple(infos[node].info for node in facts.holders if node in infos and infos[node].liveness not in LIVE)
        stamp = (tuple(info.id for info in off), facts.digest, len(self._table))
        if self._away[0] != stamp:
            self._away = (stamp, self._away_of(facts, off) if off else _OfflineImpact())
        return self._away[1]

    def _away_of(self, facts: HealthInputs, off: tuple[NodeInfo, ...]) -> _OfflineImpact:
        places = [facts.holders.index(info.id) for info in off]
        parts = self._table.parts()
        if not parts[0].owners or len(self._table) > TRACED_BLOCKS_MAX:  # it is not known who has what
            return _OfflineImpact(off, self._files.entries.keys())
        thinned = self._table.files_with(rows[rows.count_owners(places) > 0] for rows in parts)
        return _OfflineImpact(off, self._files.entries_at(thinned))

    def _unreadable(self, facts: HealthInputs) -> _Unreadable:
        """Until the survey has ended, the few files that reports name count too."""
        if self._damaged is None or self._damaged[0] is not facts.damaged:
            self._damaged = (facts.damaged, self._count(facts.damaged.numbers))
        known = self._damaged[1]
        if facts.is_damage_exact:
            return known
        more = self._count(
            self._files.roots.numbers_of(root for root in facts.copies.nowhere_files if root not in facts.damaged)
        )
        return _Unreadable({*known.entries, *more.entries}, known.file_count + more.file_count)

    def _count(self, numbers: Numbers) -> _Unreadable:
        return _Unreadable(self._files.entries_at(numbers), self._files.file_count_at(numbers))

    def _outlook(
        self,
        facts: HealthInputs,
        away: _OfflineImpact,
        health: Health,
        entries: Sequence[EntryStatus],
        seconds_left: float | None,
    ) -> HeadlineInputs:
        staying = [node for node in facts.nodes if node.liveness in LIVE and node.info.id in facts.holders]
        gone = [node.info for node in facts.nodes if node.liveness is Liveness.DEAD]
        repairs = [node.repair_in_seconds or 0.0 for node in facts.nodes if node.info in away.nodes]
        leaving = [node.info for node in facts.nodes if node.info.draining and node.liveness in LIVE]
        return HeadlineInputs(
            health=health,
            entries=entries,
            missing_bytes=facts.copies.missing_bytes,
            unplaced_bytes=facts.copies.unplaced_bytes,
            seconds_left=seconds_left,
            machine_count=max(1, facts.machines.count(node.info.id for node in staying)),
            checking=facts.checking,
            damage=facts.damaged.overall(),
            is_count_exact=facts.is_damage_exact,
            away=[info.name for info in away.nodes],
            repair_in_seconds=min(repairs, default=0.0),
            leaving=[info.name for info in leaving if info.activity != DRAINED],
            drained=[info.name for info in leaving if info.activity == DRAINED],
            taking=[node.info.name for node in staying if node.info.report.missing_bytes],
            full_disks=[node.info.name for node in staying if node.info.activity == DISK_FULL],
            offline=[info.name for info in gone],
            is_one_host=facts.machines.is_one_host,
            is_crowded=facts.copies.is_crowded,
        )

    def _node(self, facts: HealthInputs, node: NodeInputs, address: str) -> NodeStatus:
        info, is_me, report = node.info, node.info.id == facts.me, node.info.report
        rates = facts.rates.get(info.id, (0.0, 0.0))
        return NodeStatus(
            id=facts.node_text(info.id),
            name=info.name,
            is_me=is_me,
            liveness=node.liveness,
            activity=info.activity,
            capacity_bytes=facts.usage.capacity_bytes if is_me else info.capacity_bytes,
            used_bytes=facts.usage.used_bytes if is_me else info.used_bytes,
            copy_bytes=info.copy_bytes,
            cache_bytes=facts.usage.cache_bytes if is_me else info.cache_bytes,
            planned_count=report.planned_count,
            planned_bytes=report.planned_bytes,
            missing_count=report.missing_count,
            missing_bytes=report.missing_bytes,
            zone=info.zone,
            version=info.version,
            address=address,
            page_url=info.page_url,
            last_seen_seconds=0.0 if is_me else node.last_seen_seconds,
            repair_in_seconds=node.repair_in_seconds if info.id in facts.holders else None,
            receive_bytes_per_second=rates[0],
            send_bytes_per_second=rates[1],
            draining=info.draining,
            disk_total_bytes=facts.usage.disk_total_bytes if is_me else info.disk_total_bytes,
            disk_free_bytes=facts.usage.disk_free_bytes if is_me else info.disk_free_bytes,
            started_unix_ms=info.started_unix_ms,
            away_until_ms=info.away_until_ms,
            planner=info.planner,
            read_only_reason=facts.usage.read_only_reason if is_me else "",
            warning=node.warning,
            problems=_problems(node),
            host=info.host,
        )


def has_left(info: NodeInfo, liveness: Liveness) -> bool:
    """Tell whether a node has gone for good."""
    return liveness is Liveness.LEFT or (liveness is Liveness.DEAD and info.activity == DRAINED)


def _problems(node: NodeInputs) -> tuple[Problem, ...]:
    if has_left(node.info, node.liveness):
        return ()
    return tuple(each for each in node.info.problems if node.liveness in LIVE or each.kind not in RUNNING_KINDS)


def shown_addresses(infos: Sequence[NodeInfo]) -> dict[NodeId, str]:
    """Pick for each node its first address that the fewest others have too: host-only networks repeat on every machine."""
    claims = Counter(host for info in infos for host in {each.host for each in info.addresses})
    return {
        info.id: str(min(info.addresses, key=lambda each: claims[each.host])) if info.addresses else ""
        for info in infos
    }


def _awaited(facts: HealthInputs) -> list[str]:
    """Planned machines that are there, and have not said yet what they lack."""
    infos = {node.info.id: node for node in facts.nodes}
    silent = [infos[node] for node in facts.copies.disagreeing if node in infos]
    return [node.info.name for node in silent if node.liveness in LIVE and not node.info.report.digest]


def _overall(entries: Sequence[EntryStatus], facts: HealthInputs) -> Health:
    worst = max((entry.health for entry in entries), key=list(Health).index, default=Health.HEALTHY)
    if worst is not Health.HEALTHY:
        return worst
    live = [n.info for n in facts.nodes if n.liveness is Liveness.ALIVE]
    is_full = live and all(n.used_bytes - n.cache_bytes > 0.95 * n.capacity_bytes for n in live)
    return Health.FULL if is_full else Health.HEALTHY


def _storable(facts: HealthInputs, nodes: Sequence[NodeStatus]) -> int:
    """Return how much more content fits. Copies without a place have the first claim on the free room."""
    free = {
        node.info.id: max(0, min(shown.free_bytes, node.info.room_bytes - node.info.report.planned_bytes))
        for node, shown in zip(facts.nodes, nodes, strict=True)
        if node.liveness in LIVE and not (node.info.draining or node.is_cut_off)
    }
    return max(0, storable_bytes(facts.machines.rooms(free), facts.default_copies) - facts.copies.unplaced_bytes)


def _seconds_left(missing_bytes: int, nodes: Sequence[NodeStatus], bytes_per_second: float) -> float | None:
    """Until the copies are made, by this node's traffic; None before copying has begun, when nothing can be told of it."""
    is_copying = any(node.liveness is Liveness.ALIVE and node.activity == "downloading" for node in nodes)
    if not missing_bytes or not is_copying or bytes_per_second < _COPYING_BYTES_PER_SECOND:
        return None
    return missing_bytes / bytes_per_second
