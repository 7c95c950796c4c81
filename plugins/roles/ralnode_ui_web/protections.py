"""The overview's checklist of protections, which only admins see. The module does no IO.

A protection counts as in place only on evidence: the status, or a recent answer in the `Survey`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from ralnode.api import ClusterStatus, Liveness, NodeStatus, PeerError
from ralnode.api.problems import READ_ONLY
from ralnode.protocol.jsonable import from_jsonable
from ralnode.status.machines import by_host
from ralnode.util.phrases import counted, listed
from ralnode.util.quantities import format_duration
from ralnode_ui_web.nodecards import FULL
from ralnode_ui_web.survey import ADDRESS, CHECK, NOTIFICATIONS, Survey

GOOD: Final = "good"
LACKING: Final = "lacking"
UNKNOWN: Final = "unknown"
NOT_SET_UP: Final = "not set up"
_DAY_MS: Final = 86_400_000
_CHECK_LASTS_MS: Final = 90 * _DAY_MS
"""The age at which a check of a disk no longer counts."""


@dataclass(frozen=True, slots=True)
class Protection:
    """One line of the checklist."""

    title: str
    href: str
    """The form that sets it up, or the section of the manual with its command."""
    state: str
    """`GOOD`, `LACKING` or `UNKNOWN`."""
    text: str
    command: str = ""


@dataclass(frozen=True, slots=True)
class _DiskCheck:
    """The fields of a node's answer to `verify` that the checklist needs."""

    state: str
    bad_count: int
    ended_unix_ms: int
    due_unix_ms: int
    names: str = ""


def protections(status: ClusterStatus, survey: Survey) -> list[Protection]:
    return [
        _second_machine(status),
        _notifications(survey),
        _offsite_copy(status),
        _last_check(status, survey),
        _standby(status, survey),
    ]


def _second_machine(status: ClusterStatus) -> Protection:
    title, href = "Second machine", "/machines/add"
    staying = [node for node in status.storing_nodes if node.liveness is not Liveness.LEFT and not node.draining]
    machines = by_host(staying)
    online_count = sum(machine.online_count > 0 for machine in machines)
    text = f"{online_count} of {len(machines)} online" if len(machines) > 1 else NOT_SET_UP
    if online_count < 2:
        return Protection(title, href, LACKING, text)
    online = [node for node in staying if node.liveness is Liveness.ALIVE]
    if len(by_host(filter(_takes_copies, online))) < 2:
        refusing = next(node for node in online if not _takes_copies(node))
        return Protection(title, href, LACKING, f"{refusing.name} takes no copies")
    return Protection(title, href, GOOD, text)


def _takes_copies(node: NodeStatus) -> bool:
    return node.activity not in FULL and all(problem.kind != READ_ONLY for problem in node.problems)


def _notifications(survey: Survey) -> Protection:
    answer = survey.answer(NOTIFICATIONS)
    if answer is None:
        state, text = UNKNOWN, UNKNOWN
    elif not answer.fields["targets"]:
        state, text = LACKING, NOT_SET_UP
    elif any(target["failure"] for target in answer.fields["targets"]):
        state, text = LACKING, "delivery failed"
    elif all(target["kind"] == "heartbeat" for target in answer.fields["targets"]):
        state, text = LACKING, "only a heartbeat"
    else:
        state, text = GOOD, counted(len(answer.fields["targets"]), "target", "targets")
    return Protection("Notifications", "/notifications", state, text)


def _offsite_copy(status: ClusterStatus) -> Protection:
    title = "Off-site copy"
    offsite = status.offsite
    if offsite is None:
        return Protection(
            title, "/manual/offsite#setting-it-up", LACKING, NOT_SET_UP, "sudo ralnode offsite setup REPOSITORY"
        )
    if offsite.unfinished_restore:
        state, text = LACKING, "waits for a restore"
    elif not offsite.success_unix_ms:
        state, text = LACKING, "not completed yet"
    elif offsite.failure:
        state, text = LACKING, "last run failed"
    elif offsite.is_overdue(status.unix_ms):
        state, text = LACKING, "overdue"
    elif not offsite.within_seconds:
        state, text = LACKING, "switched off"
    elif any(node.name == offsite.machine and not node.liveness.is_live for node in status.storing_nodes):
        state, text = LACKING, f"{offsite.machine} is offline"
    else:
        state, text = GOOD, f"made {_ago(status, offsite.success_unix_ms)}"
    return Protection(title, "/manual/offsite#knowing-that-it-works", state, text)


