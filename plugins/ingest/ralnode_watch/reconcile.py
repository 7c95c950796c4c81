"""This module decides how a file from a watched folder changes the namespace: it becomes a new file, a new version or a
move, or it is kept beside a different file of the same name. docs/rules/watching.md has the table of cases.

The publisher runs it inside the namespace transaction, so nothing can change between the decision and the write.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import NamedTuple

from ralnode.api import RalnodeError, with_remark
from ralnode.files.ingest.file_index import NO_VERSION, IndexEntry, Presence
from ralnode.files.tree.item_rows import checked_facts
from ralnode.namespace.model import folders
from ralnode.namespace.model.attributes import Write, facts_after
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row, decode_facts, entry_of, folders_above, split
from ralnode.namespace.write.add_rules import NewFile, put_all_if_unused
from ralnode.namespace.write.add_wins import note_added
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.keep_both import free_path, has_content, move_aside
from ralnode_watch.target import has_digest, place_of_version


@dataclass(frozen=True, slots=True)
class Move:
    """The earlier place of a file that was moved on the disk."""

    entry: IndexEntry
    pool_path: str
    vacated: Sequence[str]
    """The pool paths of the folders above the earlier place that have left the disk too, innermost first."""
    replaces: bool = False
    """Whether the file that had the new name is still on the disk under another name, so that its version may be
    replaced.
    """


class LocalFile(NamedTuple):
    """A file, link or directory that was read. `file.path` is where it belongs in the pool, `now` is its new index
    entry, and `before` is the earlier index entry of its path.
    """

    file: NewFile
    now: IndexEntry
    before: IndexEntry | None
    move: Move | None = None
    is_empty_folder: bool = False

    @property
    def may_have_been_written(self) -> bool:
        """Tell whether a program may have written the file since it was indexed.

        The watcher also reads unchanged files again, for example after their disk was mounted.
        """
        if self.before is None:
            return True
        old, new = self.before.stamp, self.now.stamp
        if old.mtime_ns != new.mtime_ns:
            return True
        return not self.before.is_marked_for_rereading and old.ctime_ns != new.ctime_ns


class Reconciler:
    """Applies one batch of local files to the namespace. `to` is the target folder in the pool. `origin` identifies
    this machine and folder, and is recorded for each new top-level name. With `is_adopting`, any kept version of a file
    counts as already published.
    """

    def __init__(self, batch: WriteBatch, machine: str, origin: str, to: str, *, is_adopting: bool) -> None:
        self._batch = batch
        self._table = batch.table
        self._machine = machine
        self._origin = origin
        self._to = to
        self._is_adopting = is_adopting
        self._parents: set[str] = set()
        self._vacated: set[str] = set()
        self._notes: dict[str, str] = {}
        """Messages about files that got another name, by that name."""
        self._reused: dict[str, Dot] = {}
        """The existing rows that stand for files which were written again with equal content, by the files' paths."""
        self._set_aside: dict[Dot, str] = {}
        """The new path of each version that this batch has moved out of the way. In a chain of renames, the version
        moves on from there.
        """

    def apply(self, files: Sequence[LocalFile]) -> list[Dot | RalnodeError]:
        """Return for each file the row that has its content, or why it was refused."""
        new_tops = [top for top in {entry_of(each.file.path) for each in files} if not self._table.exists(top)]
        results: list[Dot | RalnodeError] = []
        for are_new, run in groupby(files, self._is_new_file):
            group = list(run)
            dots = put_all_if_unused(self._batch, [each.file for each in group]) if are_new else None
            if dots is None:
                results += map(self._attempt, group)
            else:
                results += dots
        self._end_vacated_folders()
        for top in filter(self._table.exists, new_tops if "/" not in self._to else ()):
            self._batch.settings.set_origin(top, self._origin if self._to else f"{self._origin}/{top}")
        if self._reused:  # these rows must outlive an earlier removal of which this machine has not heard
            note_added(self._batch, min(self._reused), set(self._reused.values()))
        if self._notes:
            more = f"; likewise for {len(self._notes) - 1:,} more" if len(self._notes) > 1 else ""
            self._batch.touched.notes.append(next(iter(self._notes.values())) + more)
        return results

    def _end_vacated_folders(self) -> None:
        if self._vacated:  # a folder that ends together with its files looks like one command that removed them
            self._batch.rows.clock += 1
        for folder in sorted(self._vacated, reverse=True):
            is_folder = self._table.kind_at(folder) in (None, Kind.FOLDER) and self._table.exists(folder)
            if is_folder and not folders.has_content(self._table, folder):
                self._batch.unlink(folder)

    def _is_new_file(self, local: LocalFile) -> bool:
        """Tell whether a file or link is new to the index and was not moved. In an adoption, its path must have no rows."""
        if local.file.content.kind is Kind.FOLDER or local.before is not None or local.move is not None:
            return False
        return not (self._is_adopting and self._table.has_rows_at(local.file.path))

    def _attempt(self, local: LocalFile) -> Dot | RalnodeError:
        try:
            return self._folder(local) if local.file.content.kind is Kind.FOLDER else self._file(local)
        except RalnodeError as error:  # the batch refuses before it changes anything
            return error

    def _folder(self, local: LocalFile) -> Dot:
        """Write a row for a directory if one is needed to keep it as an empty folder or to record its mode."""
        file = local.file
        if local.move is not None:
            self._vacated.update((local.move.pool_path, *local.move.vacated))
        row = self._table.shown_at(file.path)
        if row is not None and row.content.kind is Kind.DAG:
            return NO_VERSION
        if self._table.exists(file.path) and (row is None or row.content.kind is Kind.FOLDER):
            needs_row = decode_facts(file.facts).mode != (decode_facts(row.facts).mode if row else None)
        else:
            needs_row = (local.is_empty_folder or bool(file.facts)) and not (
                self._is_adopting and self._table.ever_at(file.path)
            )
        if needs_row:
            self._clear_way(f"{file.path}/")
            if local.is_empty_folder and not self._table.exists(file.path):
                self._batch.put(file.path, file.content, file.facts, keeps=True)
            else:
                self._batch.set_folder_mode(file.path, decode_facts(file.facts).mode)
        return NO_VERSION

    def _file(self, local: LocalFile) -> Dot:
        """Write a file or link as a move, a new version or a new file, and return the row that has its content."""
        file, before = local.file, local.before
        if local.move is not None and (moved := self._move(local, local.move)) is not None:
            return moved
        own = self._published(before, file.path) if before else None
        if before is not None and (before.kind, before.digest) == (local.now.kind, local.now.digest):
            if own is not None:
                return self._update_mode(own, local)
            if not self._was_put_back(local, before):
                return before.version
        if before is None and self._is_adopting:
            same = [row for row in self._table.ever_at(file.path) if has_content(row, file.content, file.facts)]
            if same:
                return max(same, key=lambda row: row.ended).id
        if own is not None and before is not None and before.presence is Presence.HERE:
            existing = self._table.shown_at(file.path)
            if existing is not None and has_content(existing, file.content, file.facts):
                return self._reuse(local, existing)
            return self._overwrite(own[0], file)
        self._clear_way(file.path)
        written = self._batch.put_if_unused(file.path, file.content, file.facts)
        return written or self._put(self._make_room(local, own), local)

    def _was_put_back(self, local: LocalFile, before: IndexEntry) -> bool:
        """Tell whether a file has left the disk and was created again, while the pool has another version at its path.

        If the pool has nothing at that path, the answer is no, and the file is later listed as removed from the pool.
        """
        had_left = before.presence is not Presence.HERE
        return had_left and local.may_have_been_written and self._table.exists(local.file.path)

    def _reuse(self, local: LocalFile, row: Row) -> Dot:
        """Return the dot of an existing row that has a file's content. Note the row as added if the file was written."""
        if local.may_have_been_written:
            self._reused[local.file.path] = row.id
        return row.id

    def _published(self, entry: IndexEntry, path: str) -> tuple[str, Row] | None:
        """Return the visible path and the row of the version that was published for an index entry, or None if the pool
        has changed or removed it.
        """
        row = self._table.by_id(entry.version) if entry.version != NO_VERSION else None
        if row is not None and row.ended == NEVER:
            return self._table.shown_path(row), row
        for place in dict.fromkeys((place_of_version(row, path), path)):
            existing = self._table.shown_at(place)
            # A new date or a rename to its own name makes a new row in the instant that the old one ends.
            if existing is not None and has_digest(existing, entry) and (row is None or existing.born <= row.ended):
                return place, existing
        return None

    def _update_mode(self, own: tuple[str, Row], local: LocalFile) -> Dot:
        """Write a new version of an unchanged file if its mode has changed, and return the current row."""
        path, row = own
        old, new = decode_facts(row.facts), decode_facts(local.file.facts)
        if old.is_executable == new.is_executable and old.mode == new.mode:
            return self._reuse(local, row)
        stated = checked_facts(replace(old, mtime_ms=new.mtime_ms, is_executable=new.is_executable, mode=new.mode))
        facts = facts_after(Write.AMEND, stated, row.content.kind, row, has_mode=True)
        # A chmod leaves the first three fields of a stamp as they were: the size, the date and the inode.
        is_chmod = local.before is not None and local.before.stamp[:3] == local.now.stamp[:3]
        may_amend = is_chmod or not local.may_have_been_written
        return self._batch.put(path, row.content, facts, keeps=True, may_amend=may_amend)

    def _move(self, local: LocalFile, move: Move) -> Dot | None:
        """Move the pool's file as the disk's has moved. Return None if the pool has changed or removed it."""
        source = self._published(move.entry, move.pool_path)
        if (aside := self._set_aside.pop(move.entry.version, None)) and (existing := self._table.shown_at(aside)):
            source = aside, existing
            self._notes.pop(aside, None)
        if source is None or source[0] == local.file.path:
            return None
        (old, row), file = source, local.file
        self._clear_way(file.path)
        if self._table.shown_at(old) is None:  # it was itself in the way
            return None
        own = self._published(local.before, file.path) if local.before else None
        new = own[0] if own and move.replaces else self._make_room(local, own)
        if new == old:
            return self._put(new, local)
        self._batch.checks.check_name(new)
        self._batch.settings.carry_options(old, new)
        self._batch.put(new, row.content, row.facts, keeps=True)  # may be refused, so before the old name ends
        self._batch.move(old, new)
        self._copy_settings(move, file.path)
        self._vacated.update(move.vacated)
        return self._overwrite(new, file)

    def _overwrite(self, path: str, file: NewFile) -> Dot:
        """Write a file over its earlier version, which passes on the attributes that a watcher does not read."""
        facts = facts_after(Write.OVERWRITE, file.facts, file.content.kind, self._table.shown_at(path), has_mode=True)
        return self._batch.put_unless_equal(path, file.content, facts)

    def _copy_settings(self, move: Move, new: str) -> None:
        """Give a renamed folder the settings that it had under its old name."""
        for old, settings in self._batch.policies.along(move.pool_path).items():
            rest = move.pool_path[len(old) :]
            if old in move.vacated and new.endswith(rest):
                folder = new.removesuffix(rest)
                if folder not in self._batch.policies.along(folder):
                    self._batch.settings.carry_settings(folder, settings)

    def _make_room(self, local: LocalFile, own: tuple[str, Row] | None) -> str:
        """Return a path for a file that must not replace other content. `own` is the version that was published for an
        earlier local file of this name; if that is in the way, it is moved aside.
        """
        file = local.file
        self._clear_way(file.path)
        if self._table.is_unused(file.path):
            return file.path
        existing = self._table.shown_at(file.path)
        if has_content(existing, file.content, file.facts) or folders.is_vacant(self._table, file.path, existing):
            return file.path
        if own is not None and own[0] == file.path:
            self._set_aside[own[1].id] = self._move_aside(file.path)
            return file.path
        path = free_path(self._table, with_remark(file.path, f"from {self._machine}"), file.content, file.facts)
        self._notes[path] = f"the pool has another {file.path}; the one from {self._machine} is called {path}"
        return path

    def _put(self, path: str, local: LocalFile) -> Dot:
        """Write a file unless the path already has its content, and return the row."""
        file, existing = local.file, self._table.shown_at(path)
        if existing is not None and has_content(existing, file.content, file.facts):
            return self._reuse(local, existing)
        return self._batch.put(path, file.content, file.facts, keeps=True)

    def _clear_way(self, path: str) -> None:
        """Move aside a file that stands where this path needs a folder."""
        if (parent := split(path)[0]) not in self._parents:
            for folder in folders_above(path):
                if self._table.kind_at(folder) in (Kind.FILE, Kind.LINK):
                    self._move_aside(folder)
            self._parents.add(parent)

    def _move_aside(self, path: str) -> str:
        new = move_aside(self._batch, path)
        self._notes[new] = f"there is a new {path}; the earlier file is now called {new}"
        return new
