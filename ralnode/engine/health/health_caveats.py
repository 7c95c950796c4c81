"""`find_caveat` detects cases in which the nodes' reports cannot prove that all replicas exist: different planners,
nodes of an old release, or plans that keep differing. `HealthAssessor` then shows the health as "checking", with the
caveat as the headline.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ralnode.api import Health, NodeInfo
from ralnode.engine.cluster.hosts import Machines
from ralnode.engine.health.headline import listed
from ralnode.engine.health.replica_reports import ReplicaSummary

DISAGREEING_SECONDS: Final = 10.0
"""The time for which plans may differ without a caveat. They differ for a second or two after every change."""
_GREEN: Final = (Health.HEALTHY, Health.FULL, Health.MOVING)


def find_caveat(
    health: Health, me: NodeInfo, planned: Sequence[NodeInfo], copies: ReplicaSummary, disagreeing_seconds: float
) -> str:
    """Return a sentence that says why `health` cannot be trusted, or "". `planned` are the live nodes of the plan."""
    if health not in (*_GREEN, Health.UNCOPIED, Health.CHECKING):
        return ""
    if others := [info for info in planned if info.planner != me.planner]:
        return (
            f"{others[0].name} uses the planner {others[0].planner} and {me.name} uses {me.planner}, so copies cannot be "
            "counted. Give all machines the same planner."
        )
    old = listed([info.name for info in planned if not info.host] or ["every machine"], "and")
    if health is Health.CHECKING and not copies.is_counted:
        return f"Copies cannot be counted with this planner until you upgrade ralnode on {old}."
    if health not in _GREEN:
        return ""
    if (shared := Machines(planned).shared) and not all(info.host for info in planned):
        host = next(iter(shared.values()))
        disks = listed([info.name for info in planned if info.host == host], "and")
        return f"{disks} are one machine, and may have all copies of some files until you upgrade ralnode on {old}."
    differing = [info.name for info in planned if info.id in copies.disagreeing and info.id != me.id]
    if differing and disagreeing_seconds >= DISAGREEING_SECONDS:
        return f"Waiting to agree with {listed(differing, 'and')} on which files and machines there are."
    return ""
