"""Carries the settings that this node changed on a folder before it heard of the folder's move; see late_changes.py.

A setting follows if it protects the files better: more copies, a longer `keep`, or `sync`. Any other change could
refuse or erase what the renaming side relies on, so it is logged instead.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from ralnode.api.policy import RANGES, PolicyChange
from ralnode.namespace.model.encodings import POLICIES
from ralnode.namespace.model.policy import path_in, row_facts, row_path
from ralnode.namespace.model.rows import NEVER, Dot, Row, decode_facts, entry_of
from ralnode.namespace.renames.heard_moves import follow_moves
from ralnode.namespace.renames.records import Move
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import is_within, moved_path

_PROTECTIVE: Final = ("copies", "keep_seconds", "sync")
"""The settings of which a higher value protects files better."""


def carry_late_settings(batch: WriteBatch, heard: Sequence[Move], was_known: Callable[[Dot], bool]) -> None:
    """Carry over or log the late settings. `was_known` tells whether a row was here before the merge."""
    changes: dict[str, dict[str, int | None]] = {}
    for move in heard:
        for path, change in _late_settings(batch, move, was_known).items():
            changes.setdefault(path, change)  # a later move of that name is of another folder
    for path, change in sorted(changes.items()):
        target = follow_moves(batch.table, path, heard)
        if target != path:
            _carry(batch, path, target, change)


def _late_settings(batch: WriteBatch, move: Move, was_known: Callable[[Dot], bool]) -> dict[str, dict[str, int | None]]:
    """Return by path the changes of settings that a move has not taken along."""
    changes: defaultdict[str, dict[str, int | None]] = defaultdict(dict)
    for path, setting, row in _setting_rows(batch, move.old):
        value = batch.policies.along(path).get(path, {}).get(setting)
        is_current = value is None or row.facts == row_facts(path, value)
        is_late = was_known(row.id) and (row.ended == NEVER or any(map(was_known, batch.rows.changes_of(row))))
        if is_current and is_late:
            was_taken_along = _has_had(batch, moved_path(path, move.old, move.new), setting, row)
            # A removal matters only if the move took the setting along, and a value only if it did not.
            is_removal = value is None
            if was_taken_along == is_removal:
                changes[path][setting] = value
    return changes


def _setting_rows(batch: WriteBatch, folder: str) -> Iterator[tuple[str, str, Row]]:
    """Yield the path, the name and the row of each present or recent setting at and below a folder."""
    for row in list(batch.table.rows("r.parent = :parent", parent=POLICIES + entry_of(folder))):
        path, setting = path_in(row.facts), row.path.rpartition(".")[2]
        if setting in RANGES and is_within(path, folder):
            yield path, setting, row


def _has_had(batch: WriteBatch, path: str, setting: str, row: Row) -> bool:
    """Tell whether a path has, or recently had, a setting with the value that is in a row."""
    values = {decode_facts(each.facts).meta.get("value") for each in batch.table.ever_at(row_path(path, setting))}
    return decode_facts(row.facts).meta.get("value") in values


def _carry(batch: WriteBatch, path: str, target: str, change: PolicyChange) -> None:
    there, left = batch.policies.for_write(target, 0), []
    for setting, value in sorted(change.items()):
        present = getattr(there, setting)
        if value is not None and value > present and setting in _PROTECTIVE and batch.table.exists(target):
            batch.settings.carry_settings(target, {setting: value})
        elif value != present:
            left.append(setting.partition("_")[0])
    if left:
        batch.touched.notes.append(
            f"the change of {' and '.join(left)} on {path} did not follow its rename to {target} on another machine. "
            "To repeat it there, use `ralnode set`"
        )
