"""The view model of each node, for the overview's map and the node's own page: its state, backlog and details.

`pages.py` builds the cards from the cluster status. The module does no IO.
"""

from __future__ import annotations

from typing import Final

from ralnode.api import ClusterStatus, Health, Liveness, NodeStatus
from ralnode.status.machines import Machine, by_host, describe_laptop, listed, unit_of_copies
from ralnode.status.repair_outlook import DRAINED, announced_nodes
from ralnode.util.phrases import counted
from ralnode.util.quantities import format_duration, format_size
from ralnode_ui_web.text_format import percent

WELL: Final = (Health.HEALTHY, Health.FULL, Health.MOVING)
"""The health states in which every file has all its copies."""
FULL: Final = ("full", "disk full")
"""The activities that a node reports when it has no room for its share."""
_GOOD: Final = ("online", DRAINED)


class NodeCard:
    """A node's status, together with the texts and figures that its card shows."""

    def __init__(self, node: NodeStatus, machine: Machine, status: ClusterStatus) -> None:
        self.status = node
        self.is_up = node.liveness.is_live
        self.state = _state(node)
        self.tone = _tone(node)
        """The colour of the card: "good", "busy", "warn" or "down"."""
        self.blocks = _blocks(node)
        self.missing = missing(node)
        self.laptop = describe_laptop(node, status.nodes, status.unix_ms)
        """When the files of a laptop were last stored; "" for a storing node."""
        self.absence = _absence(node, status)
        self.countdown_percent = _countdown(node) if not self.is_up else None
        """The percentage of the wait that has passed before other nodes replace an offline node's replicas."""
        self.facts = _facts(node, status)
        """Pairs of label and value, such as the zone, version, address and uptime."""
        self.page_url = _page_url(node, status)
        self.machine = machine if len(machine.nodes) > 1 else None
        """The host, if the node shares it with other nodes. Their cards are adjacent."""


def cards(status: ClusterStatus) -> tuple[NodeCard, ...]:
    """Return the cards of all nodes, grouped by host. This node comes first, then those online, then the rest, each by
    name.
    """
    nodes = announced_nodes(status)
    ordered = sorted(nodes, key=lambda node: (not node.is_me, not node.liveness.is_live, node.name, node.id))
    return tuple(NodeCard(node, each, status) for each in listed(ordered) for node in each.nodes)


def online_summary(status: ClusterStatus) -> str:
    """Return a phrase that says how many storing machines are online, and how many of their disks are offline."""
    nodes = status.storing_nodes
    unit, up = unit_of_copies(nodes), sum(node.liveness is Liveness.ALIVE for node in nodes)
    if unit != "machine":
        return f"{up} of {len(nodes)} {unit}s online, on one machine"
    machines = by_host(nodes)
    online = [each for each in machines if each.online_count]
    summary = f"{len(online)} of {counted(len(machines), 'machine', 'machines')} online"
    missing_count = sum(len(each.nodes) - each.online_count for each in online)
    return f"{summary}, {counted(missing_count, 'disk', 'disks')} offline" if missing_count else summary


def _page_url(node: NodeStatus, status: ClusterStatus) -> str:
    """Return the URL of a node's page, or "" if it is not HTTP or is a loopback address on another machine."""
    if not node.page_url.startswith(("http://", "https://")):
        return ""
    is_loopback = node.page_url.partition("//")[2].startswith(("127.", "localhost", "[::1]"))
    here = next((each.address for each in status.nodes if each.is_me), "")
    is_elsewhere = node.address.rpartition(":")[0] != here.rpartition(":")[0]
    return "" if is_loopback and is_elsewhere else node.page_url


def _blocks(node: NodeStatus) -> str:
    """Compare a node's stored blocks with its share of the plan, as it last reported. Return "" if it has no share."""
    stored_count = max(0, node.planned_count - node.missing_count)
    planned = counted(node.planned_count, "planned block", "planned blocks")
    return f"{stored_count:,} of {planned} stored" if node.planned_count else ""


