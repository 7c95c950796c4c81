"""`Past` says which files are missing at a past time, and which moments are whole. Every entrance that shows or restores
an earlier state asks it.

A missing version leaves one of two traces. Its blank row stays for at least a day. After that, the version before it
still says that it was rewritten, although no row follows it at once. Beyond a path's horizon (horizons.py) no trace is
left. Nor is any after a day of a file's first open versions, or of a file that lasted less than a minute.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache, cached_property, partial
from itertools import groupby
from operator import itemgetter
from typing import Final

from ralnode.api.past import EXAMPLE_PATHS_MAX, Moment, PastState
from ralnode.namespace.model.encodings import HIDDEN_ROW, INTERMEDIATE_HELD, REWRITTEN
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, NEVER, Kind, Row, split
from ralnode.namespace.model.state_index import ENDED, PLAIN, WITH_CONTENT, in_states
from ralnode.namespace.model.table import SUBTREE, Table
from ralnode.namespace.query.horizons import Horizons
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.followed_rows import stored_path_at
from ralnode.namespace.renames.records import moves_in
from ralnode.namespace.retention.path_versions import ended_versions
from ralnode.util.folders import joined, moved_path

_SUSPECT: Final = in_states(ENDED - (PLAIN & WITH_CONTENT))
"""Selects the rows that are blank or rewritten. A path without such a row has never lost a version."""
_IS_KEPT: Final = f"(r.root != x'' OR r.kind = {Kind.LINK:d})"
_WAS_REWRITTEN: Final = f"(r.ended < {NEVER} AND ({REWRITTEN} OR {INTERMEDIATE_HELD}))"
"""Selects the rows that had a successor, and may have outlasted it. Any other row with the stay of an intermediate
version goes before its successor, and may have had none, like the last row of a temporary name.
"""
_BACKUP_PAUSE_MS: Final = 60_000
"""A file that was renamed counts as rewritten if its name gets another file within this time (rule 5 of the package
`retention`). Meanwhile the name had no file.
"""

type _Life = tuple[str, str, int, bool, int, bool]
"""A row's parent, name and birth, whether it has its content, its end, and whether it was rewritten."""
type _Gap = tuple[int, int, str]
"""The first millisecond at which a file is missing, the first at which it no longer is, and its path."""


