"""Remembers the moves that running writers follow; see present_names.py and running_adds.py.

A node remembers the moves that it has made or heard of (late_changes.py), in the order of their arrival. The dates of
the records would not do, since a move on another machine may be older than a write that began before it arrived.

The latest arrivals are also saved in the `meta` table, because a file that is open in a mount outlasts a restart.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final, NamedTuple

from ralnode.util.folders import is_within, moved_path
from ralnode.util.wall_clock import wall_ms

if TYPE_CHECKING:
    from ralnode.namespace.model.table import Table
    from ralnode.namespace.renames.records import Move

_MOVES_MAX: Final = 10_000
"""The most moves that are remembered. They take about 5 MB."""
_SAVED_MAX: Final = 64
"""The most arrivals that outlast a restart. They take about 2 kB, which each move writes again."""
_META_KEY: Final = "heard_moves"


class _Arrival(NamedTuple):
    move: Move
    clock_ms: int
    """The table's clock when the move arrived."""
    unix_ms: int
    """This machine's time then. It is later if the move was made while the machines were apart."""


class HeardMoves:
    """The moves that writers may follow, shared by all connections of a node. Only the writing one changes it."""

    def __init__(self) -> None:
        self._entries: tuple[_Arrival, ...] = ()
        """The moves in the order of their arrival. The tuple is replaced whole, since other threads read it."""

    def add(self, table: Table, move: Move, clock_ms: int) -> None:
        """Remember a move within the transaction that brings it, and that sets the table's clock to `clock_ms` or later."""
        before = self._entries
        table.undo_log.add(lambda: self._replace(before))
        self._replace((*before[1 - _MOVES_MAX :], _Arrival(move, clock_ms, wall_ms())))
        saved = _read_saved(table)
        saved.append([clock_ms, move.time_ms, move.id.number])
        table.set_value(_META_KEY, json.dumps(saved[-_SAVED_MAX:]))

    def forget_all(self, table: Table) -> None:
        """Forget the moves, because the table's clock has been set back."""
        self._replace(())
        table.set_value(_META_KEY, "[]")

    def _replace(self, entries: tuple[_Arrival, ...]) -> None:
        self._entries = entries

    def between(self, after_ms: int, until_ms: int) -> list[Move]:
        """List the moves that arrived after one reading of the table's clock, and up to another."""
        found = []
        for move, clock_ms, _ in reversed(self._entries):
            if clock_ms <= after_ms:
                break
            if clock_ms <= until_ms:
                found.append(move)
        return found[::-1]

    def mark_at(self, unix_ms: int) -> int:
        """Return a mark for the moves that have arrived since a time by this machine's clock, as near to it as can be."""
        mark = unix_ms
        for arrival in reversed(self._entries):
            if arrival.unix_ms <= unix_ms:
                return max(mark, arrival.clock_ms)
            mark = min(mark, arrival.clock_ms - 1)
        return mark

    def keys_before_start(self, table: Table, after_ms: int) -> list[tuple[int, int]]:
        """List the time and the number of each record that arrived after a mark, but before the node started."""
        entries = self._entries
        start_ms = entries[0].clock_ms if entries else mark_now(table) + 1
        if after_ms + 1 >= start_ms:
            return []
        saved = _read_saved(table)
        return [(time_ms, number) for clock_ms, time_ms, number in saved if after_ms < clock_ms < start_ms]


def _read_saved(table: Table) -> list[list[int]]:
    saved: list[list[int]] = json.loads(table.value(_META_KEY, "[]"))
    return saved


def mark_now(table: Table) -> int:
    """Return the mark for `follow` of a writer that sees its path as this transaction does."""
    clock_ms: int = table.value("clock")
    return clock_ms


def follow_moves(table: Table, path: str, moves: Iterable[Move]) -> str:
    """Return a path after some moves. It stays as it is if the folder that it would reach has gone."""
    target, folder = path, ""
    for move in moves:
        if is_within(target, move.old):
            target = moved_path(target, move.old, move.new)
            folder = move.new
    return target if folder and table.exists(folder) else path
