"""What the row of a folder means.

A folder needs no row while something is in it. It gets an *implied* row when something leaves it, so that it stays until it
is deleted, or to hold an unusual mode.
S3 knows only keys, so it is told which folders are *vacant* (nothing but implied rows) and which are *marked*
(a client wrote the key `folder/`). Both stand in the facts, which older releases carry along unread.
"""

from __future__ import annotations

from typing import Final

from ralnode.api import Facts
from ralnode.names.rows import Kind, Row, decode_facts, encode_facts
from ralnode.names.table import Table

IMPLIED: Final = encode_facts(Facts(meta={"folder": "implied"}))
_IMPLIED_FIELDS: Final = IMPLIED[1:]
"""Without the length of the array, since a mode may follow."""
_MARKED: Final = {"folder": "marked"}
_CONTENT: Final = (
    "SELECT 1 FROM rows WHERE shown IS NOT NULL AND (kind != 3 OR substr(facts, 2, length(:implied)) IS NOT :implied)"
)
_CONTENT_BELOW: Final = (
    f"{_CONTENT} AND parent = :path UNION ALL {_CONTENT} AND parent >= :path || '/' AND parent < :path || '0' LIMIT 1"
)


def folder_facts(mtime_ms: int, *, is_marked: bool) -> bytes:
    """Return the facts of a folder that somebody made."""
    return encode_facts(Facts(mtime_ms, meta=_MARKED if is_marked else {}))


def is_implied(row: Row | None) -> bool:
    """Tell whether a folder, given by its row if it has one, came about only by what was put into it."""
    return row is None or (row.content.kind is Kind.FOLDER and row.facts.startswith(_IMPLIED_FIELDS, 1))


def is_marked(row: Row | None) -> bool:
    return row is not None and row.content.kind is Kind.FOLDER and decode_facts(row.facts).meta == _MARKED


def has_content(table: Table, folder: str) -> bool:
    """Tell whether anything but implied folders is below a folder."""
    return table.db.execute(_CONTENT_BELOW, {"path": folder, "implied": _IMPLIED_FIELDS}).fetchone() is not None


def is_vacant(table: Table, folder: str, row: Row | None) -> bool:
    """Tell whether nothing but implied folders is at and below a path."""
    return bool(folder) and is_implied(row) and not has_content(table, folder)
