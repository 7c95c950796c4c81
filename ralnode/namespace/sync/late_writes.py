"""Moves what this node wrote into a shared folder before it heard that the folder was renamed.

The rights have gone to the new name, so the authors could no longer reach these *late writes* under the old one. Each
node moves only its own, in the merge that brings the rename's note (model/renamed_paths.py). That is an ordinary
change, which earlier releases follow.
"""

from __future__ import annotations

from collections.abc import Callable

from ralnode.api import RalnodeError
from ralnode.namespace.model.conflicts import resolve_one
from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.renamed_paths import current_path, notes_along, write_receipt
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row, decode_facts, is_within, split
from ralnode.namespace.model.table import within
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.keep_both import free_path


def move_late_writes(batch: WriteBatch, note: Row, was_known: Callable[[Dot], bool]) -> None:
    """Apply a newly merged note to this node's rows. `was_known` tells whether a row was here before the merge."""
    fields, table = decode_facts(note.facts).meta, batch.table
    old, new = fields.get("old"), fields.get("new")
    if not old or not new or old == new or split(old)[0] != split(new)[0]:
        return
    if old.startswith(HIDDEN) or new.startswith(HIDDEN):
        return
    batch.rows.clock += 1

    def renamed(path: str) -> str:
        return current_path(table, new + path[len(old) :], since_ms=note.born, begun_ms=note.born)

    staying = []
    for row in _own_rows(batch, old):
        # A name that this node had already seen renamed stands for another folder, which may have other readers.
        if any(was_known(each.id) and each.born < row.born for each, _, _ in notes_along(table, row.path)):
            staying.append(row.path)
            continue
        try:
            with batch.restoring():
                _move(batch, row, renamed(row.path), was_known)
        except RalnodeError as error:
            staying.append(row.path)
            batch.touched.notes.append(f"{row.path} stays there, although {old} is now called {new}: {error}")
    for row in _own_rows(batch, old):
        if row.content.kind is Kind.FOLDER and not any(is_within(path, row.path) for path in staying):
            batch.end([row])
            batch.touched.add_roots(resolve_one(table, row.path))
    for path, settings in batch.policies.within(old).items():
        target = renamed(path)
        if table.exists(target) and settings.get("copies", 0) > batch.policies.for_write(target, 0).copies:
            batch.carry_settings(target, {"copies": settings["copies"]})
    write_receipt(batch, note)


def _own_rows(batch: WriteBatch, folder: str) -> list[Row]:
    where, values = within(folder)
    me = batch.table.local_id_of(batch.rows.next_dot.writer)
    return list(
        batch.table.rows(f"{where} AND +r.ended = {NEVER} AND +r.writer = :me ORDER BY r.parent", me=me, **values)
    )


def _move(batch: WriteBatch, row: Row, target: str, was_known: Callable[[Dot], bool]) -> None:
    """Move a file, or copy a folder's own row. A file replaces only a content that this node has seen."""
    table, there = batch.table, batch.table.shown_at(target)
    if row.content.kind is Kind.FOLDER:
        if table.is_unused(target):
            batch.put(target, row.content, row.facts)
        return
    seen = (each for each in table.ever_at(row.path) if was_known(each.id))
    if there is None or not any(each.has_content(there.content, there.facts) for each in seen):
        target = free_path(table, target, row.content, row.facts)
    batch.put(target, row.content, row.facts, keeps=True)
    batch.unlink(table.shown_path(row))
