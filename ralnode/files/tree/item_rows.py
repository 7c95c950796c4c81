"""Converts between the rows of the namespace and the `Item`s and `Facts` that gateways see through `ralnode.api.Tree`.

`NodeTree` and its parts call these functions, most of them inside a transaction. Hidden rows and symbolic links never
become items.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from dataclasses import replace
from itertools import chain
from typing import Any, Protocol, runtime_checkable

from ralnode.api import (
    ChangedError,
    Condition,
    Facts,
    FolderPage,
    Instant,
    Item,
    NotFoundError,
    Root,
    Summary,
    UsageError,
)
from ralnode.engine.blockmap.content_set import HIDDEN
from ralnode.namespace.model.folders import given_facts, is_marked, is_vacant
from ralnode.namespace.model.hide_markers import may_have_original, original_of
from ralnode.namespace.model.rows import Dot, Kind, Row, clamp_time, decode_etag, decode_facts, encode_facts
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.query.timeline import visible
from ralnode.namespace.write.batch import WriteBatch


@runtime_checkable
class ChangeGuard(Protocol):
    """An optional extension of `Condition`, which the WebDAV gateway uses for the holders of locks.

    A plain condition looks only at the target of a change. A guard is also asked about the source of a move, and about the
    files in a folder that is moved, replaced or deleted.
    """

    def may_change(self, item: Item) -> bool:
        """Tell whether the change may replace, move or delete an item. This runs in the transaction, so it must not block."""
        ...


def complete_facts(now: Instant, facts: Facts, etag: str = "") -> Facts:
    """Fill in the modification time and the ETag if the caller gave none."""
    return replace(facts, mtime_ms=clamp_time(facts.mtime_ms or now.unix_ms), etag=facts.etag or etag)


def checked_facts(facts: Facts) -> bytes:
    """Encode facts for a row. Raise UsageError if they are too large."""
    try:
        return encode_facts(facts)
    except ValueError as error:
        raise UsageError(f"{error}. Nothing was changed") from None


def require_item(batch: WriteBatch, path: str) -> Item:
    """Return the item at a path during a change. Raise NotFoundError if there is none."""
    found = item_at(ReadTransaction(batch.table), path)
    if found is None:
        raise NotFoundError(f"there is no file or folder {path[:200]!r} any more. Nothing was changed")
    return found


def check_condition(existing: Item | None, path: str, only_if: Condition) -> None:
    """Raise ChangedError unless the item that is `existing` meets the precondition of a write."""
    if not only_if.allows(existing):
        raise ChangedError(f"something else is at {path} than expected. Nothing was changed")


def check_guard(batch: WriteBatch, path: str, only_if: Condition) -> None:
    """Raise ChangedError if a condition is a `ChangeGuard` that forbids changing the item at a path, or any file below it."""
    if not isinstance(only_if, ChangeGuard):
        return
    txn = ReadTransaction(batch.table)
    top = item_at(txn, path)
    if top is None:
        return
    below = txn.everything(path) if top.is_folder else ()
    files = (item_of(each, row) for each, row in below if row.content.kind is Kind.FILE)
    for item in chain([top], files):
        if not only_if.may_change(item):
            raise ChangedError(f"{item.path} has been changed meanwhile. Nothing was changed")


def item_at(txn: ReadTransaction, path: str) -> Item | None:
    """Return the item at a path, or None if there is none that gateways may see."""
    dir_entry = None if path.startswith(HIDDEN) else txn.stat(path)
    return _shown(txn, dir_entry) if dir_entry is not None else None


def file_at(txn: ReadTransaction, path: str) -> Item | None:
    """Return the file at a path, or None if `item_at` would return no file. This reads at most one row."""
    row = None if path.startswith(HIDDEN) else txn.table.shown_at(path)
    if row is None or row.content.kind is not Kind.FILE:
        return None
    return item_of(path, row)


def list_items(txn: ReadTransaction, folder: str, start: str, limit: int) -> Sequence[Item]:
    """Return up to `limit` items of a folder, beginning at the name `start`."""
    found: list[Item] = []
    while len(found) < limit:
        page = txn.page(folder, start, limit)
        found += [item for dir_entry in page if (item := _shown(txn, dir_entry)) is not None]
        if len(page) < limit:
            break
        start = page[-1].name + ("0" if page[-1].is_folder else "\x01")  # "0" comes after "/"
    return found[:limit]


def summarize(txn: ReadTransaction, top: str, start: str, limit: int, *, is_deep: bool) -> dict[str, FolderPage]:
    """Return the pages of `VersionedTree.summarize`. The walk enters no folder that is vacant or was added by its CID."""
    items: dict[str, list[Summary]] = {top: []}
    levels = {top: txn.entries(top, start, _summary_or_entry)}
    left_count = limit
    try:
        while levels and left_count > 0:
            folder = next(reversed(levels))
            for entry in levels[folder]:
                may_enter = False
                if isinstance(entry, Summary):
                    items[folder].append(entry)
                elif (item := _shown(txn, entry)) is not None:
                    items[folder].append(Summary.of(item))
                    is_imported = entry.row is not None and entry.row.content.kind is Kind.DAG
                    may_enter = is_deep and item.is_folder and not (item.is_vacant or is_imported)
                else:
                    continue
                if not may_enter or len(items) > limit:
                    left_count -= 1
                if may_enter:
                    items[entry.path] = []
                    levels[entry.path] = txn.entries(entry.path, "", _summary_or_entry)
                if may_enter or not left_count:
                    break
            else:
                del levels[folder]
    finally:
        for entries in levels.values():
            entries.close()
    return {folder: FolderPage(found, folder not in levels) for folder, found in items.items()}


def _summary_or_entry(table: Table, path: str, columns: Sequence[Any]) -> Summary | DirEntry:
    """Convert the `COLUMNS` of an ordinary file without building its row and its item, which take most of the time."""
    kind, root, size_bytes, _, _, _, _, _, facts, born = columns[4:14]
    table.check_row(columns)
    if kind == Kind.FILE and born and not may_have_original(facts):
        return Summary(path, False, size_bytes, decode_etag(facts) or _derived_etag(root), born)
    return DirEntry(path, table.row(columns))


def _derived_etag(root: Root) -> str:
    return f"{root[-16:].hex()}-0"


def _shown(txn: ReadTransaction, dir_entry: DirEntry) -> Item | None:
    """Convert an entry; return None for a symbolic link, which gateways do not show."""
    if dir_entry.row is not None and dir_entry.row.content.kind is Kind.LINK:
        return None
    if is_vacant(txn.table, dir_entry.path, dir_entry.row):
        return Item(dir_entry.path, is_folder=True, is_vacant=True)
    return item_of(dir_entry.path, dir_entry.row)


def item_of(path: str, row: Row | None) -> Item:
    """Convert a row into an item. None stands for a folder that exists only through the paths below it."""
    if row is None:
        return Item(path, is_folder=True)
    facts = decode_facts(row.facts)
    if row.content.kind is not Kind.FILE:
        return Item(path, is_folder=True, facts=given_facts(facts), is_marked=is_marked(row))
    first, born = original_of(row)
    if not (facts.mtime_ms and facts.etag):
        facts = replace(facts, mtime_ms=facts.mtime_ms or born, etag=facts.etag or _derived_etag(row.content.root))
    restored_ms = 0 if first == row.id else row.born
    size_bytes, root = row.content.size_bytes, row.content.root
    return Item(path, False, size_bytes, facts, root, version_of(first), written_ms=born, restored_ms=restored_ms)


def version_rows(txn: ReadTransaction, path: str) -> dict[str, Row]:
    """Return the versions of a file that gateways may read, by their ids, newest first."""
    rows = () if path.startswith(HIDDEN) else visible(txn.table, txn.versions_at(path))
    return {version_of(original_of(row).id): row for row in rows}


def version_of(row: Dot) -> str:
    """Return the version id that gateways show for the row with this dot."""
    return f"{base64.urlsafe_b64encode(row.writer).decode()}-{row.number}"
