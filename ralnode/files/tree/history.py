"""Implements the user's operations on old versions and the trash: listing them, removing and restoring files, and
emptying the trash.

`NodeTree` delegates these requests to `History`, and `ralnode.api.PoolTree` documents them. The automatic expiry of the
trash is in files/write/trash.py.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, TypeAlias

from ralnode.api import NotFoundError, OccupiedError, RefusedError, UsageError
from ralnode.api.paths import path_argument
from ralnode.api.tree_answers import BroughtBackAnswer, DeletedLine, LogAnswer, RemovedAnswer, TrashAnswer, VersionLine
from ralnode.dag import cid
from ralnode.files.tree.access import NamespaceAccess, check_given, check_not_hidden
from ralnode.files.tree.replacement_guard import refuse_unreadable
from ralnode.files.tree.snapshot_notes import describe_erasure, describe_kept
from ralnode.namespace.integrity.checksums import digest_of
from ralnode.namespace.model import folder_quotas
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, NEVER, Kind, Row
from ralnode.namespace.model.table import Table
from ralnode.namespace.query import totals, trash_summary
from ralnode.namespace.query.moments import rows_at
from ralnode.namespace.query.queries import ReadTransaction, Version
from ralnode.namespace.renames.followed_rows import stored_path_at
from ralnode.namespace.renames.records import moves_in
from ralnode.namespace.renames.versions import lives_at
from ralnode.namespace.renames.whereabouts import present_path_of
from ralnode.namespace.snapshots.catalogue import all_snapshots, snapshots_holding
from ralnode.namespace.snapshots.erasure import Erasure, erase_everywhere, erase_in_snapshots
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.erase_deleted import Erased, erase_deleted
from ralnode.namespace.write.former_names import former_bytes
from ralnode.namespace.write.restore import Restored, restore_as_of, restore_deleted
from ralnode.text.past_text import describe_beyond_keep
from ralnode.util.folders import is_below
from ralnode.util.phrases import counted, join_words, listed

FinishErase: TypeAlias = Callable[[str], Awaitable[tuple[str, ...]]]
"""Ends an erase at a path, and says what remains; see `Coordinator.finish_erase` in blocks/expiry/."""
_EXAMPLE_PATHS_MAX: Final = 5
"""The number of example paths that the answer of a restore gives for each of its counts."""
RENAME_ADVICE: Final = "Rename what is there now, and restore that name"
_TAKEN: Final = "{} {} not restored, since a file is where a folder was, or the reverse"


class History:
    """Implements `history`, `trash`, `remove`, `restore` and `empty_trash` of `PoolTree`."""

    def __init__(self, namespace: NamespaceAccess, finish_erase: FinishErase) -> None:
        self._finish_erase = finish_erase
        self._namespace = namespace
        self._listed: tuple[tuple[int, str, int, str], TrashAnswer] | None = None
        """The last listing of the trash. Its key is the digest of the namespace, the folder, the limit and the words."""

    async def history(self, path: str, limit: int = 1000) -> LogAnswer:
        def read(txn: ReadTransaction, name: str, until_ms: int | None = None) -> tuple[VersionLine, ...]:
            policies = Policies(txn.table)
            return tuple(_version(txn.table, each, policies) for each in txn.history(name, limit, until_ms))

        whole = await self._namespace.reader.resolve(path, with_trash=True)
        versions = await self._namespace.read(partial(read, name=whole))
        is_known = bool(versions) or await self._namespace.read(lambda txn: txn.table.exists(whole))
        if is_known:
            return LogAnswer(whole, versions)
        path, until_ms = await self._split_time(path)
        if until_ms is None:
            raise await self._namespace.reader.not_found_error(path)
        if not (versions := await self._namespace.read(partial(read, name=path, until_ms=until_ms))):
            raise NotFoundError(
                f"nothing is kept of {path!r} from that time or before. Its versions: ralnode log {path_argument(path)}"
            )
        return LogAnswer(path, versions, until_ms)

    async def trash(self, folder: str = "", limit: int = 1000, words: str = "") -> TrashAnswer:
        folder = await self._namespace.reader.resolve(folder, with_trash=True)

        def read(txn: ReadTransaction) -> TrashAnswer:
            key = (digest_of(txn.table.db), folder, limit, words)
            if self._listed is None or self._listed[0] != key:
                self._listed = (key, add_up(txn))
            return self._listed[1]

        def add_up(txn: ReadTransaction) -> TrashAnswer:
            policies, lines = Policies(txn.table), []
            for each in txn.deleted(folder, limit, words):
                until_ms = _kept_until(policies, each.path, each.deleted_ms, each.until_ms)
                sizes = each.file_count, each.size_bytes
                lines.append(DeletedLine(each.path, each.is_folder, *sizes, each.deleted_ms, until_ms, each.user))
            if words:  # the totals would cost more than the search
                return TrashAnswer(folder, tuple(lines), 0)
            size_bytes = txn.trash_bytes()
            folder_bytes = folder_quotas.usage(txn.table, folder).trash_bytes if folder else size_bytes
            folder_bytes += trash_summary.followed_trash_bytes(txn.table, folder)
            return TrashAnswer(folder, tuple(lines), size_bytes, folder_bytes)

        return await self._namespace.read(read)

    async def remove(self, path: str, *, for_good: bool = False) -> RemovedAnswer:
        path = await self._namespace.reader.resolve(path, with_trash=for_good)
        check_given(path)
        await self._namespace.expander.expand_above(path, must_exist=True)
        kept: tuple[int, ...] = (0,)
        if for_good:
            await self._expand_in_snapshots(path)
            found = await self._namespace.read(lambda txn: totals.version_totals(txn.table, path))
        else:
            await self._namespace.stat(path)
            found, kept = await self._namespace.read(
                lambda txn: (totals.shown_totals(txn.table, path), totals.keep_times(txn.table, path))
            )

        def work(batch: WriteBatch) -> tuple[int, Erasure, Sequence[str]]:
            if for_good:
                return batch.clock, erase_everywhere(batch, path), batch.sharing_files
            batch.delete(path)
            return batch.clock, Erasure(), ()

        removed_ms, erasure, sharing_files = await self._namespace.remove(work)
        found = found if found[0] else (erasure.file_count, erasure.size_bytes)
        freed = await self._namespace.former_names.free(path, removed_ms) if for_good else (0, 0)
        notes = (*_describe_spared(sharing_files), *describe_erasure(erasure))
        remains = (*notes, *await self._finish_erase(path)) if for_good else ()
        return RemovedAnswer(path, *found, for_good, kept, *freed, remains, removed_ms, notes)

    async def _expand_in_snapshots(self, path: str) -> None:
        """Give a path rows of its own in the snapshots that have it inside a folder that was added by its CID."""
        for snapshot in await self._namespace.read(lambda txn: all_snapshots(txn.table)):
            if is_below(path, snapshot.folder):
                await self._namespace.expander.expand_above(snapshot.copy_of(path), must_exist=True)

    async def erase_deleted(self, path: str, deleted_ms: int, *, with_snapshots: bool = False) -> RemovedAnswer:
        """Erase the item that the trash listed with this path and time. Raise RefusedError if it is no longer there."""
        path = await self._namespace.reader.resolve(path, with_trash=True)
        check_given(path)
        if with_snapshots:
            await self._expand_in_snapshots(path)

        def work(batch: WriteBatch) -> tuple[Erased, Erasure]:
            erased = erase_deleted(batch, path, deleted_ms)
            is_reaching = with_snapshots and erased.file_count
            return erased, erase_in_snapshots(batch, path, made_before_ms=deleted_ms if is_reaching else 0)

        erased, erasure = await self._namespace.remove(work)
        if not (erased.file_count or erased.folder_count):
            reason = "it was brought back, or its name was used again" if erased.kept_count else "it has gone already"
            raise RefusedError(f"the deleted {path!r} is no longer in the trash: {reason}. Nothing was changed")
        freed = await self._namespace.former_names.free(path, deleted_ms)
        notes = describe_erasure(erasure)
        remains = (*notes, *await self._finish_erase(path))
        if erased.kept_count:
            files = counted(erased.kept_count, "file")
            remains = (
                f"The versions of {files} stay, since they belong to files that were not deleted with it.",
                *remains,
            )
        return RemovedAnswer(
            path, erased.file_count, erased.size_bytes, True, (0,), *freed, remains, snapshot_notes=notes
        )

    async def restore(
        self,
        path: str,
        *,
        trash_later: bool = False,
        partial: bool = False,
        source: str = "",
        deleted_ms: int = 0,
        is_admin: bool = False,
    ) -> BroughtBackAnswer:
        """Restore as `PoolTree.restore` does. An admin needs no `source`, since an admin may read a file's every name."""
        path, time_ms = await self._split_time(path)
        check_given(path)
        check_not_hidden(source)
        if time_ms is None and trash_later:
            raise UsageError(
                "to move later files to the trash, give a time, as in photos@yesterday. Nothing was changed"
            )
        unasked = () if time_ms is None else await self._namespace.prepare_restore(path, partial=partial)
        if time_ms is not None and is_admin and not source:
            source = await self._namespace.read(lambda txn: txn.earlier_path(path, time_ms))

        def earlier_rows(txn: ReadTransaction) -> Sequence[Row]:
            if time_ms is not None:
                return rows_at(txn, path, time_ms, source)
            deletions = list(txn.files_by_deletion(path, deleted_ms or NEVER))
            times = {file.deleted_ms for files in deletions for file in files}
            is_found = deleted_ms in times if deleted_ms else bool(times)
            return txn.rows_of_deletion(deletions[0]) if is_found else []

        rows = await self._namespace.read(earlier_rows)
        if not rows:
            raise await self._nothing_to_restore(path, time_ms, is_admin=is_admin)
        await self._namespace.prepare(path)
        unreadable = [] if time_ms is None else await self._namespace.replacements.unreadable_among(rows)
        del rows  # the change reads them again

        def work(batch: WriteBatch) -> Restored:
            if time_ms is None:
                return restore_deleted(batch, path, deleted_ms or NEVER)
            return restore_as_of(
                batch, path, time_ms, trash_later=trash_later, partial=partial, skipped=set(unreadable), source=source
            )

        done = await self._namespace.change(work)
        advice = RENAME_ADVICE
        if time_ms is not None and not trash_later:
            advice += ", or have later files moved to the trash (--trash-later)"
        if done.taken and not done.rows:
            raise OccupiedError(f"{_counted(done.taken, 'name', _TAKEN)}. Nothing was changed. {advice}")
        if not done.rows:
            refuse_unreadable(unreadable)
            raise await self._nothing_to_restore(path, time_ms, is_admin=is_admin)
        await self._namespace.copies.confirm([row.content.root for row in done.rows if row.content.root])
        return restore_answer(path, done, unreadable, unasked, advice, trash_later=trash_later)

    async def _split_time(self, reference: str) -> tuple[str, int | None]:
        """Split `PATH@TIME` into a path and a time. The time is None if there is no `@`, or if a present or deleted
        file has the whole text as its name.
        """
        path = await self._namespace.reader.resolve(reference, with_trash=True)
        if "@" not in path or await self._namespace.read(lambda txn: bool(txn.stat(path) or txn.deleted_last(path))):
            return path, None
        return await self._namespace.reader.split_time(path)

    async def _nothing_to_restore(self, path: str, time_ms: int | None, *, is_admin: bool) -> RefusedError:
        name = path_argument(path)
        if time_ms is not None:
            return RefusedError(
                f"nothing is kept of {path!r} from that time: it was not there, or its versions have left the trash. "
                f"Nothing was changed. Its versions: ralnode log {name}"
            )
        advice = f"Its versions: ralnode log {name}; to bring one back: ralnode undelete {name}@TIME"
        if await self._namespace.read(partial(ReadTransaction.stat, path=path)):
            return RefusedError(f"nothing was deleted in {path!r}. {advice}")
        if await self._namespace.read(lambda txn: totals.version_totals(txn.table, path)[0]):
            followed = await self._namespace.read(lambda txn: _describe_move(txn.table, path)) if is_admin else ""
            return RefusedError(f"{path!r} was renamed, not deleted.{followed} {advice}")
        return RefusedError(f"nothing that was called {path!r} is in the trash. What is there: ralnode ls --deleted")

    async def empty_trash(self, path: str) -> RemovedAnswer:
        path = await self._namespace.reader.resolve(path, with_trash=True)

        def work(batch: WriteBatch) -> tuple[RemovedAnswer, int]:
            trash_summary.note_trash(batch.table, path)
            count = batch.empty_trash(path)
            size_bytes = trash_summary.freed_bytes(batch.table)
            kept = describe_kept(snapshots_holding(batch.table, path))
            answer = RemovedAnswer(path, count, size_bytes, is_for_good=True, keep_seconds=(0,), snapshot_notes=kept)
            return answer, batch.clock

        def is_known(txn: ReadTransaction) -> bool:
            if txn.stat(path) or totals.version_totals(txn.table, path)[0]:
                return True
            return bool(former_bytes(txn.table, path) or snapshots_holding(txn.table, path))

        if not await self._namespace.read(is_known):
            raise await self._namespace.reader.not_found_error(path)
        answer, emptied_ms = await self._namespace.remove(work)
        name_count, name_bytes = await self._namespace.former_names.free(path, emptied_ms)
        remains = (*answer.snapshot_notes, *await self._finish_erase(path))
        return replace(answer, name_count=name_count, name_bytes=name_bytes, remains=remains)


