"""`Transaction` holds the SQL that changes the index of an open store. The committer makes one for each group, and the
changes (changes.py) call its methods. It collects the resulting changes of counts in a `CountDelta`.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from ralnode.api import BlockKey
from ralnode_storage_sqlite import carfile
from ralnode_storage_sqlite.disk import Stamp
from ralnode_storage_sqlite.index import (
    KEYS_PER_QUERY,
    BlockRow,
    Place,
    entries_of,
    entries_sql,
    padded,
    pieces,
    placeholders,
)
from ralnode_storage_sqlite.table import CountDelta

PUNCH_BYTES_MIN: Final = 8192
"""The smallest block that is punched out. A smaller one covers too few whole pages to be worth a hole."""

QUARANTINE_ROWS_MAX: Final = 10_000
_ROWS_PER_INSERT: Final = 256
"""The rows in one INSERT. Rows are batched because each statement releases the GIL and must wait for it again."""


class Transaction:
    """One write transaction on the index. All methods block, and leave sqlite3.Error to the writer."""

    def __init__(
        self,
        connection: sqlite3.Connection,
        appended: Mapping[BlockKey, Place],
        unix_ms: int = 0,
        minute: int = 0,
        spared: range = range(0),
        *,
        has_checksum_column: bool = False,
    ) -> None:
        self._has_checksum_column = has_checksum_column
        self._connection = connection
        self.appended = appended
        """The places at which this group's blocks were written."""
        self.unix_ms = unix_ms
        self.minute = minute
        """The store's current minute (see cache.py)."""
        self._spared = spared
        self.delta = CountDelta()
        self.added: list[BlockKey] = []
        """The blocks whose rows this transaction has inserted."""

    def begin(self, *, is_synced: bool = True) -> None:
        """Begin the transaction. Without `is_synced`, a power cut may undo it until a checkpoint, or until a synced
        transaction changes a row.
        """
        self._connection.execute(f"PRAGMA synchronous = {'FULL' if is_synced else 'NORMAL'}")
        self._connection.execute("BEGIN IMMEDIATE")

    def commit(self, ends: Mapping[int, int]) -> None:
        """Write the counts and commit. `ends` gives the new end of each segment that was appended to."""
        for segment, end in ends.items():
            self.delta.segment(segment).end = end
        self._write_counts()
        self._connection.execute("COMMIT")

    def rollback(self) -> None:
        if self._connection.in_transaction:
            self._connection.execute("ROLLBACK")

    def rows(self, sql: str, parameters: Sequence[Any] = ()) -> list[Any]:
        return self._connection.execute(sql, parameters).fetchall()

    def many(self, sql: str, rows: Iterable[Sequence[Any]]) -> None:
        self._connection.executemany(sql, rows)

    # --- blocks

    def places(self, keys: Sequence[BlockKey]) -> dict[BlockKey, Place]:
        return {key: entry.place for key, entry in self.entries(keys).items()}

    def entries(self, keys: Sequence[BlockKey]) -> dict[BlockKey, BlockRow]:
        found: dict[BlockKey, BlockRow] = {}
        for piece in map(padded, pieces(keys, KEYS_PER_QUERY)):
            found |= entries_of(
                self.rows(entries_sql(len(piece), has_checksum_column=self._has_checksum_column), piece)
            )
        return found

    def add_appended(self, keys: Sequence[BlockKey], linked: Iterable[Place], until: int = 0) -> None:
        """Record blocks that were appended to segments. `linked` are the old places of those that were linked blocks
        until now.
        """
        if not keys:
            return
        for place in linked:
            self._count(b"", place, -1)
        rows = [(key, self.appended[key]) for key in sorted(keys)]
        self.added += keys
        self._count_all(rows, 1)
        self._count_cache(until, sum(place.length for _, place in rows), len(rows))
        for piece in pieces(rows, _ROWS_PER_INSERT):
            values = padded([value for key, place in piece for value in (key, *place)])
            marks = ",".join(["(?,?,?,?)"] * (len(values) // 4))
            sql = (
                "INSERT OR REPLACE INTO blocks(until, key, file, offset, length)"  # noqa: S608
                f" SELECT ?, * FROM (VALUES {marks}) LIMIT ?"
            )
            self.rows(sql, [until, *values, len(piece)])  # the limit leaves out the padding

    def set_checksums(self, checksums: Mapping[BlockKey, int]) -> None:
        """Record checksums, if the index has a column for them. Blocks that are not held are skipped."""
        if not self._has_checksum_column:
            return
        for piece in pieces(sorted(checksums.items()), _ROWS_PER_INSERT):
            values = padded([value for row in piece for value in row])
            marks = ",".join(["(?,?)"] * (len(values) // 2))
            self.rows(f"UPDATE blocks SET checksum = column2 FROM (VALUES {marks}) WHERE key = column1", values)  # noqa: S608

    def update_until(self, keys: Sequence[BlockKey], until_of: Callable[[int], int]) -> set[BlockKey]:
        """Replace each block's `until` by `until_of(until)`, which turns cache into replicas or the reverse. Only
        blocks in segments are affected; return their keys.
        """
        in_segments: set[BlockKey] = set()
        for piece in pieces(keys, KEYS_PER_QUERY):
            changed: dict[int, list[BlockKey]] = {}
            for before, alike, size_bytes in self._group_by_until(piece):
                in_segments.update(alike)
                until = until_of(before)
                if until != before:
                    changed.setdefault(until, []).extend(alike)
                    self._count_cache(before, -size_bytes, -len(alike))
                    self._count_cache(until, size_bytes, len(alike))
            for until, alike in changed.items():
                values = padded(alike)
                sql = f"UPDATE blocks SET until = ? WHERE key IN ({placeholders(len(values))})"  # noqa: S608
                self.rows(sql, [until, *values])
        return in_segments

    def _group_by_until(self, keys: Sequence[BlockKey]) -> list[tuple[int, list[BlockKey], int]]:
        """Group the blocks that are in segments by their `until`. Return each `until`, its keys and their total size.

        One row describes a whole group, because each further row would have to wait for the GIL.
        """
        values = padded(keys)
        sql = (
            "SELECT until, group_concat(hex(key)), sum(length) FROM blocks"  # noqa: S608
            f" WHERE key IN ({placeholders(len(values))}) AND +file > 0 GROUP BY +until"
        )
        return [
            (until, [bytes.fromhex(key) for key in listed.split(",")], size_bytes)
            for until, listed, size_bytes in self.rows(sql, values)
        ]

    def is_relied_on(self, until: int) -> bool:
        """Tell whether an unfinished write may need a block with this `until`, because it is staged or spared."""
        return abs(until) > self.minute or abs(until) in self._spared

    def oldest_cache(self, limit: int) -> list[tuple[BlockKey, Place]]:
        """Return blocks that may be evicted now, in the order of eviction."""
        sql = (
            "SELECT key, file, offset, length FROM blocks "
            "WHERE until > 0 AND until <= ? AND NOT (until >= ? AND until < ?) ORDER BY until LIMIT ?"
        )
        rows = self.rows(sql, (self.minute, self._spared.start, self._spared.stop, limit))
        return [(row[0], Place(*row[1:])) for row in rows]

    def link(self, rows: Sequence[tuple[BlockKey, Place]]) -> None:
        """Record blocks whose bytes are in their places already. None of them may be held."""
        for key, place in rows:
            self.added.append(key)
            self._count(key, place, 1)
        self.many(
            "INSERT INTO blocks(key, file, offset, length) VALUES(?, ?, ?, ?)", sorted((key, *at) for key, at in rows)
        )

    def remove(
        self, rows: Sequence[tuple[BlockKey, Place]], *, keeps_bytes: bool = False, may_be_cache: bool = True
    ) -> None:
        """Remove blocks that are held at exactly these places. Unless `keeps_bytes`, queue their bytes to be freed."""
        self._count_removal()
        self._count_all(rows, -1)
        for piece in map(padded, pieces(sorted(key for key, _ in rows), KEYS_PER_QUERY)):
            marks = placeholders(len(piece))
            sql = (
                f"SELECT until, sum(length), count(*) FROM blocks WHERE key IN ({marks}) AND +until > 0 GROUP BY +until"  # noqa: S608
            )
            for until, length, count in self.rows(sql, piece) if may_be_cache else ():
                self._count_cache(until, -length, -count)
            self.rows(f"DELETE FROM blocks WHERE key IN ({marks})", piece)  # noqa: S608
        if not keeps_bytes:
            self.queue_dead(rows)
            self.forget_empty_files({place.file for _, place in rows if place.is_linked})

    def move(self, rows: Sequence[tuple[BlockKey, Place]]) -> None:
        """Point blocks at their newly appended copies. `rows` gives their old places."""
        self._count_removal()
        for key, old in rows:
            self._count(key, old, -1)
            self._count(key, self.appended[key], 1)
        self.many(
            "UPDATE blocks SET file = ?, offset = ? WHERE key = ?",
            sorted((self.appended[key].file, self.appended[key].offset, key) for key, _ in rows),
        )

    def queue_dead(self, rows: Iterable[tuple[BlockKey, Place]]) -> None:
        """Queue dead records for hole punching, if they are large enough and a pad can take their place."""
        dead = [
            tuple(place)
            for key, place in rows
            if not place.is_linked and place.length >= PUNCH_BYTES_MIN and len(key) == carfile.PAD_KEY_BYTES
        ]
        self.many("INSERT OR REPLACE INTO dead(segment, offset, length) VALUES(?, ?, ?)", dead)

    def quarantine(self, rows: Sequence[tuple[BlockKey, Place, str]]) -> None:
        """Add quarantine rows for bad blocks. Rows for segments protect the bytes and are kept; old rows for linked
        files are dropped beyond `QUARANTINE_ROWS_MAX`.
        """
        self.many(
            "INSERT INTO quarantine(key, file, offset, length, reason, found_unix_ms) VALUES(?, ?, ?, ?, ?, ?)",
            [(key, *place, reason, self.unix_ms) for key, place, reason in rows],
        )
        self.rows(
            "DELETE FROM quarantine WHERE file < 0 AND id <= (SELECT max(id) FROM quarantine) - ?",
            (QUARANTINE_ROWS_MAX,),
        )

    def restore(self, places: Mapping[BlockKey, Place]) -> list[BlockKey]:
        """Take quarantined blocks back as copies or links, and return their keys.

        A block is skipped if it was stored again, or if its quarantine row has gone, since its bytes may then be freed.
        """
        held = self.places(list(places))
        values = padded(list(places))
        marks = placeholders(len(values))
        sql = (
            f"SELECT id, key, file, offset, length FROM quarantine AS bad WHERE key IN ({marks})"  # noqa: S608
            " AND (EXISTS (SELECT 1 FROM segments WHERE id = bad.file)"
            " OR EXISTS (SELECT 1 FROM linked_files WHERE id = -bad.file))"
        )
        quarantined = [row for row in self.rows(sql, values) if row[1] not in held and row[2:] == places[row[1]]]
        restored = {row[1]: places[row[1]] for row in quarantined}
        self.many("DELETE FROM quarantine WHERE id = ?", [row[:1] for row in quarantined])
        self.link(list(restored.items()))
        return list(restored)

    def drop_quarantined(self, keys: Sequence[BlockKey]) -> None:
        """Delete the quarantine rows of these blocks, and queue their bytes to be freed.

        Bytes that overlap a held block are kept: after a rebuild the same block may verify, and an old index may not
        know what has taken its place.
        """
        if not self.rows("SELECT 1 FROM quarantine LIMIT 1"):
            return
        values = padded(keys)
        marks = placeholders(len(values))
        last_end = (
            "SELECT offset + length FROM blocks WHERE file = bad.file AND offset < bad.offset + bad.length"
            " ORDER BY offset DESC LIMIT 1"
        )
        sql = (
            f"SELECT key, file, offset, length FROM quarantine AS bad WHERE key IN ({marks})"  # noqa: S608
            f" AND coalesce(({last_end}), 0) <= bad.offset"
        )
        self.queue_dead([(row[0], Place(*row[1:])) for row in self.rows(sql, values)])
        self.rows(f"DELETE FROM quarantine WHERE key IN ({marks})", values)  # noqa: S608

    # --- files

    def linked_file(self, path: bytes, stamp: Stamp) -> tuple[int, Stamp]:
        """Return the id and the recorded stamp of the linked file at `path`, adding its row if there is none."""
        self.rows(
            "INSERT INTO linked_files(path, size, mtime_ns, inode) VALUES(?, ?, ?, ?) ON CONFLICT(path) DO NOTHING",
            (path, *stamp),
        )
        row = self.rows("SELECT id, size, mtime_ns, inode FROM linked_files WHERE path = ?", (path,))[0]
        return row[0], Stamp(*row[1:])

    def forget_empty_files(self, files: Iterable[int]) -> None:
        """Delete the rows of those linked files, given as negated ids, that have no blocks left."""
        self.many(
            "DELETE FROM linked_files WHERE id = ? AND NOT EXISTS (SELECT 1 FROM blocks WHERE file = ?)",
            [(-file, file) for file in files],
        )

    def forget_dead(self, places: Sequence[Place], punched_bytes: Mapping[int, int]) -> None:
        """Remove dead records after their holes were punched, and count the bytes freed in each segment."""
        self.many("DELETE FROM dead WHERE segment = ? AND offset = ?", [(place.file, place.offset) for place in places])
        for segment, size_bytes in punched_bytes.items():
            self.delta.segment(segment).punched_bytes += size_bytes

    def retire(self, segment: int) -> None:
        """Delete the rows of a segment that has no live blocks."""
        self.rows("DELETE FROM segments WHERE id = ? AND live_count = 0", (segment,))
        self.rows("DELETE FROM dead WHERE segment = ?", (segment,))
        self.delta.retired.append(segment)

    # --- counts

    def _count_removal(self) -> None:
        """Advance the index's generation. An index from before this removal may name bytes that are gone."""
        self.rows("UPDATE meta SET value = value + 1 WHERE name = 'removals'")

    def _count(self, key: BlockKey, place: Place, sign: int) -> None:
        if place.is_linked:
            self.delta.linked_count += sign
            self.delta.linked_bytes += sign * place.length
        else:
            segment = self.delta.segment(place.file)
            segment.live_count += sign
            segment.live_bytes += sign * carfile.record_bytes(key, place.length)

    def _count_all(self, rows: Sequence[tuple[BlockKey, Place]], sign: int) -> None:
        """Apply `_count` to many records, with one call for all that have the same file and size."""
        alike = Counter((len(key), place.file, place.length) for key, place in rows)
        for (key_bytes, file, length), count in alike.items():
            self._count(bytes(key_bytes), Place(file, 0, length), sign * count)

    def _count_cache(self, until: int, size_bytes: int, block_count: int) -> None:
        if until > 0:
            self.delta.cached_bytes[until] += size_bytes
            self.delta.cached_counts[until] += block_count

    def _write_counts(self) -> None:
        for segment, change in self.delta.segments.items():
            changes = (change.live_count, change.live_bytes, change.punched_bytes)
            if change.end is not None:
                self.rows(
                    "INSERT INTO segments VALUES(?, ?, ?, ?, ?) ON CONFLICT(id) DO UPDATE SET end = excluded.end,"
                    " live_count = live_count + excluded.live_count, live_bytes = live_bytes + excluded.live_bytes,"
                    " punched_bytes = punched_bytes + excluded.punched_bytes",
                    (segment, change.end, *changes),
                )
            else:
                self.rows(
                    "UPDATE segments SET live_count = live_count + ?, live_bytes = live_bytes + ?,"
                    " punched_bytes = punched_bytes + ? WHERE id = ?",
                    (*changes, segment),
                )
        if self.delta.linked_count or self.delta.linked_bytes:
            sql = "UPDATE meta SET value = value + ? WHERE name = ?"
            self.rows(sql, (self.delta.linked_count, "linked_count"))
            self.rows(sql, (self.delta.linked_bytes, "linked_bytes"))
