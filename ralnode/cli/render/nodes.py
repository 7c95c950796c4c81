"""Renders the table of nodes for `ralnode nodes` and `ralnode status`, with a bar for the space that each node uses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rich.table import Table
from rich.text import Text

from ralnode.api import Liveness, NodeStatus
from ralnode.cli.render.health import LIVENESS
from ralnode.cli.table import grid
from ralnode.cli.text import clean
from ralnode.status.machines import Machine, describe_laptop, listed, traffic_of
from ralnode.util.quantities import format_duration, format_size
from ralnode.util.wall_clock import wall_ms

BAR_CELLS: Final = 20
_EIGHTHS: Final = " ▏▎▍▌▋▊▉█"


def table(nodes: Sequence[NodeStatus], *, in_full: bool = False) -> Table:
    """Render one row per node, below a heading if its machine has several nodes. Offline nodes are grey, and show the
    time until their copies are replaced. The used space is the size of the copies, as on the page.

    The table fits 80 columns and omits empty columns. With `in_full` it has all columns, including address, zone and
    version.
    """
    figures = {
        "ON DISK": [format_size(node.used_bytes) if node.used_bytes and in_full else "" for node in nodes],
        "TO GET": [format_size(node.missing_bytes) if node.missing_bytes else "" for node in nodes],
        "IN": [rate(traffic_of(node)[0]) for node in nodes],
        "OUT": [rate(traffic_of(node)[1]) for node in nodes],
    }
    where = {
        "ADDRESS": [node.address for node in nodes],
        "ZONE": [node.zone for node in nodes],
        "VERSION": [node.version for node in nodes],
    }
    columns = {**figures, **where} if in_full else {name: cells for name, cells in figures.items() if any(cells)}
    rows = grid("MACHINE", "STATE", "USED OF CAPACITY", *columns, right=figures)
    if any(rate(max(traffic_of(node))) for node in nodes if not node.is_me):
        rows.caption, rows.caption_justify = "Another machine's IN and OUT are its traffic with this one.", "left"
    cells_of = {id(node): cells for node, *cells in zip(nodes, *columns.values(), strict=True)}
    for machine in listed(nodes):
        branches = [""]
        if len(machine.nodes) > 1:
            _add_heading(rows, machine)
            branches = ["├ "] * (len(machine.nodes) - 1) + ["└ "]
        for branch, node in zip(branches, machine.nodes, strict=True):
            style = "" if node.liveness.is_live else "dim"
            name = branch + clean(node.name) + (" *" if node.is_me else "")
            used = usage(node.copy_bytes, node.capacity_bytes)
            if node.laptop:
                used = f"laptop, {describe_laptop(node, nodes, wall_ms())}"
            rows.add_row(name, state(node), used, *map(clean, cells_of[id(node)]), style=style)
    return rows


def _add_heading(rows: Table, machine: Machine) -> None:
    used = usage(sum(node.copy_bytes for node in machine.nodes), sum(node.capacity_bytes for node in machine.nodes))
    is_partly_up = 0 < machine.online_count < len(machine.nodes)
    summary = Text(machine.summary, style="yellow" if is_partly_up else "")
    rows.add_row(clean(machine.name), summary, used, style="" if machine.online_count else "dim")


def usage(used_bytes: int, capacity_bytes: int) -> str:
    """Draw a bar of the used space with its figures. Return an empty string if the capacity is not known."""
    if not capacity_bytes:
        return ""
    return f"{bar(used_bytes, capacity_bytes, 10)} {format_size(used_bytes)} of {format_size(capacity_bytes)}"


def state(node: NodeStatus) -> Text:
    """Render a live node's activity, or how long a node has been gone and when its copies will be replaced."""
    if node.liveness is Liveness.ALIVE:
        return Text(clean(node.activity) or "online", style=LIVENESS[node.liveness])
    if node.is_away:
        return Text("away")
    if node.liveness is Liveness.LEFT:
        return Text("left", style=LIVENESS[node.liveness])
    text = "not answering" if node.liveness is Liveness.SUSPECT else node.absence
    if node.last_seen_seconds >= 1:  # 0 if it has not been seen since this node started
        text += f" for {format_duration(node.last_seen_seconds)}"
    if node.repair_in_seconds:  # 0 once the copying has begun
        text += f"; re-copying starts in {format_duration(node.repair_in_seconds)}"
    return Text(text, style=LIVENESS[node.liveness])


def bar(part: float, whole: float, cells: int = BAR_CELLS) -> str:
    """Draw `part` of `whole` as a bar that is `cells` wide, to an eighth of a cell."""
    filled = 0 if whole <= 0 else round(min(1.0, max(0.0, part / whole)) * cells * 8)
    full, eighth = divmod(filled, 8)
    return ("█" * full + (_EIGHTHS[eighth] if eighth else "")).ljust(cells, "·")


def rate(bytes_per_second: float) -> str:
    """Format a transfer rate. Rates below 1 kB/s are idle traffic and give an empty string."""
    return f"{format_size(bytes_per_second)}/s" if bytes_per_second >= 1000 else ""
