"""This module decides whether the pool still has a watched file, and tells which changes could alter that answer.
`RemovalDetector` runs it in the namespace's reader thread.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias

from ralnode.files.ingest.file_index import NO_VERSION, IndexEntry, Presence
from ralnode.localfs.model import DIRECTORY, SYMLINK
from ralnode.namespace.model.rows import NEVER, Kind, Row, decode_facts, folders_above
from ralnode.namespace.model.table import Table
from ralnode.namespace.query import published
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.records import moves_in
from ralnode.util.filenames import escape_target, unescape_name
from ralnode_watch.target import Target, place_of_version

Clue: TypeAlias = str | bytes
"""A reason to compare an index entry again. A `str` is a path of the pool, at or below which a change may concern the
entry. A `bytes` is the digest of an absent file or link, which may reappear anywhere in the pool.
"""


@dataclass(slots=True)
class Comparison:
    """One pass over some index entries. A file that was moved or edited in the pool does not count as removed."""

    target_in: Callable[[ReadTransaction], Target]
    _newest_links: dict[str, Row] | None = field(default=None, init=False)
    """The newest live symbolic link to each target. Links have no database index, so they are read once."""

    def find_absent(
        self, entries: Sequence[IndexEntry], names: ReadTransaction
    ) -> tuple[list[IndexEntry], dict[Clue, list[bytes]]]:
        """Return the index entries that have no counterpart in the pool, and the entries' paths by their clues.

        An entry's own place in the pool is always a clue for it, and is not listed.
        """
        target = self.target_in(names)
        shown = published.shown_paths(names.table, (each.version for each in entries))
        absent: list[IndexEntry] = []
        dependents: dict[Clue, list[bytes]] = {}
        for entry in entries:
            own_place = target.pool_path(entry.path)
            clues: list[Clue] = []
            if entry.version in shown:
                clues.append(shown[entry.version])
            elif not self._find_place(entry, own_place, names.table, clues):
                absent.append(entry)
                if entry.kind != DIRECTORY:
                    clues.append(entry.digest)
            for clue in clues:
                if clue != own_place:
                    dependents.setdefault(clue, []).append(entry.path)
        return absent, dependents

    def find_within(
        self, paths: set[str], entries: Sequence[IndexEntry], names: ReadTransaction
    ) -> dict[bytes, IndexEntry]:
        """Return, by path, the files and links on the disk that the pool has within these paths."""
        target = self.target_in(names)
        found = {}
        for entry in entries:
            if entry.kind != DIRECTORY and entry.presence is Presence.HERE:
                place = self._find_place(entry, target.pool_path(entry.path), names.table, [])
                if not paths.isdisjoint((*folders_above(place), place)):
                    found[entry.path] = entry
        return found

    def _find_place(self, entry: IndexEntry, own_place: str, table: Table, clues: list[Clue]) -> str:
        """Return the path at which the pool has an entry, also after a move, or "" if it has none. Add to `clues` every
        path on which the answer depends.
        """
        row = table.by_id(entry.version) if entry.version != NO_VERSION else None
        if row is not None and row.ended == NEVER:
            clues += [row.path, table.shown_path(row)]
            return row.path
        path = place_of_version(row, own_place)
        clues.append(path)
        if published.may_exist(table, path):
            return path
        for successor in self._successors(entry, row, table):
            clues.append(successor.path)
            if successor.ended == NEVER:
                clues.append(table.shown_path(successor))
                return successor.path
            present_path = moves_in(table).carry(successor.path, successor.ended)
            clues.append(present_path)
            if table.exists(present_path):
                return present_path
        return ""

    def _successors(self, entry: IndexEntry, row: Row | None, table: Table) -> Iterator[Row]:
        """Yield the rows to which an entry's file or link may have moved. `row` is its ended version, if that exists."""
        ended = row.ended if row else 0
        if entry.kind == DIRECTORY:
            return
        if entry.kind == SYMLINK:
            link = self._newest_link(table, escape_target(entry.digest))
            if link and link.born >= ended:
                yield link
        elif row is not None and row.content.root == entry.digest:
            yield from published.rows_after_moves(table, row)
        # The row has expired or was erased, so any later file with its content may be its successor.
        elif later := published.live_row_with_content(table, entry.digest, ended):
            yield later

    def _newest_link(self, table: Table, target: str) -> Row | None:
        if self._newest_links is None:
            self._newest_links = published.newest_links(table)
        return self._newest_links.get(target)


def digest_of_row(row: Row) -> bytes:
    """Return the digest that the index has for a row's file or link."""
    return unescape_name(decode_facts(row.facts).target) if row.content.kind is Kind.LINK else row.content.root
