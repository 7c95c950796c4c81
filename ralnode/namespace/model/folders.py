"""Encodes and decodes the rows of folders.

A folder needs no row while it contains something. It gets an *implied* row when something leaves it, so that it stays
until it is deleted, or to store a date or an unusual mode.

S3 has keys but no folders, so its gateway needs two more notions. A folder is *vacant* if it has nothing but implied
rows, and *marked* if a client wrote the key `folder/`. The implied and marked flags are stored in the row's facts.
So is the client's metadata of a marked folder, with "+" before each name.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from ralnode.api import Facts, UsageError
from ralnode.namespace.model.rows import Kind, Row, decode_facts, encode_facts, folders_above
from ralnode.namespace.model.table import Table

_IMPLIED: Final = {"folder": "implied"}
IMPLIED: Final = encode_facts(Facts(meta=_IMPLIED))
"""The facts of an implied folder without a date and with the usual mode."""
_IMPLIED_FIELDS: Final = IMPLIED[2:]
"""`IMPLIED` without its array length and its date, which vary. These bytes are no UTF-8, so no text in facts has them."""
_MARKED: Final = {"folder": "marked"}
_GIVEN: Final = "+"
_CONTENT: Final = "SELECT 1 FROM rows WHERE shown IS NOT NULL AND (kind != 3 OR instr(facts, :implied) = 0)"
_CONTENT_BELOW: Final = (
    f"{_CONTENT} AND parent = :path UNION ALL {_CONTENT} AND parent >= :path || '/' AND parent < :path || '0' LIMIT 1"
)


def folder_facts(given: Facts, *, is_marked: bool) -> bytes:
    """Encode the time and metadata of an explicitly created folder. Raises UsageError if they are too large."""
    meta = {_GIVEN + name: value for name, value in given.meta.items()} | (_MARKED if is_marked else {})
    facts = Facts(given.mtime_ms, meta=meta)
    try:
        encode_facts(replace(facts, mode=0o700), is_folder=True)  # a mode may be added later
    except ValueError as error:
        raise UsageError(f"{error}. Nothing was changed") from None
    return encode_facts(facts)


def given_facts(stored: Facts) -> Facts:
    """Recover the time and metadata that were passed to `folder_facts`."""
    meta = {name.removeprefix(_GIVEN): value for name, value in stored.meta.items() if name.startswith(_GIVEN)}
    return Facts(stored.mtime_ms, meta=meta)


def implied_facts(mtime_ms: int) -> bytes:
    """Encode the facts of an implied folder with this date."""
    return encode_facts(Facts(mtime_ms, meta=_IMPLIED))


def without_implied_flag(facts: Facts) -> Facts:
    """Return the facts of a folder that exists in its own right."""
    return replace(facts, meta={}) if facts.meta == _IMPLIED else facts


def is_implied(row: Row | None) -> bool:
    """Tell whether a folder exists only because something was put into it. `row` is its row, or None if it has none."""
    return row is None or (row.content.kind is Kind.FOLDER and are_implied(row.facts))


def are_implied(facts: bytes) -> bool:
    """Tell whether these are the facts of an implied folder, with any date and mode."""
    return _IMPLIED_FIELDS in facts


def is_marked(row: Row | None) -> bool:
    """Tell whether a row is a folder whose key an S3 client wrote."""
    return (
        row is not None and row.content.kind is Kind.FOLDER and _MARKED.items() <= decode_facts(row.facts).meta.items()
    )


def has_content(table: Table, folder: str) -> bool:
    """Tell whether anything but implied folders is below a folder."""
    return table.db.execute(_CONTENT_BELOW, {"path": folder, "implied": _IMPLIED_FIELDS}).fetchone() is not None


def is_vacant(table: Table, folder: str, row: Row | None) -> bool:
    """Tell whether nothing but implied folders is at and below a path."""
    return bool(folder) and is_implied(row) and not has_content(table, folder)


def imported_folder_above(table: Table, path: str) -> tuple[str, Row] | None:
    """Return the path and the row of the folder above this path that was added by its CID, or None if there is none."""
    for folder in folders_above(path):
        row = table.shown_at(folder)
        if row is not None and row.content.kind is Kind.DAG:
            return folder, row
    return None
