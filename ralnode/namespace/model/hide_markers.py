"""Stores what S3 versioning needs to know beyond the ordinary rows.

- A *hide marker* hides a row's version, its deletion, or both from gateways. It is a hidden row that has ended
  at birth, is named after the dot of its row, and is kept as long as that row. Markers only accumulate, so they merge in
  any order.
- A row that makes an earlier version current again names that *original* at the end of its facts, so the version keeps
  its id.
- A deletion of a file that did not exist is a blank row that has ended at birth, with the facts `DELETION`.

write/version_delete.py writes these rows, and query/timeline.py reads them.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from ralnode.api import Facts
from ralnode.encoding import dagcbor, fields
from ralnode.namespace.model.encodings import HIDE_MARKER_ROW, HIDE_MARKERS
from ralnode.namespace.model.rows import (
    WRITER_BYTES,
    Dot,
    Row,
    clamp_time,
    decode_facts,
    encode_facts,
    facts_limit_bytes,
    split,
)
from ralnode.namespace.model.table import Table

MARKED_ROW_EXISTS: Final = (
    "EXISTS (SELECT 1 FROM rows m WHERE m.number = CAST(r.name AS INTEGER) "
    f"AND m.writer = (SELECT id FROM writers WHERE writer = from_hex(substr(r.parent, {len(HIDE_MARKERS) + 1})) "
    f"AND '{HIDE_MARKERS}' || lower(hex(writer)) = r.parent))"
)
"""Selects the markers whose row still exists. Fewer clock gaps delay a marker's expiry than its older row's, so expiry
uses this condition to make the marker outlast the row.
"""
VERSION: Final = "v"
"""The suffix of a marker that hides a version. `END` hides the deletion that ended it."""
END: Final = "e"
BOTH: Final = VERSION + END
DELETION: Final = encode_facts(Facts(meta={"row": "deletion"}))
_NO_FACTS: Final[tuple[object, ...]] = (0, False, "", "", "", [], None)
_WITH_ORIGINAL: Final = b"\x88"
"""The first byte of a CBOR array of eight elements. The eighth element of the facts names the original."""


class Original(NamedTuple):
    """The row by whose id and date gateways know a version."""

    id: Dot
    born: int


def may_have_original(facts: bytes) -> bool:
    """Tell whether `original_of` needs to decode these facts."""
    return facts.startswith(_WITH_ORIGINAL)


def original_of(row: Row) -> Original:
    """Return the id and date of the version that a row restores, or else the row's own. A reference that was merely
    copied with the facts of a row of another birth time is ignored.
    """
    if may_have_original(row.facts):
        with suppress(ValueError):
            since, writer, number, born = fields.array(fields.array(dagcbor.decode(row.facts), "facts")[7], "it", 4)[:4]
            if since == row.born:
                row_id = Dot(fields.binary(writer, "it", WRITER_BYTES, WRITER_BYTES), fields.integer(number, "it"))
                return Original(row_id, clamp_time(fields.integer(born, "it")))
    return Original(row.id, row.born)


def with_original(facts: bytes, original: Original, born: int) -> bytes:
    """Return facts that name `original`, for a row with the birth time `born`. Return them unchanged if they would grow
    too large.
    """
    values = fields.array(dagcbor.decode(facts), "facts")[: len(_NO_FACTS)] if facts else []
    found = dagcbor.encode([*values, *_NO_FACTS[len(values) :], [born, *original.id, original.born]])
    return found if len(found) <= facts_limit_bytes(decode_facts(facts)) else facts


def marker_path(row: Dot, parts: str) -> str:
    """Return the hidden path of the marker that hides `parts` (`VERSION`, `END` or `BOTH`) of a row."""
    return f"{HIDE_MARKERS}{row.writer.hex()}/{row.number}.{parts}"


def hidden_parts(table: Table, row: Row) -> str:
    """Return a string that contains `VERSION` if a marker hides the row's version, and `END` if one hides its
    deletion.
    """
    parent, name = split(marker_path(row.id, ""))
    query = "SELECT name FROM rows WHERE parent = ? AND name > ? AND name < ?"
    return "".join(each for (each,) in table.db.execute(query, (parent, name, f"{name}~")))


def is_hidden_sql(part: str) -> str:
    """Return the SQL condition that selects the `rows r` of which a marker hides this part."""
    return (
        f"EXISTS (SELECT 1 FROM rows m WHERE m.parent = '{HIDE_MARKERS}' || (SELECT lower(hex(writer)) FROM writers WHERE id = r.writer) "
        f"AND m.name IN (r.number || '.{part}', r.number || '.{BOTH}'))"
    )


def marked_row(table: Table, marker: Row) -> Row | None:
    """Return the row to which a marker refers, or None if that row is gone or `marker` is no marker."""
    if not marker.path.startswith(HIDE_MARKERS):
        return None
    writer, _, name = marker.path.removeprefix(HIDE_MARKERS).partition("/")
    where = "r.writer = (SELECT id FROM writers WHERE lower(hex(writer)) = :writer) AND r.number = :number"
    return next(table.rows(where, writer=writer, number=name.partition(".")[0]), None)


def overlong_markers(table: Table) -> Iterator[tuple[Row, int]]:
    """Yield the markers that would be kept longer than their rows, each with the stay in milliseconds that it needs."""
    for marker in list(table.rows(HIDE_MARKER_ROW)):
        if (row := marked_row(table, marker)) and row.kept_until < marker.kept_until:
            yield marker, row.kept_until - marker.ended
