"""The list of problems on the machines tab, each with advice on what to do.

Each function in `_FINDERS` looks for one kind of problem in the cluster status. Healing that proceeds by itself is
reported, but asks nothing of the user. `pages.py` calls `repairs`, and the module does no IO.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from ralnode.api import ClusterStatus, Health, Liveness, NodeStatus
from ralnode.api.problems import DISK_FILLED, DISK_KINDS, WATCH_KINDS
from ralnode.api.quantities import format_duration, format_size
from ralnode_ui_web.copies import left_bytes
from ralnode_ui_web.nodecards import DRAINED, UP, WELL
from ralnode_ui_web.text_format import counted, listed, sentence

_SHOWN_MAX: Final = 20
_ROOM_PART: Final = 0.1
"""A warning appears when the remaining space is less than this fraction of the stored data."""
_CAPACITY_FACTOR: Final = 1.05
"""An advised capacity has this margin, because a node's space offer leaves out its index and ignores a small rise."""
_FREE_PART_MIN: Final = 0.9
"""The least part of a node's unused capacity that its disk should have free. A smaller lack may vanish in the rounding of
sizes, and arises by itself where the capacity is the whole disk.
"""
_RECENT_MS: Final = 3_600_000


@dataclass(frozen=True, slots=True)
class Repair:
    """One problem with its advice, and optionally a link or command that helps."""

    subject: str
    """The name under which `help_topics.py` lists the section of the manual about it."""
    level: str
    """The severity: "error", "warning" or "info"."""
    title: str
    text: str
    link: str = ""
    """A path on this site."""
    link_text: str = ""
    needs_admin: bool = False
    """Whether the link leads to something that only an admin can do."""
    command: str = ""
    """A command to run, for problems that the page cannot solve."""


def repairs(status: ClusterStatus) -> tuple[Repair, ...]:
    """Return the problems that the status shows, the most severe first."""
    found = [each for finder in _FINDERS for each in finder(status)]
    found.sort(key=lambda repair: ("error", "warning", "info").index(repair.level))
    return tuple(found[:_SHOWN_MAX])


def _unreadable(status: ClusterStatus) -> Iterator[Repair]:
    lost = [entry for entry in status.entries if entry.health is Health.UNAVAILABLE]
    if not lost:
        return
    is_any_away = any(node.liveness is Liveness.DEAD for node in status.nodes)
    advice = (
        "The top of this page says which machine to switch on"
        if is_any_away
        else "If you still have the file, add it again"
    )
    text = f"{listed([entry.name for entry in lost])}: parts are on no machine that is online. {advice}."
    yield Repair(Health.UNAVAILABLE, "error", "Some files cannot be opened", text, "/damaged", "Show them")


def _away(status: ClusterStatus) -> Iterator[Repair]:
    for node in status.nodes:
        if node.liveness is not Liveness.DEAD or node.draining or node.laptop or status.is_away:
            continue
        level, title, left = "info", f"{node.name} is offline", node.repair_in_seconds
        if left:
            level = "warning"
            text = f"Switch it on within {format_duration(left)}, and nothing has to be copied. "
            text += "After that, other machines start replacing its copies."
        elif left is not None:
            text = "Other machines are replacing its copies. You can switch it on again at any time."
        elif status.stored_health in WELL:
            text = "All files have enough copies without it. You can switch it on again at any time."
        elif status.stored_health is Health.CHECKING:
            text = "It is not known yet whether its copies are needed."
        else:
            level, text = "warning", "Switch it on: nothing can be copied until another machine is online."
        if node.host and any(up.host == node.host and node.name.startswith(f"{up.name}-") for up in _up(status)):
            text = text.replace("Switch it on", "Start it").replace("switch it on", "start it")
            text += " Its machine is on; `sudo ralnode disk list` there says what is wrong."
        yield Repair("offline", level, title, text)


def _drained(status: ClusterStatus) -> Iterator[Repair]:
    for node in _up(status):
        if node.activity == DRAINED:
            title, text = f"You can switch off {node.name}", "Everything on it is safe on other machines."
            staying = [each for each in status.nodes if not each.draining]
            beside = [each.name for each in staying if node.host and each.host == node.host]
            if 0 < len(beside) < len(staying):
                title, text = f"{node.name} is drained", f"Its machine is still needed for {listed(beside)}."
            link = f"/actions/stop?node={quote(node.id)}"
            yield Repair("drained", "info", title, text, link, "Stop it", needs_admin=True)


