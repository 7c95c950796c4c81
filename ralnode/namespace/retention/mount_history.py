"""Thins out the history as a mount replaces, renames and deletes files (rules 4 to 6 of this package).

Many programs save through a second name: they rename a new file over the old one, or rename the old one to a backup.
This module makes every way of saving a file look alike to mount_versions.py, which judges the versions of one path.
"""

from __future__ import annotations

import time
from collections import OrderedDict
from dataclasses import replace
from typing import Final, NamedTuple

from ralnode.namespace.model.encodings import CLEAR_REWRITTEN, until_offset_ms
from ralnode.namespace.model.mount_marks import is_same_save, mark_of
from ralnode.namespace.model.rows import NEVER, Row
from ralnode.namespace.model.state_index import LASTING_REWRITTEN, WITH_CONTENT
from ralnode.namespace.retention.mount_versions import is_kept_by_rule_4, is_kept_for_full_time
from ralnode.namespace.retention.path_versions import ended_versions, has_version, versions_with_content
from ralnode.namespace.retention.saves import has_foreign_date, is_repeated_by, is_saved_over, versions_backed_up
from ralnode.namespace.retention.thinning import Thinning, has_user_keep, thin
from ralnode.namespace.retention.whole_moments import has_hour_between, spans_hour
from ralnode.namespace.write.batch import WriteBatch

BRIEF_MS: Final = 60_000
"""The age at which a name is no longer temporary, and a file is no longer taken for a journal."""


class _Created(NamedTuple):
    """A name that the mount has just brought into use."""

    born_ms: int
    """The time at which the name got its file."""
    created_ms: int
    """The time at which that file was created, which is earlier if it had another name first."""
    row_before_renames: Row | None
    """The file's row before its recent renames, or None if it was created under this name."""


class _Vacated(NamedTuple):
    """A lasting name whose file has just gone. The name still counts as lasting if it gets another file within a minute."""

    moved: Row | None
    """The file's last row there, if the file was renamed and not deleted."""


class _RecentNames:
    """The latest change of each name that has changed within `BRIEF_MS`. Older changes are forgotten."""

    def __init__(self) -> None:
        self._changes: OrderedDict[str, tuple[float, _Created | _Vacated]] = OrderedDict()
        """The changes by path, each with its monotonic time. The oldest come first, unless a rollback has restored them."""

    def remember(self, batch: WriteBatch, path: str, change: _Created | _Vacated) -> None:
        self._forget(batch, path)
        self._changes[path] = time.monotonic(), change

    def _forget(self, batch: WriteBatch, path: str) -> None:
        """Forget the latest change of a name. A rollback restores it."""
        earlier = self._changes.pop(path, None)

        def restore() -> None:
            self._changes.pop(path, None)
            if earlier is not None:
                self._changes[path] = earlier

        batch.table.undo_log.add(restore)

    def get(self, path: str) -> _Created | _Vacated | None:
        """Return the latest change of a name, if it is recent."""
        oldest_seconds = time.monotonic() - BRIEF_MS / 1000
        while self._changes and next(iter(self._changes.values()))[0] <= oldest_seconds:
            self._changes.popitem(last=False)
        changed_seconds, change = self._changes.get(path, (oldest_seconds, None))
        return change if changed_seconds > oldest_seconds else None

    def take(self, batch: WriteBatch, path: str) -> _Created | _Vacated | None:
        """Return the latest change of a name if it is recent, and forget it."""
        change = self.get(path)
        self._forget(batch, path)
        return change

    def take_created(self, batch: WriteBatch, path: str) -> _Created | None:
        """Forget the latest change of a name. Return that change if it has made the name temporary."""
        change = self.take(batch, path)
        return change if isinstance(change, _Created) else None

    def created_ms(self, path: str) -> int:
        """Return the time at which the file with a temporary name was created, or NEVER for any other name."""
        change = self.get(path)
        return change.created_ms if isinstance(change, _Created) else NEVER


