"""Turns a series of pool statuses into the notifications that are due. It does no IO, and the time is an argument.

A *cause* is one thing that is wrong, under a key that is the same on every machine. A target is notified once a cause
has lasted for the configured delay, and again when it has been gone for a while. The causes that a target already knows
are passed in as `reported`, since the pool remembers them (ledger.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final, NamedTuple

from ralnode.api import ClusterStatus, Health, Liveness, NodeStatus
from ralnode.api.problems import (
    DISK_KINDS,
    DISK_PREDICTS_FAILURE,
    MOUNT_LOST,
    NAMES_STUCK,
    OFFSITE_OVERDUE,
    RESTORE_UNFINISHED,
    SCANNING,
    UNSTORED_CHANGE_KINDS,
)
from ralnode.status.room import ALMOST_FULL, ROOMY_PERCENT
from ralnode.status.safety import is_safe
from ralnode.status.text import causes
from ralnode_service_notify.model import ALMOST_FULL_KEY, Message, NotifyOptions

_COPIES: Final = "copies"
_UNREADABLE: Final = "unreadable"
_LOSSES: Final = "losses-"
_COUNTED_KINDS: Final = {MOUNT_LOST: _LOSSES, DISK_PREDICTS_FAILURE: f"disk-{_LOSSES}"}
"""The problems that stand until they are dismissed. Their keys end with the count, so that each further case is sent."""
_OFFSITE: Final = "offsite"
_OFFLINE: Final = "offline-"
_UNDER_WAY: Final = (Health.UNCOPIED, Health.REPAIRING, Health.CHECKING)
_STALL_FACTOR: Final = 6
"""The number of delays without progress after which copying or checking is reported. Both normally end by
themselves.
"""
_LINES_MAX: Final = 10
_DETAIL_CHARS_MAX: Final = 300
_STATUS_CHARS_MAX: Final = 1000
_LINE_CHARS_MAX: Final = 200
"""The limits on lines and their length keep a message short enough to read on a phone."""
_AS_CONSEQUENCE: Final = ""
"""The text recorded for missing copies that were reported with an offline machine. Their end alone needs no message."""


class Cause(NamedTuple):
    text: str
    is_expected: bool = False
    """Whether it needs no attention now, because the absence was announced or work progresses. That resets its age."""
    factor: int = 1
    """The number of delays after which it is reported."""
    detail: str = ""
    """Words that follow the text in the body of the first message, and are too long for its title."""


@dataclass(frozen=True, slots=True)
class Due:
    """The message that a target is owed, if any, and the changes to its known causes once that has arrived."""

    message: Message | None
    changes: Mapping[str, str | None]


class Incidents:
    """A tracker of causes and their ages. Call `observe` regularly, and then `due` for each target."""

    def __init__(self, options: NotifyOptions, status: ClusterStatus, now: float) -> None:
        self._options = options
        self._status = status
        self._began = self._now = now
        self._causes: dict[str, Cause] = {}
        self._since: dict[str, float] = {}
        self._seen_at: dict[str, float] = {}
        """The time when each cause last needed attention, for the causes that may not have settled yet."""
        self.observe(status, now)

    def observe(self, status: ClusterStatus, now: float) -> None:
        self._causes = dict(_causes(self._status, status))
        self._status, self._now = status, now
        pressing = [key for key, cause in self._causes.items() if not cause.is_expected]
        self._since = {key: self._since.get(key, now) for key in pressing}
        recent = {key: at for key, at in self._seen_at.items() if now - at < self._options.settle_seconds}
        self._seen_at = recent | dict.fromkeys(pressing, now)

    def due(self, reported: Mapping[str, str]) -> Due | None:
        """Return what is owed to a target to which these causes were reported, each with its text."""
        return self._beginning(reported) or self._ending(reported)

    def _beginning(self, reported: Mapping[str, str]) -> Due | None:
        """Return the message about new causes, if at least one has lasted long enough."""
        ages = {key: self._age(key) for key in sorted(self._since) if key not in reported}
        if max(ages.values(), default=0) < 1:
            return None
        # Causes that began at nearly the same time share the message, but a machine that just went down may be rebooting.
        new = {key: self._causes[key].text for key, age in ages.items() if age >= 0.5}
        if _COPIES in self._causes and _COPIES not in reported and any(key.startswith(_OFFLINE) for key in new):
            new[_COPIES] = _AS_CONSEQUENCE
        return Due(self._message("problem", _texts(new), _texts(reported), {**reported, **new}), new)

    def _age(self, key: str) -> float:
        """Return how long a cause has lasted, as a share of the time after which it is reported."""
        return (self._now - self._since[key]) / (self._options.delay_seconds * self._causes[key].factor)

    def _ending(self, reported: Mapping[str, str]) -> Due | None:
        """Return the message about reported causes that have ended, once they have settled."""
        gone = [key for key in reported if not self._may_stand(key)]
        if self._now - self._began < self._options.settle_seconds or any(key in self._seen_at for key in gone):
            return None
        if _COPIES in reported and _COPIES not in gone and self._status.stored_health in _UNDER_WAY:
            # A machine's return is reported once its files have their copies.
            gone = [key for key in gone if not key.startswith((_OFFLINE, _UNREADABLE))]
        if not gone:
            return None
        ended = _texts({key: reported[key] for key in gone})
        left = {key: text for key, text in reported.items() if key not in gone}
        needs_message = bool(ended) or not left
        return Due(self._message("resolved", ended, _texts(left), left) if needs_message else None, dict.fromkeys(gone))

    def _may_stand(self, key: str) -> bool:
        """Tell whether a cause is there, or it is not known yet: after a restart, counts and scans take a while."""
        if key == _UNREADABLE and self._status.stored_health is Health.CHECKING:
            return True
        if key == ALMOST_FULL_KEY:  # a restarted node lacks the finding between the two thresholds
            return self._status.used_percent is None or self._status.used_percent >= ROOMY_PERCENT
        if _LOSSES in key and any(each.startswith(key.partition(_LOSSES)[0] + _LOSSES) for each in self._causes):
            return True
        silent = (node for node in self._status.nodes if _cannot_report(node))
        return key in self._causes or any(key.startswith(_problem_key(node)) for node in silent)

    def _message(self, event: str, changed: list[str], earlier: list[str], still_open: Mapping[str, str]) -> Message:
        status = self._status
        machine = one_line(next(node.name for node in status.nodes if node.is_me))
        more = f" (and {len(changed) - 1} more)" if len(changed) > 1 else ""
        headline = f"{changed[0]}{more}" if changed else "some files lacked copies"
        if event == "resolved":
            is_well = not still_open and not self._causes and is_safe(status.health)
            headline = "all is well again" if is_well else f"resolved: {headline}"
        details = {cause.text: f": {cause.detail}" for cause in self._causes.values() if cause.detail}
        label = "Resolved" if event == "resolved" else "Problem"
        lines = [f"{label}: {text}{details.get(text, '')}." for text in changed]
        lines += [f"Still open: {text}." for text in earlier]
        if len(lines) > _LINES_MAX:
            lines[_LINES_MAX:] = [f"And {len(lines) - _LINES_MAX} more."]
        text = "\n".join([*lines, "", *status_lines(status, lines), f"Sent by {machine}. More: ralnode status"])
        problems = tuple(_texts(still_open)[:100])
        return Message(event, f"ralnode: {headline}", text.lstrip(), machine, status.health.value, problems)


def status_lines(status: ClusterStatus, above: Sequence[str] = ()) -> list[str]:
    """Return the status sentence, and a line with its details. Causes that end one of the lines `above` are left out."""
    untold = []
    for cause in causes(status):
        without_machine = cause.partition(": ")[2] or cause
        if not any(line.endswith(without_machine) for line in above):
            untold.append(cause)
    details = " ".join([status.details, *untold]).strip()
    return [one_line(each, _STATUS_CHARS_MAX) for each in (status.sentence, details) if each]


def _causes(before: ClusterStatus, status: ClusterStatus) -> Iterator[tuple[str, Cause]]:
    """Yield the causes in a status with their keys. `before` is the previous status, which shows progress."""
    offline = [node for node in status.nodes if _is_offline(node)]
    announced = [node for node in offline if node.away_until_ms > status.unix_ms]
    for node in offline:
        yield f"{_OFFLINE}{_key(node.id)}", Cause(one_line(f"{node.name} is {node.absence}"), node in announced)
    earlier = {node.id: node for node in before.nodes}
    for node in status.nodes:
        was = earlier.get(node.id, node)
        for problem in node.primary_problems:
            if problem.kind == OFFSITE_OVERDUE:  # every machine shows it as its own
                yield _OFFSITE, Cause("the off-site copy is overdue")
            elif problem.kind == RESTORE_UNFINISHED:
                yield "restore", Cause("the restore from the off-site copy is unfinished")
            elif problem.kind != SCANNING:  # it has no count that would show progress
                names = f" ({problem.text})" if problem.text and problem.kind in UNSTORED_CHANGE_KINDS else ""
                text = one_line(f"on {node.name}, {problem.summary}{names}")
                if missed := problem.missed_changes:
                    text = one_line(f"{node.name} {missed}")
                has_changed = problem not in was.problems or node.used_bytes > was.used_bytes
                is_expected = (problem.is_transient and has_changed) or (not node.liveness.is_live and not node.laptop)
                detail = one_line(problem.text, _DETAIL_CHARS_MAX) if problem.kind == DISK_PREDICTS_FAILURE else ""
                cause = Cause(text, is_expected, _STALL_FACTOR if problem.is_transient else 1, detail)
                counted = _COUNTED_KINDS.get(problem.kind)
                suffix = f"{counted}{problem.count}" if counted else _key(problem.kind)
                yield _problem_key(node) + suffix, cause
    if any(finding.kind == ALMOST_FULL for finding in status.findings):
        yield ALMOST_FULL_KEY, Cause("the pool is almost full")
    health = status.stored_health
    if health is Health.UNAVAILABLE:
        yield _UNREADABLE, Cause("some files cannot be opened", bool(announced) and announced == offline)
    if not is_safe(health):
        is_under_way = health in _UNDER_WAY
        is_expected = (bool(announced) and health is not Health.AT_RISK) or (
            is_under_way and (_has_progress(before, status) or _is_behind(status))
        )
        yield _COPIES, Cause("some files are not safe", is_expected, _STALL_FACTOR if is_under_way else 1)


def _has_progress(before: ClusterStatus, status: ClusterStatus) -> bool:
    """Tell whether copying or checking has advanced. New files without a deficit show a pool that keeps up."""
    keeps_up = not status.deficit_bytes and status.entries != before.entries
    return status.deficit_bytes < before.deficit_bytes or status.activities != before.activities or keeps_up


def _is_behind(status: ClusterStatus) -> bool:
    """Tell whether this machine cannot take in new files, so that it wrongly sees them as uncopied for good."""
    own = (problem.kind for node in status.nodes if node.is_me for problem in node.problems)
    return any(kind in (*DISK_KINDS, NAMES_STUCK) for kind in own)


def _is_offline(node: NodeStatus) -> bool:
    return node.liveness is Liveness.DEAD and not node.laptop and not (node.draining and node.activity == "drained")


def _cannot_report(node: NodeStatus) -> bool:
    return _is_offline(node) or any(each.kind == SCANNING for each in node.problems)


def _problem_key(node: NodeStatus) -> str:
    return f"problem-{_key(node.id)}-"


def _key(text: str) -> str:
    return blake2b(text.encode(errors="replace"), digest_size=8).hexdigest()


def _texts(causes: Mapping[str, str]) -> list[str]:
    return sorted(text for text in causes.values() if text != _AS_CONSEQUENCE)


def one_line(text: str, chars_max: int = _LINE_CHARS_MAX) -> str:
    """Make text from elsewhere fit for a mail header: printable, and not too long."""
    return "".join(char if char.isprintable() else "?" for char in text[:chars_max])
