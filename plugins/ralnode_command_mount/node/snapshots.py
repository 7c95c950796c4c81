"""Lists folders as they were at an earlier time, for the `.snapshots` folder of a mount.

A snapshot is no copy: it is read from the old rows that the namespace still keeps. One folder is read at a time, so the
cost does not depend on the size of the tree below it.
"""

from __future__ import annotations

import stat
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from ralnode.api import NotFoundError, Reading
from ralnode.api.filenames import escape_name, escape_target
from ralnode.blocks.reader import DagReading
from ralnode.files.tree.access import NamespaceAccess
from ralnode.namespace.model.encodings import HIDDEN, HIDDEN_ROW
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, NEVER, Kind, Row, folders_above, joined, split
from ralnode.namespace.model.table import SUBTREE, Table, within
from ralnode.namespace.query.queries import ReadTransaction
from ralnode_command_mount.messages import Attributes, Entry
from ralnode_command_mount.node.attributes import entry_of_row

_CACHE_SECONDS: Final = 5.0
_CACHED_FOLDERS_MAX: Final = 16
"""Programs look up the names that they have just listed, so the last few listings are kept for `_CACHE_SECONDS`."""


class Snapshots:
    """The earlier states of the pool, as one mount sees them."""

    def __init__(self, namespace: NamespaceAccess) -> None:
        self._namespace = namespace
        self._cache: dict[tuple[str, int], tuple[float, dict[str, Entry]]] = {}

    async def stat(self, path: str, time_ms: int) -> Entry | None:
        """Return the entry that a path had at a time, or None."""
        folder, name = split(path)
        if (cached := self._cached(folder, time_ms)) is not None:
            return cached.get(name)
        if await self._namespace.read(partial(_imported_folder, path=folder, time_ms=time_ms)):
            return (await self.list_folder(folder, time_ms)).get(name)
        found = await self._namespace.read(partial(_entries_at, folder=folder, time_ms=time_ms, only=name))
        is_conflict_name = "(from " in name
        return found.get(name) or ((await self.list_folder(folder, time_ms)).get(name) if is_conflict_name else None)

    async def list_folder(self, folder: str, time_ms: int) -> dict[str, Entry]:
        """Return the entries that a folder had at a time, sorted by name."""
        if (entries := self._cached(folder, time_ms)) is not None:
            return entries
        if imported := await self._namespace.read(partial(_imported_folder, path=folder, time_ms=time_ms)):
            entries = await self._list_imported(imported, folder)
        else:
            entries = await self._namespace.read(partial(_entries_at, folder=folder, time_ms=time_ms))
        entries = dict(sorted(entries.items()))
        if len(self._cache) >= _CACHED_FOLDERS_MAX:
            del self._cache[next(iter(self._cache))]
        self._cache[folder, time_ms] = time.monotonic(), entries
        return entries

    def _cached(self, folder: str, time_ms: int) -> dict[str, Entry] | None:
        listed_at, entries = self._cache.get((folder, time_ms), (0.0, None))
        return entries if time.monotonic() - listed_at < _CACHE_SECONDS else None

    async def _list_imported(self, row: Row, folder: str) -> dict[str, Entry]:
        """List a folder within the directory DAG of a row that was imported by its CID."""
        try:
            directory = await self._namespace.reader.dag(row.content.root, folder[len(row.path) + 1 :], folder)
        except NotFoundError:
            return {}
        children: list[DagReading] = [await directory.child(listed) async for listed in directory.entries()]
        entries = (_entry_of_reading(child, row.born * 1_000_000) for child in children)
        return {entry.name: entry for entry in entries}


def _entry_of_reading(child: Reading, born_ns: int) -> Entry:
    name, mtime_ns = escape_name(child.name.encode("utf-8", "surrogateescape")), child.mtime_ms * 1_000_000 or born_ns
    if child.kind == "file":
        attributes = Attributes(stat.S_IFREG | (0o755 if child.is_executable else 0o644), mtime_ns)
        return Entry(name, attributes, child.cid, child.size_bytes, born_ns)
    target = escape_target(child.target.encode("utf-8", "surrogateescape"))
    mode = stat.S_IFDIR | 0o755 if child.kind == "directory" else stat.S_IFLNK | 0o777
    return Entry(name, Attributes(mode, mtime_ns, target=target), ctime_ns=born_ns)


