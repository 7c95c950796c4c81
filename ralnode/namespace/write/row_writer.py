"""`RowWriter` numbers, inserts, updates and expires the rows of one change. `WriteBatch` and merges write through it.

It keeps the CRDT's books: each new row gets the writer's next dot, and each altered row is recorded in `changes` so
that deltas include it. It also collects the affected contents for the engine. The rules for paths are in checks.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Any

from ralnode.api import Root
from ralnode.engine.cluster.trusted_time import Ages
from ralnode.namespace.integrity.checksums import COMPUTED, ROW_FIELDS, row_checksum
from ralnode.namespace.model.authors import with_user
from ralnode.namespace.model.encodings import HIDDEN, HIDE_MARKER_ROW, HOLD_OFFSET
from ralnode.namespace.model.hide_markers import MARKED_ROW_EXISTS
from ralnode.namespace.model.name_sizes import name_bytes
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import NEVER, Content, Dot, Kind, Row, Writer, entry_of, split
from ralnode.namespace.model.table import BELOW, Table
from ralnode.util.folders import is_within

RowKey = tuple[int, int]
"""The primary key of a row: its writer's local id and its number."""
Times = tuple[int, int, int, int]
"""A row's columns `born`, `ended`, `until` and `beside`."""
_FETCHED_AT_ONCE = 1000
_INSERTED_AT_ONCE = 50
_ROW_VALUES = f"({', '.join('?' * 20)})"
_INSERT = f"INSERT OR FAIL INTO new_rows VALUES {_ROW_VALUES}"
"""The statement that inserts a row. OR FAIL is safe because any error rolls back the whole transaction."""
_INSERT_GROUP = _INSERT + f", {_ROW_VALUES}" * (_INSERTED_AT_ONCE - 1)
"""The statement that inserts a group of rows. The index `by_state` calls SQL functions, which makes SQLite journal the
pages that each statement changes. One row changes about ten pages, and the rows of a group share most of them.
"""


@dataclass(slots=True)
class ChangeSummary:
    """The contents and top-level names that a transaction has affected, from which the engine's event is built."""

    roots: dict[Root, None] = field(default_factory=dict)
    """The affected contents, as an ordered set. They are read back faster in the order of their rows."""
    erased: set[Root] = field(default_factory=set)
    """The contents of rows that were deleted for good."""
    entries: set[int] = field(default_factory=set)
    notes: list[str] = field(default_factory=list)
    """Lines for the event log."""

    def add_roots(self, roots: Iterable[Root]) -> None:
        self.roots.update(dict.fromkeys(roots))

    def add(self, other: ChangeSummary) -> None:
        self.roots |= other.roots
        self.erased |= other.erased
        self.entries |= other.entries
        self.notes += other.notes