def _last_check(status: ClusterStatus, survey: Survey) -> Protection:
    """Judge the disks by the worst of their checks. The line leads to that disk's page."""

    def line(node_id: str, state: str, text: str) -> Protection:
        return Protection("Disk check", f"/machines/{quote(node_id)}#check", state, text)

    nodes = [node for node in status.storing_nodes if node.liveness is not Liveness.LEFT]
    checks = {node.id: check for node in nodes if (check := _check_of(survey, node.id))}
    for node in nodes:
        if node.id in checks and checks[node.id].bad_count:
            return line(node.id, LACKING, f"damage on {node.name}")
        if node.id in checks and (checks[node.id].state == "failed" or checks[node.id].names == "incomplete"):
            return line(node.id, LACKING, f"failed on {node.name}")
    if not checks:
        return line(status.me, UNKNOWN, UNKNOWN)
    oldest_id = min(checks, key=lambda node_id: checks[node_id].ended_unix_ms)
    oldest = checks[oldest_id]
    if not oldest.ended_unix_ms and not oldest.due_unix_ms:
        return line(oldest_id, LACKING, NOT_SET_UP)
    checked_count = sum(bool(check.ended_unix_ms) for check in checks.values())
    if not oldest.ended_unix_ms and checked_count:
        return line(oldest_id, UNKNOWN, f"{checked_count} of {len(nodes)} checked")
    if not oldest.ended_unix_ms:
        due_seconds = (oldest.due_unix_ms - status.unix_ms) / 1000
        when = f"in {format_duration(due_seconds)}" if due_seconds > 0 else "now"
        return line(oldest_id, UNKNOWN, f"first one due {when}")
    if status.unix_ms - oldest.ended_unix_ms > _CHECK_LASTS_MS:
        return line(oldest_id, LACKING, _ago(status, oldest.ended_unix_ms))
    if silent := [node for node in nodes if node.id not in checks]:
        return line(silent[0].id, UNKNOWN, f"unknown for {listed([node.name for node in silent], shown=2)}")
    # A check that has begun has forgotten what the one before it found.
    if unfinished := [node for node in nodes if _is_unfinished(checks[node.id], status.unix_ms)]:
        return line(unfinished[0].id, UNKNOWN, f"unfinished on {listed([node.name for node in unfinished], shown=2)}")
    return line(oldest_id, GOOD, f"no damage, {_ago(status, oldest.ended_unix_ms)}")


def _is_unfinished(check: _DiskCheck, now_ms: int) -> bool:
    """Tell whether a check has begun and not ended. After a restart, only its early due date shows that."""
    if check.state == "idle":
        return 0 < check.due_unix_ms <= now_ms + _DAY_MS
    return check.state != "done"


def _check_of(survey: Survey, node_id: str) -> _DiskCheck | None:
    try:
        check = from_jsonable(_DiskCheck, survey.fields(CHECK, node_id))
    except PeerError:  # the node has given no answer, or a malformed one
        return None
    return check if max(abs(check.ended_unix_ms), abs(check.due_unix_ms)) < 2**63 else None


def _standby(status: ClusterStatus, survey: Survey) -> Protection:
    title, href = "Address standby", "/manual/address#the-familys-drive"
    if not status.pool_url:
        return Protection(title, href, LACKING, NOT_SET_UP, "sudo ralnode address set ralnode")
    answer = survey.answer(ADDRESS)
    if answer is None:
        return Protection(title, href, UNKNOWN, UNKNOWN)
    online = {node.id for node in status.nodes if node.liveness is Liveness.ALIVE}
    standbys = [each["name"] for each in answer.fields["machines"] if each["is_standby"] and each["id"] in online]
    if not standbys:
        return Protection(title, href, LACKING, "none is ready", "sudo ralnode address")
    return Protection(title, href, GOOD, listed(standbys, shown=2))


def _ago(status: ClusterStatus, unix_ms: int) -> str:
    return f"{format_duration((status.unix_ms - unix_ms) / 1000)} ago"
