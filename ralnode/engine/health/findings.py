"""Decides what is wrong with the pool as a whole, and what to do about it. `HealthAssessor` puts these findings into
the status. The headline, the page and `ralnode doctor` only show them, and so cannot disagree.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from ralnode.api import Health, NodeInfo, NodeStatus
from ralnode.api.problems import DISK_KINDS
from ralnode.api.quantities import format_size
from ralnode.api.status import PoolFinding
from ralnode.engine.cluster.membership import LIVE
from ralnode.engine.health.headline import HeadlineInputs, listed
from ralnode.engine.health.replica_reports import ReplicaSummary

_PLANNER_AT_FAULT: Final = "planner at fault"
_PLANNERS_DIFFER: Final = "planners differ"
_CAPACITY_FACTOR: Final = 1.05
"""An advised capacity has this margin, because a node's space offer leaves out its index and ignores a small rise."""


def find_shortages(inputs: HeadlineInputs, nodes: Sequence[NodeStatus]) -> Iterator[PoolFinding]:
    """Yield a finding for unreadable files, and then one for copies without a place."""
    states = {entry.health for entry in inputs.entries}
    if Health.UNAVAILABLE in states:
        yield _unreadable(inputs)
    if Health.NO_ROOM in states:
        yield _planner_fault(inputs) or _no_room(inputs, nodes)


def _unreadable(inputs: HeadlineInputs) -> PoolFinding:
    damage, count = inputs.damage, inputs.unreadable_count
    files = "1 file" if count == 1 else f"{count:,} files"
    found = f"{files} cannot be opened" if inputs.is_count_exact else f"At least {files} cannot be opened"
    remedy = "See `ralnode ls --damaged`."
    if not damage.machines:
        found += ": no known machine has the missing parts"
        remedy += " If you still have such a file, add it again."
    elif damage.is_certain:
        are = "are" if damage.needs_all and len(damage.machines) > 1 else "is"
        found += f" until {listed(damage.machines, 'and' if damage.needs_all else 'or')} {are} back online"
    else:
        they = "it" if len(damage.machines) == 1 else "they"
        remedy = f"Switch on {listed(damage.machines, 'and')}: {they} may have the missing parts. {remedy}"
    return PoolFinding(Health.UNAVAILABLE.value, f"{found}.", f"{remedy} `ralnode get FOLDER` saves what can be read.")


def _planner_fault(inputs: HeadlineInputs) -> PoolFinding | None:
    if inputs.is_crowded:
        found = "The planner puts copies of some blocks on disks of one machine."
        return PoolFinding(_PLANNER_AT_FAULT, found, "Use one that reads `PlanNode.host`.")
    if name := inputs.faulty_planner_name:
        found = f"The planner `{name}` leaves some copies without a place, although the machines have room."
        return PoolFinding(_PLANNER_AT_FAULT, found, "Choose another planner (`ralnode plan use`).")
    return None


def _no_room(inputs: HeadlineInputs, nodes: Sequence[NodeStatus]) -> PoolFinding:
    found = f"There is no room for {format_size(inputs.unplaced_bytes)} of further copies"
    if len(inputs.full_disks) == 1:
        found += f": {inputs.full_disks[0]}'s disk is full of other data"
        remedy = "Make room there, or add a machine."
    elif inputs.full_disks:
        disks = listed(inputs.full_disks, "and")
        remedy = f"The disks of {disks} are full of other data. Make room there, or add a machine."
    else:
        first_step = f"Switch on {listed(inputs.offline, 'or')}, add" if inputs.offline else "Add"
        remedy = f"{first_step} a machine or a disk, raise a capacity (`ralnode capacity`) or delete files for good (`ralnode rm --now`)."
    node = _node_with_room(inputs, nodes)
    if node is None:
        return PoolFinding(Health.NO_ROOM.value, f"{found}.", remedy)
    wanted_bytes = round((node.capacity_bytes + inputs.unplaced_bytes) * _CAPACITY_FACTOR)
    advised = format_size(min(wanted_bytes, node.capacity_bytes + _spare_bytes(node)))
    remedy += f" The disk of {node.name} has room: raise its capacity to at least {advised}."
    return PoolFinding(Health.NO_ROOM.value, f"{found}.", remedy, node.id)


def _node_with_room(inputs: HeadlineInputs, nodes: Sequence[NodeStatus]) -> NodeStatus | None:
    """Return the node whose disk is best able to take the copies without a place, if its capacity were raised.

    More capacity helps only on a node that does not hold everything yet, because two replicas on one node count as one.
    """
    kept_bytes = sum(entry.size_bytes for entry in inputs.entries)
    storing = [node for node in nodes if node.liveness in LIVE and not node.laptop and not node.draining]
    roomy = [node for node in storing if _spare_bytes(node) >= max(1, inputs.unplaced_bytes)]
    useful = [node for node in roomy if node.copy_bytes + inputs.unplaced_bytes <= kept_bytes]
    return max(useful, key=_spare_bytes, default=None)


def _spare_bytes(node: NodeStatus) -> int:
    """Return the free space on a node's disk beyond what its capacity already claims. A failing disk has none."""
    if any(problem.kind in DISK_KINDS for problem in node.problems):
        return 0
    return node.disk_free_bytes - max(0, node.capacity_bytes - node.used_bytes)


def find_planner_differences(
    me: NodeInfo, compared: Sequence[NodeInfo], copies: ReplicaSummary
) -> Iterator[PoolFinding]:
    """Yield a finding for each way in which the planners of the `compared` nodes differ from this node's."""
    for planner in sorted({info.planner for info in compared} - {me.planner}):
        names = [info.name for info in compared if info.planner == planner]
        use = "uses" if len(names) == 1 else "use"
        found = f"{listed(names, 'and')} {use} the planner {planner} and {me.name} uses {me.planner}"
        if planner.partition("/")[0] == me.planner.partition("/")[0]:
            yield _difference(found, "Install the same version on all machines, and restart ralnode.")
        else:
            remedy = "Give all machines the same planner with `ralnode plan use NAME`."
            yield _difference(found, f"{remedy} It names each machine that lacks that planner or pins another.")
    alike = [info for info in compared if info.planner == me.planner]
    if names := [info.name for info in alike if info.id in copies.other_code]:
        found = f"The planner {me.planner} has other code on {listed(names, 'and')} than on {me.name}"
        yield _difference(found, "Install the same files of its plugin on all machines, and restart ralnode.")
    if names := [info.name for info in alike if info.id in copies.other_options]:
        found = f"The planner {me.planner} has other options on {listed(names, 'and')} than on {me.name}"
        yield _difference(found, "Give it the same options in the settings of all machines.")


def _difference(found: str, remedy: str) -> PoolFinding:
    return PoolFinding(_PLANNERS_DIFFER, f"{found}, so copies cannot be counted.", remedy)