def _describe_move(table: Table, path: str) -> str:
    """Return a sentence, after a space, on where a missing path or its deleted file is now, or "" if that is unknown."""
    if present := present_path_of(table, path):
        return f" It went to {present!r}."
    lives = lives_at(table, path)
    in_trash = moves_in(table).carry(path, lives[-1].ended) if lives else path
    return f" Its deleted files are now under {in_trash!r}." if in_trash != path else ""


def _describe_spared(sharing_files: Sequence[str]) -> list[str]:
    if not sharing_files:
        return []
    return [
        f"Some earlier versions stay, since they also belong to {listed(sharing_files)}. "
        f"See them with `ralnode log {path_argument(sharing_files[0])}`, and erase them with `ralnode rm --trash` and their name."
    ]


def restore_answer(
    path: str, done: Restored, unreadable: Sequence[str], unasked: Sequence[str], advice: str, *, trash_later: bool
) -> BroughtBackAnswer:
    """Describe a restore. `unasked` are the machines whose changes it may have missed, and `advice` says what to do
    about the names that were taken.
    """
    files = [row for row in done.rows if row.content.kind is not Kind.FOLDER]
    reason = ", as possibly all that is left of older ones" if trash_later else ""
    groups = (
        (done.numbered, "{} {} came back beside what has the name now"),
        (done.left_out, "{} {} deleted separately, and left in the trash"),
        (done.trashed, "{} later {} moved to the trash"),
        (done.discarded, "{} later {} deleted for good, because the keep is 0"),
        (done.later, "{} later {} left in place" + reason),
        (done.lost, "{} {} not restored, since the version of that time is no longer kept"),
        (unreadable, "{} {} not restored, since the version of that time cannot be read"),
    )
    notes = [_counted(paths, "file", template) for paths, template in groups if paths]
    if done.taken:
        notes.append(f"{_counted(done.taken, 'name', _TAKEN)}. {advice}")
    lost = [*done.lost, *unreadable]
    if done.past and done.past.is_beyond_keep:
        notes.append(describe_beyond_keep(done.past))
    is_folder = any(row.path != path for row in done.rows)
    if unasked and is_folder:
        notes.append(
            f"{join_words(unasked)} could not be asked for changes. If this folder was changed there, those changes "
            "will arrive later and mix with the restored files, so restore it again then"
        )
    return BroughtBackAnswer(
        path,
        len(files),
        sum(row.content.size_bytes for row in files),
        later_count=len(done.later),
        later_paths=tuple(done.later[:_EXAMPLE_PATHS_MAX]),
        trashed_count=len(done.trashed),
        trashed_paths=tuple(done.trashed[:_EXAMPLE_PATHS_MAX]),
        lost_count=len(lost),
        lost_paths=tuple(lost[:_EXAMPLE_PATHS_MAX]),
        may_be_incomplete=done.may_be_incomplete,
        notes=tuple(notes),
        taken_count=len(done.taken),
        taken_paths=tuple(done.taken[:_EXAMPLE_PATHS_MAX]),
    )


