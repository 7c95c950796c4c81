"""Decides what is wrong with the pool as a whole, and what to do about it. `HealthAssessor` puts these findings into
the status. The headline, the page and `ralnode doctor` only show them, and so cannot disagree.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from ralnode.api import Health, NodeInfo
from ralnode.api.status import PoolFinding
from ralnode.engine.health.headline import HeadlineInputs, describe_drained
from ralnode.engine.health.replica_reports import ReplicaSummary
from ralnode.status.repair_outlook import DRAINED, OFFLINE
from ralnode.util.phrases import counted, listed

_PLANNER_AT_FAULT: Final = "planner at fault"
_PLANNERS_DIFFER: Final = "planners differ"


def find_shortages(inputs: HeadlineInputs, describe_no_room: Callable[[], PoolFinding]) -> Iterator[PoolFinding]:
    """Yield a finding for unreadable files, and then one for copies without a place."""
    states = {entry.health for entry in inputs.entries}
    if Health.UNAVAILABLE in states:
        yield _unreadable(inputs)
    if Health.NO_ROOM in states:
        yield _planner_fault(inputs) or describe_no_room()


def find_absences(inputs: HeadlineInputs, health: Health, headline: Sequence[str]) -> Iterator[PoolFinding]:
    """Yield a finding for copies that lack a machine, in the statements of the `headline`, and one for drained nodes."""
    if health in (Health.TOO_FEW_MACHINES, Health.REPAIRING) or (health is Health.UNCOPIED and inputs.away):
        found, *rest = filter(None, headline)
        yield PoolFinding(OFFLINE if inputs.offline else health.value, found, " ".join(rest))
    if inputs.drained:
        yield PoolFinding(DRAINED, *describe_drained(inputs))


def _unreadable(inputs: HeadlineInputs) -> PoolFinding:
    damage, count = inputs.damage, inputs.unreadable_count
    files = counted(count, "file")
    found = f"{files} cannot be opened" if inputs.is_count_exact else f"At least {files} cannot be opened"
    remedy = "See `ralnode ls --damaged`."
    if not damage.machines:
        found += ": no known machine has the missing parts"
        remedy += " If you still have such a file, add it again."
    elif damage.is_certain:
        are = "are" if damage.needs_all and len(damage.machines) > 1 else "is"
        found += f" until {listed(damage.machines, 'and' if damage.needs_all else 'or')} {are} back online"
    else:
        if offline := [name for name in damage.machines if name not in (*damage.silent, *inputs.locked)]:
            they = "it" if len(offline) == 1 else "they"
            remedy = f"Switch on {listed(offline)}: {they} may have the missing parts. {remedy}"
        if damage.silent:
            they_do = "it does" if len(damage.silent) == 1 else "they do"
            check = f"Check the network to {listed(damage.silent)}"
            remedy = f"{check}: {they_do} not answer, and may have the missing parts. {remedy}"
    return PoolFinding(Health.UNAVAILABLE.value, f"{found}.", f"{remedy} `ralnode get FOLDER` saves what can be read.")


def _planner_fault(inputs: HeadlineInputs) -> PoolFinding | None:
    if inputs.is_crowded:
        found = "The planner puts copies of some blocks on disks of one machine."
        return PoolFinding(_PLANNER_AT_FAULT, found, "Use one that reads `PlanNode.host`.")
    if name := inputs.faulty_planner_name:
        found = f"The planner `{name}` leaves some copies without a place, although the machines have room."
        return PoolFinding(_PLANNER_AT_FAULT, found, "Choose another planner (`ralnode plan use`).")
    return None


def find_planner_differences(
    me: NodeInfo, compared: Sequence[NodeInfo], copies: ReplicaSummary
) -> Iterator[PoolFinding]:
    """Yield a finding for each way in which the planners of the `compared` nodes differ from this node's."""
    for planner in sorted({info.planner for info in compared} - {me.planner}):
        names = [info.name for info in compared if info.planner == planner]
        use = "uses" if len(names) == 1 else "use"
        found = f"{listed(names)} {use} the planner {planner} and {me.name} uses {me.planner}"
        if planner.partition("/")[0] == me.planner.partition("/")[0]:
            yield _difference(found, "Install the same version on all machines, and restart ralnode.")
        else:
            remedy = "Give all machines the same planner with `ralnode plan use NAME`."
            yield _difference(found, f"{remedy} It names each machine that lacks that planner or pins another.")
    alike = [info for info in compared if info.planner == me.planner]
    if names := [info.name for info in alike if info.id in copies.other_code]:
        found = f"The planner {me.planner} has other code on {listed(names)} than on {me.name}"
        yield _difference(found, "Install the same files of its plugin on all machines, and restart ralnode.")
    if names := [info.name for info in alike if info.id in copies.other_options]:
        found = f"The planner {me.planner} has other options on {listed(names)} than on {me.name}"
        yield _difference(found, "Give it the same options in the settings of all machines.")


def _difference(found: str, remedy: str) -> PoolFinding:
    return PoolFinding(_PLANNERS_DIFFER, f"{found}, so copies cannot be counted.", remedy)
