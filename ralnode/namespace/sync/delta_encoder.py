"""Encodes the delta for a peer: every row that was created or changed beyond its version vector, read from one snapshot.

delta.py describes the encoding.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from ralnode.engine.encoding import dagcbor
from ralnode.namespace.integrity.checksums import ENTRIES, META, WRITERS, DamagedError, digest_of
from ralnode.namespace.integrity.verification import check_small_table, count_rows, remaining_numbers
from ralnode.namespace.model.rows import (
    NEVER,
    Writer,
    joined,
)
from ralnode.namespace.model.table import COLUMNS, Table
from ralnode.namespace.sync.delta import FRAME_ROWS, VERSION, batched

_WITH_CHANGES: Final = f"SELECT {COLUMNS}, (SELECT group_concat(writer || ' ' || number, ' ') FROM changes WHERE row_writer = r.writer AND row_number = r.number) "
_BORN: Final = f"{_WITH_CHANGES} FROM rows r WHERE r.writer = ? AND r.number > ?"
_SINCE: Final = "FROM changes c CROSS JOIN rows r ON r.writer = c.row_writer AND r.number = c.row_number WHERE c.writer = ? AND c.number > ?"
_CHANGED: Final = f"{_WITH_CHANGES} {_SINCE}"
_TIMES: Final = f"SELECT coalesce(max(r.born), 0), coalesce(max(iif(r.ended = {NEVER}, 0, r.ended)), 0)"
_LATEST_BORN: Final = f"{_TIMES} FROM rows r WHERE r.writer = ? AND r.number > ?"
_LATEST_CHANGED: Final = f"{_TIMES} {_SINCE}"
_OPTIONS: Final = (
    f"SELECT name, copies, priority, origin, said, writer, number, require({ENTRIES.checksum('e')} IS {ENTRIES.stored('e')}) "
    "FROM entries e WHERE writer = ? AND number > ?"
)


def delta_for(table: Table, vector: Mapping[Writer, int]) -> bytes:
    """Return the frames of `frames_for` as one byte string."""
    return b"".join(frames_for(table, vector))


def frames_for(table: Table, vector: Mapping[Writer, int]) -> Iterator[bytes]:
    """Yield the frames of the delta for a peer with the version vector `vector`.

    Every record is verified against its checksum first. Raises DamagedError and sqlite3.Error.
    """
    db = table.db
    for part in (META, WRITERS):
        check_small_table(db, part)
    writers = db.execute("SELECT id, writer, machine, seen, gone FROM writers ORDER BY id").fetchall()
    indexes = {number: index for index, (number, *_) in enumerate(writers)}
    since = {number: vector.get(writer, 0) for number, writer, *_ in writers}
    newer = [(number, since[number]) for number, _, _, last, _ in writers if last > since[number]]
    latest, entries = 0, list[list[Any]]()
    for each in newer:
        times = [time for query in (_LATEST_BORN, _LATEST_CHANGED) for time in db.execute(query, each).fetchone()]
        latest = max(latest, *(time for time in times if type(time) is int))  # a damaged row is refused below
        entries += [[*entry[:5], indexes[entry[5]], entry[6]] for entry in db.execute(_OPTIONS, each)]
    # If rows have expired here whose end the peer has not seen, only the list of remaining rows can tell it so.
    remaining = None
    if vector and any(gone > since[number] for number, _, _, _, gone in writers):
        remaining = remaining_numbers(db, indexes)
    head = [VERSION, table.value("expired"), latest, [list(writer[1:]) for writer in writers], entries, remaining]
    yield _framed([*head, digest_of(db)])
    last = {number: each for number, _, _, each, _ in writers}
    for frame in batched(_rows_since(table, newer, since, partial(_encode_row, table, indexes, last)), FRAME_ROWS):
        yield _framed(frame)


def _rows_since(
    table: Table,
    newer: Sequence[tuple[int, int]],
    since: Mapping[int, int],
    encode_row: Callable[[Sequence[Any]], list[Any]],
) -> Iterator[list[Any]]:
    """Yield the encoded rows that were created or changed after the numbers in `since`, which are by local
    writer id.
    """
    for each in newer:
        count, last = 0, each[1]
        for row in table.db.execute(_BORN, each):
            yield encode_row(row)
            count, last = count + (row[0] == each[0] and row[1] > last), row[1]
        if count != count_rows(table.db, *each):
            raise DamagedError("rows are missing")
        for row in table.db.execute(_CHANGED, each) if any(since.values()) else ():
            if row[0] not in since or type(row[1]) is not int or row[1] <= since[row[0]]:  # `encode_row` refuses damage
                yield encode_row(row)  # newer rows are sent by the loop above


def _encode_row(table: Table, indexes: Mapping[int, int], last: Mapping[int, int], row: Sequence[Any]) -> list[Any]:
    """Verify a stored row, and return it as it is sent, with the dots of the changes that altered it."""
    table.check_row(row)
    tokens, named = row[18].split() if row[18] else [], list[int]()
    for changer, number in zip(tokens[::2], tokens[1::2], strict=False):
        # `changes` has no checksums, so an impossible record is skipped as damage.
        if changer.isdecimal() and number.isdecimal() and int(number) <= last.get(int(changer), -1):
            named += indexes[int(changer)], int(number)
    return [indexes[row[0]], row[1], joined(row[2], row[3]), *row[4:17], named]


def _framed(value: Any) -> bytes:
    data = dagcbor.encode(value)
    return len(data).to_bytes(4, "big") + data
