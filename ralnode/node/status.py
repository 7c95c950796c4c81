"""Builds a node's status and metrics from its parts.

The engine knows the state of the pool. This module adds what only the running node knows, such as transfer rates,
failed plugins and open gateways. `Node.status` and `Node.metrics` call it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ralnode.api import ClusterStatus, GaugingGossip, Health, Metric
from ralnode.api.status import NodeWarning
from ralnode.core.clock import clock
from ralnode.node.metrics import cluster, process
from ralnode.node.metrics.table import sample
from ralnode.status.text import with_remarks

if TYPE_CHECKING:
    from ralnode.node.node import Node


def build_status(node: Node) -> ClusterStatus:
    """Return the engine's status of the pool, completed with the state of this node's other parts."""
    rates, limit = node.rates.per_node, node.bandwidth
    if limit:
        rates = {**rates, node.identity.id: limit.steady(rates[node.identity.id])}
    status = node.engine.status(clock(), rates, node.problems.current())
    texts = [each.warning() for each in (node.services, node.plugins, node.extensions)]
    me = next(each for each in status.nodes if each.is_me)
    warning = "; ".join(filter(None, (me.warning, *texts, me.problem_warning)))
    warnings = (*(me.warnings or ()), *(NodeWarning(text) for text in texts if text))
    nodes = (replace(n, problems=tuple(p.with_words() for p in n.problems)) if n.problems else n for n in status.nodes)
    is_healthy = status.stored_health in (Health.HEALTHY, Health.FULL)
    advice = "" if is_healthy else node.upgrade_advice(node.engine.ever_met())
    status = replace(
        with_remarks(status, [limit.status_text if limit else "", advice, *node.missing_folders.remarks]),
        nodes=tuple(replace(n, warning=warning, warnings=warnings) if n.is_me else n for n in nodes),
        gateways=node.open_gateways(),
        check=node.verify_job.state.status,
        readers=node.readers(),
        upload_bytes=node.writes.unfinished_bytes(),
    )
    status = node.first_contact.amend_status(status)
    for extension in node.extensions:
        status = extension.amend_status(status)
    return status


def collect_metrics(node: Node) -> Sequence[Metric]:
    """Return the current samples for /metrics. metrics/table.py declares the metrics of ralnode itself."""
    status, udp = node.status(), node.udp
    gauges = node.gossip.gauges() if isinstance(node.gossip, GaugingGossip) else {}
    return [
        *cluster.from_status(status),
        *cluster.from_nodes(status.nodes),
        *cluster.from_usage(node.storage.usage()),
        *cluster.from_verify(node.verify_job.state),
        *cluster.from_services(node.services.states),
        *cluster.from_gossip(node.gossip.counters(), gauges),
        *cluster.from_traffic(node.transport.traffic()),
        *node.meters.samples(),
        sample("ralnode_datagrams_total", udp.received_count, direction="received"),
        sample("ralnode_datagrams_total", udp.sent_count, direction="sent"),
        sample("ralnode_datagrams_dropped_total", udp.oversize_count, reason="too large"),
        sample("ralnode_datagrams_dropped_total", udp.send_error_count, reason="not sent"),
        sample("ralnode_datagrams_dropped_total", node.inbox.dropped_count, reason="core busy"),
        *(sample("ralnode_peer_faults_total", count, kind=kind) for kind, count in node.fault_boundary.counts.items()),
        sample("ralnode_copied_disk_timestamp_seconds", node.engine.me.copied_unix_ms / 1000),
        sample("ralnode_clock_wrong", float(bool(node.engine.clock_fault(clock())))),
        sample("ralnode_loop_turns_total", node.core_loop.turn_count),
        sample("ralnode_loop_lag_seconds_max", node.rates.loop_lag_seconds_max),
        sample("ralnode_events_waiting", len(node.inbox)),
        *process.samples(),
        cluster.build_info(status.version, status.planner, node.chosen.one("storage").provider.name),
        *(each for extension in node.extensions for each in extension.metrics()),
        *node.services.metrics(),
    ]