class MountHistory:
    """Applies the rules to the changes of one mount. Call each method within the change that it concerns.

    Names are remembered only in memory. After a restart every name counts as lasting, which keeps more.
    """

    def __init__(self) -> None:
        self._names = _RecentNames()

    def note_written(self, batch: WriteBatch, path: str, replaced: Row | None, *, is_open: bool) -> None:
        """Handle a version that has just been written at a path.

        `replaced` is the row that was current before. With `is_open`, the new version continues the save of that row.
        """
        if replaced is not None:
            _thin_replaced(batch, replaced, is_open=is_open)
            return
        vacated = self._names.take(batch, path)
        if not isinstance(vacated, _Vacated):
            self._names.remember(batch, path, _Created(batch.clock, batch.clock, None))
        elif moved := _moved_away(batch, vacated):
            _record_as_replaced(batch, moved)

    def rename(self, batch: WriteBatch, source: Row, new_path: str, replaced: Row | None, *, is_open: bool) -> bool:
        """Rename a file, and return whether its new row is an open version. Raises what `WriteBatch.move` raises.

        `replaced` is the row that is shown at the new path. `is_open` says that the source's save is not over.
        """
        target_change = self._names.get(new_path)
        previous = replaced
        if replaced is None and isinstance(target_change, _Vacated):
            previous = _moved_away(batch, target_change)
        is_save = previous is not None and self._is_save(batch, source, previous)
        batch.move(source.path, new_path, may_shorten=False, is_rewrite=is_save and mark_of(replaced) is not None)
        source = _reread(batch, source)
        _close_brief_save(batch, source)
        created = self._names.take_created(batch, source.path)
        self._names.take(batch, new_path)
        if previous is None:
            return self._note_moved_to_free_name(batch, source, created, new_path, target_change, is_open)
        if not is_save:
            # One file has displaced another. Both keep their history, as they do after `ralnode mv --replace`.
            self._names.remember(batch, source.path, _Vacated(source))
            return False
        if replaced is None:
            _record_as_replaced(batch, previous)
        else:
            _thin_replaced(batch, replaced, is_open=False)
        self._leave_source(batch, source, created, previous, is_open=is_open)
        return False  # The new row must stay, because the history links it to the row that it replaced.

    def _is_save(self, batch: WriteBatch, source: Row, previous: Row) -> bool:
        """Tell whether a file that is about to be renamed continues the history of the `previous` file of its new name."""
        change = self._names.get(source.path)
        named_ms = change.born_ms if isinstance(change, _Created) else source.born
        is_returning = previous.ended == named_ms  # One rename has ended that row and given the source its name.
        created_ms = self._names.created_ms(source.path)
        if is_returning or is_saved_over(batch.table, source, created_ms, previous):
            return True
        backed_up = versions_backed_up(batch.table, source, previous)
        return any(is_kept_by_rule_4(batch.table, row, batch.clock) for row in backed_up)

    def _note_moved_to_free_name(
        self,
        batch: WriteBatch,
        source: Row,
        created: _Created | None,
        new_path: str,
        target_change: _Created | _Vacated | None,
        is_open: bool,
    ) -> bool:
        """Handle a rename that has replaced nothing, and return whether the file's new row is an open version."""
        # A lasting file that takes the name of a deleted one is a new backup, whose name may be temporary again.
        is_new_backup = created is None and target_change == _Vacated(None)
        is_lasting_name = isinstance(target_change, _Vacated) and not is_new_backup
        if not is_lasting_name:
            self._names.remember(batch, new_path, _record_of_new_name(batch, source, created))
        has_earlier = _has_lasting_earlier_version(batch, source.path)
        if has_earlier:
            created = None  # A name with a history of its own is not temporary.
        elif target_change is None and _row_before_renames(batch, source, created) != source:
            created = None  # Its row is the only link from the file's new name to the versions under its first.
        self._leave_source(batch, source, created, None, is_open=is_open)
        return is_open and not has_earlier and not is_lasting_name

    def _leave_source(
        self, batch: WriteBatch, source: Row, created: _Created | None, replaced: Row | None, *, is_open: bool
    ) -> None:
        """Decide what stays under the old name of a file that has just been renamed.

        A temporary name loses the versions whose content is kept elsewhere. A lasting name loses only an open version
        that is its whole history.
        """
        was_renamed_before = _row_before_renames(batch, source, created) != source
        is_from_this_mount = mark_of(source) is not None or was_renamed_before
        if created is not None and is_from_this_mount:
            _drop_temporary_versions(batch, source, replaced, created.born_ms)
        elif is_open and not source.is_held and not _has_lasting_earlier_version(batch, source.path):
            thin(batch, [source], Thinning.BLANK_FOR_A_DAY)
        else:
            self._names.remember(batch, source.path, _Vacated(source))

    def note_deleted(self, batch: WriteBatch, row: Row, *, is_fresh: bool) -> None:
        """Handle a file that has just been deleted.

        `is_fresh` says that the mount has created the file within the last minute, and has written this version.
        """
        row = _reread(batch, row)
        _close_brief_save(batch, row)
        created = self._names.take_created(batch, row.path)
        if created is None:
            self._names.remember(batch, row.path, _Vacated(None))
        if created is not None and created.row_before_renames is not None:
            if self._ensure_kept_at_former_name(batch, row, created.row_before_renames):
                _drop_temporary_versions(batch, row, None, created.born_ms)
        elif is_fresh and not _has_lasting_earlier_version(batch, row.path):
            if row.content.root and not row.content.size_bytes:
                thin(batch, [row], Thinning.BLANK_FOR_A_DAY)
            elif not has_foreign_date(row, row.born):
                keep_briefly(batch, row)
        batch.thin_mount_versions(row.path)

    def _ensure_kept_at_former_name(self, batch: WriteBatch, deleted: Row, former: Row) -> bool:
        """Try to keep a deleted backup in the history of the name that it came from, and return whether it is there.

        The `former` row was dropped if its name looked temporary. It is put back if a later version has been saved there.
        """
        if former.content != deleted.content or former.path == deleted.path:
            return False

        def is_in_history() -> bool:
            versions = versions_with_content(batch.table, former.path, former.ended)
            return any(row.ended == former.ended and row.content == former.content for row in versions)

        successor = batch.table.shown_at(former.path)
        created_ms = self._names.created_ms(former.path)
        if successor is not None and not is_in_history() and is_saved_over(batch.table, successor, created_ms, former):
            _record_as_replaced(batch, former)
        return is_in_history()


