"""The view model of what a machine's page shows beyond the pool's status: its check, its data folder, its disks' health,
its jobs and events, and whether it can restart. It reads the answers in the `Survey`, and does no IO.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from ralnode.api import EventLine, PeerError, PlanChange
from ralnode.protocol.jsonable import from_jsonable
from ralnode.util.phrases import counted
from ralnode_ui_web.nodecards import NodeCard
from ralnode_ui_web.survey import CAPACITY, CHECK, DISK_HEALTH, JOBS, RESTART, STATUS, Survey
from ralnode_ui_web.text_format import percent

_START: Final = (("start", "Start"),)
_CHECK_STATES: Final = {
    "idle": ("No check is running.", _START),
    "running": ("A check is running, and is {percent} % done.", (("pause", "Pause"), ("stop", "Cancel"))),
    "paused": ("The check is paused at {percent} %.", (("resume", "Resume"), ("stop", "Cancel"))),
    "done": ("The last check has finished.", _START),
    "stopped": ("The last check was cancelled.", _START),
    "failed": ("The last check could not finish.", _START),
}
_NO_HEALTH: Final = "The disks' health is unknown: the machine did not answer."
_NO_ANSWER: Final = ("The machine did not say whether a check is running.", ())


@dataclass(frozen=True, slots=True)
class Controls:
    """The actions that apply to a machine now. Each of `check_buttons` is a scrub action and its label."""

    can_restart: bool
    check_text: str
    check_buttons: tuple[tuple[str, str], ...]
    disk_health: tuple[str, ...]
    """The sentences of `ralnode smart`."""
    data_dir: str
    """The path of its data folder, or "" if it did not say. The path may name an account, so only admins see it."""


@dataclass(frozen=True, slots=True)
class MachineLog:
    """The fields of a peer's `ClusterStatus` that its page shows."""

    planner: str
    plan_digest: str
    events: tuple[EventLine, ...]
    plan_changes: tuple[PlanChange, ...] = ()


@dataclass(frozen=True, slots=True)
class MachineFacts:
    """What a machine's page shows beyond the status. A field is None if it is unknown, or not meant for the visitor."""

    log: MachineLog | None = None
    """The log of a peer. The page has that of its own node in the status."""
    controls: Controls | None = None
    jobs: tuple[str, ...] | None = None
    """A clause for each job, which ends with the command that sets the job up."""


def machine_facts(survey: Survey, card: NodeCard) -> MachineFacts:
    """Return the facts about one node, which only admins may see."""
    peer_id = card.status.id
    recorded = survey.fields(JOBS, subject_id=peer_id)
    jobs = tuple(recorded["steps"]) if "steps" in recorded else None
    if not card.is_up:
        return MachineFacts(None, None, jobs)
    return MachineFacts(_log(survey, peer_id), _controls(survey, peer_id), jobs)


def _log(survey: Survey, peer_id: str) -> MachineLog | None:
    try:
        log = from_jsonable(MachineLog, survey.fields(STATUS, peer_id))
    except PeerError:
        return None
    figures = [each.unix_ms for each in log.events]
    for change in log.plan_changes:
        figures += [change.unix_ms, change.missing_bytes]
    return log if all(abs(each) < 2**63 for each in figures) else None


def _controls(survey: Survey, peer_id: str) -> Controls:
    """Offer only the actions that the node has confirmed."""
    restart, check, smart, capacity = (
        survey.fields(command, peer_id) for command in (RESTART, CHECK, DISK_HEALTH, CAPACITY)
    )
    text, buttons = _CHECK_STATES.get(str(check.get("state")), _NO_ANSWER)
    text = text.format(percent=percent(_count(check, "checked_count"), _count(check, "total_count")))
    if bad_count := _count(check, "bad_count"):
        text += f" The latest check found {counted(bad_count, 'damaged block', 'damaged blocks')}."
    lines = smart.get("lines")
    disk_health = tuple(map(str, lines)) if isinstance(lines, list) else (_NO_HEALTH,)
    data_dir = str(capacity.get("data_dir", ""))
    return Controls(restart.get("refusal") == "", text, buttons, disk_health, data_dir)


def _count(answer: Mapping[str, Any], key: str) -> int:
    value = answer.get(key)
    return value if isinstance(value, int) else 0
