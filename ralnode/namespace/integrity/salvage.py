"""Opens a node's `names.db`, and rebuilds it from its intact records if it is damaged. The damaged file is kept under
another name.

page_reader.py finds the records. The intact ones are merged into an empty table like a peer's delta, and
repair_state.py records what is missing so that peers can supply it. All functions here block.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import reduce
from itertools import groupby
from operator import xor
from pathlib import Path
from typing import Any, Final, TypeAlias

from ralnode.api import LocalError
from ralnode.api.files import sync_folder
from ralnode.api.limits import MIB
from ralnode.disk.database import database_error, database_uri
from ralnode.disk.disk_errors import is_sqlite_io_failure
from ralnode.namespace.integrity import loss_wait, repair_state
from ralnode.namespace.integrity.checksums import (
    ENTRIES,
    FOREIGN_WRITES,
    META,
    ROWS,
    WRITERS,
    DamagedError,
    SmallTable,
    checksum,
    row_checksum,
)
from ralnode.namespace.integrity.high_water_mark import HighWaterMark, HighWaterMarkFile
from ralnode.namespace.integrity.page_reader import Pages
from ralnode.namespace.integrity.readability import require_readable
from ralnode.namespace.integrity.repair_state import DotSet, missing_runs
from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.rows import NEVER, WRITER_BYTES, Dot, Row, Runs, Writer, entry_of, join, node_of
from ralnode.namespace.model.table import FILE, Table
from ralnode.namespace.sync.delta import ChangedRow, Delta, WriterRecord, read_entry, read_row, vector_with
from ralnode.namespace.sync.merge import is_same_version, merge_salvaged
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import joined
from ralnode.vectors.version_vector import EMPTY_VECTOR

UNCHECKED_FILE: Final = f"{FILE}-unchecked"
"""A marker that exists while the check of the table is deferred. If a start finds it, damage may have ended the last
run, so that start checks first.
"""
_CHECKED_AT_ONCE_BYTES_MAX: Final = 16 * MIB
"""The largest file whose check is never deferred: about 40,000 rows, which take under a second."""
_BUILDING: Final = f"{FILE}.new"
_ENDINGS: Final = ("-wal", "-shm", "")
_HEADER: Final = b"\x02\x02\x00\x40\x20\x20"
"""Bytes 18 to 23 of every file in WAL mode. With others SQLite may read it, but never write."""
_NUMBERS: Final = ("clock", "expired", "lost", loss_wait.REMAINING, repair_state.DIFFERING)
"""The `meta` keys whose values are integers."""
_ROW, _SUM, _PAIR = (False, 19), (False, 5), (False, 2)
_WRITER, _ENTRY, _DIGEST = (True, 5), (True, 10), (True, 3)
"""The shapes of records, as page_reader.py names them. Pairs are those of `meta`, and of two indexes."""
_Entries: TypeAlias = list[tuple[tuple[str, int, int, str, int, int, int], Writer | None]]
"""Top-level names with their options, as `read_entry` returns them, each with the writer of those options."""


def open_table(
    folder: Path, writer: Writer, machine: str, log_event: Callable[[str, str], None], *, may_defer: bool = False
) -> Table:
    """Open and check a node's table, and salvage it if it is damaged. No connection to it may be open.

    `writer` is an unused name of this node; `log_event` takes a level and a line for the log. With `may_defer` the rows of
    a large table are left unchecked (`Table.is_checked`), and `UNCHECKED_FILE` is made. Raises LocalError.
    """
    path = folder / FILE
    try:
        if not path.exists() and (folder / _BUILDING).exists():  # killed between the last two steps of a salvage
            (folder / _BUILDING).rename(path)
        try:
            with suppress(DamagedError):  # a read that has failed once looks like damage, too
                return _open(path, log_event, may_defer=may_defer)
            require_readable(path)
            return _open(path, log_event, may_defer=False)
        except DamagedError as error:
            require_readable(path)
            saved = _rebuild(path, writer, machine)
            aside = _move_aside(path)
            (folder / _BUILDING).rename(path)
            sync_folder(folder)
            log_event("error", f"{error}. {saved} The damaged file is kept as {aside}")
    except OSError as error:
        raise LocalError(f"cannot use the table of names {path}: {error.strerror}. Nothing is lost") from error
    except sqlite3.Error as error:
        raise database_error(f"cannot repair {path}", error) from error
    return Table(path)


def _open(path: Path, log_event: Callable[[str, str], None], *, may_defer: bool) -> Table:
    _check_header(path)
    table = Table(path, defers_check=_may_defer(path) and may_defer, report=lambda line: log_event("info", line))
    if not table.is_checked:
        with suppress(OSError):
            path.with_name(UNCHECKED_FILE).touch(0o600)
    return table


def _may_defer(path: Path) -> bool:
    """Tell whether the table is large, and no earlier start has failed while it was unchecked."""
    try:
        path.with_name(UNCHECKED_FILE).unlink()
    except FileNotFoundError:
        return path.exists() and path.stat().st_size > _CHECKED_AT_ONCE_BYTES_MAX
    except OSError:
        pass
    return False


def _check_header(path: Path) -> None:
    with suppress(OSError), path.open("rb") as file:
        if (found := file.read(24)[18:]) and found != _HEADER and found[:2] != b"\x01\x01":
            raise DamagedError("its header is wrong")


def _move_aside(path: Path) -> Path:
    number = 1
    while (aside := path.with_name(f"{path.stem}-damaged-{number}{path.suffix}")).exists():
        number += 1
    for ending in _ENDINGS:  # the WAL first: the new table must not take the changes of the old one
        with suppress(FileNotFoundError):
            Path(f"{path}{ending}").rename(f"{aside}{ending}")
    return aside


def _rebuild(path: Path, writer: Writer, machine: str) -> str:
    """Write the new table beside the old one, and return a sentence on what was saved."""
    _checkpoint(path)
    building = path.with_name(_BUILDING)
    for ending in _ENDINGS:
        Path(f"{building}{ending}").unlink(missing_ok=True)
    with path.open("rb") as file:
        remains = _IntactRecords(Pages(file), HighWaterMarkFile(path.parent).read())
    with closing(Table(building)) as table:
        table.db.execute("BEGIN")
        remains.write(table, writer, machine)
        table.db.execute("COMMIT")
        if table.db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]:
            raise LocalError(f"cannot repair {path}: another program has {building} open. Nothing is lost")
    if remains.is_complete:
        return f"All {len(remains.rows):,} rows were saved."
    return f"{len(remains.rows):,} rows were saved; the others come back from any machine that knows them."


def _checkpoint(path: Path) -> None:
    """Move the WAL into the file, unless the damage prevents that. A failing disk must not cost the WAL's rows."""
    try:
        with suppress(ValueError), closing(sqlite3.connect(database_uri(path), uri=True)) as db:
            db.execute("PRAGMA wal_checkpoint")
    except sqlite3.Error as error:
        if is_sqlite_io_failure(error):
            raise
        require_readable(path)


