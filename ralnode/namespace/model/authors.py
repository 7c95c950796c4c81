"""Records which signed-in user has made a change, for the history and the trash.

- A file's row names its user in the pair `AUTHOR`, together with the row's own dot. Moves and restores copy facts unread,
  and a pair that was copied to another row does not count.
- A row cannot take new facts when it ends. A change that deletes or moves something therefore writes a *note*: a hidden
  row that has ended at birth, and stays as long as the trash of that change. It is the change's last row, so it has the
  dot under which the table `changes` lists the ended rows.
- A *scratch file* was deleted by the process that created it, as SQLite deletes a finished journal. The pair in its note
  has the dot of the file's row, and no user.

Every doubt ends in no name, never in a wrong one.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from ralnode.encoding import dagcbor, fields
from ralnode.namespace.model.amendments import short_dot
from ralnode.namespace.model.encodings import AUTHORS, HIDDEN
from ralnode.namespace.model.rows import AUTHOR, Content, Dot, Kind, Row, decode_facts, facts_limit_bytes
from ralnode.namespace.model.table import Table

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch

_IS_NOTE: Final = f"r.entry = (SELECT id FROM entries WHERE name = '{AUTHORS}')"
_NOTE: Final = f"{_IS_NOTE} AND r.born = :time"
"""Selects the notes of one millisecond."""
_WRITER: Final = "(SELECT id FROM writers WHERE writer = :writer)"


def sign[T](work: Callable[[WriteBatch], T], user: str, *, is_shared: bool = False) -> Callable[[WriteBatch], T]:
    """Return `work` as the change of a user, or unchanged if `user` is empty. A change that `is_shared` with the works
    of others gets no note.
    """

    def signed(batch: WriteBatch) -> T:
        batch.rows.user = user
        try:
            result = work(batch)
        finally:
            batch.rows.user = ""
        removed = [path for path in batch.endings.emptied if not path.startswith(HIDDEN)]
        if removed and not is_shared:
            facts = with_user(b"", batch.rows.next_dot, user)
            until = max(map(batch.endings.kept_until, removed))
            _write_note(batch, facts, until)
        return result

    return signed if user else work


def note_scratch(batch: WriteBatch, deleted: Row) -> None:
    """Record that a row which has just ended was a scratch file, unless the trash has not kept its content."""
    row = batch.table.by_id(deleted.id)
    if row is not None and row.content.root:
        _write_note(batch, with_user(b"", row.id, ""), row.kept_until)


def _write_note(batch: WriteBatch, facts: bytes, until: int) -> None:
    batch.rows.insert_ended(f"{AUTHORS}/note", Content(Kind.FOLDER), facts, batch.clock, batch.clock, until)


def noted_times(table: Table, times: Iterable[int]) -> set[int]:
    """Return those of these times that have a note. Only a row that ended at one of them can be a scratch file."""
    query = f"SELECT r.born FROM rows r WHERE {_IS_NOTE} AND r.born IN (SELECT value FROM json_each(?))"
    return {time_ms for (time_ms,) in table.db.execute(query, [json.dumps(list(times))])}


def was_scratch(table: Table, row: Row) -> bool:
    return any(note.facts == with_user(b"", row.id, "") for note in table.rows(_NOTE, time=row.ended))


def with_user(facts: bytes, own: Dot, user: str) -> bytes:
    """Return facts that name the user of the row `own`. Return them unchanged if they would grow too large."""
    values: list[Any] = fields.array(dagcbor.decode(facts), "facts") if facts else [0]
    if len(values) == 1:
        values += [False, "", "", "", []]
    others = [pair for pair in values[5] if pair[0] != AUTHOR]
    values[5] = [*others, [AUTHOR, f"{short_dot(own)} {user}"]]
    found = dagcbor.encode(values)
    return found if len(found) <= facts_limit_bytes(decode_facts(facts)) else facts


def written_by(table: Table, row: Row) -> str:
    """Return the user who wrote a row or moved it to its path, or "". The move of a whole folder has only its note."""
    where = f"{_NOTE} AND +r.writer = {_WRITER} AND +r.number > :number"
    notes = table.rows(where, time=row.born, writer=row.id.writer, number=row.id.number)
    return _user_in(row) or next(map(_user_in, notes), "")


def ended_by(table: Table, row: Row) -> str:
    """Return the user who deleted a row or moved it away, or ""."""
    changes = f"SELECT writer, number FROM changes WHERE row_writer = {_WRITER} AND row_number = :number"
    where = f"{_NOTE} AND (+r.writer, +r.number) IN ({changes})"
    notes = table.rows(where, time=row.ended, writer=row.id.writer, number=row.id.number)
    return next(map(_user_in, notes), "")


def _user_in(row: Row) -> str:
    with suppress(LookupError, ValueError):
        own, _, user = dict(dagcbor.decode(row.facts)[5])[AUTHOR].partition(" ")
        if own == short_dot(row.id):
            return str(user)
    return ""
