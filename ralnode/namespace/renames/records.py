"""Encodes the records of folders' moves, and carries a path through them.

A record is a hidden row that is written as already ended, so it replicates with its move and expires like the trash.
The *present path* of an ended row is its stored path, carried through the records from the row's end onwards.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from ralnode.api import Facts
from ralnode.namespace.model.encodings import HIDDEN, RENAMES
from ralnode.namespace.model.rows import WRITER_BYTES, Dot, Row, check_path, decode_facts, encode_facts, folders_above
from ralnode.namespace.model.table import Table, within
from ralnode.util.folders import is_within, joined, moved_path

RECORD_PATH: Final = joined(RENAMES, "move")
_OF_RENAMES: Final = (
    f"FROM rows r INDEXED BY by_entry WHERE r.entry = (SELECT id FROM entries WHERE name = '{RENAMES}')"
)
"""Selects the records. Their dots and dates can be read from the index alone."""


class Followers(IntEnum):
    """The grantees whose rights may follow a rename."""

    NOBODY = 0
    USERS = 1
    EVERYBODY = 2


@dataclass(frozen=True, slots=True)
class Move:
    """The record of one folder's move."""

    id: Dot
    time_ms: int
    until_ms: int
    old: str
    new: str
    witnesses: Sequence[str]
    """The marks of some rows that were in the folder; see `witness_mark`. Without any, no writer follows the move."""
    followers: Followers = Followers.NOBODY
    """The grantees whose rights the move has taken along."""


def witness_mark(row: Dot) -> str:
    """Return a short form of a dot: the first and the last four bytes of its writer, and its number."""
    return f"{row.writer[:4].hex()}{row.writer[-4:].hex()}.{row.number}"


def dots_marked(table: Table, mark: str) -> list[Dot]:
    """List the dots that a mark may stand for, among the writers that a table knows."""
    found = re.fullmatch(r"([0-9a-f]{8})([0-9a-f]{8})\.([0-9]{1,18})", mark)
    if found is None:
        return []
    start, end = bytes.fromhex(found[1]), bytes.fromhex(found[2])
    query = "SELECT writer FROM writers WHERE writer BETWEEN ? AND ? AND substr(writer, -4) = ?"
    writers = table.db.execute(query, (start, start.ljust(WRITER_BYTES, b"\xff"), end))
    return [Dot(writer, int(found[3])) for (writer,) in writers]


def record_facts(old: str, new: str, witnesses: Sequence[str], followers: Followers = Followers.NOBODY) -> bytes:
    """Encode a record. Raises ValueError if it is too large for a row."""
    fields = {"from": old, "to": new, "witnesses": " ".join(witnesses)}
    if followers:
        fields["rights"] = followers.name.lower()
    return encode_facts(Facts(meta=fields))


def move_in(row: Row) -> Move | None:
    """Decode a record. Return None for any other row, and for a record that no sound node writes."""
    if row.path != RECORD_PATH:
        return None
    fields = decode_facts(row.facts).meta
    try:
        old = check_path(fields.get("from", ""))
        new = check_path(fields.get("to", ""))
    except ValueError:
        return None
    if old.startswith(HIDDEN) or new.startswith(HIDDEN) or is_within(new, old):
        return None
    followers = Followers.__members__.get(fields.get("rights", "").upper(), Followers.NOBODY)
    return Move(row.id, row.born, row.until, old, new, tuple(fields.get("witnesses", "").split()), followers)


