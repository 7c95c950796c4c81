"""Moves the row of a right or a key to a renamed folder, so that a concurrent revocation still ends it.

A machine can revoke only the rows that it has seen, so a right that was simply written again would survive. The
original row therefore stays live, and a later row at the same path, its *cover*, hides it from every release. If a
merge ends the original and leaves the cover, the right was revoked on a machine that had not heard of the rename.
`end_revoked` then ends the moved right in the same transaction, as an ordinary change that older releases follow.

A key's cover is the key with its new folder. A right's row is named after its folder, so the moved right gets a row of
its own, and the cover only names that row.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from ralnode.api import Facts
from ralnode.namespace.model.conflicts import resolve_one
from ralnode.namespace.model.encodings import KEYS, USERS
from ralnode.namespace.model.rows import NEVER, Content, Kind, Row, decode_facts, encode_facts, joined, split
from ralnode.namespace.write.batch import WriteBatch

_MOVED_TO: Final = "moved_to"
"""The field that marks a cover. It holds the name of the row that has the right now, which for a key is its own."""


def move_row(batch: WriteBatch, row: Row, new_name: str, folder: str) -> None:
    """Give the right or key in a shown row another folder. `new_name` is the name of its row from now on."""
    parent, name = split(row.path)
    fields = {**_fields(row), "folder": folder}
    if new_name != name:
        batch.put(joined(parent, new_name), Content(Kind.FOLDER), encode_facts(Facts(meta=fields)))
        fields = {}
    cover = encode_facts(Facts(meta={**fields, _MOVED_TO: new_name}))
    batch.rows.insert_live(row.path, Content(Kind.FOLDER), cover)
    resolve_one(batch.table, row.path)


def put_row(batch: WriteBatch, path: str, fields: Mapping[str, str]) -> None:
    """Write a user's row. A cover and its original stay below it, because a revocation may still be on its way."""
    shown, facts = batch.table.shown_at(path), encode_facts(Facts(meta=fields))
    if shown is not None and _MOVED_TO in _fields(shown):
        batch.rows.insert_live(path, Content(Kind.FOLDER), facts)
        resolve_one(batch.table, path)
    else:
        batch.put(path, Content(Kind.FOLDER), facts)


def end_revoked(batch: WriteBatch) -> None:
    """End each moved right or key whose original row has ended. If the moved row has ended, end its original."""
    for parent in (USERS, KEYS):
        while rows := _next_to_end(batch, parent):  # a right may have moved several times
            batch.end(rows)
            for path in sorted({row.path for row in rows}):
                resolve_one(batch.table, path)


def _next_to_end(batch: WriteBatch, parent: str) -> list[Row]:
    live: defaultdict[str, list[Row]] = defaultdict(list)
    for row in batch.table.rows(f"r.parent = :parent AND +r.ended = {NEVER}", parent=parent):
        live[split(row.path)[1]].append(row)
    ending: list[Row] = []
    for name, rows in live.items():
        covers = [row for row in rows if _MOVED_TO in _fields(row)]
        for cover in covers:
            # The salt tells a key from a later one of the same name. Rights have none.
            salt, new_name = _fields(cover).get("salt"), _fields(cover)[_MOVED_TO]
            earlier = (row for row in rows if row not in covers and row.born <= cover.born)
            if not any(_fields(row).get("salt") == salt for row in earlier):
                moved = live.get(new_name, []) if new_name != name else []
                ending += [cover, *(row for row in moved if _MOVED_TO not in _fields(row))]  # its covers end next
        if covers and not any(_fields(cover)[_MOVED_TO] in live for cover in covers):
            ending += (row for row in rows if row.born <= max(cover.born for cover in covers))
    return ending


def _fields(row: Row) -> Mapping[str, str]:
    return decode_facts(row.facts).meta
