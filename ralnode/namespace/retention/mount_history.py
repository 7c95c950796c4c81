"""Thins out the history as a mount replaces, renames and deletes files (rules 4 to 6 of this package).

Many programs save through a second name: they rename a new file over the old one, or rename the old one to a backup.
This module makes every way of saving a file look alike to mount_versions.py, which judges the versions of one path.
"""

from __future__ import annotations

import time
from collections import OrderedDict
from dataclasses import replace
from typing import Final, NamedTuple

from ralnode.namespace.model.encodings import REWRITTEN, until_offset_ms
from ralnode.namespace.model.mount_marks import is_same_save, mark_of
from ralnode.namespace.model.rows import NEVER, Row, split
from ralnode.namespace.retention.mount_versions import is_kept_for_full_time, kept_versions
from ralnode.namespace.retention.thinning import Thinning, thin
from ralnode.namespace.write.batch import WriteBatch

BRIEF_MS: Final = 60_000
"""The age at which a name is no longer temporary."""


class _Created(NamedTuple):
    """A name that the mount has just brought into use."""

    born_ms: int
    origin: Row | None
    """The file's row before its recent renames, or None if it was created under this name."""


class _Vacated(NamedTuple):
    """A lasting name whose file has just gone. The name still counts as lasting if it gets another file within a minute."""

    moved: Row | None
    """The file's last row there, if the file was renamed and not deleted."""


class MountHistory:
    """Applies the rules to the changes of one mount. Call each method within the change, after its rows are written.

    Names are remembered only in memory. After a restart every name counts as lasting, which keeps more.
    """

    def __init__(self) -> None:
        self._names: OrderedDict[str, tuple[float, _Created | _Vacated]] = OrderedDict()
        """The names that changed within `BRIEF_MS`, each with the monotonic time of the change, oldest first."""

    def note_written(self, batch: WriteBatch, path: str, replaced: Row | None, *, is_open: bool) -> None:
        """Handle a new version at a path. `replaced` is the row that was current before."""
        if replaced is None:
            self._occupy(batch, path, None)
        else:
            _thin_replaced(batch, replaced, is_open=is_open)

    def note_renamed(
        self, batch: WriteBatch, source: Row, new_path: str, replaced: Row | None, *, is_transient: bool
    ) -> bool:
        """Handle the rename of a file, and return whether its new row is transient."""
        source, created = _reread(batch, source), self._take_created(source.path)
        earlier = _reread(batch, created.origin) if created and created.origin else source
        origin = earlier if earlier.content == source.content else source
        if replaced is None:
            if created is None and self._names.get(new_path, (0.0, None))[1] == _Vacated(None):
                self._take(new_path)  # an old backup was deleted, and the new backup may be temporary again
            vacated = self._occupy(batch, new_path, origin)
            replaced, is_save = vacated.moved if vacated else None, vacated is not None
        else:
            self._take(new_path)  # a name that is saved to is not temporary
            _thin_replaced(batch, replaced, is_open=False)
            is_save = True
        has_earlier = _has_kept_earlier_version(batch, source.path)
        is_only_version = is_transient and not has_earlier
        if created is not None and mark_of(source) is None and origin is source:
            created = None  # another entrance has written this version
        if created is not None and (is_save or not has_earlier):
            _drop_passed_content(batch, source, replaced, created.born_ms)
        elif is_only_version and not source.is_held:
            thin(batch, [source], Thinning.DROP)
        else:
            self._remember(source.path, _Vacated(source))
        # After a save the new row must stay, because the history links it to the row that it replaced.
        return is_only_version and not is_save

    def note_deleted(self, batch: WriteBatch, row: Row, *, is_fresh: bool) -> None:
        """Handle the deletion of a file. `is_fresh` says that the mount has created and written it within a minute."""
        row, created = _reread(batch, row), self._take_created(row.path)
        if created is None:
            self._remember(row.path, _Vacated(None))
        if created is not None and created.origin is not None and _keep_at_origin(batch, row, created.origin):
            _drop_passed_content(batch, row, None, created.born_ms)
        elif is_fresh and not _has_kept_earlier_version(batch, row.path):
            if row.content.root and not row.content.size_bytes:
                thin(batch, [row], Thinning.DROP)
            else:
                keep_briefly(batch, row)
        batch.thin_mount_versions(row.path)

    def _occupy(self, batch: WriteBatch, path: str, origin: Row | None) -> _Vacated | None:
        """Handle a file at a name that had none. If that name has only just lost its file, return the record of that."""
        vacated = self._take(path)
        if not isinstance(vacated, _Vacated):
            self._remember(path, _Created(batch.clock, origin))
            return None
        moved = batch.table.by_id(vacated.moved.id) if vacated.moved else None
        if moved is not None and moved.content.root and moved.ended != NEVER:
            _record_as_replaced(batch, moved)
        return vacated

    def _remember(self, path: str, change: _Created | _Vacated) -> None:
        self._names[path] = time.monotonic(), change

    def _take(self, path: str) -> _Created | _Vacated | None:
        """Return and forget the latest change of a name, if it is recent."""
        while self._names and time.monotonic() - next(iter(self._names.values()))[0] >= BRIEF_MS / 1000:
            self._names.popitem(last=False)
        return self._names.pop(path, (0.0, None))[1]

    def _take_created(self, path: str) -> _Created | None:
        change = self._take(path)
        return change if isinstance(change, _Created) else None


