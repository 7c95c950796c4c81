"""Repeats in a moved folder the deletions that this node made before it heard of the move; see late_changes.py.

A move writes all files again, so it would undo those deletions. A file goes to the trash again only if the rows prove
that it is the very version which this node removed, and that nobody has changed it since. Every other file that has
come back is reported, also after a move without a record.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence, Set
from functools import cache
from typing import Final, NamedTuple

from ralnode.api import Root
from ralnode.namespace.model.encodings import HIDDEN, HIDDEN_ROW
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row, Writer, folders_above, node_of, split
from ralnode.namespace.model.table import within
from ralnode.namespace.query.totals import shown_totals
from ralnode.namespace.renames.records import Move, Moves, moves_in
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import is_within, joined
from ralnode.util.phrases import counted, listed

_PATHS_SHOWN: Final = 20
_ENDED_TWICE_MAX: Final = 100_000
"""The most rows that `take` notes, which is about 60 MB. Two machines may have removed the same huge folder."""
_REMOVED_HERE: Final = f"""
    SELECT parent, name, root, kind, ended FROM (
        SELECT r.writer, r.number, r.parent, r.name, r.root, r.kind, max(r.ended) AS ended FROM rows r
        WHERE {{where}} AND +r.kind != {Kind.FOLDER:d} GROUP BY +r.parent, r.name) r
    WHERE ended < {NEVER} AND EXISTS (
        SELECT 1 FROM changes c CROSS JOIN writers w ON w.id = c.writer
        WHERE c.row_writer = r.writer AND c.row_number = r.number AND substr(w.writer, 1, 32) = :node)"""
"""Selects the last row of each path, if it has ended and this node has changed it."""


class _Removal(NamedTuple):
    """A file that this node had deleted, erased or moved away, in a folder that a new record moves."""

    move: Move
    path: str
    root: Root
    is_erased: bool
    ended_ms: int


class LateDeletions:
    """The late deletions of one merge. Create it before the merge changes a row."""

    def __init__(self, batch: WriteBatch, moves: Moves, was_known: Callable[[Dot], bool]) -> None:
        self._batch = batch
        self._table = batch.table
        self._moves = moves
        self._was_known = was_known
        self._latest_birth_ms = cache(self._read_latest_birth_ms)  # many equal files may have been removed
        self._removals = [removal for move in moves.all for removal in self._removals_in(move)]
        parents = {split(removal.path)[0] for removal in self._removals}
        folders = parents.union(*map(folders_above, parents))
        self._removed_folders = {folder for folder in folders if not self._table.exists(folder)}
        self._ended_twice: dict[str, tuple[Row, Root]] = {}
        """By path, a row that had ended here and that the other side has ended too, with its content there."""
        self._erased_there: list[Row] = []
        """The rows that the other side has erased before it heard that they had ended here."""

    def take(self, mine: Row, theirs: Row, changes: Sequence[tuple[Writer, int]]) -> None:
        """Note a row that had ended here, before it is joined with the sender's copy."""
        is_erased_there = bool(mine.content.root) and not theirs.content.root and not theirs.was_evicted
        if is_erased_there and theirs.ended != mine.ended and len(self._erased_there) < _ENDED_TWICE_MAX:
            self._erased_there.append(mine)
        is_only_shortened = theirs.ended == mine.ended and theirs.until < mine.until
        if not theirs.content.root or mine.was_rewritten or is_only_shortened or mine.path.startswith(HIDDEN):
            return
        is_new = not all(self._was_known(Dot(*change)) for change in changes)
        if is_new and len(self._ended_twice) < _ENDED_TWICE_MAX:
            self._ended_twice[mine.path] = mine, theirs.content.root

    def _removals_in(self, move: Move) -> list[_Removal]:
        where, values = within(move.old)
        node = node_of(self._batch.rows.next_dot.writer)
        found = self._table.db.execute(_REMOVED_HERE.format(where=where), {**values, "node": node})
        return [
            _Removal(move, joined(parent, name), root, not root and kind != Kind.LINK, ended_ms)
            for parent, name, root, kind, ended_ms in found
        ]

    def follow(self, moved_roots: Set[Root]) -> None:
        """Delete or report the files that have come back. `moved_roots` are the contents of the late writes that have
        just followed.
        """
        deleted, erased, returned = list[str](), list[str](), list[str]()
        emptied: set[str] = set()
        for removal in self._removals:
            steps = list(self._moves.steps(removal.path, removal.move.time_ms))
            target = steps[-1][1]
            file = self._table.shown_at(target)
            if file is None or file.content.kind is Kind.FOLDER or self._was_known(file.id):
                continue
            rows = self._table.ever_at(removal.path)
            if not self._has_come_back(removal, rows, file):
                continue
            # If two nodes have moved a file, and each deleted the other's copy, none would be left.
            root = file.content.root  # an erased row has lost its own
            is_safe = root in moved_roots or not self._was_moved(root, removal.ended_ms)
            if is_safe and self._is_unchanged(removal, rows, steps):
                self._batch.delete(target)
                (erased if removal.is_erased else deleted).append(target)
                emptied.update(self._emptied_folders(removal))
            else:
                returned.append(target)
        for folder in sorted(emptied):
            if self._table.exists(folder) and not shown_totals(self._table, folder)[0]:
                self._batch.delete(folder)
        returned += self._returned_without_record()
        self._report(deleted, "removed here also left a folder that another machine had moved")
        self._report(erased, "erased here had been moved by another machine, and went to the trash. Erase them again")
        self._report(returned, "removed here came back, because another machine had moved their folder")
        self._report(self._moved_before_erasure(), "erased on another machine had been moved here. Erase them again")

    def _moved_before_erasure(self) -> list[str]:
        """List the files that a move without a record has saved from an erasure on the other side. That side cannot
        find them once this node has merged the erasure, since neither knows the old row's content any more.
        """
        moved = f"+r.born = :time AND +r.ended = {NEVER} AND NOT {HIDDEN_ROW}"
        paths: list[str] = []
        for root, ended_ms in self._ends_without_record():
            paths += [row.path for row in self._table.with_root(root, moved, time=ended_ms)]
        return paths

    def _ends_without_record(self) -> set[tuple[Root, int]]:
        """Return the contents and ends of the rows that were erased there, unless a record leads that side to them."""
        if not self._erased_there:
            return set()
        moves = moves_in(self._table)
        rows = [row for row in self._erased_there if moves.carry(row.path, row.ended) == row.path]
        return {(row.content.root, row.ended) for row in rows if not row.path.startswith(HIDDEN)}

    def _returned_without_record(self) -> Iterator[str]:
        """Yield the paths under which this merge has brought the contents of files that this node had deleted."""
        me = node_of(self._batch.rows.next_dot.writer)
        recorded = {removal.path for removal in self._removals}
        names_by_root: dict[Root, set[str]] = {}
        for path, (row, root) in self._ended_twice.items():
            is_own = any(node_of(change.writer) == me for change in self._batch.rows.changes_of(row))
            if (
                is_own
                and path not in recorded
                and not self._table.exists(path)
                and not self._was_moved(root, row.ended)
            ):
                names_by_root.setdefault(root, set()).add(split(path)[1])
        for root, names in names_by_root.items():
            live = self._table.with_root(root, f"+r.ended = {NEVER} AND NOT {HIDDEN_ROW}")
            paths = [row.path for row in live if not self._was_known(row.id) and node_of(row.id.writer) != me]
            yield from [path for path in paths if split(path)[1] in names] or paths

    def _has_come_back(self, removal: _Removal, rows: Sequence[Row], file: Row) -> bool:
        """Tell whether the other side had not heard of a removal. `rows` are those of its path, and `file` is at the
        path to which the moves lead.
        """
        known = [row for row in rows if self._was_known(row.id)]
        if not known:  # The rows have expired on the other side.
            return file.content.root == removal.root
        mover = node_of(removal.move.id.writer)
        changes = (change for row in known for change in self._batch.rows.changes_of(row))
        return any(node_of(change.writer) == mover and not self._was_known(change) for change in changes)

    def _was_moved(self, root: Root, ended_ms: int) -> bool:
        """Tell whether a file that ended here may have gone on under another name.

        Any later row counts, because the file may have moved again, and its row in between may have been erased.
        """
        return self._latest_birth_ms(root) >= ended_ms

    def _read_latest_birth_ms(self, root: Root) -> int:
        """Return when the newest row of a content began, among those known before the merge. A symbolic link has no root."""
        if root:
            rows = self._table.with_root(root, f"NOT {HIDDEN_ROW}")
        else:
            rows = self._table.rows(f"r.kind = {Kind.LINK:d} AND NOT {HIDDEN_ROW}")
        return max((row.born for row in rows if self._was_known(row.id)), default=0)

    def _is_unchanged(self, removal: _Removal, rows: Sequence[Row], steps: Sequence[tuple[Move, str]]) -> bool:
        """Tell whether the moves alone have written the file at the end of `steps`, from a version that this node knew."""
        if not rows or not all(self._was_known(row.id) for row in rows):
            return False
        ends = [move.time_ms for move, _ in steps[1:]] + [NEVER]
        for (move, path), ended_ms in zip(steps, ends, strict=True):
            # If the file ever shared a path with another, the rows do not tell which of the two has gone on.
            lives = [(row.born, row.ended) for row in self._table.ever_at(path)]
            overlapping = [(born, ended) for born, ended in lives if born < ended_ms and ended > move.time_ms]
            if not move.witnesses or overlapping != [(move.time_ms, ended_ms)]:
                return False
        return True

    def _emptied_folders(self, removal: _Removal) -> list[str]:
        """List the new paths of the moved folders that this node had removed together with a file."""
        move = removal.move
        removed = (each for each in folders_above(removal.path) if each in self._removed_folders)
        return [self._moves.carry(folder, move.time_ms) for folder in removed if is_within(folder, move.old)]

    def _report(self, paths: Sequence[str], what: str) -> None:
        if paths:
            names = listed(sorted(set(paths)), shown=_PATHS_SHOWN)
            self._batch.touched.notes.append(f"{counted(len(set(paths)), 'file')} {what}: {names}")
