"""Merges, shortens and encodes the problems in a node's record. `Throttle` limits how often the node publishes changes
to them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any, Final, TypeAlias

from ralnode.api import NodeInfo
from ralnode.api.problems import DISK_LOCKED, NAMES_BEHIND, SCANNING, WAITING, Problem
from ralnode.encoding import fields
from ralnode.util.filenames import FORBIDDEN_IN_NAMES

Problems: TypeAlias = tuple[Problem, ...]

PROBLEMS_MAX: Final = 16
_KIND_BYTES_MAX: Final = 32
_TEXT_BYTES_MAX: Final = 300
_UNKNOWN: Final = Problem("unknown", is_lower_bound=True)
_SETTLING_SECONDS: Final = 4.0
"""The time for which files must have been waiting before peers are told. Every newly saved file waits for two
seconds.
"""
_MOMENTARY_KINDS: Final = frozenset({SCANNING, NAMES_BEHIND})
"""The problems that peers are told of only when they are seen twice in a row. Every saved file is scanned for a moment,
and a node catches up for a moment when it meets a peer. Such a problem would be over before its record arrived.
"""
_KINDS_SECONDS: Final = 1.0
"""The least time between two records when a problem begins or ends."""
_DETAILS_SECONDS: Final = 10.0
"""The least time between two records when only counts and texts change."""


def merge(found: Iterable[Problem]) -> Problems:
    """Sum the problems of each kind, keeping the first text. Those that need help come first."""
    by_kind: dict[str, Problem] = {}
    for each in sorted(found, key=lambda each: each.is_transient):
        first = by_kind.get(each.kind, replace(each, count=0))
        by_kind[each.kind] = replace(
            first, count=first.count + each.count, is_lower_bound=first.is_lower_bound or each.is_lower_bound
        )
    return tuple(by_kind.values())


def locked_names(reporters: Iterable[NodeInfo]) -> set[str]:
    """Name the nodes that these live nodes report as locked."""
    problems = [each for info in reporters for each in info.problems if each.kind == DISK_LOCKED]
    return {name for each in problems for name in each.machines}


def bounded(problems: Problems) -> Problems:
    """Bring problems within the limits of a record's fields."""
    return tuple(
        replace(
            each,
            kind=_cut(each.kind, _KIND_BYTES_MAX),
            count=min(each.count, fields.INT_MAX),
            text=_cut(each.text, _TEXT_BYTES_MAX),
            machines=each.machines if _fit(each.machines) else (),  # a part of the list would clear the others
            since=_cut(each.since, _KIND_BYTES_MAX),
        )
        for each in problems[:PROBLEMS_MAX]
    )


def _fit(names: tuple[str, ...]) -> bool:
    text = " ".join(names)
    return _cut(text, _TEXT_BYTES_MAX) == text


def _cut(text: str, bytes_max: int) -> str:
    """Drop the middle of a long text, since the cause follows the path."""
    data, half = FORBIDDEN_IN_NAMES.sub("\ufffd", text).encode(), (bytes_max - len("…".encode())) // 2
    if len(data) <= bytes_max:
        return data.decode()
    return f"{data[:half].decode(errors='ignore')}…{data[-half:].decode(errors='ignore')}"


def shortenings(problems: Problems) -> Iterator[Problems]:
    """Yield the list and ever shorter forms of it: texts go first, then whole problems, both from the end."""
    yield problems
    bare = tuple(replace(each, text="", machines=(), since="") for each in problems)
    yield from (problems[:kept] + bare[kept:] for kept in reversed(range(len(problems))))
    yield from (bare[:kept] for kept in reversed(range(len(problems))))


def pack(problems: Problems) -> list[Any]:
    return list(map(_pack_one, problems))


def _pack_one(problem: Problem) -> list[Any]:
    facts = [list(problem.machines), problem.since] if problem.machines or problem.since else []
    return [problem.kind, problem.count, problem.text, problem.is_lower_bound, problem.is_transient, *facts]


def unpack(value: Any) -> Problems:
    """Read a peer's list. What is malformed counts as an unknown problem, and does not spoil the rest of its record."""
    return merge(map(_unpack_one, value[:PROBLEMS_MAX])) if isinstance(value, list) else (_UNKNOWN,)


def _unpack_one(value: Any) -> Problem:
    try:
        kind, count, text, is_lower_bound, is_transient, *facts = fields.array(value, "a problem", 5)
        machines, since = facts[:2] if len(facts) >= 2 else ([], "")
        names = fields.array(machines, "the machines", 0, _TEXT_BYTES_MAX)
        return Problem(
            fields.text(kind, "the kind", _KIND_BYTES_MAX),
            fields.integer(count, "the count"),
            fields.text(text, "the text", _TEXT_BYTES_MAX),
            fields.boolean(is_lower_bound, "lower bound"),
            fields.boolean(is_transient, "transient"),
            machines=tuple(fields.text(name, "a machine", _TEXT_BYTES_MAX) for name in names),
            since=fields.text(since, "the time", _KIND_BYTES_MAX),
        )
    except ValueError:
        return _UNKNOWN


class Throttle:
    """Decides when a node's problems are worth a new record. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._published_at = float("-inf")
        self._waiting_since: float | None = None
        self._previous_kinds = {SCANNING}
        """The kinds that the previous call saw. The scan after a start counts as seen, so that it is not held back."""

    def due(self, found: Problems, published: Problems, now: float) -> Problems | None:
        """Return what the record should say instead of `published`, or None to leave it."""
        if all(each.kind != WAITING for each in found):
            self._waiting_since = None
        elif self._waiting_since is None:
            self._waiting_since = now
        if not published and self._waiting_since is not None and now - self._waiting_since < _SETTLING_SECONDS:
            found = tuple(each for each in found if each.kind != WAITING)
        held_back = _MOMENTARY_KINDS - self._previous_kinds
        self._previous_kinds = {each.kind for each in found}
        if not published:
            found = tuple(each for each in found if each.kind not in held_back)
        found = bounded(found)
        has_same_kinds = {each.kind for each in found} == {each.kind for each in published}
        if found == published or now - self._published_at < (_DETAILS_SECONDS if has_same_kinds else _KINDS_SECONDS):
            return None
        self._published_at = now
        return found