def keep_briefly(batch: WriteBatch, row: Row) -> None:
    """Keep a row that has just ended for only a day, if it lasted less than `BRIEF_MS`, as befits a journal."""
    row = _reread(batch, row)
    if row.ended - row.born < BRIEF_MS:
        thin(batch, [row], Thinning.TO_ONE_DAY)


def _moved_away(batch: WriteBatch, vacated: _Vacated) -> Row | None:
    """Return the last row of a name whose file was renamed, if that row still has its content."""
    moved = batch.table.by_id(vacated.moved.id) if vacated.moved else None
    return moved if moved is not None and moved.content.root and moved.ended != NEVER else None


def _row_before_renames(batch: WriteBatch, source: Row, created: _Created | None) -> Row:
    """Return the row that had a renamed file's content before its recent renames. That may be the `source` itself."""
    if created is None or created.row_before_renames is None:
        return source
    earlier = _reread(batch, created.row_before_renames)
    return earlier if earlier.content == source.content else source


def _record_of_new_name(batch: WriteBatch, source: Row, created: _Created | None) -> _Created:
    """Return the record of the temporary name that a file has just got. `created` is the record of its old name."""
    mark = mark_of(source)
    created_ms = min(source.born, mark.save_ms if mark else NEVER, created.created_ms if created else NEVER)
    return _Created(batch.clock, created_ms, _row_before_renames(batch, source, created))


def _thin_replaced(batch: WriteBatch, row: Row, *, is_open: bool) -> None:
    """Decide the stay of a version that has just been replaced, and thin out the earlier versions of its path."""
    if has_user_keep(batch.policies, row.path):
        return
    row = _reread(batch, row)
    if not row.content.root or row.ended == NEVER:
        return
    may_be_last_safe_version = row.is_held and row.content.size_bytes > 0
    if is_open and spans_hour(row):
        if not may_be_last_safe_version:
            batch.endings.release([row])  # While an empty version is held, its replicas release the earlier holds.
    elif is_open and not may_be_last_safe_version:
        thin(batch, [row], Thinning.BLANK_FOR_A_DAY)
    elif is_open or not is_kept_for_full_time(batch.table, row, batch.clock):
        thin(batch, [row], Thinning.TO_INTERMEDIATE)
        batch.thin_mount_versions(row.path)


