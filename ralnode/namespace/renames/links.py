"""Lets shared links follow a move, and tells beforehand which of them will end. model/shared_links.py stores both.

A link follows if the move takes the history along and leads into no wastebasket. It then opens the new rows of exactly
those files that it opened before. That holds for a link to the moved path or to something in it, and for a link to a
folder in which the path only gets another name. A file that moves to another subfolder leaves the link, since that is
how people put a file out of sight.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import TYPE_CHECKING, Final, NamedTuple

from ralnode.namespace.model.rows import PATH_BYTES_MAX, Kind, Row, Runs, split
from ralnode.namespace.model.shared_links import (
    RUNS_PER_ROW,
    SharedLink,
    find_through,
    is_shared_row,
    links_in,
    write_link_move,
)
from ralnode.namespace.model.table import COLUMNS, SUBTREE, Table
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.rights import MoveEffect, is_folder_at
from ralnode.namespace.renames.wastebaskets import is_in_wastebasket
from ralnode.util.folders import is_below, is_within, joined, moved_path

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch

_MOVE_ROWS_MAX: Final = 256
"""The number of rows beyond which a link follows no further move. Each request of a visitor reads them all."""


class _Plan(NamedTuple):
    """How one link follows a move that is yet to be made."""

    link: SharedLink
    new_path: str
    """The link's path after the move, or "" if it stays."""
    scope: str
    """The new path at and below which the link's moved rows will lie."""
    opened: set[str]
    """The new paths of the rows that the link opens. A link to a fixed content needs none."""


class MovingLinks:
    """The links that follow one move. Create it before the rows move, and call `finish` afterwards."""

    def __init__(self, batch: WriteBatch, effect: MoveEffect) -> None:
        self._batch = batch
        self._first_row = batch.rows.next_dot
        txn = ReadTransaction(batch.table)
        links = links_in(txn) if effect.takes_history else []
        unexpired = (link for link in links if link.expires_unix_ms > batch.clock)
        self._plans = [plan for link in unexpired if (plan := _plan(txn, effect, link))]

    def finish(self) -> None:
        for plan in self._plans:
            rows = (row for path, row in _shown_within(self._batch.table, plan.scope) if path in plan.opened)
            numbers = sorted(row.id.number for row in rows if self._is_new(row))
            write_link_move(self._batch, plan.link, plan.new_path, numbers)

    def _is_new(self, row: Row) -> bool:
        return row.id.writer == self._first_row.writer and row.id.number >= self._first_row.number


def move_with_links(batch: WriteBatch, effect: MoveEffect, *, may_shorten: bool = True) -> None:
    """Make a move that a person has asked for, so that links follow even a single file.

    Programs move a file away to write it anew, so a plain `WriteBatch.move` takes only the links of folders along.
    """
    file_links = None if is_folder_at(batch.table, effect.old) else MovingLinks(batch, effect)
    batch.move(effect.old, effect.new, may_shorten=may_shorten, effect=effect)
    if file_links is not None:
        file_links.finish()


def ending_links(txn: ReadTransaction, effects: Sequence[MoveEffect], links: Sequence[SharedLink]) -> list[SharedLink]:
    """Return those of some open links that will open nothing after some moves."""
    ending = []
    for link in links:
        concerning = [each for each in effects if _overlap(link.path, each.old) or _overlap(link.path, each.new)]
        if not concerning or any(_plan(txn, effect, link) for effect in concerning):
            continue
        if not _keeps_a_row(txn, concerning, link):
            ending.append(link)
    return ending


def _overlap(path: str, other: str) -> bool:
    return is_within(path, other) or is_within(other, path)


def _keeps_a_row(txn: ReadTransaction, effects: Sequence[MoveEffect], link: SharedLink) -> bool:
    """Tell whether a link opens a row that some moves will neither take away nor replace."""
    if link.content:
        target = find_through(txn, link)
        row = target.entry.row if target else None
        return row is not None and _stays(txn.table, effects, link, link.path, row)
    rows = _shown_within(txn.table, link.path)
    return any(is_shared_row(link, row) and _stays(txn.table, effects, link, path, row) for path, row in rows)


def _stays(table: Table, effects: Sequence[MoveEffect], link: SharedLink, path: str, row: Row) -> bool:
    for effect in effects:
        if is_within(path, effect.old):
            return False
        if is_within(path, effect.new) and (other := table.shown_at(moved_path(path, effect.new, effect.old))):
            is_equal_folder = row.content.kind is Kind.FOLDER and other.facts == row.facts
            return other.content == row.content and (bool(link.content) or is_equal_folder)
    return True


def _plan(txn: ReadTransaction, effect: MoveEffect, link: SharedLink) -> _Plan | None:
    """Return how a link follows a move, or None if it does not."""
    old, new = effect.old, effect.new
    if is_within(link.path, old):
        source = link.path
        new_path = moved_path(link.path, old, new)
    elif is_below(old, link.path) and split(old)[0] == split(new)[0]:
        source = old
        new_path = ""
    else:
        return None
    if not effect.takes_history or is_in_wastebasket(new) or len(new_path.encode()) > PATH_BYTES_MAX:
        return None
    if find_through(txn, link) is None:
        return None
    rows = () if link.content else _shown_within(txn.table, source)
    places = {moved_path(path, old, new): at for at, (path, row) in enumerate(rows) if is_shared_row(link, row)}
    if not places and not (link.content and new_path):
        return None
    run_count = len(Runs.pack(places.values())) // 2
    if link.moves.row_count + run_count // RUNS_PER_ROW >= _MOVE_ROWS_MAX:
        return None
    return _Plan(link, new_path, moved_path(source, old, new), set(places))


def _shown_within(table: Table, path: str) -> Iterator[tuple[str, Row]]:
    """Yield the rows at and below a path with their shown paths, in the order in which a move numbers them."""
    if (top := table.shown_at(path)) is not None:
        yield path, top
    query = (
        f"SELECT r.parent, r.shown, {COLUMNS} FROM rows r INDEXED BY by_shown "
        f"WHERE r.shown IS NOT NULL AND {SUBTREE} ORDER BY r.parent, r.shown"
    )
    with closing(table.db.execute(query, {"path": path})) as found:
        for parent, shown, *columns in found:
            yield joined(parent, shown), table.row(columns)
