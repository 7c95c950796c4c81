"""The view model that the templates render for a `ClusterStatus`, and the filters that they use.

`Page` combines the panels from `nodecards.py`, `poolmap.py`, `protections.py`, `copies.py`, `room.py` and `repairs.py` with the headline.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Any, Final

from ralnode.api import READERS_SENTENCES, Activity, ClusterStatus, Health, Liveness, PlanChange
from ralnode.status.repair_outlook import announced_health, why_not_replaced
from ralnode.status.text import causes, full_text, without_findings
from ralnode.text.policy_text import format_change, format_keep, format_quota_use
from ralnode.util.phrases import counted, listed
from ralnode.util.quantities import format_duration, format_size
from ralnode.util.wall_clock import format_instant
from ralnode_ui_web.copies import Copies
from ralnode_ui_web.filelist import short, state
from ralnode_ui_web.help_topics import help_link, subject_of
from ralnode_ui_web.history import RecentSamples
from ralnode_ui_web.machine_controls import MachineFacts, machine_facts
from ralnode_ui_web.media import icon_of
from ralnode_ui_web.nodecards import cards, online_summary
from ralnode_ui_web.poolmap import PoolMap, grid_cells
from ralnode_ui_web.protections import Protection, protections
from ralnode_ui_web.repairs import repairs
from ralnode_ui_web.room import room
from ralnode_ui_web.static_files import static_url
from ralnode_ui_web.survey import LATEST_FILES, PLANNERS, SPACE, Survey
from ralnode_ui_web.templating import Templates
from ralnode_ui_web.text_format import address, as_typed, marked, quoted, version
from ralnode_ui_web.zones import clock, day, iso, offset_minutes, rezoned, zone_name

_ICONS: Final = {
    Health.MOVING: "repairing",
    Health.UNCOPIED: "repairing",
    Health.CHECKING: "repairing",
    Health.TOO_FEW_MACHINES: "at-risk",
    Health.NO_ROOM: "full",
}


class Headline:
    """The headline at the top of each tab: the pool's health in one sentence."""

    def __init__(self, status: ClusterStatus) -> None:
        files = sum(entry.file_count for entry in status.entries)
        health = announced_health(status, status.health)
        css = health.value.replace(" ", "-")
        nodes = online_summary(status)
        self.sentence = status.sentence
        self.full_text = full_text(status)
        self.details = " ".join([status.details, *causes(status)]).strip()
        self.unlisted_details = without_findings(status, status.details)
        """The details for the overview, which lists causes and findings under "Needs attention"."""
        self.spoken = rezoned(status.sentence).partition(": ")[0].replace("`", "")
        """The sentence without changing figures, for screen readers."""
        self.health = health.value
        self.help_subject = subject_of(status)
        self.css = css
        self.icon = _ICONS.get(health, css)
        self.free_room = _free_room(status)
        figures = [nodes, counted(files, "file", "files"), self.free_room, *map(_progress, status.activities)]
        self.summary = " · ".join(filter(None, figures))
        """The number of machines and files, and the free room, for the line below."""


def _free_room(status: ClusterStatus) -> str:
    """State the free room, or return "" while too few machines are online to have a figure."""
    if status.storable_bytes:
        return f"{format_size(status.storable_bytes)} free"
    is_any_offline = any(node.liveness is Liveness.DEAD for node in status.storing_nodes)
    is_full = status.stored_health in (Health.FULL, Health.NO_ROOM)
    return "0 B free" if is_full or not (is_any_offline or status.is_away) else ""


class Page:
    """Everything that the templates show about the pool's status."""

    def __init__(self, status: ClusterStatus, history: RecentSamples, survey: Survey) -> None:
        self._survey = survey
        self.status = status
        self.me = next((node for node in status.nodes if node.is_me), None)
        self.headline = Headline(status)
        self.nodes = cards(status)
        self.copies = Copies(status, history)
        self.short = short(status)
        """The top-level files and folders that need attention."""
        snapshots = status.snapshots
        self.snapshots_state = state(snapshots) if snapshots and snapshots.needs_attention else None
        """The label of what only snapshots hold, if that needs attention."""
        self.room = room(status)
        self.repairs = repairs(status)
        self.readers = READERS_SENTENCES[status.readers]
        """A sentence that says who may read files without a password."""
        self.offline = [card for card in self.nodes if card.status.liveness is Liveness.DEAD and not card.status.laptop]
        """The storing nodes that the banner names. A laptop that is away cannot know them."""
        if status.is_away:
            self.offline = []

    @cached_property
    def map(self) -> PoolMap:
        return PoolMap(self.status, self.nodes, self._survey)

    @property
    def protections(self) -> list[Protection]:
        return protections(self.status, self._survey)

    def machine(self, peer_id: str, *, is_admin: bool) -> dict[str, Any] | None:
        """Return the values for the templates of a machine's page, or None if it is no longer a member."""
        card = next((each for each in self.nodes if each.status.id == peer_id), None)
        if card is None:
            return None
        facts = machine_facts(self._survey, card) if is_admin else MachineFacts()
        obstacle = why_not_replaced(self.status, peer_id)
        return {"node": card, "status": card.status, "facts": facts, "repair_obstacle": obstacle}

    @property
    def planners(self) -> Mapping[str, Any] | None:
        """The installed planners and the pool's choice, or None while they are not known."""
        return self._survey.fields(PLANNERS) or None

    @property
    def space(self) -> Mapping[str, Any] | None:
        """The table of space as the node has made it, or None while it is not known."""
        return self._survey.fields(SPACE) or None

    @property
    def latest_files(self) -> list[Mapping[str, Any]] | None:
        """The files that were saved last, or None while they are not known."""
        return self._survey.fields(LATEST_FILES).get("files")


def make_templates(**functions: Callable[..., object]) -> Templates:
    """Return the templates, with the filters for numbers, times and URLs. A template can call each of `functions` by name."""
    filters: dict[str, Callable[..., object]] = {
        "size": format_size, "counted": counted, "clock": clock, "day": day, "iso": iso, "moved": moved, "marked": marked,
        "quoted": quoted, "keep": format_keep, "quota_use": format_quota_use, "change": format_change, "duration": format_duration,
        "listed": listed, "as_typed": as_typed, "rezoned": rezoned,
    }  # fmt: skip
    own_functions: dict[str, Callable[..., object]] = {
        "address": address, "version": version, "help_link": help_link, "static": static_url, "icon_of": icon_of,
        "grid_cells": grid_cells, "instant": format_instant, "zone_name": zone_name, "offset_minutes": offset_minutes,
    }  # fmt: skip
    return Templates(filters, own_functions | functions)


def moved(change: PlanChange) -> str:
    """Return a phrase for the amount that a change of plan makes this node copy."""
    if not change.missing_bytes:
        return "nothing to copy to this machine"
    return f"{format_size(change.missing_bytes)} to copy to this machine"


def _progress(activity: Activity) -> str:
    return f"{activity.text}: {activity.done_count:,} of {activity.total_count:,}"