@dataclass(slots=True)
class _Checksums:
    """The checksums that were recovered for one table, by (id, number), and that table's digest."""

    found: dict[tuple[Any, Any], Any] = field(default_factory=dict)
    digest: Any = None

    @property
    def are_complete(self) -> bool:
        """Tell whether all checksums were recovered, judging by the digest."""
        return bool(_xor(self.found.values()) == self.digest)

    def allows(self, key: tuple[Any, Any], computed: int) -> bool:
        """Tell whether a record matches its checksum, or no checksum was recovered for it."""
        return bool(self.found.get(key, computed) == computed)


def _xor(sums: Iterable[Any]) -> int:
    return reduce(xor, (each for each in sums if type(each) is int), 0)


class _IntactRecords:
    """The trustworthy records of a damaged file. A record is trusted if it matches its checksum, or if its whole table
    matches the digest.
    """

    def __init__(self, pages: Pages, high_water_mark: HighWaterMark) -> None:
        self._high_water_mark = high_water_mark
        self._found: dict[tuple[bool, int], list[list[Any]]] = {_PAIR: [], _WRITER: [], _ENTRY: [], _DIGEST: []}
        """The records of the small tables by shape, whether they are intact or not."""
        self._sums = {part: _Checksums() for part in (ROWS, META.number, WRITERS.number, ENTRIES.number)}
        self._read_small_tables(pages)

        digests = {part: digest for part, _title, digest in self._found[_DIGEST]}
        for part, sums in self._sums.items():
            sums.digest = digests.get(part)
        has_sums = high_water_mark.digest is not None or any(sums.found or sums.digest for sums in self._sums.values())
        self._is_checked = has_sums and not digests.get(FOREIGN_WRITES)
        """Whether the file has current checksums. Without them, only malformed records can be recognised as damaged."""

        self._meta = self._intact_meta()
        self._writer_records = self._intact_writer_records()
        self._writers = self._writer_names()
        self.rows: dict[Dot, Row] = {}
        self._read_rows(pages)

    def _read_small_tables(self, pages: Pages) -> None:
        """Collect the checksums in `_sums`, and the records of the small tables in `_found`."""
        for has_rowid, values in pages.records({_SUM, *self._found}):
            shape = (has_rowid, len(values))
            if shape == _SUM:
                part, record_id, number, stored_sum, _local = values
                if part in self._sums:
                    self._sums[part].found[record_id, number] = stored_sum
            else:
                self._found[shape].append(values)

    def _intact_meta(self) -> dict[str, Any]:
        candidates = [pair for pair in self._found[_PAIR] if _is_meta(*pair)]
        meta: dict[str, Any] = {}
        for key, value in self._intact(META, candidates):
            meta.setdefault(key, value)  # a record of an index may have the same key, but `meta` begins earlier
        return meta

    def _intact_writer_records(self) -> dict[int, WriterRecord]:
        """Return the intact records of the table `writers`, by local id."""
        records = {}
        for record in self._intact(WRITERS, self._found[_WRITER]):
            if _is_writer(record):
                local_id, *values = record
                records[local_id] = WriterRecord(*values)
        return records

    def _writer_names(self) -> dict[int, Writer]:
        """Return the writers by local id. The index of `writers` supplies the names whose records are damaged."""
        from_index = {
            local_id: name for name, local_id in self._found[_PAIR] if _is_name(name) and type(local_id) is int
        }
        from_table = {local_id: record.writer for local_id, record in self._writer_records.items()}
        return from_index | from_table

    def _intact(self, part: SmallTable, records: list[list[Any]]) -> list[list[Any]]:
        sums, records = self._sums[part.number], [each[: len(part.columns)] for each in records]
        if not self._is_checked or _xor(checksum(*each) for each in records) == sums.digest:
            return records
        if sums.are_complete:
            return [each for each in records if sums.found.get((each[0], 0)) == checksum(*each)]
        return [each for each in records if sums.allows((each[0], 0), checksum(*each))]

    def _read_rows(self, pages: Pages) -> None:
        """Recover the rows, and set `is_complete` if a stored digest proves that none is missing."""
        stored_sums = self._sums[ROWS].found
        are_sums_complete = self._is_digest_of_all_rows(_xor(stored_sums.values()))
        computed_sums: dict[Dot, int] = {}
        mismatched: dict[Dot, Row] = {}
        for _, record in pages.records({_ROW}):
            local_id, number, _entry, *values, _shown = record
            writer = self._writers.get(local_id)
            if writer is None:
                continue
            row = _row(writer, number, values)
            if row is None:
                continue
            key = (local_id, number)
            computed_sum = row_checksum(writer, number, *values)
            if self._is_checked and stored_sums.get(key) == computed_sum:
                self.rows[row.id] = row
                computed_sums[row.id] = computed_sum
            elif self._is_checked and (are_sums_complete or key in stored_sums):
                mismatched[row.id] = row
                computed_sums.setdefault(row.id, computed_sum)
            elif row.id not in self.rows:  # no checksum speaks for or against this row
                self.rows[row.id] = row
                computed_sums[row.id] = computed_sum
            elif is_same_version(row, self.rows[row.id]):  # the file has two records of this row
                self.rows[row.id] = join(row, self.rows[row.id])

        # If the digest is right only with the mismatched rows, they are intact, and their checksums were damaged.
        for candidates in (self.rows, mismatched | self.rows):
            self._digest = _xor(computed_sums[row_id] for row_id in candidates)
            self.is_complete = self._is_digest_of_all_rows(self._digest)
            if self.is_complete:
                self.rows = candidates
                break

        self._expected: list[tuple[Any, int]] | None = None
        """The keys of all rows that the table had, or None if they are unknown."""
        if are_sums_complete:
            self._expected = [key for key in stored_sums if type(key[1]) is int]

    def _is_digest_of_all_rows(self, digest: int) -> bool:
        """Tell whether a digest equals the rows' digest in the file or in the high-water mark.

        No digest matches while the file's checksums are outdated.
        """
        return self._is_checked and digest in (self._sums[ROWS].digest, self._high_water_mark.digest)

    def write(self, table: Table, own_writer: Writer, machine: str) -> None:
        """Fill an empty table with the intact records, and record what it lacks."""
        entries = self._entries()
        writers = self._counters(entries, {node_of(own_writer): machine})
        delta = self._as_delta(entries, writers, WriterRecord(own_writer, machine, seen=1, gone=0))
        table.local_id_of(own_writer, machine)
        merge_salvaged(WriteBatch(table, own_writer, 0), delta)

        for key in ("lost", repair_state.ENDED, *repair_state.FLAGS):
            table.set_value(key, self._meta.get(key, 0))
        remaining_ms = self._meta.get(loss_wait.REMAINING)
        if remaining_ms:
            table.set_value(loss_wait.REMAINING, remaining_ms)
        if self._has_forgotten(repair_state.WANTED):
            loss_wait.begin(table, delta.latest)
        is_wholly_lost = not self.rows and not self.is_complete
        table.set_value("is_used", int(not is_wholly_lost))

        vector = {record.writer: record.seen for record in writers if record.seen}
        entry_names = {entry[0] for entry, _ in entries}
        self._record_gaps(table, vector, entry_names)

    def _as_delta(self, entries: _Entries, writers: list[WriterRecord], own: WriterRecord) -> Delta:
        """Return the intact records in the form in which a peer would send them.

        The table `changes` is not recovered, so each ended row and each conflict copy counts as changed by `own`.
        """
        writer_indexes = {record.writer: index for index, record in enumerate(writers)}
        options = []
        for (name, copies, priority, origin, set_ms, _local_id, number), writer in entries:
            if writer:
                options.append((name, copies, priority, origin, set_ms, writer_indexes[writer], number))
        own_change = [(own.writer, own.seen)]

        def rows_with_changes(_text: str = "") -> Iterator[ChangedRow]:
            for row in self.rows.values():
                is_changed = row.ended != NEVER or row.is_conflict_copy
                yield row, (own_change if is_changed else [])

        all_writers = [*writers, own]
        return Delta(
            expired=self._meta.get("expired", 0),
            latest=self._latest_ms(),
            vector=vector_with(EMPTY_VECTOR, all_writers),
            writers=all_writers,
            entries=options,
            remaining=None,
            rows=rows_with_changes,
        )

    def _latest_ms(self) -> int:
        """Return the latest time that the table's clock or any recovered row has."""
        latest_ms: int = self._meta.get("clock", 0)
        for row in self.rows.values():
            for time_ms in (row.born, row.ended):
                if time_ms != NEVER and time_ms > latest_ms:
                    latest_ms = time_ms
        return latest_ms

    def _has_forgotten(self, key: str) -> bool:
        """Tell whether a `meta` value was lost, and its checksum shows that it was not 0."""
        unset = checksum(key, 0)
        return key not in self._meta and self._sums[META.number].found.get((key, 0), unset) != unset

    def _entries(self) -> _Entries:
        """Return the good entries, each with the writer of its options if it has any."""
        found = []
        for _, *values in self._intact(ENTRIES, self._found[_ENTRY]):
            with suppress(ValueError):
                entry = read_entry(values, NEVER)
                if not entry[4] or entry[5] in self._writers:
                    found.append((entry, self._writers.get(entry[5])))
        return found

    def _counters(self, entries: _Entries, machines: dict[bytes, str]) -> list[WriterRecord]:
        """Return the writers as in `Delta.writers`. A writer whose record is damaged gets the highest number that it is
        known to have reached.
        """
        vector = dict(self._high_water_mark.vector) if self._digest == self._high_water_mark.digest else {}
        reached = [*self.rows, *((writer, each[6]) for each, writer in entries if writer), *self._expected_dots()]
        for writer, number in reached:
            vector[writer] = max(number, vector.get(writer, 0))
        machines |= {node_of(writer): machine for writer, machine, _, _ in self._writer_records.values()}
        found = {writer: (writer, machines.get(node_of(writer), ""), last, last) for writer, last in vector.items()}
        for writer, machine, number, gone in self._writer_records.values():
            found[writer] = (writer, machine, max(number, 0 if self._is_checked else vector.get(writer, 0)), gone)
        return [WriterRecord(*values) for values in found.values()]

    def _expected_dots(self) -> Iterator[Dot]:
        return (
            Dot(self._writers[writer], number) for writer, number in self._expected or () if writer in self._writers
        )

    def _record_gaps(self, table: Table, vector: Mapping[Writer, int], good_entries: set[str]) -> None:
        """Record the new table's gaps, its wanted version vector and its lost options."""
        named = {entry_of(row.path) for row in self.rows.values() if not row.path.startswith(HIDDEN)}
        repair_state.record_lost_options(table, named - good_entries, vector)
        had_gaps = self._meta.get(repair_state.GAPS) or self._has_forgotten(repair_state.GAPS)
        runs: dict[Writer, list[tuple[int, int]]] = {}
        if had_gaps or (not self.is_complete and self._expected is None):  # lost and expired rows look alike
            taken = _runs_of(self.rows)
            runs = {writer: missing_runs(taken.get(writer, ()), 1, number) for writer, number in vector.items()}
        elif not self.is_complete:
            runs = _runs_of(set(self._expected_dots()) - self.rows.keys())
        has_lost_machines = not vector.keys() <= {record.writer for record in self._writer_records.values()}
        if had_gaps or not self.is_complete or has_lost_machines or table.value(repair_state.OPTIONS_LOST):
            DotSet(runs).store(table, repair_state.GAPS)
        if not self.is_complete:
            gap_ends = {writer: each[-1][1] for writer, each in runs.items() if each}
            repair_state.require_vector(table, gap_ends, also_if_reached=True)


