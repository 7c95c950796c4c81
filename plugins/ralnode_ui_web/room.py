"""How much more can be stored, and what limits it. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from ralnode.api import ClusterStatus, NodeStatus
from ralnode.api.quantities import format_size
from ralnode_ui_web.nodecards import UP
from ralnode_ui_web.words import counted


@dataclass(frozen=True, slots=True)
class Share:
    node: str
    free: str
    start: int
    width: int
    """In thousandths of all free space."""
    shade: int


@dataclass(frozen=True, slots=True)
class Room:
    storable: str
    """Empty if there is no room."""
    copies: str
    reasons: tuple[str, ...]
    shares: tuple[Share, ...]


def room(status: ClusterStatus) -> Room:
    online = (node for node in status.nodes if node.liveness in UP and node.capacity_bytes and not node.draining)
    live = sorted(online, key=lambda node: (-node.free_bytes, node.name))
    copies = max(1, min(status.default_copies, len(live)))
    return Room(
        storable=format_size(status.storable_bytes) if status.storable_bytes else "",
        copies=counted(status.default_copies, "copy", "copies"),
        reasons=tuple(_reasons(status, live, copies)),
        shares=_shares(live),
    )


def _reasons(status: ClusterStatus, live: list[NodeStatus], copies: int) -> list[str]:
    free = sum(node.free_bytes for node in live)
    machines = counted(len(live), "machine", "machines")
    are = "is" if len(live) == 1 else "are"
    if copies < status.default_copies:
        return [f"Each copy needs its own machine, and only {machines} {are} online."]
    said = [f"{machines} {are} online, with room for {format_size(free)}."]
    if copies > 1:
        differs = any(entry.other_copies or entry.copies != status.default_copies for entry in status.entries)
        subject = "By default a file" if differs else "Each file"
        times = "twice" if copies == 2 else f"{copies} times"
        said.append(f"{subject} takes up {times} its size: it is stored on {copies} machines.")
        unpaired = live[0].free_bytes - status.storable_bytes - status.deficit_bytes
        if unpaired > 0:
            which = "the second copy" if copies == 2 else "the other copies"
            said.append(
                f"{format_size(unpaired)} on {live[0].name} can't be used: no other machine has room for {which}."
            )
    if status.deficit_bytes:
        said.append(f"Copies still to be made need {format_size(status.deficit_bytes)}.")
    said += [
        f"The disk of {node.name} has only {format_size(node.disk_free_bytes)} free, although its capacity allows another "
        f"{format_size(left)}."
        for node in live
        if (left := node.capacity_bytes - node.used_bytes) > node.free_bytes
    ]
    gone = [node for node in status.nodes if node.liveness not in UP and node.free_bytes]
    if gone:
        offline = "that is offline is" if len(gone) == 1 else "that are offline are"
        said.append(f"{counted(len(gone), 'machine', 'machines')} {offline} not counted.")
    return said


def _shares(live: list[NodeStatus]) -> tuple[Share, ...]:
    free, made, at = max(1, sum(node.free_bytes for node in live)), [], 0
    for number, node in enumerate(live):
        width = 1000 * node.free_bytes // free
        if width:
            made.append(Share(node.name, format_size(node.free_bytes), at, width, number % 4))
            at += width
    return tuple(made)
