"""Carries over the settings that were made on a folder by a machine that had not heard of its rename.

A setting follows if it protects the files better: more copies, a longer `keep`, or `sync`. Any other change could
refuse or erase what the renaming side relies on, so it is logged instead. late_writes.py does the same for files.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Final

from ralnode.api.policy import RANGES, PolicyChange
from ralnode.namespace.model.encodings import POLICIES
from ralnode.namespace.model.policy import path_in, row_facts, row_path
from ralnode.namespace.model.rows import Row, decode_facts, entry_of
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import is_within

_PROTECTIVE: Final = ("copies", "keep_seconds", "sync")
"""The settings of which a higher value protects files better."""


def _setting_rows(batch: WriteBatch, folder: str) -> Iterator[tuple[str, str, Row]]:
    """Yield the path, the name and the row of each present or recent setting at and below a folder."""
    for row in list(batch.table.rows("r.parent = :parent", parent=POLICIES + entry_of(folder))):
        path, setting = path_in(row.facts), row.path.rpartition(".")[2]
        if setting in RANGES and is_within(path, folder):
            yield path, setting, row


def carry_late_settings(
    batch: WriteBatch,
    old: str,
    new: str,
    renamed: Callable[[str], str],
    is_late: Callable[[str, Row], bool],
) -> None:
    """Carry over or log the late settings of a folder that was renamed from `old` to `new`.

    `renamed` returns a path after this and all later renames. `is_late` tells whether the row of a setting on a path
    was written, or ended if it is not live, without knowledge of the rename.
    """
    changes: defaultdict[str, dict[str, int | None]] = defaultdict(dict)
    for path, setting, row in _setting_rows(batch, old):
        value = batch.policies.along(path).get(path, {}).get(setting)
        is_current = value is None or row.facts == row_facts(path, value)
        if is_current and is_late(path, row):
            was_taken_along = _has_had(batch, new + path[len(old) :], setting, row)
            # A removal matters only if the rename took the setting along, and a value only if it did not.
            is_removal = value is None
            if was_taken_along == is_removal:
                changes[path][setting] = value
    for path, change in sorted(changes.items()):
        _carry(batch, path, renamed(path), change)


def _has_had(batch: WriteBatch, path: str, setting: str, row: Row) -> bool:
    """Tell whether a path has, or recently had, a setting with the value that is in a row."""
    values = {decode_facts(each.facts).meta.get("value") for each in batch.table.ever_at(row_path(path, setting))}
    return decode_facts(row.facts).meta.get("value") in values


def _carry(batch: WriteBatch, path: str, target: str, change: PolicyChange) -> None:
    there, left = batch.policies.for_write(target, 0), []
    for setting, value in sorted(change.items()):
        present = getattr(there, setting)
        if value is not None and value > present and setting in _PROTECTIVE and batch.table.exists(target):
            batch.carry_settings(target, {setting: value})
        elif value != present:
            left.append(setting.partition("_")[0])
    if left:
        batch.touched.notes.append(
            f"the change of {' and '.join(left)} on {path} did not follow its rename to {target} on another machine. "
            "To repeat it there, use `ralnode set`"
        )