def keep_briefly(batch: WriteBatch, row: Row) -> None:
    """Keep a row that has just ended for only a day, if it lasted less than `BRIEF_MS`, as befits a journal."""
    row = _reread(batch, row)
    if row.ended - row.born < BRIEF_MS:
        thin(batch, [row], Thinning.TO_ONE_DAY)


def _thin_replaced(batch: WriteBatch, row: Row, *, is_open: bool) -> None:
    """Decide the stay of a version that has just been replaced, and thin out the earlier versions of its path."""
    row = _reread(batch, row)
    if not row.content.root or row.ended == NEVER:
        return
    if is_open and not (row.is_held and row.content.size_bytes):
        thin(batch, [row], Thinning.DROP)
    elif is_open or not is_kept_for_full_time(batch.table, row, batch.clock):
        thin(batch, [row], Thinning.TO_INTERMEDIATE)
        batch.thin_mount_versions(row.path)


def _record_as_replaced(batch: WriteBatch, moved: Row) -> None:
    """Treat a marked version that was renamed away as replaced by the file that has taken its name.

    An ended row cannot become held or rewritten afterwards, so a copy with these flags takes its place.
    """
    if mark_of(moved) is None or not thin(batch, [moved], Thinning.DROP):
        return
    until = moved.kept_until + until_offset_ms(is_held=True, is_rewritten=True)
    copy = batch.rows.insert_ended(moved.path, moved.content, moved.facts, moved.born, moved.ended, until)
    _thin_replaced(batch, replace(moved, id=copy), is_open=False)


def _keep_at_origin(batch: WriteBatch, deleted: Row, origin: Row) -> bool:
    """Return whether the name from which a deleted file came keeps that file's content in its history.

    If that name looked temporary at the rename but has a file again, its version is put back first.
    """
    if origin.content != deleted.content or origin.path == deleted.path:
        return False

    def is_kept() -> bool:
        return any(row.content == origin.content for row in kept_versions(batch.table, origin.path, origin.ended))

    if not is_kept() and batch.table.live_count(origin.path):
        _record_as_replaced(batch, origin)
    return is_kept()


def _drop_passed_content(batch: WriteBatch, last: Row, replaced: Row | None, born_ms: int) -> None:
    """Drop the versions of a temporary name that belong to its `last` save, are empty, or equal the file it `replaced`."""
    passed = {last.content, (replaced or last).content}
    versions = [row for row in kept_versions(batch.table, last.path, born_ms) if born_ms <= row.born < last.born]
    dropped = [
        row
        for row in versions
        if row.ended != NEVER and (row.content in passed or not row.content.size_bytes or is_same_save(row, last))
    ]
    thin(batch, dropped, Thinning.DROP)
    thin(batch, [last], Thinning.DROP_CONTENT if len(dropped) < len(versions) else Thinning.DROP)


def _has_kept_earlier_version(batch: WriteBatch, path: str) -> bool:
    """Tell whether a replaced version of a path stays for its full time. The row with which such a file ends must stay
    too, because nothing else records that the file was deleted or renamed.
    """
    parent, name = split(path)
    where = f"r.parent = :parent AND r.name = :name AND +r.root != x'' AND {REWRITTEN} LIMIT 1"
    return bool(list(batch.table.rows(where, parent=parent, name=name)))


def _reread(batch: WriteBatch, row: Row) -> Row:
    return batch.table.by_id(row.id) or row