class RowWriter:
    """The row operations of one change, within a transaction that the caller has begun and ends with `finish`."""

    def __init__(self, table: Table, me: Writer, now_ms: int) -> None:
        self.table = table
        self.policies = Policies(table)
        """The settings of all paths. settings.py reads them again after each change to them."""
        self.touched = ChangeSummary()
        self.drain: Callable[[ChangeSummary], None] = lambda _touched: None
        """A hook that is called between the parts of a large change. It may move `touched.roots` out of memory."""
        clock, self.expired = table.values("clock", "expired")
        self.clock: int = max(clock + 1, now_ms)
        self.user = ""
        """The signed-in user whom new rows of files name; see model/authors.py."""
        self._writer, self._me = me, table.local_id_of(me)
        (self._before,) = table.db.execute("SELECT seen FROM writers WHERE id = ?", (self._me,)).fetchone()
        self._number = self._before
        self.changed: set[RowKey] = set()
        """The keys of the existing rows that this change has ended or altered."""
        self._has_changed_many = False
        """Whether the temporary table `changed` lists more such rows."""
        self.changed_entries: set[int] = set()
        """The ids of the top-level names whose options this change has set."""
        self._entries: dict[str, int] = {}

    def finish(self) -> None:
        """Record the altered rows and options under this change's dot, and advance the version vector. An empty change
        takes no dot.
        """
        last = max(self._number, self._before + 1)
        if not (self.changed or self._has_changed_many or self.changed_entries or self._number > self._before):
            return
        db = self.table.db
        if self._has_changed_many:
            db.execute("INSERT OR FAIL INTO changes SELECT ?, ?, writer, number FROM changed", (self._me, last))
            db.execute("DELETE FROM changed")
        self.table.execute_for_each(
            "INSERT OR IGNORE INTO changes VALUES(?, ?, ?, ?)", [(self._me, last, *row) for row in self.changed]
        )
        self.table.execute_for_each(
            "UPDATE entries SET said = max(?, min(said, 1 << 62) + 1), writer = ?, number = ? WHERE id = ?",
            [(self.clock, self._me, last, entry) for entry in self.changed_entries],
        )
        db.execute("UPDATE writers SET seen = ? WHERE id = ?", (last, self._me))
        self.table.set_value("clock", self.clock)

    def next_key(self) -> RowKey:
        """Take the number for a new row of this node."""
        self._number += 1
        return self._me, self._number

    @property
    def next_dot(self) -> Dot:
        """Return the dot that the next new row will get."""
        return Dot(self._writer, self._number + 1)

    def insert_live(self, path: str, content: Content, facts: bytes) -> Dot:
        """Insert a live row with a new dot, shown under its own name, and return that dot."""
        self.insert(self.next_key(), path, content, facts, (self.clock, NEVER, NEVER, 0), split(path)[1])
        return Dot(self._writer, self._number)

    def insert_all_live(self, rows: Iterable[tuple[str, Content, bytes]]) -> list[Dot]:
        """Do what `insert_live` does for each path with its content and facts, and return the dots in order."""
        times = (self.clock, NEVER, NEVER, 0)
        first_number = self.next_dot.number
        records = [self._record(self.next_key(), *row, times, split(row[0])[1]) for row in rows]
        self._insert_records(records)
        return [Dot(self._writer, number) for number in range(first_number, self._number + 1)]

    def insert_ended(self, path: str, content: Content, facts: bytes, born: int, ended: int, until: int) -> Dot:
        """Insert a row that has already ended, with a new dot, and return that dot."""
        self.insert(self.next_key(), path, content, facts, (born, ended, until, 0), None)
        return Dot(self._writer, self._number)

    def insert_copies(self, rows: Sequence[tuple[RowKey, Row]]) -> None:
        """Insert rows that were written elsewhere or earlier, under these keys. The caller resolves conflicts at their
        paths.
        """
        records = []
        for key, row in rows:
            times = (row.born, row.ended, row.until, int(row.is_conflict_copy))
            shown = split(row.path)[1] if row.ended == NEVER else None
            records.append(self._record(key, row.path, row.content, row.facts, times, shown))
        self._insert_records(records)

    def insert(self, row: RowKey, path: str, content: Content, facts: bytes, times: Times, shown: str | None) -> None:
        self.table.db.execute(_INSERT, self._record(row, path, content, facts, times, shown))

    def _insert_records(self, records: Sequence[tuple[Any, ...]]) -> None:
        """Insert the results of `_record` in their order."""
        for start in range(0, len(records), _INSERTED_AT_ONCE):
            group = records[start : start + _INSERTED_AT_ONCE]
            if len(group) == _INSERTED_AT_ONCE:
                self.table.db.execute(_INSERT_GROUP, list(chain.from_iterable(group)))
            else:
                self.table.db.executemany(_INSERT, group)

    def _record(
        self, row: RowKey, path: str, content: Content, facts: bytes, times: Times, shown: str | None
    ) -> tuple[Any, ...]:
        """Return the values for `_INSERT`, and account for the row."""
        parent, name = split(path)
        if self.user and shown and content.kind is Kind.FILE and not path.startswith(HIDDEN):
            facts = with_user(facts, Dot(self._writer, row[1]), self.user)
        values: tuple[Any, ...] = (
            row[1], parent, name, int(content.kind), content.root, content.size_bytes, content.dag_bytes,
            content.leaf_count, content.leaf_bytes, content.interior_count, content.interior_bytes, facts, *times,
        )  # fmt: skip
        checksum = row_checksum(self.table.writer_of(row[0]), *values)
        for folder in self.table.usage_bounds:
            if is_within(path, folder):
                self.table.usage_bounds[folder] += content.size_bytes + name_bytes(path, facts)
        return (*row, self.touch(path, content.root), *values[1:], shown, checksum)

    def insert_moved(self, old: str, new: str) -> None:
        """Write the rows listed in the temporary table `moving` again, below `new`. This change has ended them."""
        db = self.table.db
        fields = (
            ":me AS writer, :number + m.place AS number, :new || substr(o.parent, length(:old) + 1) AS parent, "
            "m.shown AS name, kind, root, size, dag, leaves, leaf_bytes, interiors, interior_bytes, facts, "
            f":clock AS born, {NEVER} AS ended, {NEVER} AS until, 0 AS beside"
        )
        db.execute(
            f"INSERT OR FAIL INTO new_rows SELECT writer, number, :entry, {', '.join(ROW_FIELDS[1:])}, name, {COMPUTED} "
            f"FROM (SELECT {fields} FROM moving m CROSS JOIN rows o ON o.writer = m.writer AND o.number = m.number) r",
            {"me": self._me, "number": self._number, "entry": self.touch(new, b""), "clock": self.clock}
            | {"old": old, "new": new},
        )
        self._number += db.execute("SELECT coalesce(max(place), 0) FROM moving").fetchone()[0]
        self.table.usage_bounds.clear()
        self.table.change_log.note_everything()

    def update_where(
        self, where: str, values: Mapping[str, Any], assignments: str, also: set[Root] | None = None
    ) -> int:
        """Change all `rows r` that meet a condition, and return how many. Their contents are added to `also`."""
        count = self.touch_where(where, values, also)
        if count:
            db, self._has_changed_many = self.table.db, True
            db.execute(f"INSERT OR IGNORE INTO changed SELECT r.writer, r.number FROM rows r WHERE {where}", values)
            db.execute(f"UPDATE rows AS r SET {assignments} WHERE {where}", values)
        return count

    def touch_where(self, where: str, values: Mapping[str, Any], also: set[Root] | None = None) -> int:
        """Mark the contents and entries of all `rows r` that meet a condition, and return how many rows do."""
        count, found = 0, self.table.db.execute(f"SELECT r.root, r.entry FROM rows r WHERE {where}", values)
        while some := found.fetchmany(_FETCHED_AT_ONCE):
            count += len(some)
            self.table.change_log.note_everything()
            roots = [root for root, _ in some if root]
            self.touched.add_roots(roots)
            self.touched.entries.update(entry for _, entry in some)
            if also is not None:
                also.update(roots)
            self.drain(self.touched)
        return count

    def update(self, rows: Sequence[Row], assignments: str) -> None:
        keys = [self.key(row) for row in rows]
        self.table.execute_for_each(f"UPDATE rows SET {assignments} WHERE writer = ? AND number = ?", keys)
        self.changed.update(keys)
        for row in rows:
            self.table.change_log.note(row.path)

    def shorten(self, rows: Iterable[Row], kept_ms: int) -> None:
        """Limit the stay of these rows in the trash to `kept_ms` after their end. Holds stay."""
        longer = [row for row in rows if row.is_kept_longer_than(kept_ms)]
        self.update(longer, f"until = ended + {kept_ms} + {HOLD_OFFSET}")

    def drop(self, rows: Sequence[RowKey]) -> None:
        """Delete rows and their records in `changes`, leaving no tombstone."""
        self.queue_drops(rows)
        self.drop_queued()

    def queue_drops(self, rows: Sequence[RowKey]) -> None:
        """List rows for `drop_queued`, which must follow in the same transaction."""
        self.table.execute_for_each("INSERT OR IGNORE INTO dropped VALUES(?, ?)", rows)

    def drop_queued(self) -> None:
        """Drop the queued rows in one statement. SQLite journals the pages of each statement separately, so a statement
        for each row would write 30 times as much.
        """
        self.table.change_log.note_everything()
        db = self.table.db
        db.execute("DELETE FROM changes WHERE (row_writer, row_number) IN (SELECT writer, number FROM dropped)")
        db.execute("DELETE FROM rows WHERE (writer, number) IN (SELECT writer, number FROM dropped)")
        db.execute("DELETE FROM dropped")

    def announce_drops(self) -> None:
        """Make peers drop the rows that this change has dropped, as they do after an expiry."""
        writer_id, number = self.next_key()
        # A peer that has not seen this number gets the list of the remaining rows, and drops the others.
        self.table.db.execute("UPDATE writers SET gone = ? WHERE id = ?", (number, writer_id))

    def touch(self, path: str, root: Root) -> int:
        """Note a path, its top-level name and a content as affected. Return the id of that name in `entries`."""
        self.table.change_log.note(path)
        name = entry_of(path)
        if name not in self._entries:
            self._entries[name] = self.table.entry(name)
        entry = self._entries[name]
        self.touched.entries.add(entry)
        if root:
            self.touched.roots[root] = None
        return entry

    def key(self, row: Row) -> RowKey:
        return self.table.local_id_of(row.id.writer), row.id.number

    def changes_of(self, row: Row) -> list[Dot]:
        """List the dots of the earlier changes that have ended or altered a row."""
        query = "SELECT writer, number FROM changes WHERE row_writer = ? AND row_number = ?"
        changes = self.table.db.execute(query, self.key(row)).fetchall()
        return [Dot(self.table.writer_of(writer_id), number) for writer_id, number in changes]

    def expire(self, until: int) -> None:
        """Advance the trash date to `until`, and delete the rows that expire by then. All nodes adopt that date when
        they merge.
        """
        self.expired = max(until, self.expired)
        self.table.set_value("expired", self.expired)
        # Keep `:expired` first, because SQLite limits its index scan by the first upper bound only. This query runs in
        # every merge.
        self._delete_due(f"r.until <= :expired AND r.until < {NEVER}", {"expired": self.expired})

    def expire_aged(self, ages: Ages) -> None:
        """Delete the rows that have had their time in the trash, not counting clock gaps. The trash date does
        not move.
        """
        skipped = " + ".join(f"max(0, min({gap.size_ms}, {gap.end_ms} - r.ended))" for gap in ages.gaps) or "0"
        due = f"r.until <= :now AND r.until < {NEVER} AND r.until + {skipped} <= :now"
        for kind in (f"NOT ({HIDE_MARKER_ROW})", f"{HIDE_MARKER_ROW} AND NOT {MARKED_ROW_EXISTS}"):
            self._delete_due(f"{due} AND {kind}", {"now": ages.now_ms})

    def _delete_due(self, due: str, values: Mapping[str, int]) -> None:
        db = self.table.db
        if not self.touch_where(due, values):
            return
        self._forget_folders(due, values)
        entries = db.execute(f"SELECT DISTINCT +entry FROM rows r WHERE {due}", values).fetchall()
        theirs = f"FROM rows r CROSS JOIN changes c ON c.row_writer = r.writer AND c.row_number = r.number WHERE {due}"
        last = db.execute(f"SELECT max(c.number), c.writer {theirs} GROUP BY c.writer", values).fetchall()
        db.executemany("UPDATE writers SET gone = max(gone, ?) WHERE id = ?", last)
        db.execute(
            f"DELETE FROM changes WHERE (writer, number, row_writer, row_number) IN (SELECT c.* {theirs})", values
        )
        db.execute(f"DELETE FROM rows AS r WHERE {due}", values)
        db.executemany(
            "DELETE FROM entries WHERE id = ? AND (said = 0 OR name GLOB ?) AND NOT EXISTS (SELECT 1 FROM rows WHERE entry = entries.id)",
            [(entry, f"{HIDDEN}*") for (entry,) in entries],
        )

    def _forget_folders(self, due: str, values: Mapping[str, int]) -> None:
        """Forget the folder DAGs (service/folder_dags.py) that cannot be rebuilt without the expiring rows."""
        below = BELOW.replace(":path", "f.path")
        was_there = f"{due} AND r.born <= f.time AND r.ended > f.time AND (f.path = '' OR {below})"
        db = self.table.db
        db.execute(f"DELETE FROM folders AS f WHERE EXISTS (SELECT 1 FROM rows r WHERE {was_there})", values)
        db.execute("DELETE FROM folder_blocks WHERE folder NOT IN (SELECT id FROM folders)")