def missing(node: NodeStatus) -> str:
    """Return a phrase for the amount that a node has yet to copy, or "" if it lacks nothing."""
    if not node.missing_bytes:
        return ""
    size = format_size(node.missing_bytes)
    return f"no room for {size}" if node.activity in FULL else f"{size} to copy"


def _state(node: NodeStatus) -> str:
    if node.is_away:
        return "away"
    if node.liveness is Liveness.ALIVE:
        return node.activity or "online"
    return {Liveness.SUSPECT: "not answering", Liveness.DEAD: node.absence, Liveness.LEFT: "left"}[node.liveness]


def _tone(node: NodeStatus) -> str:
    if node.is_away:
        return "warn" if node.problems else "good"
    if not node.liveness.is_live:
        return "down"
    if node.liveness is Liveness.SUSPECT or node.read_only_reason or node.activity in FULL:
        return "warn"
    return "good" if node.activity in _GOOD else "busy"


def _absence(node: NodeStatus, status: ClusterStatus) -> str:
    if node.liveness.is_live or node.laptop:
        return ""
    if node.liveness is Liveness.LEFT:
        return "left the pool"
    ago = (
        f"{node.absence} for {format_duration(node.last_seen_seconds)}"
        if node.last_seen_seconds >= 1
        else "not seen since this machine started"
    )
    if node.away_until_ms > status.unix_ms:
        ago += f", due back in {format_duration((node.away_until_ms - status.unix_ms) / 1000)}"
    if node.repair_in_seconds is None:
        return f"{ago}; all files have enough copies without it" if status.stored_health in WELL else ago
    if node.repair_in_seconds > 0:
        return f"{ago}; other machines start replacing its copies in {format_duration(node.repair_in_seconds)}"
    return f"{ago}; other machines are replacing its copies"


def _countdown(node: NodeStatus) -> int | None:
    if node.repair_in_seconds is None:
        return None
    return percent(node.last_seen_seconds, node.last_seen_seconds + node.repair_in_seconds)


def _facts(node: NodeStatus, status: ClusterStatus) -> tuple[tuple[str, str], ...]:
    """Return the details that have a value. The planner is included only if it differs from this node's."""
    up_seconds = (status.unix_ms - node.started_unix_ms) / 1000 if node.started_unix_ms else 0
    is_up = node.liveness.is_live
    other_bytes = node.disk_total_bytes - node.disk_free_bytes - node.used_bytes
    found = (
        (
            "room for new files" if node.laptop else "shares",
            format_size(node.capacity_bytes) if node.capacity_bytes else "",
        ),
        ("copies", "none: it is a laptop" if node.laptop else format_size(node.copy_bytes)),
        ("its files", describe_laptop(node, status.nodes, status.unix_ms)),
        ("free", "" if node.laptop else format_size(node.free_bytes)),
        ("cache", format_size(node.cache_bytes) if node.cache_bytes else ""),
        ("on disk, with index and reserve", format_size(node.used_bytes) if node.used_bytes else ""),
        ("other data on its disk", format_size(other_bytes) if node.disk_total_bytes and other_bytes > 0 else ""),
        ("encrypted", "yes, which protects the disk but not a stolen machine" if node.is_encrypted else ""),
        ("zone", node.zone),
        ("version", node.version),
        ("planner", node.planner if node.planner != status.planner else ""),
        ("address", node.address),
        ("up for", format_duration(up_seconds) if is_up and up_seconds > 0 else ""),
        ("last check", _checked(status) if node.is_me else ""),
    )
    return tuple((label, value) for label, value in found if value)


def _checked(status: ClusterStatus) -> str:
    """Describe the progress of the running scrub, or how long ago the last scrub ended."""
    check = status.check
    if check.state in ("running", "paused"):
        pause = " (paused)" if check.state == "paused" else ""
        return f"{percent(check.checked_count, check.total_count)} % of its blocks{pause}"
    return f"{format_duration((status.unix_ms - check.ended_unix_ms) / 1000)} ago" if check.ended_unix_ms else ""
