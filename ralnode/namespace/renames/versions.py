"""Traces one file's versions through its renames and moves. This needs no record, so it also serves unrecorded moves.

A row *continues* another in two cases:

- It has the other's name, and began at most a minute after the other ended, as when an editor saves. A later row also
  continues one that was rewritten, since the rows between them may have been thinned out, or one with its own content,
  which it has brought back.
- It began under another name in the instant that the other ended, with the same content. If one change moved several
  files with that content, the row continues the one whose path ends most alike, or none.

A row may continue two rows, and be continued by two: after `mv f f~`, the old `f` belongs to both files.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Final, NamedTuple

from ralnode.api import Root
from ralnode.namespace.model.encodings import HIDDEN_ROW, NEVER, WAS_REWRITTEN
from ralnode.namespace.model.rows import Kind, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.renames.records import moves_in
from ralnode.util.folders import joined

SAVE_PAUSE_MS: Final = 60_000
"""The longest time for which an editor leaves a file's name free while it saves."""
LIFE_COLUMNS: Final = f"r.writer, r.number, r.parent, r.name, r.root, r.born, r.ended, {WAS_REWRITTEN}"
HAS_OWN_NAME: Final = f"(+r.ended < {NEVER} OR +r.shown = r.name) AND +r.kind != {Kind.FOLDER:d}"
"""Selects the `rows r` of files, except the live conflict copies and twins."""
_AT_INSTANT: Final = f"r.root = :root AND r.root != x'' AND (+r.born = :time OR +r.ended = :time) AND NOT {HIDDEN_ROW}"
_OF_CONTENT: Final = f"SELECT {LIFE_COLUMNS} FROM rows r INDEXED BY by_root WHERE {_AT_INSTANT}"
_OF_COMMON_CONTENT: Final = f"""
    SELECT {LIFE_COLUMNS} FROM (
        SELECT writer, number FROM common_rows INDEXED BY common_by_end WHERE content = :id AND ended = :time AND is_shown = 0
        UNION SELECT writer, number FROM common_rows WHERE content = :id AND rank IN (:time, :time + {NEVER})
        UNION SELECT writer, number FROM common_pending) o
    CROSS JOIN rows r ON r.writer = o.writer AND r.number = o.number WHERE +{_AT_INSTANT}"""
"""Finds the rows of a content that many files have, without reading them all; see model/common_contents.py."""
_CACHED_MAX: Final = 256


class Life(NamedTuple):
    """The columns of a row that say which file it belongs to. There may be millions, so this is no checked `Row`."""

    writer_id: int
    number: int
    parent: str
    name: str
    root: Root
    born: int
    ended: int
    was_rewritten: bool

    @property
    def key(self) -> tuple[int, int]:
        return self.writer_id, self.number

    @property
    def path(self) -> str:
        return joined(self.parent, self.name)


class _Links:
    """Some pairs of a row and one that continues it."""

    def __init__(self, pairs: Iterable[tuple[Life, Life]]) -> None:
        self.earlier: dict[Life, list[Life]] = {}
        self.later: dict[Life, list[Life]] = {}
        for before, after in pairs:
            self.earlier.setdefault(after, []).append(before)
            self.later.setdefault(before, []).append(after)