def change_times(txn: ReadTransaction, folder: str) -> list[int]:
    """Return the time after the last change of each day, and of each of the last 24 hours, rounded up to a second."""
    where, values = within(folder)
    rows = f"FROM rows r WHERE {where} AND NOT {HIDDEN_ROW}"
    changes = f"SELECT born AS time {rows} UNION ALL SELECT ended {rows} AND ended < {NEVER}"
    period = f"time / iif(time > :recent, {HOUR_MS}, {DAY_MS})"
    recent = txn.table.value("clock") - DAY_MS
    found = txn.table.db.execute(f"SELECT max(time) FROM ({changes}) GROUP BY {period}", {**values, "recent": recent})
    return sorted({-(-time_ms // 1000) * 1000 for (time_ms,) in found})


def _imported_folder(txn: ReadTransaction, path: str, time_ms: int) -> Row | None:
    """Return the row at or above a path that was an unexpanded directory DAG at a time, or None."""
    rows = (row for each in (*folders_above(path), path) if each for row in txn.table.ever_at(each))
    dags = (row for row in rows if row.content.kind is Kind.DAG and row.content.root)
    return next((row for row in dags if row.born <= time_ms < row.ended), None)


def _entries_at(txn: ReadTransaction, folder: str, time_ms: int, only: str = "") -> dict[str, Entry]:
    """Return the entries of a folder at a time, by name. With `only`, read just the rows of that name."""
    table, by_name = txn.table, dict[str, list[Row]]()
    where = f"r.parent = :folder AND r.born <= :time{' AND r.name = :name' if only else ''} ORDER BY r.name, r.born"
    for row in table.rows(where, folder=folder, time=time_ms, name=only):
        by_name.setdefault(split(row.path)[1], []).append(row)
    names = [only] if only else _subfolder_names(table, folder)
    filled = {name for name in names if _had_content(table, joined(folder, name), time_ms)}
    live = {name: rows for name, versions in by_name.items() if (rows := _live_at(versions, time_ms))}
    entries = {name: entry_of_row(name, _later_folder_row(table, joined(folder, name), time_ms)) for name in filled}
    for name, rows in live.items():
        for row in txn.shown_then(rows, time_ms, lambda path: split(path)[1] in live, is_folder=name in filled):
            entries[split(row.path)[1]] = entry_of_row(split(row.path)[1], row)
    return {name: entry for name, entry in entries.items() if folder or not name.startswith(HIDDEN)}


def _later_folder_row(table: Table, path: str, time_ms: int) -> Row | None:
    """Return a folder's first row after a time. Its row of that time may have expired before its files, and the usual
    permissions would then open a private folder to every user.
    """
    parent, name = split(path)
    where = (
        f"r.parent = :parent AND r.name = :name AND r.kind = {Kind.FOLDER} AND r.born > :time ORDER BY r.born LIMIT 1"
    )
    return next(iter(list(table.rows(where, parent=parent, name=name, time=time_ms))), None)


def _live_at(versions: list[Row], time_ms: int) -> list[Row]:
    """Return the rows of one path that were live at a time. `versions` are all that were born by then, oldest first.

    If the file existed but that version was thinned out, the latest earlier version stands in for it. No
    folder's row does, since its permissions may have been wider.
    """
    kept = [row for row in versions if row.content.root or row.content.kind in (Kind.LINK, Kind.FOLDER)]
    if live := [row for row in kept if row.ended > time_ms]:
        return live
    last = versions[-1]
    was_there = last.was_rewritten and (last.ended > time_ms or not last.is_intermediate)
    return [
        replace(row, is_conflict_copy=False)
        for row in kept[-1:]
        if was_there and row.was_rewritten and row.content.root
    ]


def _subfolder_names(table: Table, folder: str) -> Iterator[str]:
    """Yield the names of the subfolders that have any row below them, some of them twice."""
    prefix = f"{folder}/" if folder else ""
    at, query = prefix + "\x01", "SELECT parent FROM rows WHERE parent >= ? ORDER BY parent LIMIT 1"
    while (found := table.db.execute(query, (at,)).fetchone()) and found[0].startswith(prefix):
        name = found[0][len(prefix) :].partition("/")[0]
        yield name
        at = prefix + name + ("\x01" if found[0] == prefix + name else "0")  # `a-b` comes between `a` and `a/c`


def _had_content(table: Table, path: str, time_ms: int) -> bool:
    is_kept = f"(r.root != x'' OR r.kind IN ({Kind.LINK}, {Kind.FOLDER}))"
    query = f"SELECT 1 FROM rows r WHERE {SUBTREE} AND r.born <= :time AND r.ended > :time AND {is_kept} LIMIT 1"
    return table.db.execute(query, {"path": path, "time": time_ms}).fetchone() is not None