class Moves:
    """Some records in the order of their times, which is the same on every node."""

    def __init__(self, moves: Iterable[Move] = ()) -> None:
        self.all = sorted(moves, key=lambda move: (move.time_ms, move.id))
        self._times = [move.time_ms for move in self.all]
        self._places_by_old: dict[str, list[int]] = {}
        """The indexes into `all`, by the old path."""
        for place, move in enumerate(self.all):
            self._places_by_old.setdefault(move.old, []).append(place)

    def steps(self, path: str, since_ms: int) -> Iterator[tuple[Move, str]]:
        """Yield each move that carries a path, from a time on, with the path after that move."""
        start = bisect_left(self._times, since_ms)
        while start < len(self.all):
            place = min(self._next_place(folder, start) for folder in (*folders_above(path), path))
            if place == len(self.all):
                return
            move = self.all[place]
            path = moved_path(path, move.old, move.new)
            yield move, path
            start = place + 1

    def _next_place(self, old: str, start: int) -> int:
        """Return the index of a folder's first move from `start` on, or the length of `all`."""
        places = self._places_by_old.get(old, ())
        index = bisect_left(places, start)
        return places[index] if index < len(places) else len(self.all)

    def carry(self, path: str, since_ms: int) -> str:
        """Return a path after all moves from a time on. For a row's path and end, this is its present path."""
        for _, following in self.steps(path, since_ms):
            path = following
        return path

    def name_at(self, path: str, time_ms: int) -> str:
        """Return the name that a present path had at a time."""
        return self.names_of(path, time_ms)[-1]

    def names_of(self, path: str, since_ms: int = 0) -> list[str]:
        """List a present path and the names that it has had since a time, from the latest back."""
        names = [path]
        for move in reversed(self.all[bisect_right(self._times, since_ms) :]):
            if is_within(names[-1], move.new):
                names.append(moved_path(names[-1], move.new, move.old))
            elif is_within(names[-1], move.old):
                break  # whatever had that name before has left with this move
        return names

    def earlier_names(self, path: str) -> list[str]:
        """List the other paths at and below which rows may be stored whose present path lies within `path`.

        None of them lies within another. Check each row there with `carry`.
        """
        if not path:
            return []
        names = {path}
        names_below = {folder: [path] for folder in folders_above(path)}
        for move in reversed(self.all):
            below = names_below.get(move.new, ())
            # The whole old folder stands for several names in it, or each move could double their number.
            if len(below) > 1 or is_within_any(move.new, names):
                name = move.old
            elif below:
                name = moved_path(below[0], move.new, move.old)
            else:
                continue
            if not is_within_any(name, names):
                names.add(name)
                for folder in folders_above(name):
                    names_below.setdefault(folder, []).append(name)
        return sorted(name for name in names - {path} if names.isdisjoint(folders_above(name)))


def is_within_any(path: str, folders: set[str]) -> bool:
    """Tell whether a path is one of these folders, or lies below one."""
    return path in folders or not folders.isdisjoint(folders_above(path))


@dataclass(frozen=True, slots=True)
class CachedMoves:
    """The records that one connection has decoded. They are bounded by the moves of a year, or of the longest `keep`."""

    summary: tuple[int, float, float]
    """The count of their rows, and the sums of their numbers and dates. Any new, expired or redated record changes it."""
    by_key: dict[tuple[int, int, int], Move | None]
    moves: Moves


def moves_in(table: Table) -> Moves:
    """Return all records of a table. Only those that are new to this connection are decoded."""
    summary = table.db.execute(f"SELECT count(*), total(r.number), total(r.born) {_OF_RENAMES}").fetchone()
    cached = table.move_cache
    if cached is not None and cached.summary == summary:
        return cached.moves
    known = cached.by_key if cached else {}
    by_key = {}
    for key in table.db.execute(f"SELECT r.writer, r.number, r.born {_OF_RENAMES}").fetchall():
        by_key[key] = known[key] if key in known else move_in(table.by_key(key[:2]))
    table.move_cache = CachedMoves(summary, by_key, Moves(filter(None, by_key.values())))
    return table.move_cache.moves


def moves_outlasting(table: Table, since_ms: int, until_ms: int) -> list[Move]:
    """Read the records from one time on that last beyond another.

    A move calls this instead of `moves_in`, whose cache each move outdates.
    """
    query = f"SELECT r.writer, r.number {_OF_RENAMES} AND r.born >= ? AND +r.until > ?"
    keys = table.db.execute(query, (since_ms, until_ms)).fetchall()
    return [move for key in keys if (move := move_in(table.by_key(key)))]


def present_paths(table: Table, moves: Moves, path: str) -> Iterator[str]:
    """Yield the present path of each live or ended row that is stored at or below a path."""
    where, values = within(path)
    with closing(table.db.execute(f"SELECT r.parent, r.name, r.ended FROM rows r WHERE {where}", values)) as rows:
        for parent, name, ended_ms in rows:
            yield moves.carry(joined(parent, name), ended_ms)