def _record_as_replaced(batch: WriteBatch, moved: Row) -> None:
    """Treat a marked version that was renamed away as replaced by the file that has taken its name.

    An ended row cannot become held or rewritten afterwards, so a copy with these flags takes its place.
    """
    if mark_of(moved) is None:
        return
    was_blanked = bool(thin(batch, [moved], Thinning.BLANK_FOR_A_DAY, has_copy=True))
    if not was_blanked:
        return  # A user's `keep` protects the row as it is.
    until = moved.kept_until + until_offset_ms(is_held=True, is_rewritten=True)
    copy = batch.rows.insert_ended(moved.path, moved.content, moved.facts, moved.born, moved.ended, until)
    _thin_replaced(batch, replace(moved, id=copy), is_open=False)


def _drop_temporary_versions(batch: WriteBatch, last: Row, replaced: Row | None, born_ms: int) -> None:
    """Drop the versions of a temporary name that belong to its `last` save, are empty, or equal the file it `replaced`."""
    kept_elsewhere = {last.content, (replaced or last).content}
    versions = [
        row for row in versions_with_content(batch.table, last.path, born_ms) if born_ms <= row.born < last.born
    ]

    def is_needless(row: Row) -> bool:
        if not row.content.size_bytes or is_same_save(row, last):
            return True
        # An imported file that has got a new date looks like a save under its next name, and may be thinned out there.
        has_lost_its_date = row.content == last.content and not is_repeated_by(row, last)
        return row.content in kept_elsewhere and not (has_lost_its_date and has_foreign_date(row, row.born))

    dropped = [row for row in versions if row.ended != NEVER and is_needless(row)]
    thin(batch, dropped, Thinning.BLANK_FOR_A_DAY)
    _keep_only_for_moments(batch, [row for row in dropped if spans_hour(row)])
    # If earlier versions stay, the last row must record for as long that their file has left this name.
    has_survivors = len(dropped) < len(versions)
    thin(batch, [last], Thinning.BLANK_FOR_FULL_TIME if has_survivors else Thinning.BLANK_FOR_A_DAY)


def _close_brief_save(batch: WriteBatch, last: Row) -> None:
    """Handle the open versions that rule 9 has spared, if their file has left its name within a minute of their save."""
    mark = mark_of(last)
    if mark is None or last.ended - mark.save_ms >= BRIEF_MS or not has_hour_between(mark.save_ms, last.born):
        return
    recent = ended_versions(batch.table, last.path, LASTING_REWRITTEN & WITH_CONTENT, mark.save_ms)
    _keep_only_for_moments(batch, [row for row in recent if is_same_save(row, last) and spans_hour(row)])


def _keep_only_for_moments(batch: WriteBatch, rows: list[Row]) -> None:
    """Keep replaced versions of a brief file as if they had been deleted: for a day, unless a midnight needs them.

    As rewritten versions they would give their name a history, and every later journal there would get its full time.
    """
    unprotected = [row for row in rows if not has_user_keep(batch.policies, row.path)]
    shortened = thin(batch, unprotected, Thinning.TO_ONE_DAY)
    lasting = [row for row in unprotected if row not in shortened and not row.is_intermediate]
    batch.rows.update([row for row in lasting if row.was_rewritten], CLEAR_REWRITTEN)


def _has_lasting_earlier_version(batch: WriteBatch, path: str) -> bool:
    """Tell whether a replaced version of a path stays for its full time. The row with which such a file ends must stay
    too, because nothing else records that the file was deleted or renamed.
    """
    return has_version(batch.table, path, LASTING_REWRITTEN & WITH_CONTENT)


def _reread(batch: WriteBatch, row: Row) -> Row:
    return batch.table.by_id(row.id) or row
