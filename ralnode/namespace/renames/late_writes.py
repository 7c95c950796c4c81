"""Moves what this node wrote into a shared folder before it heard that the folder was renamed.

The rights have gone to the new name, so the authors could no longer reach these *late writes* under the old one. Each
node moves only its own, in the merge that brings the rename's note (model/renamed_paths.py). That is an ordinary
change, which the other nodes follow. Late settings follow any noted rename, also that of a folder which is not shared.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Final

from ralnode.api import RalnodeError
from ralnode.api.policy import RANGES, PolicyChange
from ralnode.namespace.model.conflicts import resolve_one
from ralnode.namespace.model.encodings import HIDDEN, POLICIES, POLICY_ROW
from ralnode.namespace.model.policy import path_in, row_facts, row_path
from ralnode.namespace.model.renamed_paths import current_path, note_path, notes_along, write_receipt
from ralnode.namespace.model.rows import (
    NEVER,
    Dot,
    Kind,
    Row,
    Writer,
    decode_facts,
    entry_of,
    folders_above,
    node_of,
    split,
)
from ralnode.namespace.model.table import within
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.keep_both import free_path
from ralnode.util.folders import is_within

_PROTECTIVE: Final = ("copies", "keep_seconds", "sync")
"""The settings of which a higher value protects files better."""


def move_late_writes(batch: WriteBatch, note: Row, was_known: Callable[[Dot], bool]) -> None:
    """Apply a newly merged note to this node's rows. `was_known` tells whether a row was here before the merge."""
    fields, table = decode_facts(note.facts).meta, batch.table
    new, is_shared = fields.get("new", ""), "old" in fields
    if not new:  # the row is a receipt
        return
    old = fields["old"] if is_shared else _old_path_with_settings(batch, note)
    if not old or old == new or split(old)[0] != split(new)[0]:
        return
    if old.startswith(HIDDEN) or new.startswith(HIDDEN):
        return
    batch.rows.clock += 1

    def renamed(path: str) -> str:
        return current_path(table, new + path[len(old) :], since_ms=note.born, begun_ms=note.born)

    def is_late_setting(path: str, row: Row) -> bool:
        if not was_known(row.id) or _is_under_reused_name(batch, path, row, was_known):
            return False
        return row.ended == NEVER or _was_replaced(batch, row, was_known)

    if not _is_newcomer(batch, old, new, was_known):  # a newcomer's folder of the old name is another folder
        if is_shared:
            _move_own_rows(batch, old, new, renamed, was_known)
        carry_late_settings(batch, old, new, renamed, is_late_setting)
    if is_shared:
        write_receipt(batch, note)


def _old_path_with_settings(batch: WriteBatch, note: Row) -> str:
    """Return the old path of a note that holds only its hash, or "" if no setting at or below that path is known."""
    paths = {path_in(row.facts) for row in batch.table.rows(POLICY_ROW)}
    folders = {folder for path in paths for folder in (*folders_above(path), path)}
    return next((folder for folder in folders if note_path(folder) == note.path), "")


def _move_own_rows(
    batch: WriteBatch, old: str, new: str, renamed: Callable[[str], str], was_known: Callable[[Dot], bool]
) -> None:
    staying = []
    for row in _own_rows(batch, old, was_known):
        if _is_under_reused_name(batch, row.path, row, was_known):
            staying.append(row.path)
            continue
        try:
            with batch.checks.restoring():
                _move(batch, row, renamed(row.path), was_known)
        except RalnodeError as error:
            staying.append(row.path)
            batch.touched.notes.append(f"{row.path} stays there, although {old} is now called {new}: {error}")
    for row in _own_rows(batch, old, was_known):
        if row.content.kind is Kind.FOLDER and not any(is_within(path, row.path) for path in staying):
            batch.endings.end([row])
            batch.touched.add_roots(resolve_one(batch.table, row.path))


def _is_under_reused_name(batch: WriteBatch, path: str, row: Row, was_known: Callable[[Dot], bool]) -> bool:
    """Tell whether a row for a path is later than a rename of it that this node had already seen.

    The name then stands for another folder, which may have other readers.
    """
    return any(was_known(note.id) and note.born < row.born for note, _, _ in notes_along(batch.table, path))


def _is_this_node(batch: WriteBatch, writer: Writer) -> bool:
    """Tell whether a writer is this node in any of its runs."""
    return node_of(writer) == node_of(batch.rows.next_dot.writer)


def _is_newcomer(batch: WriteBatch, old: str, new: str, was_known: Callable[[Dot], bool]) -> bool:
    """Tell whether this node knew no other node's change before the merge, and no file that the rename has moved."""
    table, (where, values) = batch.table, within(old)
    if any(was_known(Dot(writer, 1)) and not _is_this_node(batch, writer) for writer in table.version_vector()):
        return False
    ended = [row for row in table.rows(f"{where} AND +r.ended < {NEVER}", **values) if was_known(row.id)]
    return not any(
        moved.has_content(row.content, row.facts)
        for row in ended
        for moved in table.ever_at(new + row.path[len(old) :])
    )


def _own_rows(batch: WriteBatch, folder: str, was_known: Callable[[Dot], bool]) -> list[Row]:
    """List this node's live rows, except those that a restored node gets back. They may have known of the rename."""
    where, values = within(folder)
    return [
        row
        for row in batch.table.rows(f"{where} AND +r.ended = {NEVER} ORDER BY r.parent", **values)
        if row.id.writer == batch.rows.next_dot.writer or (_is_this_node(batch, row.id.writer) and was_known(row.id))
    ]


def _was_replaced(batch: WriteBatch, row: Row, was_known: Callable[[Dot], bool]) -> bool:
    """Tell whether a row had ended here before the merge. Otherwise it is the other side of a conflict."""
    if row.ended == NEVER or row.is_conflict_copy:
        return False
    table, query = batch.table, "SELECT writer, number FROM changes WHERE row_writer = ? AND row_number = ?"
    changes = table.db.execute(query, batch.rows.key(row)).fetchall()
    return any(was_known(Dot(table.writer_of(writer), number)) for writer, number in changes)


def _move(batch: WriteBatch, row: Row, target: str, was_known: Callable[[Dot], bool]) -> None:
    """Move a file, or copy a folder's own row. A file replaces only a content that this node had replaced."""
    table, there = batch.table, batch.table.shown_at(target)
    if row.content.kind is Kind.FOLDER:
        if table.is_unused(target):
            batch.put(target, row.content, row.facts)
        return
    replaced = (each for each in table.ever_at(row.path) if _was_replaced(batch, each, was_known))
    if there is None or not any(each.has_content(there.content, there.facts) for each in replaced):
        target = free_path(table, target, row.content, row.facts)
    batch.put(target, row.content, row.facts, keeps=True)
    batch.unlink(table.shown_path(row))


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

    A setting follows if it protects the files better: more copies, a longer `keep`, or `sync`. Any other change could
    refuse or erase what the renaming side relies on, so it is logged instead.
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
            batch.settings.carry_settings(target, {setting: value})
        elif value != present:
            left.append(setting.partition("_")[0])
    if left:
        batch.touched.notes.append(
            f"the change of {' and '.join(left)} on {path} did not follow its rename to {target} on another machine. "
            "To repeat it there, use `ralnode set`"
        )