class Lineages:
    """The links between the rows of all files. An instance serves one query, during which no row may change."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self.at_name = lru_cache(_CACHED_MAX)(self._read_name)
        self.at_instant = lru_cache(_CACHED_MAX)(self._read_instant)

    def back_from(self, starts: Iterable[Life]) -> Iterator[Life]:
        """Yield some rows and all their earlier versions, each once."""
        return _walk(starts, self._earlier)

    def forward_from(self, starts: Iterable[Life], may_pass: Callable[[Life], bool]) -> Iterator[Life]:
        """Yield some rows and their later versions, as far as they are reached through rows that `may_pass`."""
        return _walk(starts, lambda life: filter(may_pass, self._later(life)))

    def versions_of(self, path: str) -> list[Life]:
        """List the versions of the file that is or last was at a present path, under all the names that it has had."""
        parent, name = split(path)
        shown = f"SELECT {LIFE_COLUMNS} FROM rows r WHERE r.parent = ? AND r.shown = ? AND r.kind != {Kind.FOLDER:d}"
        latest = [Life(*each) for each in self._table.db.execute(shown, (parent, name))]
        if not latest:
            moves = moves_in(self._table)
            lives = (life for each in set(moves.names_of(path)) for life in lives_at(self._table, each))
            ended_here = [life for life in lives if moves.carry(life.path, life.ended) == path]
            latest = sorted(ended_here, key=lambda life: life.ended)[-1:]
        return list(self.back_from(latest))

    def _earlier(self, life: Life) -> list[Life]:
        by_move = self.at_instant(life.root, life.born).earlier.get(life, [])
        return by_move + self.at_name(life.path).earlier.get(life, [])

    def _later(self, life: Life) -> list[Life]:
        by_move = self.at_instant(life.root, life.ended).later.get(life, [])
        return by_move + self.at_name(life.path).later.get(life, [])

    def _read_name(self, path: str) -> _Links:
        return _Links(pair for pair in pairwise(lives_at(self._table, path)) if _continues(*pair))

    def _read_instant(self, root: Root, time_ms: int) -> _Links:
        """Pair the rows with one content that ended at a time with those that began then."""
        if not root or time_ms == NEVER:
            return _Links(())
        db = self._table.db
        common = (
            None if self._table.is_reader else db.execute("SELECT id FROM common WHERE root = ?", (root,)).fetchone()
        )
        values = {"root": root, "time": time_ms, "id": common and common[0]}
        lives = [Life(*each) for each in db.execute(_OF_COMMON_CONTENT if common else _OF_CONTENT, values)]
        return _Links(_pair_moves(lives, time_ms))


def lives_at(table: Table, path: str) -> list[Life]:
    """List the rows of the files that have had a path, in the order of their ends."""
    query = f"SELECT {LIFE_COLUMNS} FROM rows r WHERE r.parent = ? AND r.name = ? AND {HAS_OWN_NAME} ORDER BY +r.ended, +r.born"
    return [Life(*each) for each in table.db.execute(query, split(path))]


def _continues(before: Life, after: Life) -> bool:
    """Tell whether a row continues the previous one of its name."""
    is_brought_back = bool(before.root) and before.root == after.root
    return after.born <= before.ended + SAVE_PAUSE_MS or before.was_rewritten or is_brought_back


def _pair_moves(lives: Sequence[Life], time_ms: int) -> Iterator[tuple[Life, Life]]:
    """Pair each row that began at a time with the rows that ended then at the most alike path, if there is just one."""
    ended_by_path: dict[str, list[Life]] = {}
    for life in lives:
        if life.ended == time_ms:
            ended_by_path.setdefault(life.path, []).append(life)
    paths_by_tail: dict[str, list[str]] = {}
    for path in ended_by_path:
        for tail in _tails(path):
            paths_by_tail.setdefault(tail, []).append(path)
    for life in lives:
        if life.born == time_ms:
            paths = next((paths_by_tail[tail] for tail in _tails(life.path) if tail in paths_by_tail), [])
            if len(paths) == 1:
                yield from ((before, life) for before in ended_by_path[paths[0]] if before != life)


def _tails(path: str) -> list[str]:
    """List the ends of a path, from all its names down to none."""
    names = path.split("/")
    return ["/".join(names[start:]) for start in range(len(names) + 1)]


def _walk(starts: Iterable[Life], neighbours: Callable[[Life], Iterable[Life]]) -> Iterator[Life]:
    waiting = list(dict.fromkeys(starts))  # in this order, neighbours find their links in the caches
    seen = set(waiting)
    while waiting:
        life = waiting.pop()
        yield life
        found = set(neighbours(life)) - seen
        seen |= found
        waiting += found
