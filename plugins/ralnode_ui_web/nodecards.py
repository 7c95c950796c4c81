"""A machine as the page shows it: what it stores, its state, when it was last seen, what flows. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ralnode.api import ClusterStatus, Health, Liveness, NodeStatus
from ralnode.api.machines import Machine, by_host, listed, unit_of_copies
from ralnode.api.quantities import format_duration, format_size
from ralnode_ui_web.words import counted, percent

UP: Final = (Liveness.ALIVE, Liveness.SUSPECT)
WELL: Final = (Health.HEALTHY, Health.FULL, Health.MOVING)
FULL: Final = ("full", "disk full")
"""What a machine says that has no room for what it should store."""
DRAINED: Final = "drained"
_GOOD: Final = ("online", DRAINED)
SCALE: Final = 1000
"""Width of a bar, in its own units."""


@dataclass(frozen=True, slots=True)
class Bar:
    """Copies and free space from the left, in thousandths of the largest share of all machines. Cache counts as free: it goes when room is needed."""

    copies: int
    free: int


@dataclass(frozen=True, slots=True)
class NodeCard:
    """`status`, with computed values and texts."""

    status: NodeStatus
    is_up: bool
    state: str
    tone: str
    """good, busy, warn or down: a colour."""
    bar: Bar
    missing: str
    absence: str
    countdown_percent: int | None
    """How much of the time until other machines replace its copies has passed, if it is offline."""
    facts: tuple[tuple[str, str], ...]
    """Zone, version, address, uptime …: (label, value)."""
    page_url: str
    machine: Machine | None = None
    """The machine that it shares with other nodes; their cards follow each other."""


def cards(status: ClusterStatus) -> tuple[NodeCard, ...]:
    """This machine first, then those online, then the others; each by name."""
    ordered = sorted(status.nodes, key=lambda node: (not node.is_me, node.liveness not in UP, node.name, node.id))
    largest_bytes = max((node.capacity_bytes for node in ordered), default=0) or 1
    return tuple(_card(node, each, status, largest_bytes) for each in listed(ordered) for node in each.nodes)


def online_summary(status: ClusterStatus) -> str:
    """Say how many machines are online, and how many of their disks where one is not."""
    unit, up = unit_of_copies(status.nodes), sum(node.liveness is Liveness.ALIVE for node in status.nodes)
    if unit != "machine":
        return f"{up} of {len(status.nodes)} {unit}s online, on one machine"
    machines = by_host(status.nodes)
    online = [each for each in machines if each.online_count]
    said = f"{len(online)} of {counted(len(machines), 'machine', 'machines')} online"
    missing_count = sum(len(each.nodes) - each.online_count for each in online)
    return f"{said}, {counted(missing_count, 'disk', 'disks')} offline" if missing_count else said


def _card(node: NodeStatus, machine: Machine, status: ClusterStatus, largest_bytes: int) -> NodeCard:
    is_up = node.liveness in UP
    return NodeCard(
        status=node,
        is_up=is_up,
        state=_state(node),
        tone=_tone(node),
        bar=_bar(node, largest_bytes),
        missing=missing(node),
        absence=_absence(node, status),
        countdown_percent=_countdown(node) if not is_up else None,
        facts=_facts(node, status),
        page_url=_page_url(node, status),
        machine=machine if len(machine.nodes) > 1 else None,
    )


def _page_url(node: NodeStatus, status: ClusterStatus) -> str:
    """Empty if it is not a web address, or is the loopback address of another machine."""
    if not node.page_url.startswith(("http://", "https://")):
        return ""
    is_loopback = node.page_url.partition("//")[2].startswith(("127.", "localhost", "[::1]"))
    here = next((each.address for each in status.nodes if each.is_me), "")
    is_elsewhere = node.address.rpartition(":")[0] != here.rpartition(":")[0]
    return "" if is_loopback and is_elsewhere else node.page_url


def _bar(node: NodeStatus, largest_bytes: int) -> Bar:
    """Never nothing of something: four thousandths can be seen."""
    return Bar(*(max(4, SCALE * part // largest_bytes) if part else 0 for part in (node.copy_bytes, node.free_bytes)))


def missing(node: NodeStatus) -> str:
    """What it has yet to copy."""
    if not node.missing_bytes:
        return ""
    size = format_size(node.missing_bytes)
    return f"no room for {size}" if node.activity in FULL else f"{size} to copy"


def _state(node: NodeStatus) -> str:
    if node.liveness is Liveness.ALIVE:
        return node.activity or "online"
    return {Liveness.SUSPECT: "not answering", Liveness.DEAD: "offline", Liveness.LEFT: "left"}[node.liveness]


def _tone(node: NodeStatus) -> str:
    if node.liveness not in UP:
        return "down"
    if node.liveness is Liveness.SUSPECT or node.read_only_reason or node.activity in FULL:
        return "warn"
    return "good" if node.activity in _GOOD else "busy"


def _absence(node: NodeStatus, status: ClusterStatus) -> str:
    if node.liveness in UP:
        return ""
    if node.liveness is Liveness.LEFT:
        return "left the pool"
    ago = (
        f"offline for {format_duration(node.last_seen_seconds)}"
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
    """Includes the planner only if it differs from this machine's."""
    up_seconds = (status.unix_ms - node.started_unix_ms) / 1000 if node.started_unix_ms else 0
    is_up = node.liveness in UP
    other_bytes = node.disk_total_bytes - node.disk_free_bytes - node.used_bytes
    found = (
        ("shares", format_size(node.capacity_bytes) if node.capacity_bytes else ""),
        ("copies", format_size(node.copy_bytes)),
        ("cache", format_size(node.cache_bytes) if node.cache_bytes else ""),
        ("other data on its disk", format_size(other_bytes) if node.disk_total_bytes and other_bytes > 0 else ""),
        ("zone", node.zone),
        ("version", node.version),
        ("planner", node.planner if node.planner != status.planner else ""),
        ("address", node.address),
        ("up for", format_duration(up_seconds) if is_up and up_seconds > 0 else ""),
        ("last check", _checked(status) if node.is_me else ""),
    )
    return tuple((label, value) for label, value in found if value)


def _checked(status: ClusterStatus) -> str:
    """The progress of the check of all blocks, or when the last one ended."""
    check = status.check
    if check.state in ("running", "paused"):
        pause = " (paused)" if check.state == "paused" else ""
        return f"{percent(check.checked_count, check.total_count)} % of its blocks{pause}"
    return f"{format_duration((status.unix_ms - check.ended_unix_ms) / 1000)} ago" if check.ended_unix_ms else ""