def _runs_of(rows: Iterable[Dot]) -> dict[Writer, list[tuple[int, int]]]:
    return {
        writer: Runs.unpack(Runs.pack(row.number for row in group))
        for writer, group in groupby(sorted(rows), key=lambda row: row.writer)
    }


def _is_meta(key: Any, value: Any) -> bool:
    """Tell whether a two-column record belongs to `meta`. Most records of the index of `entries` fail this test."""
    if key in (repair_state.GAPS, repair_state.ENDED, repair_state.WANTED, repair_state.OPTIONS_LOST):
        return value == 0 or type(value) is str
    return key in _NUMBERS and type(value) is int and 0 <= value < NEVER


def _is_name(value: Any) -> bool:
    return type(value) is bytes and len(value) == WRITER_BYTES


def _is_writer(record: list[Any]) -> bool:
    _, name, machine, *numbers = record
    return _is_name(name) and type(machine) is str and all(type(each) is int and 0 <= each < NEVER for each in numbers)


def _row(writer: Writer, number: Any, values: list[Any]) -> Row | None:
    """Return the row with these values, or None if a peer would reject it."""
    parent, name, *rest = values
    if type(parent) is str and type(name) is str:
        with suppress(ValueError):
            row, _ = read_row([0, number, joined(parent, name), *rest, []], [writer])
            return row if (row.ended == NEVER) == (row.until == NEVER) else None
    return None