class Past:
    """The earlier states of a file or folder. "" is the whole pool. An instance serves one transaction.

    Without `is_deep`, only the path itself and the files directly in it count. The cost grows with the versions of the
    files that were rewritten or erased. Only `moments` reads the other rows.
    """

    def __init__(self, table: Table, path: str, now_ms: int, *, is_deep: bool = True) -> None:
        self._table = table
        self._path = path
        self._now_ms = now_ms
        self._is_deep = is_deep
        parent, name = split(path)
        self._values = {"path": path, "parent": parent, "name": name}

    def missing(self, time_ms: int) -> list[str]:
        """List the files that existed at a time, and whose version of that time is no longer kept, sorted by path."""
        return sorted(path for since_ms, until_ms, path in self._gaps if since_ms <= time_ms < until_ms)

    def is_beyond_keep(self, time_ms: int) -> bool:
        """Tell whether files of a time may be gone without a trace. A file that is there has nothing else to lose."""
        if time_ms >= self._traceable_since_ms:
            return False
        return not self._has_row(f"r.parent = :parent AND r.name = :name AND r.kind != {Kind.FOLDER:d}", time_ms)

    def moments(self) -> list[Moment]:
        """List the states to offer, oldest first: each promised instant that follows a change, and the latest state.

        The promised instants are the full hours of the last day, and the midnights within `keep`.
        """
        changes = self._change_times()
        if changes and self._traceable_since_ms > min(changes):
            changes.add(self._traceable_since_ms)  # The states become whole here, also without a change.
        last_of_each_hour = {_round_up(time_ms, HOUR_MS): time_ms for time_ms in sorted(changes)}
        times = sorted(set(map(self._moment_after, last_of_each_hour.values())))
        spoiled: set[int] = set()
        for since_ms, until_ms, _ in self._gaps:
            spoiled.update(times[bisect_left(times, since_ms) : bisect_left(times, until_ms)])
        return [Moment(each, each not in spoiled and not self.is_beyond_keep(each)) for each in times]

    def describe(self, time_ms: int, limit: int | None = EXAMPLE_PATHS_MAX) -> PastState:
        """Say what is missing at a time, with at most `limit` paths or else all, and which whole moments are nearest."""
        missing = self.missing(time_ms)
        is_beyond_keep = self.is_beyond_keep(time_ms)
        if not missing and not is_beyond_keep:
            return PastState(self._path, time_ms)
        whole = [moment.time_unix_ms for moment in self.moments() if moment.is_whole]
        earlier_ms = self._first_existing(each for each in reversed(whole) if each < time_ms)
        later_ms = self._first_existing(each for each in whole if each > time_ms)
        examples = tuple(missing[:limit])
        state = PastState(self._path, time_ms, len(missing), examples, is_beyond_keep, earlier_ms, later_ms)
        if not is_beyond_keep or time_ms < self._horizons.of(self._path):
            return state
        limiting = sorted({path for path in self._governing_paths if time_ms < self._horizons.of(path)})
        return replace(state, beyond_keep_count=len(limiting), beyond_keep_paths=tuple(limiting[:EXAMPLE_PATHS_MAX]))

    def _first_existing(self, times: Iterable[int]) -> int:
        """Return the first of these times at which anything was at or below the path, or 0."""
        return next(filter(self.has_anything, times), 0)

    def has_anything(self, time_ms: int) -> bool:
        """Tell whether any row was at or below the path at a time."""
        return any(self._has_row(place, time_ms) for place in self._places())

    def _has_row(self, where: str, time_ms: int) -> bool:
        query = f"SELECT 1 FROM rows r WHERE {where} AND r.born <= :time AND r.ended > :time LIMIT 1"
        return self._table.db.execute(query, {**self._values, "time": time_ms}).fetchone() is not None

    def _places(self) -> list[str]:
        """Return the conditions that together select the `rows r` of this path. Each is one range of an index."""
        if not self._path:
            return [f"NOT {HIDDEN_ROW}" if self._is_deep else f"r.parent = '' AND NOT {HIDDEN_ROW}"]
        return ["r.parent = :parent AND r.name = :name", SUBTREE if self._is_deep else "r.parent = :path"]

    @cached_property
    def _gaps(self) -> list[_Gap]:
        gaps: list[_Gap] = []
        for place in self._places():
            suspects = f"SELECT DISTINCT r.parent, r.name FROM {self._table.rows_by_state} WHERE {_SUSPECT} AND {place}"
            query = (
                f"SELECT r.parent, r.name, r.born, {_IS_KEPT}, r.ended, {_WAS_REWRITTEN} FROM ({suspects}) s "
                "CROSS JOIN rows r INDEXED BY by_place ON r.parent = s.parent AND r.name = s.name "
                f"WHERE r.kind != {Kind.FOLDER:d} AND r.born < r.ended"
            )
            for names, lives in groupby(self._table.db.execute(query, self._values), itemgetter(0, 1)):
                for since_ms, until_ms, has_row in _gaps_among(sorted(lives)):
                    if has_row:
                        gaps.append((since_ms, until_ms, joined(*names)))
                    else:
                        gaps += self._gap_of_expired(since_ms, until_ms, joined(*names))
        return gaps

    def _gap_of_expired(self, since_ms: int, until_ms: int, path: str) -> list[_Gap]:
        """Judge a period without rows that follows a rewritten version. It is a gap if rows can have expired there."""
        last_end_ms = max(self._now_ms, self._table.value("expired")) - DAY_MS  # Every row stays for a day.
        if since_ms >= last_end_ms:
            return []
        if until_ms - since_ms < _BACKUP_PAUSE_MS:
            replaced = ended_versions(self._table, path, WITH_CONTENT, since_ms, since_ms)
            if any(self._table.first_with_root(row.content.root, "r.born = :time", time=since_ms) for row in replaced):
                return []
        return [(since_ms, last_end_ms if until_ms == NEVER else until_ms, path)]

    @cached_property
    def _governing_paths(self) -> list[str]:
        """Return this path, and each path below it that has a horizon of its own."""
        paths = self._horizons.exceptions_within(self._path)
        if not self._is_deep:
            paths = [path for path in paths if split(path)[0] == self._path]
        return [self._path, *paths]

    @cached_property
    def _traceable_since_ms(self) -> int:
        return max(map(self._horizons.of, self._governing_paths))

    @cached_property
    def _offered_since_ms(self) -> int:
        return min(map(self._horizons.by_keep, self._governing_paths))

    @cached_property
    def _horizons(self) -> Horizons:
        return Horizons(self._table, self._now_ms)

    def _change_times(self) -> set[int]:
        """Return the times at which rows began or ended, rounded up to full seconds."""
        seconds: set[int] = set()
        for place in self._places():
            query = f"SELECT DISTINCT (r.born + 999) / 1000, (r.ended + 999) / 1000 FROM rows r WHERE {place}"
            seconds.update(*self._table.db.execute(query, self._values))
        return {second * 1000 for second in seconds if second * 1000 < NEVER}

    def _moment_after(self, change_ms: int) -> int:
        """Return the first promised instant that shows a change, or the next full second if that instant is still to come."""
        time_ms = max(change_ms, self._offered_since_ms)
        hour_ms = _round_up(max(time_ms, self._now_ms - DAY_MS), HOUR_MS)
        instant_ms = min(hour_ms, _round_up(time_ms, DAY_MS))
        return instant_ms if instant_ms <= self._now_ms else _round_up(time_ms, 1000)


