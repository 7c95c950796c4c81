"""The doctor's check of the pool's status. It turns the problems that nodes report, and missing replicas, into findings
with remedies.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ralnode.api import ClusterStatus, Health, Liveness
from ralnode.api.checks import Finding
from ralnode.api.problems import CLOCK_WRONG, DISK_KINDS, NAMES_BEHIND
from ralnode_doctor.finding import Target, bad, ok, warning

_REMEDIES: Final = {
    Health.TOO_FEW_MACHINES: "switch on or add a machine, or ask for fewer copies: ralnode set PATH --copies N",
    Health.NO_ROOM: "add a machine or a disk, raise `ralnode capacity`, or remove files",
    Health.REPAIRING: "wait, or switch on the machines that are offline",
    Health.UNAVAILABLE: "switch on the machines that are offline; `ralnode get FOLDER` saves what can be read",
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
            if node.liveness is Liveness.DEAD and not node.laptop:
                yield warning(
                    problem.kind, found, f"switch on {node.name}, or `ralnode forget` it if it is gone for good"
                )
            elif problem.is_transient and problem.kind != NAMES_BEHIND:
                yield ok(problem.kind, found)
            elif node.is_me and problem.kind in DISK_KINDS:
                yield bad(problem.kind, found, problem.advice)
            else:
                yield warning(problem.kind, found, problem.advice)
    if target.status:
        yield from _check_planners(target.status)
        yield from _check_files(target.status)


def _check_files(status: ClusterStatus) -> Iterator[Finding]:
    """Warn of missing copies. The headline describes them, unless it would repeat the nodes' problems."""
    health = status.stored_health
    if health not in _REMEDIES:
        return
    fault = "some cannot be read" if health is Health.UNAVAILABLE else "some have too few copies"
    is_problem_reported = status.health_without_problems is not None
    found = f"{fault}; see `ralnode status`" if is_problem_reported else status.sentence
    blames_planner = health is Health.NO_ROOM and status.is_planner_at_fault
    remedy = "choose another planner: ralnode plan use NAME" if blames_planner else _REMEDIES[health]
    yield warning("files", found, remedy)


def _check_planners(status: ClusterStatus) -> Iterator[Finding]:
    """Warn if this node and the storing nodes that are online do not all use the same planner."""
    users: dict[str, list[str]] = {}
    for node in status.nodes:
        if node.planner and node.liveness is Liveness.ALIVE and (node.is_me or not node.laptop):
            users.setdefault(node.planner, []).append(node.name)
    if len(users) > 1 and status.stored_health is not Health.MOVING:  # they differ briefly during a changeover
        found = "; ".join(f"{planner} on {', '.join(names)}" for planner, names in sorted(users.items()))
        remedy = "run `ralnode plan use NAME`, which names each machine that lacks it or pins another in [use] planner"
        yield warning("planner", f"copies cannot be counted, because the planners differ: {found}", remedy)
