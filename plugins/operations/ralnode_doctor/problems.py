"""The doctor's check of the pool's status. It turns the problems that nodes report, and missing replicas, into findings
with remedies.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ralnode.api import ClusterStatus, Health, Liveness
from ralnode.api.checks import Finding
from ralnode.api.problems import CLOCK_WRONG, DISK_KINDS, NAMES_BEHIND
from ralnode.status.joining import NOT_JOINED, OTHER_POOL
from ralnode.status.repair_outlook import DRAINED
from ralnode.status.room import ALMOST_FULL
from ralnode.status.text import advise_unlocking, problem_remedy
from ralnode_doctor.finding import Target, bad, ok, warning

_SUBJECTS: Final = {"planners differ": "planner", ALMOST_FULL: "room", NOT_JOINED: "peers", OTHER_POOL: "peers"}
_REMEDIES: Final[dict[str, str]] = {
    Health.TOO_FEW_MACHINES: "add a machine, or ask for fewer copies: ralnode set PATH --copies N"
}
_WAIT: Final = "wait, or switch on the machines that are offline"
_LACKS_COPIES: Final = (Health.TOO_FEW_MACHINES, Health.NO_ROOM, Health.REPAIRING, Health.UNAVAILABLE)


def check(target: Target) -> Iterator[Finding]:
    """Yield a finding for each problem of each node, and one for poor health of the pool. Only a failing disk of this
    node is an error.
    """
    status = target.status
    if status is None:
        return
    for node in status.nodes:
        for problem in node.primary_problems:
            if problem.kind == CLOCK_WRONG:  # clock.py reports it
                continue
            found = f"on {node.name}, {problem.summary}" + (problem.text and f": {problem.text}")
            if missed := problem.missed_changes:
                found = f"{node.name} {missed}"
            if node.liveness is Liveness.DEAD and not node.laptop:
                yield warning(problem.kind, found, problem_remedy(status, node, problem))
            elif problem.is_transient and problem.kind != NAMES_BEHIND:
                yield ok(problem.kind, found)
            elif node.is_me and problem.kind in DISK_KINDS:
                yield bad(problem.kind, found, problem.advice)
            else:
                yield warning(problem.kind, found, problem_remedy(status, node, problem))
    yield from _check_pool(status)


def _check_pool(status: ClusterStatus) -> Iterator[Finding]:
    wait = advise_unlocking([node.name for node in status.nodes if node.is_locked]) or _WAIT
    for each in status.findings:
        if each.kind == DRAINED:
            yield ok("files", each.found)
        else:
            yield warning(_SUBJECTS.get(each.kind, "files"), each.found, each.remedy or _REMEDIES.get(each.kind, wait))
    has_finding = any(each.kind not in (DRAINED, *_SUBJECTS) for each in status.findings)
    if status.stored_health in _LACKS_COPIES and not has_finding:  # a node need not give a finding for its health
        found = status.sentence if status.health_without_problems is None else "some have too few copies"
        yield warning("files", found, "follow the advice of `ralnode status`")