class FollowedPast(Past):
    """The earlier states of a path, including those from before its folder was renamed; see `stored_path_at`."""

    def __init__(self, table: Table, path: str, now_ms: int) -> None:
        super().__init__(table, path, now_ms)
        self._stored = cache(partial(Past, table, now_ms=now_ms))

    def _name_at(self, time_ms: int) -> str:
        return stored_path_at(self._table, self._path, time_ms)

    def missing(self, time_ms: int) -> list[str]:
        name = self._name_at(time_ms)
        return [moved_path(path, name, self._path) for path in self._stored(name).missing(time_ms)]

    def is_beyond_keep(self, time_ms: int) -> bool:
        return self._stored(self._name_at(time_ms)).is_beyond_keep(time_ms)

    def moments(self) -> list[Moment]:
        names = set(moves_in(self._table).names_of(self._path))
        found = [
            each for name in names for each in self._stored(name).moments() if self._name_at(each.time_unix_ms) == name
        ]
        return sorted(found, key=lambda each: each.time_unix_ms)

    def has_anything(self, time_ms: int) -> bool:
        return self._stored(self._name_at(time_ms)).has_anything(time_ms)


def read_state(
    txn: ReadTransaction, path: str, time_ms: int, now_ms: int, source: str = ""
) -> tuple[Sequence[Row], PastState]:
    """Return the result of `rows_at`, and all that this state lacks."""
    rows = rows_at(txn, path, time_ms, source)
    if source not in ("", path):
        return rows, PastState(path, time_ms)
    return rows, FollowedPast(txn.table, path, now_ms).describe(time_ms, limit=None)


def rows_at(txn: ReadTransaction, path: str, time_ms: int, source: str = "") -> Sequence[Row]:
    """Return the rows of `PATH@TIME`. With another `source`, that is the single file which was there, under the name `path`."""
    if source in ("", path):
        return txn.at(path, time_ms)
    files = (row for row in txn.at(source, time_ms) if row.path == source and row.content.kind is not Kind.FOLDER)
    return [replace(row, path=path) for row in files]


def _gaps_among(lives: Sequence[_Life]) -> Iterator[tuple[int, int, bool]]:
    """Yield the periods in which a path has a blank row, or no row after a rewritten one, and which of the two it is.
    `lives` are its rows, sorted.

    Where rows overlap, the latest one counts, since a copy of a row may have taken its place.
    """
    current: list[tuple[int, bool]] = []
    next_births = [life[2] for life in lives[1:]]
    for (_, _, time_ms, is_kept, ended_ms, was_rewritten), next_ms in zip(lives, [*next_births, NEVER], strict=True):
        current.append((ended_ms, is_kept))
        while current and time_ms < next_ms:
            ended_ms, is_kept = current[-1]
            if ended_ms <= next_ms:
                current.pop()
            until_ms = min(ended_ms, next_ms)
            if time_ms < until_ms and not is_kept:
                yield time_ms, until_ms, True
            time_ms = max(time_ms, until_ms)
        if was_rewritten and time_ms < next_ms:
            yield time_ms, next_ms, False


def _round_up(time_ms: int, period_ms: int) -> int:
    return -(-time_ms // period_ms) * period_ms
