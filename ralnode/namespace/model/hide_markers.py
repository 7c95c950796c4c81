"""What object stores need to know of history beyond its rows. Earlier releases pass all of it on unread.

- A *mark* hides a row's version, its end, or both from gateways. It is a hidden row that has ended at birth, is named after
  its row and kept as long. Marks only accumulate, so they merge in any order.
- A row that makes an earlier version current again names that *original* at the end of its facts.
- A deletion of a file that was not there is a blank row that has ended at birth, with the facts `DELETION`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from ralnode.api import Facts
from ralnode.engine.encoding import dagcbor, fields
from ralnode.namespace.model.encodings import MARKS
from ralnode.namespace.model.rows import FACTS_BYTES_MAX, WRITER_BYTES, Dot, Row, clamp_time, encode_facts, split
from ralnode.namespace.model.table import Table

MARKS_A_ROW: Final = (
    "EXISTS (SELECT 1 FROM rows m WHERE m.number = CAST(r.name AS INTEGER) "
    f"AND m.writer = (SELECT id FROM writers WHERE '{MARKS}' || lower(hex(writer)) = r.parent))"
)
"""Selects the marks whose row still exists. A mark is younger, so fewer gaps delay it, but it must outlast its row."""
VERSION: Final = "v"
END: Final = "e"
BOTH: Final = VERSION + END
DELETION: Final = encode_facts(Facts(meta={"row": "deletion"}))
_NO_FACTS: Final[tuple[object, ...]] = (0, False, "", "", "", [], None)
_WITH_ORIGINAL: Final = b"\x88"
"""How an array of eight begins."""


class Original(NamedTuple):
    """The row by whose id and date gateways know a version."""

    id: Dot
    born: int


def original_of(row: Row) -> Original:
    """Return the row itself unless it names another. Facts that were copied from a row of another time name none."""
    if row.facts.startswith(_WITH_ORIGINAL):
        with suppress(ValueError):
            since, writer, number, born = fields.array(fields.array(dagcbor.decode(row.facts), "facts")[7], "it", 4)[:4]
            if since == row.born:
                row_id = Dot(fields.binary(writer, "it", WRITER_BYTES, WRITER_BYTES), fields.integer(number, "it"))
                return Original(row_id, clamp_time(fields.integer(born, "it")))
    return Original(row.id, row.born)


def with_original(facts: bytes, original: Original, born: int) -> bytes:
    """Return the facts for a row that is born then and stands for `original`; unchanged if they have no room for that."""
    values = fields.array(dagcbor.decode(facts), "facts")[: len(_NO_FACTS)] if facts else []
    found = dagcbor.encode([*values, *_NO_FACTS[len(values) :], [born, *original.id, original.born]])
    return found if len(found) <= FACTS_BYTES_MAX else facts


def mark_path(row: Dot, parts: str) -> str:
    return f"{MARKS}{row.writer.hex()}/{row.number}.{parts}"


def hidden_parts(table: Table, row: Row) -> str:
    """Return a text that contains `VERSION` and `END` if marks hide them."""
    parent, name = split(mark_path(row.id, ""))
    query = "SELECT name FROM rows WHERE parent = ? AND name > ? AND name < ?"
    return "".join(each for (each,) in table.db.execute(query, (parent, name, f"{name}~")))


def is_hidden_sql(part: str) -> str:
    """Return the condition on `rows r` that a mark hides this part."""
    return (
        f"EXISTS (SELECT 1 FROM rows m WHERE m.parent = '{MARKS}' || (SELECT lower(hex(writer)) FROM writers WHERE id = r.writer) "
        f"AND m.name IN (r.number || '.{part}', r.number || '.{BOTH}'))"
    )


def marked_row(table: Table, mark: Row) -> Row | None:
    """Return the row that a mark is about; None if it has gone, or this is no mark."""
    if not mark.path.startswith(MARKS):
        return None
    writer, _, name = mark.path.removeprefix(MARKS).partition("/")
    where = "r.writer = (SELECT id FROM writers WHERE lower(hex(writer)) = :writer) AND r.number = :number"
    return next(table.rows(where, writer=writer, number=name.partition(".")[0]), None)


def outliving(table: Table) -> Iterator[tuple[Row, int]]:
    """Yield the marks that would be kept longer than their rows, each with the time that it needs."""
    for mark in list(table.rows("r.parent > :first AND r.parent < :last", first=MARKS, last=f"{MARKS[:-1]}0")):
        if (row := marked_row(table, mark)) and row.kept_until < mark.kept_until:
            yield mark, row.kept_until - mark.ended
