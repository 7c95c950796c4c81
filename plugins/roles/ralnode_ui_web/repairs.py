"""The list of problems on the overview, each with advice on what to do.

Each function in `_FINDERS` renders one part of the cluster status. Only the engine judges whether files have their
copies (engine/health/findings.py), so this list cannot contradict `ralnode status`. The module does no IO.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from ralnode.api import ClusterStatus, Health, Liveness, NodeStatus
from ralnode.api.problems import DISK_FILLED, LIST_WITHHELD, WATCH_KINDS
from ralnode.status.joining import NOT_JOINED, OTHER_POOL
from ralnode.status.repair_outlook import DRAINED, OFFLINE
from ralnode.status.room import ALMOST_FULL
from ralnode.status.text import problem_remedy, without_findings
from ralnode.util.phrases import counted, listed
from ralnode.util.quantities import format_size
from ralnode_ui_web.text_format import sentence

_SHOWN_MAX: Final = 20
_FREE_PART_MIN: Final = 0.9
"""The least part of a node's unused capacity that its disk should have free. A smaller shortfall gets no warning:
rounded sizes may not show it, and it is normal where the capacity is the whole disk.
"""
_RECENT_MS: Final = 3_600_000
_REPEAT_MS: Final = 90_000
"""An error that is younger may still repeat itself, as that of a failing planner does every minute."""
FINDING_TITLES: Final[dict[str, tuple[str, str]]] = {
    Health.UNAVAILABLE: (Health.UNAVAILABLE, "Some files cannot be opened"),
    Health.NO_ROOM: (Health.NO_ROOM, "No room for some copies"),
    Health.TOO_FEW_MACHINES: (Health.TOO_FEW_MACHINES, "Too few machines"),
    Health.REPAIRING: (Health.REPAIRING, "Some copies were lost"),
    ALMOST_FULL: (Health.FULL, "Almost no free space"),
    "planner at fault": ("planner", "Some copies have no place"),
    "planners differ": ("planner", "Machines use different planners"),
    NOT_JOINED: ("joining", "This machine has not joined"),
    OTHER_POOL: ("joining", "This machine cannot join"),
}
"""The subject in the manual and the title for each kind of `PoolFinding`."""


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
    is_action: bool = False
    """Whether the link is posted, and so makes its change at once."""
    unix_ms: int = 0
    """The time of the event that `text` quotes, or 0 if the problem is a present one."""


def repairs(status: ClusterStatus) -> tuple[Repair, ...]:
    """Return the problems that the status shows, the most severe first."""
    found = [each for finder in _FINDERS for each in finder(status)]
    found.sort(key=lambda repair: ("error", "warning", "info").index(repair.level))
    return tuple(found[:_SHOWN_MAX])


def _pool_findings(status: ClusterStatus) -> Iterator[Repair]:
    """Yield the findings about the whole pool, in the words of the status."""
    for each in status.findings:
        text = f"{each.found} {each.remedy}".strip()
        subject, title = FINDING_TITLES.get(each.kind, ("other", "The pool needs attention"))
        if each.kind == Health.UNAVAILABLE:
            lost = listed([entry.name for entry in status.judged_entries if entry.health is Health.UNAVAILABLE])
            yield Repair(subject, "error", title, f"{lost}: {text}", "/damaged", "Show them")
        elif each.kind == Health.TOO_FEW_MACHINES:
            yield Repair(subject, "warning", title, text, "/machines/add", "Add a machine", needs_admin=True)
        elif each.kind == OFFLINE:
            dead = [node for node in status.storing_nodes if node.liveness is Liveness.DEAD]
            state = "locked" if all(node.is_locked for node in dead) else "offline"
            title = f"{listed([node.name for node in dead])} {'is' if len(dead) == 1 else 'are'} {state}"
            yield Repair("offline", "warning", title, text)
        elif each.kind == DRAINED:
            for node in _up(status):
                if node.activity == DRAINED:
                    link = f"/actions/stop?node={quote(node.id)}"
                    yield Repair("drained", "info", f"{node.name} is drained", text, link, "Stop it", needs_admin=True)
        elif each.node_id:
            yield _capacity_repair(subject, each.node_id, title, text)
        else:
            yield Repair(subject, "warning", title, text)


def _stopped_disks(status: ClusterStatus) -> Iterator[Repair]:
    for node in status.storing_nodes:
        is_machine_on = any(up.host == node.host and node.name.startswith(f"{up.name}-") for up in _up(status))
        if node.liveness is Liveness.DEAD and node.host and is_machine_on and not (node.draining or node.is_locked):
            text = "Its machine is on; `sudo ralnode disk list` there says what is wrong."
            yield Repair("offline", "warning", f"{node.name} does not run", text)


def _capacity_repair(subject: str, node_id: str, title: str, text: str) -> Repair:
    return Repair(
        subject, "warning", title, text, f"/machines/{quote(node_id)}", "Change its capacity", needs_admin=True
    )


def _overpromised(status: ClusterStatus) -> Iterator[Repair]:
    for node in _up(status):
        left = node.capacity_bytes - node.used_bytes
        if node.disk_total_bytes and node.disk_free_bytes < _FREE_PART_MIN * left:
            title = f"{node.name} shares more space than its disk has"
            text = f"Its capacity allows another {format_size(left)}, but only {format_size(node.disk_free_bytes)} are free. Lower the capacity, or free up disk space."
            yield _capacity_repair(DISK_FILLED, node.id, title, text)


def _warned(status: ClusterStatus) -> Iterator[Repair]:
    for node in status.nodes:
        if any(each.kind == "clone" for each in node.other_warnings):
            yield Repair("clone", "error", f"{node.name} was cloned", sentence(node.other_warning))
        elif node.other_warning:
            text = sentence(node.other_warning)
            yield Repair("other", "error", f"{node.name} needs attention", text, command="ralnode doctor")


def _reported(status: ClusterStatus) -> Iterator[Repair]:
    for node in status.nodes:
        for problem in node.primary_problems:
            if missed := problem.missed_changes:
                yield Repair(
                    problem.kind, "error", f"{node.name} {missed}", sentence(problem_remedy(status, node, problem))
                )
            elif problem.kind == LIST_WITHHELD:
                yield _withheld_list(node)
            elif not problem.is_transient:
                text = ". ".join(filter(None, (problem.text, sentence(problem_remedy(status, node, problem)))))
                link = "/watched" if problem.kind in WATCH_KINDS else ""
                yield Repair(
                    problem.kind, "error", f"On {node.name}, {problem.summary}", text, link, "Show watched folders"
                )


def _withheld_list(node: NodeStatus) -> Repair:
    title = f"WebDAV and S3 list no folders on {node.name}"
    text = (
        "A sync program would take the missing files for deleted. Switch on the other machines. "
        "If you accept the list instead, such a program may delete its newer files."
    )
    link = f"/machines/{quote(node.id)}/accept-list"
    return Repair(LIST_WITHHELD, "error", title, text, link, "Accept the list", needs_admin=True, is_action=True)


def _different_versions(status: ClusterStatus) -> Iterator[Repair]:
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
    if not recent:
        return
    level, title = "warning", f"{counted(len(recent), 'error', 'errors')} in the last hour"
    if status.unix_ms - recent[-1].unix_ms > _REPEAT_MS and not _may_error_last(status):
        level, title = "info", f"{title}, now over"
    link = f"/machines/{quote(status.me)}#events"
    yield Repair("errors", level, title, f"“{recent[-1].text}”", link, "Show events", unix_ms=recent[-1].unix_ms)


def _may_error_last(status: ClusterStatus) -> bool:
    """Tell whether the status shows a fault of which this node may have logged an error, or is not known yet."""
    remarks = without_findings(status, status.details)  # such as that the pool's planner is missing
    if remarks or status.unreadable_count or status.health in (Health.UNAVAILABLE, Health.CHECKING):
        return True
    return any(node.warning or node.problem_warning or node.read_only_reason for node in status.nodes if node.is_me)


def _up(status: ClusterStatus) -> Iterator[NodeStatus]:
    return (node for node in status.storing_nodes if node.liveness.is_live)


_FINDERS: Final[tuple[Callable[[ClusterStatus], Iterator[Repair]], ...]] = (
    _pool_findings,
    _warned,
    _reported,
    _stopped_disks,
    _overpromised,
    _different_versions,
    _errors,
)
