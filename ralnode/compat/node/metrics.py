"""Handles the control command `metrics`, which returns the current metrics together with those that only the first
release had. The old ones are derived from the current samples and from a count of all replicas (census.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from ralnode.api import Health, Metric
from ralnode.compat.node.census import LEVELS, Census
from ralnode.compat.node.sources import OLD_HEALTHS, Json, old_health
from ralnode.control.commands.declaration import command
from ralnode.control.protocol.parameters import Nothing
from ralnode.dag import cid
from ralnode.node.metrics.table import sample

if TYPE_CHECKING:
    from ralnode.compat.node.adapter import CompatAccess


@command("metrics", from_page=True)
async def list_metrics(node: CompatAccess, _params: Nothing) -> Json:
    """Return every sample of /metrics."""
    census = await node.compat.census.take_promptly(node)
    current = node.metrics()
    return {"metrics": [each._asdict() for each in (*current, *_old_samples(node, census, current))]}


def _old_samples(node: CompatAccess, census: Census, current: Sequence[Metric]) -> Iterator[Metric]:
    by_health = {health.value: 0.0 for health in OLD_HEALTHS}
    infos = {cid.peer_id(info.id): info for info in node.engine.nodes()}
    for each in current:
        if each.name == "ralnode_files":
            by_health[old_health(Health(each.labels["health"]))] += each.value
        elif each.name == "ralnode_missing_bytes":
            yield sample("ralnode_deficit_bytes", each.value)
        elif each.name == "ralnode_node_up" and (info := infos.get(each.labels["id"])):
            stored, _ = census.totals.get(info.id, (info.report.planned_count - info.report.missing_count, 0))
            yield sample("ralnode_node_used_bytes", info.used_bytes, **each.labels)
            yield sample("ralnode_node_wanted_blocks", info.report.planned_count, **each.labels)
            yield sample("ralnode_node_stored_blocks", stored, **each.labels)
    for health, count in by_health.items():
        yield sample("ralnode_sources", count, health=health)
    for copies, count in zip(LEVELS, census.histograms.sum(axis=0).tolist(), strict=True):
        yield sample("ralnode_blocks", count, copies=copies)
    yield sample("ralnode_unreachable_blocks", int(census.unreachable.sum()))
    yield sample("ralnode_count_age_seconds", census.age_seconds)
    yield sample("ralnode_leftover_bytes", node.compat.leftovers.size_bytes)
