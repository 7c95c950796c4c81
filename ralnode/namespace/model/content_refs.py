"""Summarises the rows that refer to each content as one `Source`, which is the form that the engine needs.

The engine places blocks and knows nothing of rows. A `Source` gives it a content's sizes, one of its names, and the
most copies and highest priority that any of its paths asks for. `NamespaceStore` calls this module at start and after
each change.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, TypeAlias

from ralnode.api import Root, Source
from ralnode.namespace.integrity.checksums import DamagedError
from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import NEVER, Kind, entry_of, joined, node_of
from ralnode.namespace.model.table import Table

Position: TypeAlias = tuple[int, int]
"""The primary key of a row, used as a cursor: the writer's local id and the row's number."""

START: Final[Position] = (-1, -1)
_ROOTS_PER_QUERY: Final = 400
"""A batch size below every SQLite version's limit on variables in one statement."""
_COLUMNS: Final = (
    "r.root, r.kind, r.parent, r.name, r.size, r.leaves, r.leaf_bytes, r.interiors, r.interior_bytes, r.born, r.writer, "
    "iif(r.parent = '', coalesce(r.shown, e.name), e.name), e.copies, e.priority"
)
_BY_ENTRY: Final = (
    f"SELECT {_COLUMNS}, count(r.shown), max(r.born + iif(r.shown IS NULL, 0, {NEVER})) AS last "
    "FROM (VALUES {values}) t CROSS JOIN rows r ON r.root = t.column1 CROSS JOIN entries e ON e.id = r.entry "
    "WHERE r.root != x'' GROUP BY r.root, r.entry ORDER BY r.root, last"
)
"""Selects one row for each top-level name that has a content: the newest shown row, or else the newest of all."""
_IN_ORDER: Final = (
    f"SELECT {_COLUMNS}, r.shown IS NOT NULL, r.number, "
    "(SELECT 1 FROM rows o INDEXED BY by_root WHERE o.root = r.root AND o.root != x'' LIMIT 1 OFFSET 1) "
    "FROM rows r CROSS JOIN entries e ON e.id = r.entry WHERE (r.writer, r.number) > (?, ?) AND r.root != x'' "
    "ORDER BY r.writer, r.number LIMIT ?"
)
"""Selects rows in key order. The columns are those of `_BY_ENTRY` up to the count, then the row's number, and whether
other rows share its content.
"""
_TYPES: Final = (bytes, int, str, str, int, int, int, int, int, int, int, str, int, int)
_ROOT, _PARENT, _NAME, _WRITER, _ENTRY, _COPIES, _PRIORITY, _SHOWN_COUNT = 0, 2, 3, 10, 11, 12, 13, 14


def sources_of(table: Table, roots: Iterable[Root]) -> list[Source]:
    """Return a `Source` for each of these roots that some row refers to, in ascending order of root."""
    roots, found, builder = sorted(roots), list[Source](), _SourceBuilder(table)
    for start in range(0, len(roots), _ROOTS_PER_QUERY):
        some = roots[start : start + _ROOTS_PER_QUERY]
        rows = table.db.execute(_BY_ENTRY.format(values=",".join(["(?)"] * len(some))), some)
        found += [builder.make(list(group)) for _, group in groupby(rows, itemgetter(_ROOT))]
    return found


def sources_after(table: Table, position: Position, row_count: int) -> tuple[list[Source], Position | None]:
    """Return the contents of the rows after a cursor, and the next cursor or None at the end. A content may appear in
    several calls.
    """
    rows, builder = table.db.execute(_IN_ORDER, (*position, row_count)).fetchall(), _SourceBuilder(table)
    found = [builder.make([row]) for row in rows if not row[-1]]
    found += sources_of(table, {row[_ROOT] for row in rows if row[-1]})
    return found, (rows[-1][_WRITER], rows[-1][-2]) if len(rows) == row_count else None


class _SourceBuilder:
    def __init__(self, table: Table) -> None:
        self._table = table
        self._policies = Policies(table)
        self._has_settings: dict[str, bool] = {}

    def make(self, rows: Sequence[Sequence[Any]]) -> Source:
        """Build a content's `Source` from one row of each top-level name that has it. The last row supplies the
        name.
        """
        for row in rows:
            if tuple(map(type, row[: len(_TYPES)])) != _TYPES:  # a large table is read before it has been checked
                raise DamagedError("a row has a field of the wrong type")
        root, kind, parent, name, size, leaves, leaf_bytes, interiors, interior_bytes, born, writer = rows[-1][:11]
        copies, priority = self._options(rows[0])
        entries, file_count = [], 0
        for row in rows:
            if row is not rows[0]:
                copies, priority = map(max, (copies, priority), self._options(row))
            if row[_SHOWN_COUNT] and not row[_ENTRY].startswith(HIDDEN):
                entries.append(row[_ENTRY])
                file_count += row[_SHOWN_COUNT]
        return Source(
            root, joined(parent, name), size, leaves, leaf_bytes, interiors, interior_bytes, copies, priority,
            kind == Kind.DAG, node_of(self._table.writer_of(writer)), born, tuple(sorted(entries)), file_count,
        )  # fmt: skip

    def _options(self, row: Sequence[Any]) -> tuple[int, int]:
        """Return the most copies and highest priority among the content's paths in this row's top-level name."""
        defaults, place = (row[_COPIES], row[_PRIORITY]), row[_PARENT] or row[_NAME]
        if (has_settings := self._has_settings.get(place)) is None:
            has_settings = self._has_settings[place] = bool(self._policies.in_entry(entry_of(place)))
        if not has_settings:
            return defaults
        query = "SELECT DISTINCT parent, name FROM rows INDEXED BY by_root WHERE root = ? AND root != x''"
        paths = (joined(*each) for each in self._table.db.execute(query, (row[_ROOT],)))
        found = [self._policies.at(path, *defaults) for path in paths if entry_of(path) == entry_of(place)]
        return max(each.copies for each in found), max(each.priority for each in found)
