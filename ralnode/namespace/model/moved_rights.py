"""Moves the row of a right or a key to a renamed folder, so that a concurrent revocation still ends it.

A machine can revoke only the rows that it has seen, so a right that was simply written again would survive. The
original row therefore stays live, and a later row at the same path, its *cover*, hides it. A key's
cover is the key with its new folder. A right's row is named after its folder, so the moved right gets a row of its own,
which is written together with the cover and may be covered in turn.

Renames on machines that are apart thus make a tree of one right. `end_revoked` applies two rules to it:

- An original ends when all the rows to which it was moved have ended. So a revocation reaches back to the rows that
  other machines know, but spares a second name of the right that the admin saw and left.
- A cover and its moved row end when the original has ended. So the revocation reaches the renames that it did not know.

The rules run in the revocation's own transaction, and in each merge. They make ordinary changes, which the other nodes
follow. A right keeps two rows for each rename until it is revoked, and a key keeps one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from ralnode.api import Facts
from ralnode.namespace.integrity.repair_state import has_gaps
from ralnode.namespace.model.conflicts import resolve_one
from ralnode.namespace.model.encodings import KEYS, USERS
from ralnode.namespace.model.rows import NEVER, Content, Kind, Row, decode_facts, encode_facts, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.util.folders import joined

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch

_MOVED_TO: Final = "moved_to"
"""The field that marks a cover. It holds the name of the row that has the right now, which for a key is its own."""
_COVERED: Final = "covered"
"""The field in which a right's cover lists its originals. A cover without it hides all earlier rows at its path."""


def rows_in_force(table: Table, parent: str) -> dict[str, Row]:
    """Return by name the rows of users or of keys that count. A right that has moved away is left out."""
    found = {}
    for name, row in ReadTransaction(table).files_in(parent).items():
        if parent == KEYS or not _is_cover(row):
            found[name] = row
        elif uncovered := _uncovered(table.live_at(row.path)):  # granted on a machine that had not heard of the rename
            found[name] = uncovered[0]
    return found


def move_row(batch: WriteBatch, row: Row, new_name: str, folder: str) -> None:
    """Give the right or key in a row that is in force another folder. `new_name` is the name of its row from now on."""
    parent, name = split(row.path)
    fields = {**_fields(row), "folder": folder}
    if new_name != name:
        _insert(batch, joined(parent, new_name), fields)
        fields = _list_originals(_uncovered(batch.table.live_at(row.path)))
    _insert(batch, row.path, {**fields, _MOVED_TO: new_name})


def put_row(batch: WriteBatch, path: str, fields: Mapping[str, str]) -> None:
    """Write a user's row. Covers and their originals stay below it, because a revocation may still be on its way."""
    if any(map(_is_cover, batch.table.live_at(path))):
        _insert(batch, path, fields)
    else:
        batch.put(path, Content(Kind.FOLDER), encode_facts(Facts(meta=fields)))


def delete_row(batch: WriteBatch, path: str) -> None:
    """End a user's row, with the rows from which it was moved. A right that has moved away from this path stays."""
    _end(batch, _uncovered(batch.table.live_at(path)))
    end_revoked(batch)


def end_revoked(batch: WriteBatch) -> None:
    """Apply the module's two rules until neither ends another row.

    A table with gaps waits until they are closed, since a row that damage has cost would pass for a revoked one.
    """
    if has_gaps(batch.table):
        return
    for parent in (USERS, KEYS):
        while rows := _next_to_end(batch.table, parent):
            _end(batch, rows)


def _next_to_end(table: Table, parent: str) -> list[Row]:
    live: defaultdict[str, list[Row]] = defaultdict(list)
    for row in table.rows(f"r.parent = :parent AND +r.ended = {NEVER}", parent=parent):
        live[split(row.path)[1]].append(row)
    ending: list[Row] = []
    for rows in live.values():
        covers = list(filter(_is_cover, rows))
        for cover in covers:
            if not any(_hides(cover, row) for row in rows):
                ending += [cover, *_moved_rows(cover, live)]
        for row in rows:
            own_covers = [cover for cover in covers if _hides(cover, row)]
            if own_covers and not any(_moved_rows(cover, live) for cover in own_covers):
                ending.append(row)
    return ending


def _moved_rows(cover: Row, live: Mapping[str, Sequence[Row]]) -> list[Row]:
    """Return the live row that was written together with a cover, if any. For a key, that is the cover itself."""
    new_name = _fields(cover)[_MOVED_TO]
    if new_name == split(cover.path)[1]:
        return [cover]
    return [row for row in live.get(new_name, ()) if row.born == cover.born and not _is_cover(row)]


def _uncovered(rows: Sequence[Row]) -> list[Row]:
    """Return those live rows of one path that are neither a cover nor hidden by one."""
    covers = list(filter(_is_cover, rows))
    return [row for row in rows if row not in covers and not any(_hides(cover, row) for cover in covers)]


def _hides(cover: Row, row: Row) -> bool:
    """Tell whether a row at a cover's path is one of the cover's originals."""
    if _is_cover(row):
        return False
    fields = _fields(cover)
    if _COVERED in fields:
        return not set(_marks(row)).isdisjoint(fields[_COVERED].split())
    # The salt tells a key from a later one of the same name. Rights have none.
    return row.born <= cover.born and _fields(row).get("salt") == fields.get("salt")


def _list_originals(rows: Sequence[Row]) -> dict[str, str]:
    return {_COVERED: " ".join(mark for row in rows for mark in _marks(row))}


def _marks(row: Row) -> tuple[str, str]:
    """Return a row's dot and its date. Either identifies it, because a salvage may change one and a clock repair the other."""
    return f"{row.id.writer[-8:].hex()}.{row.id.number}", str(row.born)


def _insert(batch: WriteBatch, path: str, fields: Mapping[str, str]) -> None:
    batch.rows.insert_live(path, Content(Kind.FOLDER), encode_facts(Facts(meta=fields)))
    resolve_one(batch.table, path)


def _end(batch: WriteBatch, rows: Sequence[Row]) -> None:
    batch.endings.end(rows)
    for path in sorted({row.path for row in rows}):
        resolve_one(batch.table, path)


def _is_cover(row: Row) -> bool:
    return _MOVED_TO in _fields(row)


def _fields(row: Row) -> Mapping[str, str]:
    return decode_facts(row.facts).meta
