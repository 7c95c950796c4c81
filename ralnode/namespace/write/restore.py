"""Restores a path from the trash, or to its state at a past time, within one `WriteBatch`.

A restore of a folder to a time changes nothing if it would mix two moments, unless the caller accepts a partial one.
A file that was created later goes to the trash only on request, and never if it may be all that is left of a file of
that time. Where a file has taken the name of a folder, or the reverse, it stays and its name is reported. A deleted file
whose name is in use comes back beside it, under a numbered name.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain

from ralnode.api import OccupiedError, RefusedError, numbered_paths
from ralnode.api.past import EXAMPLE_PATHS_MAX, MixedRestoreError, Mixture, PastState
from ralnode.namespace.model.attributes import Write, facts_after
from ralnode.namespace.model.folders import IMPLIED, implied_facts
from ralnode.namespace.model.mount_marks import mark_of
from ralnode.namespace.model.rows import NEVER, Content, Kind, Row, decode_mtime, folders_above, split
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.model.users import users_in
from ralnode.namespace.query.deleted_files import SAME_DELETION_MS, DeletedFile
from ralnode.namespace.query.deleted_folders import ended_folders
from ralnode.namespace.query.horizons import Horizons
from ralnode.namespace.query.moments import read_state
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.followed_rows import present_rows, stored_path_at
from ralnode.namespace.write.add_wins import note_added
from ralnode.namespace.write.batch import WriteBatch
from ralnode.text.past_text import describe_mixture
from ralnode.util.folders import is_within


@dataclass(frozen=True, slots=True)
class Restored:
    """The result of a restore. `rows` are the restored versions, and `trashed` the later files that went to the
    trash.
    """

    rows: Sequence[Row]
    later: Sequence[str] = ()
    """The files that were created later, and stay."""
    trashed: Sequence[str] = ()
    lost: Sequence[str] = ()
    """The files whose version of that time is known to be gone."""
    past: PastState | None = None
    """The state that was restored; None for a deletion."""
    taken: Sequence[str] = ()
    """The names that were not restored, because a file is where a folder was, or the reverse."""
    numbered: Sequence[str] = ()
    """The paths of the deleted files that came back beside another of their name."""
    discarded: Sequence[str] = ()
    """The later files that went for good, because their keep is 0. `trashed` does not list them."""
    left_out: Sequence[str] = ()
    """The files that stay in the trash, although they were deleted at about the same time."""

    @property
    def may_be_incomplete(self) -> bool:
        """Tell whether versions of that time may have expired, which leaves no trace."""
        return self.past is not None and self.past.is_beyond_keep


def restore_deleted(batch: WriteBatch, path: str, until_ms: int = NEVER) -> Restored:
    """Restore the latest deletion at and below a path, up to a time. A deletion of which nothing can be restored is
    skipped.
    """
    rows, beside, taken = list[Row](), list[Row](), set[str]()
    left_out: list[str] = []
    txn = ReadTransaction(batch.table)
    deletions = txn.files_by_deletion(path, until_ms)
    for deletion in deletions:
        rows, beside, names = _sort_out(batch.table, txn.rows_of_deletion(deletion))
        taken |= names
        if rows or beside:
            left_out = _left_out(deletion, chain.from_iterable(deletions))
            break
    _bring_back(batch, path, rows)
    numbered = []
    for row in beside:
        free = next(filter(batch.table.is_unused, numbered_paths(row.path)))
        batch.bring_back([(free, row)])
        numbered.append(replace(row, path=free))
    times = {row.ended for row in (*rows, *beside)}
    for folder in ended_folders(batch.table, path):  # the empty ones that went with them
        if folder.ended in times and not batch.table.exists(folder.path):
            with suppress(OccupiedError):  # a file has taken the name of a folder above
                batch.bring_back([(folder.path, folder)])
    return Restored([*rows, *numbered], taken=sorted(taken), numbered=[row.path for row in numbered], left_out=left_out)


def _left_out(restored: Sequence[DeletedFile], others: Iterable[DeletedFile]) -> list[str]:
    """Return the paths of the other files that were deleted in one run with the restored ones."""
    paths: set[str] = set()
    began_ms = restored[-1].deleted_ms
    for file in sorted(others, key=lambda each: each.deleted_ms, reverse=True):
        if began_ms - file.deleted_ms > SAME_DELETION_MS:
            break
        began_ms = min(began_ms, file.deleted_ms)
        paths.add(file.path)
    return sorted(paths.difference(file.path for file in restored))


def _sort_out(table: Table, deleted: Sequence[Row]) -> tuple[list[Row], list[Row], set[str]]:
    """Return the rows that get their own paths back, those whose paths are in use, and the files that block the others.
    If two rows conflict, the one deleted later wins.

    No file comes back beside a granted folder, since a user of that folder may not write in its parent.
    """
    files, folders, beside, taken = dict[str, Row](), set[str](), list[Row](), set[str]()
    granted = {folder for user in users_in(table).values() for folder in user.grant.write}
    for row in sorted(deleted, key=lambda row: (row.ended, row.path), reverse=True):
        above = [each for each in folders_above(row.path) if each not in folders]
        blocking_files = (each for each in above if each in files or table.kind_at(each) not in (None, Kind.FOLDER))
        if file := next(blocking_files, ""):
            taken.add(file)
        elif row.path not in folders and not table.exists(row.path):
            files[row.path] = row
            folders.update(above)
        elif row.path in granted:
            taken.add(row.path)
        else:
            beside.append(row)
    return [files[each] for each in sorted(files)], beside, taken


def restore_as_of(
    batch: WriteBatch,
    path: str,
    time_ms: int,
    *,
    trash_later: bool,
    partial: bool = False,
    skipped: Set[str] = frozenset(),
    source: str = "",
) -> Restored:
    """Make the versions of a past time current, as `restore_rows` does. For `source`, see `rows_at`."""
    rows, past = read_state(ReadTransaction(batch.table), path, time_ms, batch.clock, source)
    return restore_rows(batch, rows, past, trash_later=trash_later, partial=partial, skipped=skipped)


def restore_rows(
    batch: WriteBatch,
    rows: Sequence[Row],
    past: PastState,
    *,
    trash_later: bool,
    partial: bool,
    skipped: Set[str],
    may_discard: bool = False,
) -> Restored:
    """Make the rows of an earlier state current, or change nothing if none can be. `past` lists all that it lacks.

    With `trash_later`, files that were created later go to the trash. Only with `may_discard` may their `keep` be 0. The
    `skipped` paths, whose earlier versions cannot be read, stay as they are. Raises OccupiedError and RefusedError, and
    without `partial` MixedRestoreError.
    """
    txn = ReadTransaction(batch.table)
    path = past.path
    wanted = {row.path: row for row in rows if row.path not in skipped}
    if not wanted:
        return Restored(())
    is_single_file = path in wanted and wanted[path].content.kind is not Kind.FOLDER
    lives = _Lives(batch, past)
    remnants = lives.remnants()
    wanted_folders = _folders_of(wanted)

    # Clear each path that has a file where a folder was, or the reverse.
    trashed: list[str] = []
    taken: set[str] = set()
    for place in sorted(wanted_folders | wanted.keys()):
        if not is_within(place, path) or not _has_other_kind(batch, place, is_folder=place in wanted_folders):
            continue
        in_the_way = _files(txn, place)
        if place in wanted and wanted[place].content.kind is Kind.DAG:
            # This imported folder was expanded into rows, and comes back whole. Only newer files count as trashed.
            in_the_way = lives.created_after(in_the_way, wanted[place].ended)
        elif in_the_way:
            may_trash = trash_later and remnants.isdisjoint(row.path for row in in_the_way.values())
            if not may_trash:
                taken.add(place)
                continue
        if not may_discard:
            _check_trash_keeps(batch, in_the_way)
        batch.delete(place)
        trashed.extend(in_the_way)

    # Restore the versions whose paths are clear.
    wanted = _outside(wanted, taken)
    if not wanted:
        return Restored((), taken=sorted(taken))
    if not partial and not is_single_file:
        later_paths = set() if trash_later else _later_neighbours(_files(txn, path), wanted, lives)
        _refuse_mixture(past, (later_paths | taken).difference(past.missing_paths, skipped), skipped)
    restored = list(wanted.values())
    _bring_back(batch, path, restored)
    _note_unchanged(batch, path, wanted)

    # Report the files that were created later, or move them to the trash.
    not_restored = {name: row for name, row in _files(txn, path).items() if name not in wanted}
    later = _outside(not_restored, skipped)
    if trash_later:
        to_trash = {name: row for name, row in later.items() if row.path not in remnants}
        if not may_discard:
            _check_trash_keeps(batch, to_trash)
        batch.rows.clock += 1  # otherwise a renamed file would count as moved back, and the trash would not list it
        for name in to_trash:
            batch.delete(name)
        trashed.extend(to_trash)
        _delete_empty_folders(batch, path, wanted_folders)

    return Restored(
        restored,
        later=sorted(later.keys() - set(trashed)),
        trashed=sorted(trashed),
        lost=past.missing_paths,
        past=past,
        taken=sorted(taken),
    )


def _later_neighbours(present: dict[str, Row], wanted: dict[str, Row], lives: _Lives) -> set[str]:
    """Return the later files that a program could take together with a restored file in their directory.

    Every later file counts beside a file that is replaced, as a later log does beside an old database. Beside a file
    that only returns, it counts if it is the newer version of a file of that time, as a database is beside an old log.
    """
    with_replaced: set[str] = set()
    with_returning: set[str] = set()
    for path, row in wanted.items():
        if row.content.kind is Kind.FOLDER:
            continue
        if path not in present:
            with_returning.add(split(path)[0])
        elif not present[path].has_content(row.content, row.facts):
            with_replaced.add(split(path)[0])
    found = set()
    for path in present.keys() - wanted.keys():
        directory = split(path)[0]
        if directory in with_replaced or (directory in with_returning and lives.was_begun(present[path])):
            found.add(path)
    return found


def _refuse_mixture(past: PastState, later: Set[str], unreadable: Set[str]) -> None:
    """Raise MixedRestoreError unless the moment is whole, and no file is in either set."""
    if past.is_whole and not later and not unreadable:
        return
    mixture = Mixture(
        past.shortened(),
        later_count=len(later),
        later_paths=tuple(sorted(later)[:EXAMPLE_PATHS_MAX]),
        unreadable_count=len(unreadable),
        unreadable_paths=tuple(sorted(unreadable)[:EXAMPLE_PATHS_MAX]),
    )
    raise MixedRestoreError(describe_mixture(mixture), mixture)


def _folders_of(rows: dict[str, Row]) -> set[str]:
    """Return the paths of the folders among these rows, and of all folders above the rows."""
    folders: set[str] = set()
    for path, row in rows.items():
        folders.update(folders_above(path))
        if row.content.kind is Kind.FOLDER:
            folders.add(path)
    return folders


def _outside(rows: dict[str, Row], excluded: Set[str]) -> dict[str, Row]:
    """Return the rows that are neither at nor below an excluded path."""
    if not excluded:
        return rows
    return {path: row for path, row in rows.items() if excluded.isdisjoint((path, *folders_above(path)))}


class _Lives:
    """The history of the files at and below a path, which tells the later files from those of an earlier state."""

    def __init__(self, batch: WriteBatch, past: PastState) -> None:
        self._horizons = Horizons(batch.table, batch.clock)
        self._past = past
        self._time_ms = past.time_unix_ms
        self.lives: dict[str, list[Row]] = {}
        files = f"r.kind != {Kind.FOLDER} ORDER BY r.born, r.ended"
        if stored_path_at(batch.table, past.path, self._time_ms) == past.path:
            where, values = within(past.path)
            rows = batch.table.rows(f"{where} AND {files}", **values)
        else:
            rows = present_rows(batch.table, past.path, files)
        for row in rows:
            self.lives.setdefault(row.path, []).append(row)

    def created_after(self, files: dict[str, Row], time_ms: int) -> dict[str, Row]:
        """Return the files whose first known version was written after a time."""
        return {name: row for name, row in files.items() if self.lives[row.path][0].born > time_ms}

    def was_begun(self, file: Row) -> bool:
        """Tell whether a program was writing a later file at that time already. A file's first open versions leave no
        trace once they have expired, but the next row has the time at which their save began.
        """
        first_later = next((row for row in self.lives[file.path] if row.born > self._time_ms), None)
        mark = mark_of(first_later)
        return mark is not None and mark.save_ms <= self._time_ms

    def _may_have_expired(self, path: str, ended_ms: int) -> bool:
        """Tell whether a row that ended then, after the time of the earlier state, would be gone by now."""
        return self._past.is_beyond_keep and ended_ms <= self._horizons.of(path)

    def remnants(self) -> set[str]:
        """Return the paths that may hold a later version of a lost file, also under a new name or extension."""
        lost = set(self._past.missing_paths)
        found = set(lost)
        births: dict[int, set[str]] = {}
        for path, rows in self.lives.items():
            may_be_successor = rows[0].born > self._time_ms and self._may_have_expired(path, rows[0].born)
            if may_be_successor or path.rpartition(".")[0] in lost:
                found.add(path)
            unchanged = {(row.ended, row.content) for row in rows}  # as when the whole folder was renamed
            for row in rows:
                if (row.born, row.content) not in unchanged:
                    births.setdefault(row.born, set()).add(path)
        waiting = list(found)
        while waiting:  # a rename ends one row and begins another in the same instant
            for row in self.lives.get(waiting.pop(), ()):
                renamed = births.pop(row.ended, set()) - found if row.ended > self._time_ms else set()
                found |= renamed
                waiting += renamed
        return found


def _bring_back(batch: WriteBatch, path: str, rows: Sequence[Row]) -> None:
    """Restore rows within a path. Deleted folders that return with them get the dates, modes, owners and extended attributes that they had."""
    above = {folder: row for row in rows for folder in folders_above(row.path)}
    own = {row.path for row in rows}
    missing = [folder for folder in above if folder not in own and not batch.table.exists(folder)]
    batch.bring_back([(row.path, row) for row in rows])
    if not missing:
        return
    top = min(path, *missing, key=len)
    last_rows = {row.path: row for row in ended_folders(batch.table, top)}
    for folder in missing:
        last = last_rows.get(folder)
        if last is not None and last.ended < above[folder].ended:
            last = None
        dated = implied_facts(decode_mtime(last.facts) if last else 0)
        if (facts := facts_after(Write.AMEND, dated, Kind.FOLDER, last)) != IMPLIED:
            with batch.checks.restoring():
                batch.put(folder, Content(Kind.FOLDER), facts, keeps=True)


def _note_unchanged(batch: WriteBatch, path: str, restored: Iterable[str]) -> None:
    """Write an add-wins note for the restored paths that needed no new row.

    Their files then outlive an earlier removal of which this node has not heard (add_wins.py).
    """
    current = (batch.table.shown_at(each) for each in restored)
    unchanged = {row.id for row in current if row is not None and row.born < batch.clock}
    if unchanged:
        note_added(batch, path, unchanged)


def _files(txn: ReadTransaction, path: str) -> dict[str, Row]:
    return {name: row for name, row in txn.below(path) if row.content.kind is not Kind.FOLDER}


def _has_other_kind(batch: WriteBatch, path: str, *, is_folder: bool) -> bool:
    kind = batch.table.kind_at(path)
    if kind is None:
        return not is_folder and batch.table.has_below(path)
    return is_folder != (kind is Kind.FOLDER)


def _check_trash_keeps(batch: WriteBatch, files: dict[str, Row]) -> None:
    for name, row in files.items():
        if not batch.policies.at(row.path).keep_seconds:
            raise RefusedError(
                f"{name} came later, and would be deleted for good because its keep is 0. Nothing was changed. "
                "Delete it yourself, or set a longer keep"
            )


def _delete_empty_folders(batch: WriteBatch, path: str, wanted: set[str]) -> None:
    """Delete the folders below a path that are not wanted and hold no file."""
    present: set[str] = set()
    needed = set(wanted)
    for name, row in batch.shown_below(path):
        (present if row.content.kind is Kind.FOLDER else needed).update((name, *folders_above(name)))
    for folder in sorted(present - needed):
        if split(folder)[0] in needed:
            batch.delete(folder)
