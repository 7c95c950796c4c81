"""These queries tell what has become of the files that a machine has published from its own disk.

The index of local files (files/ingest/file_index.py) remembers each file's content and the dot of its row. Watched
folders and repeated adds look them up here.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Set

from ralnode.api import Root
from ralnode.namespace.model.encodings import SNAPSHOT_ROW
from ralnode.namespace.model.folders import imported_folder_above
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row, Writer, decode_facts
from ralnode.namespace.model.table import Table
from ralnode.util.folders import joined


def live_row_with_content(table: Table, root: Root, born_since: int = 0) -> Row | None:
    """Return any live row outside the snapshots that has this content and was written at or after a time, or None."""
    where = f"r.ended = {NEVER} AND r.born >= :since AND NOT {SNAPSHOT_ROW}"
    return table.first_with_root(root, where, since=born_since)


def has_row_with_content(table: Table, root: Root) -> bool:
    """Tell whether a file, an old version or the trash has this content."""
    return table.first_with_root(root) is not None


def may_exist(table: Table, path: str) -> bool:
    """Tell whether a path exists, or lies in a folder that the pool holds as a single DAG."""
    return table.exists(path) or imported_folder_above(table, path) is not None


def dropped_versions(table: Table, versions: Iterable[Dot]) -> set[Dot]:
    """Return the versions among these that this table has seen and has since dropped."""
    query = (
        "SELECT 1 FROM writers w WHERE w.writer = :writer AND w.seen >= :number "
        "AND NOT EXISTS (SELECT 1 FROM rows r WHERE r.writer = w.id AND r.number = :number)"
    )
    return {
        each for each in versions if table.db.execute(query, {"writer": each.writer, "number": each.number}).fetchone()
    }


def shown_paths(table: Table, versions: Iterable[Dot]) -> dict[Dot, str]:
    """Return the shown path of each version whose row is shown. Pass at most a few thousand versions."""
    numbers: dict[Writer, list[int]] = {}
    for version in versions:
        numbers.setdefault(version.writer, []).append(version.number)
    query = (
        "SELECT r.number, r.parent, r.shown FROM writers w CROSS JOIN rows r ON r.writer = w.id "
        "WHERE w.writer = ? AND r.shown IS NOT NULL AND r.number IN (SELECT value FROM json_each(?))"
    )
    return {
        Dot(writer, number): joined(parent, shown)
        for writer, of_writer in numbers.items()
        for number, parent, shown in table.db.execute(query, (writer, json.dumps(of_writer)))
    }


def rows_after_moves(table: Table, row: Row) -> Iterator[Row]:
    """Yield the rows that an ended row has become by one move after another, including those that have ended too. A move
    ends one row in the instant that it writes the next.
    """
    instants, followed = [row.ended], {row.ended, NEVER}
    while instants:
        for each in table.with_root(row.content.root, "r.born = :born", born=instants.pop()):
            yield each
            if each.ended not in followed:
                followed.add(each.ended)
                instants.append(each.ended)


def newest_links(table: Table) -> dict[str, Row]:
    """Return the newest live symbolic link to each target. This reads all links."""
    links = table.rows(f"r.kind = {Kind.LINK:d} AND r.ended = {NEVER} AND NOT {SNAPSHOT_ROW} ORDER BY r.born")
    return {decode_facts(row.facts).target: row for row in links}


def targets_with_links(table: Table, targets: Set[str]) -> set[str]:
    """Return the targets among these that have a symbolic link, live or in the trash. This reads all links,
    unless there are no targets.
    """
    links = table.rows(f"r.kind = {Kind.LINK:d}") if targets else ()
    found = (decode_facts(row.facts).target for row in links)
    return {target for target in found if target in targets}
