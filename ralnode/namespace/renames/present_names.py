"""Leads a mount's open file through the moves that have arrived since its mark, also across a restart of the node.

A writer notes `mark_now` when it begins, and calls `follow` in each change that it commits. heard_moves.py has the order
of the arrivals. An upload's mark may be derived from a date, so running_adds.py follows only the moves since the start.
"""

from __future__ import annotations

from ralnode.namespace.model.table import Table
from ralnode.namespace.renames.heard_moves import follow_moves, mark_now
from ralnode.namespace.renames.records import Move, moves_in


def follow(table: Table, path: str, mark: int) -> str:
    """Return a path after the moves of it, and of the folders above it, that have arrived since a mark."""
    return follow_moves(table, path, _moves_after(table, mark))


def _moves_after(table: Table, mark: int) -> list[Move]:
    """List the moves that have arrived since a mark, in the order of their arrival."""
    moves = table.heard_moves.between(mark, mark_now(table))
    earlier_keys = table.heard_moves.keys_before_start(table, mark)
    if not earlier_keys:
        return moves
    by_key = {(move.time_ms, move.id.number): move for move in moves_in(table).all}
    earlier = [by_key[key] for key in earlier_keys if key in by_key]
    return earlier + moves
