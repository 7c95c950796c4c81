"""The doctor's check of the pool's status. It turns the problems that nodes report, and missing replicas, into findings
with remedies.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ralnode.api import ClusterStatus, Health, Liveness
from ralnode.api._missed_changes import describe_missed_changes
from ralnode.api.checks import Finding
from ralnode.api.problems import CLOCK_WRONG, DISK_KINDS, NAMES_BEHIND
from ralnode.status.joining import NOT_JOINED, OTHER_POOL
from ralnode.status.repair_outlook import announced_health
from ralnode.status.room import ALMOST_FULL
from ralnode.status.text import problem_remedy, without_findings
from ralnode_doctor.finding import Target, bad, ok, warning

_SUBJECTS: Final = {"planners differ": "planner", ALMOST_FULL: "room", NOT_JOINED: "peers", OTHER_POOL: "peers"}
_REMEDIES: Final = {
    Health.TOO_FEW_MACHINES: "add a machine, or ask for fewer copies: ralnode set PATH --copies N",
    Health.REPAIRING: "wait, or switch on the machines that are offline",
}


def check(target: Target) -> Iterator[Finding]:
    """Yield a finding for each problem of each node, and one for poor health of the pool. Only a failing disk of this
    node is an error.
    """
    for node in target.status.nodes if target.status else ():
        for problem in node.primary_problems:
            if problem.kind == CLOCK_WRONG:  # clock.py reports it
                continue
            found = f"on {node.name}, {problem.summary}" + (problem.text and f": {problem.text}")
            if missed := describe_missed_changes(problem):
                found = f"{node.name} {missed}"
            if node.liveness is Liveness.DEAD and not node.laptop:
                yield warning(problem.kind, found, problem_remedy(node, problem))
            elif problem.is_transient and problem.kind != NAMES_BEHIND:
                yield ok(problem.kind, found)
            elif node.is_me and problem.kind in DISK_KINDS:
                yield bad(problem.kind, found, problem.advice)
            else:
                yield warning(problem.kind, found, problem_remedy(node, problem))
    if target.status:
        for each in target.status.findings:
            yield warning(_SUBJECTS.get(each.kind, "files"), each.found, each.remedy)
        yield from _check_files(target.status)


def _check_files(status: ClusterStatus) -> Iterator[Finding]:
    """Warn of missing copies that no finding covers. The headline describes them, unless it would repeat the nodes'
    problems.
    """
    health = status.stored_health
    lacks_finding = health in (Health.NO_ROOM, Health.UNAVAILABLE) and not status.findings  # releases up to 0.4.0
    if health not in _REMEDIES and not lacks_finding:
        return
    if status.health_without_problems is None:
        found = without_findings(status, f"{status.sentence} {status.details}")
    else:
        found = "some cannot be read" if health is Health.UNAVAILABLE else "some have too few copies"
        found += "; see `ralnode status`"
    remedy = _REMEDIES.get(announced_health(status, health), "follow the advice of `ralnode status`")
    offline = [node.name for node in status.storing_nodes if node.liveness is Liveness.DEAD and not node.draining]
    if offline and announced_health(status, health) is Health.TOO_FEW_MACHINES:
        remedy = f"switch on {' or '.join(offline)}, or add a machine"
    yield warning("files", found, remedy)