def _room(status: ClusterStatus) -> Iterator[Repair]:
    """Yield a warning if some replicas have no room, or if the pool is almost full."""
    kept_bytes = sum(entry.size_bytes for entry in status.entries)
    if not any(entry.health is Health.NO_ROOM for entry in status.entries):
        is_enough = len([*_up(status)]) >= status.default_copies
        if is_enough and status.storable_bytes < _ROOM_PART * kept_bytes:
            text = f"{format_size(status.storable_bytes)} more can be stored. Raise a capacity, add a machine, or remove files."
            yield Repair(Health.FULL, "warning", "Almost no free space", text)
        return
    if status.is_planner_at_fault:
        text = f"The machines have room for them, but the planner {status.planner} does not use it. Choose another planner."
        yield Repair("planner", "warning", "Some copies have no place", text)
        return
    short_bytes = status.deficit_bytes - left_bytes(status)
    title = f"No room for {format_size(short_bytes)} of copies"
    # More capacity helps only on a node that does not hold everything yet, because two replicas on one node count as
    # one.
    roomy = (node for node in _up(status) if _spare_bytes(node) >= max(1, short_bytes))
    fit = [node for node in roomy if node.copy_bytes + short_bytes <= kept_bytes]
    if fit:
        node = max(fit, key=_spare_bytes)
        wanted_bytes = round((node.capacity_bytes + short_bytes) * _CAPACITY_FACTOR)
        advised_bytes = min(wanted_bytes, node.capacity_bytes + _spare_bytes(node))
        text = f"The disk of {node.name} has room: raise its capacity to at least {format_size(advised_bytes)}."
        yield _capacity_repair(Health.NO_ROOM, node, title, text)
    else:
        yield Repair(Health.NO_ROOM, "warning", title, "Add a machine, free up disk space, or remove files.")


def _capacity_repair(subject: str, node: NodeStatus, title: str, text: str) -> Repair:
    return Repair(
        subject, "warning", title, text, f"/machines/{quote(node.id)}", "Change its capacity", needs_admin=True
    )


def _spare_bytes(node: NodeStatus) -> int:
    """Return the free space on a node's disk beyond what its capacity already claims. A failing disk has none."""
    if any(problem.kind in DISK_KINDS for problem in node.problems):
        return 0
    return node.disk_free_bytes - max(0, node.capacity_bytes - node.used_bytes)


def _overpromised(status: ClusterStatus) -> Iterator[Repair]:
    for node in _up(status):
        left = node.capacity_bytes - node.used_bytes
        if node.disk_total_bytes and node.disk_free_bytes < _FREE_PART_MIN * left:
            title = f"{node.name} shares more space than its disk has"
            text = f"Its capacity allows another {format_size(left)}, but only {format_size(node.disk_free_bytes)} are free. Lower the capacity, or free up disk space."
            yield _capacity_repair(DISK_FILLED, node, title, text)


def _warned(status: ClusterStatus) -> Iterator[Repair]:
    for node in status.nodes:
        if node.other_warning:
            text = sentence(node.other_warning)
            yield Repair("other", "error", f"{node.name} needs attention", text, command="ralnode doctor")


def _reported(status: ClusterStatus) -> Iterator[Repair]:
    for node in status.nodes:
        for problem in node.primary_problems:
            if not problem.is_transient:
                text = f"{problem.text}. {sentence(problem.advice)}".removeprefix(". ")
                link = "/watched" if problem.kind in WATCH_KINDS else ""
                yield Repair(
                    problem.kind, "error", f"On {node.name}, {problem.summary}", text, link, "Show watched folders"
                )


def _alone(status: ClusterStatus) -> Iterator[Repair]:
    live = sum(1 for _ in _up(status))
    if live < status.default_copies and not status.is_away:
        title = f"Only {counted(live, 'machine', 'machines')} online for {status.default_copies} copies"
        text = "Each copy needs its own machine: then nothing is lost when a disk dies."
        yield Repair(
            Health.TOO_FEW_MACHINES, "warning", title, text, "/machines/add", "Add a machine", needs_admin=True
        )


def _different_plans(status: ClusterStatus) -> Iterator[Repair]:
    planners: dict[str, list[str]] = {}
    for node in _up(status):
        if node.planner:
            planners.setdefault(node.planner, []).append(node.name)
    if len(planners) > 1 and status.stored_health is not Health.MOVING:  # they differ briefly during a changeover
        used = "; ".join(f"{planner} on {listed(sorted(names))}" for planner, names in sorted(planners.items()))
        text = f"{used}. Some blocks may get too many or too few copies. Choose one for all with ralnode plan use NAME."
        yield Repair("planner", "warning", "Machines use different planners", text, command="ralnode plugins")
    versions = sorted({node.version for node in _up(status) if node.version})
    if len(versions) > 1:
        yield Repair(
            "versions",
            "info",
            "Machines run different versions",
            f"{listed(versions)}. Upgrade the older ones when convenient.",
        )


def _errors(status: ClusterStatus) -> Iterator[Repair]:
    since = status.unix_ms - _RECENT_MS
    recent = [line for line in status.events if line.level == "error" and since <= line.unix_ms <= status.unix_ms]
    if recent:
        title = f"{counted(len(recent), 'error', 'errors')} in the last hour"
        yield Repair("errors", "warning", title, f"The latest: {recent[-1].text}", "/details#events", "Show events")


def _up(status: ClusterStatus) -> Iterator[NodeStatus]:
    return (node for node in status.storing_nodes if node.liveness in UP)


_FINDERS: Final[tuple[Callable[[ClusterStatus], Iterator[Repair]], ...]] = (
    _unreadable,
    _warned,
    _reported,
    _away,
    _drained,
    _room,
    _overpromised,
    _alone,
    _different_plans,
    _errors,
)