def _counted(paths: Sequence[str], noun: str, template: str) -> str:
    """Format the number of paths and its noun into the template `template`, and append the first few paths."""
    more = f" and {len(paths) - _EXAMPLE_PATHS_MAX:,} more" if len(paths) > _EXAMPLE_PATHS_MAX else ""
    return f"{template.format(f'{len(paths):,}', noun + 's' * (len(paths) != 1))}: {', '.join(paths[:_EXAMPLE_PATHS_MAX])}{more}"


def _kept_until(policies: Policies, path: str, ended_ms: int, until_ms: int) -> int:
    """Return when the content of an ended row expires. The row itself stays for a day even under a shorter `keep`."""
    keep_ms = policies.at(path).keep_seconds * 1000
    return min(until_ms, ended_ms + keep_ms) if keep_ms < DAY_MS else until_ms


def _version(table: Table, version: Version, policies: Policies) -> VersionLine:
    row = version.row
    present = moves_in(table).carry(row.path, row.ended)
    has_followed = present != row.path and stored_path_at(table, present, row.born) == row.path
    return VersionLine(
        path=row.path,
        born_unix_ms=row.born,
        ended_unix_ms=0 if row.ended == NEVER else row.ended,
        kept_until_unix_ms=0 if row.until == NEVER else _kept_until(policies, row.path, row.ended, row.kept_until),
        what=version.what,
        size_bytes=row.content.size_bytes,
        machine=version.machine,
        root=cid.to_text(row.content.root) if row.content.root else "",
        other=version.other,
        is_held=row.is_held,
        is_mode_change=version.is_mode_change,
        present_path=present if has_followed else "",
        user=version.user,
    )
