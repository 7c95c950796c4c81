"""Finds the present name of a file or folder for somebody who has asked for an earlier one."""

from __future__ import annotations

from ralnode.namespace.model.encodings import NEVER
from ralnode.namespace.model.table import Table
from ralnode.namespace.renames.records import moves_in
from ralnode.namespace.renames.versions import Lineages, lives_at
from ralnode.util.folders import is_within


def present_path_of(table: Table, missing: str) -> str:
    """Return the path to which the last file or folder of a missing path has moved, or "" if none is known.

    The result may lie anywhere in the pool, so check the asker's rights before you show it.
    """
    if lives := lives_at(table, missing):
        versions = Lineages(table).forward_from(lives[-1:], lambda _life: True)
        return next((life.path for life in versions if life.ended == NEVER), "")
    moves = moves_in(table)
    for move in reversed(moves.all):
        if not is_within(missing, move.old):
            continue
        present = moves.carry(missing, move.time_ms)
        if table.exists(present):  # otherwise the folder may have left before this move of its parent
            return present
    return ""
