"""`LargeAdd` writes an add that is too large for one change: it checks all parts, writes them in turn, and finally
handles the files that the source lacks.

Each part follows the rules of `add_rules.add`, but reads only the rows of its own files. Missing files are removed only
after all parts are written, so an interrupted add loses nothing, and repeating it completes it. One change may write
several parts. The target may be moved between two changes, so each change follows it anew.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ralnode.api import numbered_paths
from ralnode.namespace.model import folders
from ralnode.namespace.model.add_target import AddOutcome, AddTarget
from ralnode.namespace.model.rows import Kind, Row, entry_of, folders_above, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.renames.heard_moves import mark_now
from ralnode.namespace.renames.running_adds import follow_target
from ralnode.namespace.write.add_rules import (
    NewFile,
    _Add,
    _check,
    _check_known,
    _empty_mirror_error,
    is_added_again,
)
from ralnode.namespace.write.add_wins import note_added
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import joined

_PAGE_ENTRIES: Final = 2000
_ANY_BETWEEN: Final = (
    "SELECT 1 FROM rows WHERE parent = ? AND shown >= ? AND shown < ? UNION ALL "
    "SELECT 1 FROM rows WHERE parent >= ? AND parent < ? AND shown IS NOT NULL LIMIT 1"
)


class LargeAdd:
    """The state of one large add of a folder, across several changes.

    Call `needs_check`, and if it returns True, `check` for each part. Then call `write` for each part, `end_parts`, and
    `settle` until it returns True.
    """

    def __init__(self, target: AddTarget, *, has_files: bool) -> None:
        self.part_count = 0
        """The number of parts written so far."""
        self._asked = target
        self._target = target
        """The target as the latest change has found it."""
        self._has_files = has_files
        self._was_there = False
        self._unchecked_count = 0
        self._counts = Counter[str]()
        self._moved_aside: dict[str, str] = {}
        self._stored_as: dict[str, str] = {}
        self._wanted = array("q")
        """The hashes of the added paths. A collision merely keeps a file that could have been removed. The paths
        here and in the fields below are relative to the target.
        """
        self._kept: set[str] = set()
        """The new paths of files that were moved aside, which must not count as missing."""
        self._spared_folders: set[str] = set()
        self._to_visit: list[tuple[str, str | None]] = []
        """The folders that `settle` must still visit, each with the last name handled, or None once only the folder
        itself remains.
        """

    @property
    def outcome(self) -> AddOutcome:
        counts = self._counts
        numbers = counts["new"], counts["changed"], counts["same"], counts["missing"], counts["removed"]
        target = self._target
        return AddOutcome(target.path, *numbers, self._moved_aside, self._stored_as, target.moved_folders)

    def needs_check(self, names: ReadTransaction) -> bool:
        """Tell whether existing files could cause a part to be refused. Raises RefusedError if an empty source would be
        mirrored.
        """
        target = self._target = follow_target(names.table, self._asked)
        if not _has_rows(names.table, target.path):
            return False
        if target.mirrors and not self._has_files:
            raise _empty_mirror_error(target)
        if not self._may_be_refused(names):
            return target.mirrors or target.replaces  # other adds move aside what is in their way
        self._unchecked_count = 0 if "/" in target.path else sum(1 for _ in names.below(target.path))
        return True

    def check(self, batch: WriteBatch, files: Sequence[NewFile], *, is_last: bool) -> None:
        """Raise RefusedError if a part would replace what it must not. Changes nothing."""
        self._enter(batch)
        self._unchecked_count -= len(files)
        part = _Part(batch, files, self._target)
        if self._may_be_refused(ReadTransaction(batch.table)):
            part.check(has_others=is_last and self._unchecked_count > 0)
        if self._target.mirrors or self._target.replaces:
            part.check_kinds()

    def write(self, batch: WriteBatch, files: Sequence[NewFile], newcomers: dict[str, int]) -> AddOutcome:
        """Write the rows of the next part, and return that part's outcome. Raises the same errors as
        `add_rules.add`.
        """
        self._enter(batch)
        is_first, names = not self.part_count, ReadTransaction(batch.table)
        if is_first:
            self._begin(batch)
        target = replace(self._target, newcomers=newcomers)
        part = _Part(batch, files, target)
        if self._was_there and self._may_be_refused(names) and (is_first or "/" in target.path):
            part.check(has_others=False)
        outcome = part.write(self.part_count, is_first=is_first)
        sets_origin = is_first and "/" not in target.path
        if sets_origin and not (self._was_there and names.origin(target.path)):
            batch.settings.set_origin(target.path, target.origin)
        self._note(files, part, outcome)
        return outcome

    def settle(self, batch: WriteBatch) -> bool:
        """Count or delete the next batch of existing files that the source lacks. Return whether all are done."""
        self._enter(batch)
        target, left_count = self._target, _PAGE_ENTRIES
        for moved in map(self._relative, target.moved_folders.values()):
            self._spared_folders.update((*folders_above(moved), moved))
        while self._to_visit and left_count > 0:
            left_count -= 1 + self._visit(batch, *self._to_visit.pop())
        if not self._to_visit and target.replaces and "/" not in target.path:
            batch.settings.set_origin(target.path, target.origin)
        return not self._to_visit

    def end_parts(self) -> None:
        """Sort the hashes of the added paths for `settle`. This blocks the calling thread."""
        np.frombuffer(self._wanted, np.int64).sort()
        self._to_visit = [("", "")] if self._was_there else []

    def _enter(self, batch: WriteBatch) -> None:
        """Follow the target, and have a rollback restore the present progress, so that the change can run again.

        The collections of paths stay as they are. They may be large, and a second run adds the same paths.
        """
        progress = (self.part_count, self._unchecked_count, self._asked, self._counts.copy(), self._to_visit.copy())

        def restore() -> None:
            self.part_count, self._unchecked_count, self._asked, self._counts, self._to_visit = progress

        batch.table.undo_log.add(restore)
        self._target = follow_target(batch.table, self._asked)

    def _relative(self, path: str) -> str:
        return path.removeprefix(f"{self._target.path}/")

    def _may_be_refused(self, names: ReadTransaction) -> bool:
        target = self._target
        return not (target.replaces or target.keeps_both or is_added_again(names, target))

    def _begin(self, batch: WriteBatch) -> None:
        target, table = self._target, batch.table
        batch.checks.check_name(target.path)
        if target.keeps_both:
            path = next(each for each in numbered_paths(target.path) if table.kind_at(each) in (None, Kind.FOLDER))
            self._stored_as = {} if path == target.path else {target.path: path}
            if self._stored_as:
                mark = None if self._asked.mark is None else mark_now(table)
                self._asked = replace(self._asked, path=path, mark=mark)
                target = self._target = follow_target(table, self._asked)
        if not ("/" in target.path or target.requested_policy or batch.policies.along(target.path)):
            batch.checks.claim(entry_of(target.path), target.copies, target.priority)
        if not table.exists(target.path):
            batch.checks.check_free(target.path, Kind.FOLDER, None)
        self._was_there = _has_rows(table, target.path)

    def _note(self, files: Sequence[NewFile], part: _Part, outcome: AddOutcome) -> None:
        self.part_count += 1
        self._counts.update(part.counts)
        self._moved_aside.update(outcome.moved_aside)
        self._stored_as.update(outcome.stored_as)
        if self._was_there:
            paths = {file.path for file in files}
            parents = {split(path)[0] for path in paths}
            paths.update(parents, *map(folders_above, parents), map(self._relative, outcome.stored_as.values()))
            self._wanted.extend(map(hash, paths))
            self._kept.update(map(self._relative, outcome.moved_aside.values()))

    def _visit(self, batch: WriteBatch, folder: str, after: str | None) -> int:
        """Settle the next page of a folder, or the folder itself. Return the number of entries."""
        target = self._target
        path = joined(target.path, folder) if folder else target.path
        if after is None:
            if target.mirrors and folder not in self._spared_folders and batch.table.exists(path):
                batch.delete(path)
            return 0
        page = ReadTransaction(batch.table).page(path, after, _PAGE_ENTRIES)
        if len(page) == _PAGE_ENTRIES:
            self._to_visit.append((folder, _position(page[-1])))
        for entry in page:
            relative = self._relative(entry.path)
            if _position(entry) == after or relative in self._kept:
                continue
            is_wanted = self._is_wanted(relative)
            if target.leaves_out(relative):
                self._spared_folders.update(folders_above(relative))
            elif entry.row is None or entry.row.content.kind is Kind.FOLDER:
                self._to_visit += [(relative, "")] if is_wanted else [(relative, None), (relative, "")]
            elif not is_wanted:
                self._counts.update(missing=1, removed=int(target.mirrors))
                if target.mirrors:
                    batch.delete(entry.path)
        return len(page)

    def _is_wanted(self, path: str) -> bool:
        at = bisect_left(self._wanted, hash(path))
        return at < len(self._wanted) and self._wanted[at] == hash(path)


class _Part(_Add):
    """One part of a large add: some files of the folder, with the existing rows at and above their paths."""

    _UNRELATED_FILES_MIN = 1  # the others may be in other parts; in doubt both are kept

    _folders: set[str]
    _unused: set[str]
    """The paths of files that certainly have no row yet, and so need no query of their own."""

    @property
    def counts(self) -> Counter[str]:
        return self._counts

    def _is_single_file(self) -> bool:
        return False

    def _choose_path(self) -> str:
        return self._target.path  # `LargeAdd` chooses one path for all parts

    def _read_existing_rows(self) -> dict[str, Row]:
        """Return only the rows at the part's own paths.

        The constructor calls this method, which also sets `_folders` and `_unused`.
        """
        self._folders = self._wanted_folders()
        paths = self._folders.union(name for name, _ in self._named)
        self._unused = _unused_among(self._table, paths - self._folders)
        rows = {}
        for path in paths - self._unused:
            row = self._table.shown_at(path)
            if row is not None:
                rows[path] = row
        return rows

    def check(self, *, has_others: bool) -> None:
        """Raise RefusedError if the part would replace other files. `has_others` says that the target has more files
        than the add.
        """
        before = {name: self._before[name].content.root for name, _ in self._named if name in self._before}
        is_refused = has_others and "/" not in self._path
        _check(self._batch, self._target, {} if is_refused else before, self._named)

    def check_kinds(self) -> None:
        """Raise OccupiedError where a file has become a folder, or the reverse. The target itself is exempt, since
        `write` clears it.
        """
        if self._table.kind_at(self._path) in (None, Kind.FOLDER):
            for name, file in self._named:
                if name not in self._rows or self._rows[name].content.kind is not file.content.kind:
                    self._batch.checks.check_free(name, file.content.kind, self._rows.get(name))

    def write(self, number: int, *, is_first: bool) -> AddOutcome:
        _check_known(self._batch, self._named)
        self._clear_other_kind()
        is_blocked = any(self._rows[name].content.kind is not Kind.FOLDER for name in self._folders & self._rows.keys())
        are_new = [not is_blocked and self._is_new(name) for name, _ in self._named]
        self._put_new([each for each, is_new in zip(self._named, are_new, strict=True) if is_new])
        self._named = [each for each, is_new in zip(self._named, are_new, strict=True) if not is_new]
        self._update()
        if is_first:
            self._apply_settings()
        if self._target.is_explicit and self._unchanged:
            folder_rows = {self._rows[name].id for name in self._folders & self._rows.keys()}
            note_added(self._batch, f"{self._path}\0{number}", self._unchanged | folder_rows)
        moved_folders = self._target.moved_folders
        return AddOutcome(
            self._path, moved_aside=self._moved_aside, stored_as=self._stored_as, moved_folders=moved_folders
        )

    def _is_new(self, name: str) -> bool:
        return name in self._unused or (name not in self._rows and not self._table.has_below(name))


def _unused_among(table: Table, paths: Iterable[str]) -> set[str]:
    """Return those of `paths` that certainly have no shown row at or below them. One query tests the whole range of
    the paths in each folder. If it finds any row, none of those paths is returned.
    """
    by_folder = defaultdict[str, list[str]](list)
    for path in paths:
        by_folder[split(path)[0]].append(path)
    unused = set[str]()
    for folder, inner in by_folder.items():
        first, end = min(inner), max(f"{path}0" for path in inner)  # "0" follows "/"
        if not table.db.execute(_ANY_BETWEEN, (folder, split(first)[1], split(end)[1], first, end)).fetchone():
            unused.update(inner)
    return unused


def _has_rows(table: Table, path: str) -> bool:
    """Tell whether anything but implied folders is at or below a path."""
    return not folders.is_vacant(table, path, table.shown_at(path))


def _position(entry: DirEntry) -> str:
    return f"{entry.name}/" if entry.is_folder else entry.name
