"""The view model that the templates render for a `ClusterStatus`, and the Jinja environment that loads the templates.

`make_page` combines the panels from `nodecards.py`, `copies.py`, `room.py` and `repairs.py` with the headline.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from jinja2 import Environment, FileSystemLoader, StrictUndefined

from ralnode.api import READERS_SENTENCES, Activity, ClusterStatus, Health, NodeStatus, PlanChange
from ralnode.api.policy_text import format_change, format_keep, format_quota_use
from ralnode.api.quantities import format_size
from ralnode_ui_web.copies import Copies, copies
from ralnode_ui_web.filelist import State, short
from ralnode_ui_web.history import History
from ralnode_ui_web.nodecards import NodeCard, cards, online_summary
from ralnode_ui_web.repairs import Repair, repairs
from ralnode_ui_web.room import Room, room
from ralnode_ui_web.words import address, clock, counted, day, iso, marked, quoted, version

_ICONS: Final = {
    Health.MOVING: "repairing",
    Health.UNCOPIED: "repairing",
    Health.CHECKING: "repairing",
    Health.TOO_FEW_MACHINES: "at-risk",
    Health.NO_ROOM: "full",
}


@dataclass(frozen=True, slots=True)
class Truth:
    """The headline at the top of each tab: the pool's health in one sentence."""

    sentence: str
    spoken: str
    """The sentence without changing figures, for screen readers."""
    health: str
    css: str
    icon: str
    summary: str
    """The number of machines and files, for the line below."""


@dataclass(frozen=True, slots=True)
class Page:
    """Everything that the templates show about the pool's status."""

    status: ClusterStatus
    me: NodeStatus | None
    truth: Truth
    nodes: tuple[NodeCard, ...]
    copies: Copies
    short: tuple[State, ...]
    """The top-level files and folders that need attention."""
    room: Room
    repairs: tuple[Repair, ...]
    readers: str
    """Who may read files without a password, as a sentence."""


def make_page(status: ClusterStatus, history: History) -> Page:
    return Page(
        status=status,
        me=next((node for node in status.nodes if node.is_me), None),
        truth=truth(status),
        nodes=cards(status),
        copies=copies(status, history),
        short=short(status),
        room=room(status),
        repairs=repairs(status),
        readers=READERS_SENTENCES[status.readers],
    )


def make_templates() -> Environment:
    """Return the Jinja environment, with autoescaping and the filters for numbers, times and URLs."""
    made = Environment(
        loader=FileSystemLoader(Path(__file__).parent / "templates"), autoescape=True, undefined=StrictUndefined,
        trim_blocks=True,
    )  # fmt: skip
    made.filters.update(
        size=format_size, counted=counted, clock=clock, day=day, iso=iso, moved=moved, marked=marked, quoted=quoted
    )
    made.filters.update(keep=format_keep, quota_use=format_quota_use, change=format_change)
    made.globals.update(address=address, version=version)
    return made


def moved(change: PlanChange) -> str:
    """Return a phrase for the amount that a change of plan makes this node copy."""
    if not change.missing_bytes:
        return "nothing to copy to this machine"
    return f"{format_size(change.missing_bytes)} to copy to this machine"


def truth(status: ClusterStatus) -> Truth:
    """Build the headline from the status."""
    files = sum(entry.file_count for entry in status.entries)
    css = status.health.value.replace(" ", "-")
    nodes = online_summary(status)
    return Truth(
        sentence=status.sentence,
        spoken=status.sentence.partition(":")[0].replace("`", ""),
        health=status.health.value,
        css=css,
        icon=_ICONS.get(status.health, css),
        summary=" · ".join([nodes, counted(files, "file", "files"), *map(_progress, status.activities)]),
    )


def _progress(activity: Activity) -> str:
    return f"{activity.text}: {activity.done_count:,} of {activity.total_count:,}"
