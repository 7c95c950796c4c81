"""Finds another name when two different files need the same path, so that neither becomes an old version of the other.
Adds use it (add_rules.py).
"""

from __future__ import annotations

from datetime import UTC, datetime

from ralnode.api import numbered_paths, with_remark
from ralnode.namespace.model.rows import Content, Kind, Row, decode_facts
from ralnode.namespace.model.table import Table
from ralnode.namespace.renames.rights import MoveEffect
from ralnode.namespace.write.batch import WriteBatch


def move_aside(batch: WriteBatch, path: str) -> str:
    """Rename the file at a path after its date, as `DSC_0001 (2026-12-17 20.15).JPG`, and return its new path.

    A folder gets a number. Raises BadNameError, before it changes anything, if that path would be too long.
    """
    row = batch.table.shown_at(path)
    if row is None or row.content.kind is Kind.FOLDER:
        new = next(filter(batch.table.is_unused, numbered_paths(path)))
    else:
        when = datetime.fromtimestamp(max(0, decode_facts(row.facts).mtime_ms or row.born) / 1000, UTC)
        new = free_path(batch.table, with_remark(path, f"{when:%Y-%m-%d %H.%M}"), row.content, row.facts)
    batch.checks.check_name(new)
    with batch.checks.restoring():
        batch.move(path, new, effect=MoveEffect(path, new))  # rights and writers stay with the name, for what takes it
    return new


def free_path(table: Table, path: str, content: Content, facts: bytes) -> str:
    """Return the first of `path`, `path (2)` and so on that is unused, or has this content already."""
    return next(
        each
        for each in numbered_paths(path)
        if table.is_unused(each) or has_content(table.shown_at(each), content, facts)
    )


def has_content(row: Row | None, content: Content, facts: bytes) -> bool:
    """Tell whether there is a row, and it has this content."""
    return row is not None and row.has_content(content, facts)
