"""The pool's tree as a user sees it: the folders of a grant, at their usual paths, and nothing else.

Every path is checked before the tree is asked, so the answer for a foreign path is the same whether or not it exists.
The folders above a granted folder are *waypoints*. Their listings are made from the grant, and their searches, trash
and sizes from the granted folders below them.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Concatenate, Final, cast

from ralnode.api import FileVersion, Item, NotFoundError, PoolTree, RalnodeError, Root, Staged
from ralnode.api.access import Grant
from ralnode.api.damaged import PAGE_FILES_MAX, DamagedPage
from ralnode.api.finding import FolderSize, FoundPage, Search
from ralnode.api.limits import RESERVED_PREFIX
from ralnode.api.ordering import SortedListing
from ralnode.api.past import Moment, PastState
from ralnode.api.tree_answers import (
    BroughtBackAnswer,
    FileAnswer,
    FolderAnswer,
    ListingLine,
    LogAnswer,
    MovedAnswer,
    PolicyAnswer,
    RemovedAnswer,
    TrashAnswer,
)
from ralnode.internal.entrances.repeated_uploads import ReadsLatestVersions
from ralnode.util.folders import is_within
from ralnode_ui_web.replies import ForbiddenError

_NOT_FOUND: Final = "there is no such file or folder"
_NOT_WRITABLE: Final = "you may change only what is inside the folders that you may write to. Nothing was changed"


def _redacting[**P, T](
    method: Callable[Concatenate[ConfinedTree, P], Awaitable[T]],
) -> Callable[Concatenate[ConfinedTree, P], Awaitable[T]]:
    """Wrap a method to redact its errors. A suggestion for a mistyped name could reveal a file outside the grant."""

    async def redacting(tree: ConfinedTree, /, *arguments: P.args, **keywords: P.kwargs) -> T:
        try:
            return await method(tree, *arguments, **keywords)
        except RalnodeError as error:
            redacted = tree.grant.redact(error)
            if isinstance(error, NotFoundError) and isinstance(redacted, NotFoundError):
                redacted.present_path = error.present_path if tree.grant.may_read(error.present_path) else ""
            raise redacted from None

    return redacting


class ConfinedTree:
    """The methods of `PoolTree` that the page needs for a user, limited to a grant. `PoolTree` documents them."""

    def __init__(self, tree: PoolTree, grant: Grant, is_revoked: Callable[[], bool]) -> None:
        self._is_revoked = is_revoked
        self._tree = tree
        self.grant = grant

    # --- checks -------------------------------------------------------------------------------------------------------

    async def resolve(self, path: str) -> str:
        path = self.grant.respell(path)
        stored = await self._tree.resolve(path) if self._may_read(path) else path
        return stored if self._may_read(stored) else path

    async def check_readable(self, path: str) -> str:
        """Return the stored spelling of a path. Raises NotFoundError unless the grant may read it."""
        path = self.grant.respell(path.strip("/"))
        if not self._may_read(path) or not self._may_read(stored := await self._tree.resolve(path)):
            raise NotFoundError(_NOT_FOUND)
        return stored

    async def check_writable(self, path: str) -> str:
        """Return a path with its granted folder spelled as in the grant. Raises ForbiddenError unless the grant may
        change it.
        """
        path = self.grant.respell(path.strip("/"))
        is_allowed = self._may_read(path) and self.grant.may_write(path) and not self._is_revoked()
        if not is_allowed or not self.grant.may_write(await self._tree.resolve(path)):
            raise ForbiddenError(_NOT_WRITABLE)
        return path

    async def check_reference(self, reference: str) -> str:
        """Check `PATH` or `PATH@TIME` as `check_readable` does.

        `FOLDER@TIME` could also be the name of a foreign folder beside a granted one. It is therefore returned as
        `FOLDER/@TIME`, which lies inside the grant in either reading.
        """
        folder, at_sign, time = reference.strip("/").rpartition("@")
        is_granted_folder = self.grant.respell(folder) in (*self.grant.read, *self.grant.write)
        if at_sign and folder and is_granted_folder and not self._may_read(reference):
            reference = f"{folder}/@{time}"
        return await self._check_spelling_in_trash(await self.check_readable(reference))

    async def _check_spelling_in_trash(self, path: str) -> str:
        """Return `path`. Raises NotFoundError if its granted folder is gone and the trash has a folder whose name differs
        only in its Unicode form, because a lookup of the past would lead there.
        """
        for folder in self.grant.folders:
            is_at_risk = not folder.isascii() and is_within(path, folder) and await self.is_missing(folder)
            if is_at_risk and (await self._tree.trash(folder, 1)).path != folder:
                raise NotFoundError(_NOT_FOUND)
        return path

    def _may_read(self, path: str) -> bool:
        is_plain = not path.startswith(RESERVED_PREFIX) and {".", ".."}.isdisjoint(path.split("/"))
        return is_plain and self.grant.may_read(path)

    def is_waypoint(self, path: str) -> bool:
        return self.grant.sees(path) and not self.grant.may_read(path)

    async def is_missing(self, path: str) -> bool:
        """Tell whether a path is a granted folder that an admin has moved or deleted. It is then shown as empty."""
        return path in self.grant.folders and not await self._tree.is_folder(path)

    async def _readable_folders(self, path: str) -> Sequence[str]:
        """Return the granted folders below a waypoint, or else the path itself once it is checked."""
        return self.grant.folders_below(path) if self.is_waypoint(path) else [await self.check_readable(path)]

    # --- reads --------------------------------------------------------------------------------------------------------

    @_redacting
    async def stat(self, path: str) -> Item:
        await self.check_readable(path)
        return await self._tree.stat(self.grant.respell(path))

    @_redacting
    async def is_folder(self, path: str) -> bool:
        if self.is_waypoint(path) or path in self.grant.folders:
            return True
        return self._may_read(path) and await self._tree.is_folder(path)

    @_redacting
    async def browse(self, path: str, start: str = "", limit: int = 1000) -> FolderAnswer:
        path = self.grant.respell(path)
        if self.is_waypoint(path):
            names = [name for each in self.grant.visible_children(path) if (name := each.rpartition("/")[2]) >= start]
            lines = tuple(ListingLine(name, "", kind="directory") for name in names[:limit])
            return FolderAnswer(path, is_folder=True, entries=lines, next=next(iter(names[limit:]), ""))
        if await self.is_missing(path):
            return FolderAnswer(path, is_folder=True)
        return await self._tree.browse(await self.check_readable(path), start, limit)

    @_redacting
    async def sorted_listing(
        self, folder: str, order: str = "name", words: str = "", time_ms: int | None = None
    ) -> SortedListing:
        if time_ms is None and await self.is_missing(folder):
            return SortedListing()
        return await self._tree.sorted_listing(await self.check_readable(folder), order, words, time_ms)

    @_redacting
    async def search(self, folder: str, words: str, limit: int = 1000, start: str = "") -> FolderAnswer:
        if not self.is_waypoint(folder):
            return await self._tree.search(await self.check_readable(folder), words, limit, start)
        if not (folders := self.grant.folders_below(folder)):
            return FolderAnswer(folder, is_folder=True)
        # Each page comes from one granted folder. The cursor is that folder's index, and the tree's cursor within it.
        index, _, cursor = (start or "0").partition(" ")
        granted, following = folders[int(index)], int(index) + 1
        found = await self._tree.search(await self.check_readable(granted), words, limit, cursor)
        lines = tuple(replace(line, path=f"{granted[len(folder) :].lstrip('/')}/{line.path}") for line in found.entries)
        cursor = f"{index} {found.next}" if found.next else str(following) if following < len(folders) else ""
        return FolderAnswer(folder, is_folder=True, entries=lines, next=cursor)

    @_redacting
    async def find(self, reference: str, search: Search, start: str = "", limit: int = 1000) -> FoundPage:
        return await self._tree.find(await self.check_reference(reference), search, start, limit)

    @_redacting
    async def folder_sizes(self, paths: Sequence[str], time_ms: int | None = None) -> Mapping[str, FolderSize]:
        parts = {path: [path] if self._may_read(path) else self.grant.folders_below(path) for path in paths}
        sizes = await self._tree.folder_sizes([each for folders in parts.values() for each in folders], time_ms)
        totals = {}
        for path, folders in parts.items():
            if found := [sizes[each] for each in folders if each in sizes]:
                file_count, size_bytes = sum(each.file_count for each in found), sum(each.size_bytes for each in found)
                totals[path] = FolderSize(path, file_count, size_bytes)
        return totals

    @_redacting
    async def count_later(self, path: str, time_ms: int) -> int:
        return await self._tree.count_later(await self.check_readable(path), time_ms)

    @_redacting
    async def past_state(self, path: str, time_ms: int) -> PastState:
        return await self._tree.past_state(await self.check_readable(path), time_ms)

    @_redacting
    async def moments(self, path: str) -> Sequence[Moment]:
        return await self._tree.moments(await self.check_readable(path))

    @_redacting
    async def describe(self, path: str) -> FileAnswer:
        found = await self._tree.describe(await self.check_readable(path))
        warning = found.warning and "This version cannot be read in full now. Try again later, or tell an admin."
        settings = found.settings and self._own_settings(found.settings)
        return replace(found, health="", holders=(), warning=warning, settings=settings)

    @_redacting
    async def policy(self, path: str) -> PolicyAnswer:
        return self._own_settings(await self._tree.policy(await self.check_readable(path)))

    def _own_settings(self, settings: PolicyAnswer) -> PolicyAnswer:
        """Leave out the quotas of folders above the grant, since their use includes other people's files."""
        quotas = tuple(each for each in settings.quotas if self._may_read(each.folder))
        return replace(settings, quotas=quotas, warnings=())

    @_redacting
    async def history(self, path: str, limit: int = 1000) -> LogAnswer:
        found = await self._tree.history(await self.check_reference(path), limit)
        versions = []
        for line in found.versions:
            readable = next(filter(self._may_read, (line.path, line.present_path or line.path)), None)
            if readable is not None:
                other = line.other if self._may_read(line.other) else ""  # it was moved in or out
                versions.append(replace(line, path=readable, other=other, present_path=""))
        return replace(found, versions=tuple(versions))

    @_redacting
    async def latest_two(self, path: str, root: Root = b"") -> Sequence[FileVersion]:
        return await cast("ReadsLatestVersions", self._tree).latest_two(await self.check_readable(path), root)

    @_redacting
    async def trash(self, folder: str = "", limit: int = 1000, words: str = "") -> TrashAnswer:
        answers = [await self._tree.trash(each, limit, words) for each in await self._readable_folders(folder)]
        answers = [each for each in answers if self._may_read(each.path)]
        deleted = (line for each in answers for line in each.deleted if self._may_read(line.path))
        latest = sorted(deleted, key=lambda line: -line.deleted_unix_ms)[:limit]
        size_bytes = sum(each.folder_bytes for each in answers)
        return TrashAnswer(folder, tuple(latest), size_bytes, size_bytes)

    @_redacting
    async def damaged(self, path: str = "", start: str = "", limit: int = PAGE_FILES_MAX) -> DamagedPage:
        if not self.is_waypoint(path):
            return await self._damaged_without_machines(await self.check_readable(path), start, limit)
        folders = [each for each in self.grant.folders_below(path) if await self._tree.is_folder(each)]
        pages = [await self._damaged_without_machines(each, start, limit) for each in folders]
        files = sorted((file for page in pages for file in page.files), key=lambda file: file.path)
        following = [*(file.path for file in files[limit:]), *(page.next for page in pages if page.next)]
        count, is_exact = sum(page.count for page in pages), all(page.is_exact for page in pages)
        return DamagedPage(path, count, tuple(files[:limit]), min(following, default=""), is_exact)

    async def _damaged_without_machines(self, path: str, start: str, limit: int) -> DamagedPage:
        page = await self._tree.damaged(path, start, limit)
        files = tuple(replace(file, machines=(), needs_all=False, is_certain=False) for file in page.files)
        return replace(page, files=files)

    # --- changes ------------------------------------------------------------------------------------------------------

    @_redacting
    async def stage(self, /, source: AsyncIterator[bytes], *, path: str, **options: Any) -> Staged:
        return await self._tree.stage(source, path=await self.check_writable(path), **options)

    @_redacting
    async def make_folder(self, path: str) -> Item:
        return await self._tree.make_folder(await self.check_writable(path))

    @_redacting
    async def copy(self, /, source: Item, new: str, **options: Any) -> Item:
        await self.check_readable(source.path)
        return await self._tree.copy(source, await self.check_writable(new), **options)

    @_redacting
    async def check_move(self, old: str, new: str, *, into_folder: bool) -> tuple[str, str]:
        """Return the path that a rename would move and the path that it would get. Raises as `check_writable` does."""
        old, target = await self.check_writable(old), await self.resolve(new.strip("/"))
        is_into_existing = into_folder and target != await self.resolve(old) and await self.is_folder(target)
        if is_into_existing or (new.endswith("/") and not await self.is_folder(old)):
            new = f"{target}/{old.rpartition('/')[2]}"
        if "/" not in new and not self.grant.may_write(new):
            raise ForbiddenError(f"give the whole path, such as {old.rpartition('/')[0]}/{new}. Nothing was changed")
        return old, await self.check_writable(new)

    @_redacting
    async def rename(self, old: str, new: str, *, replaces: bool = False, into_folder: bool = False) -> MovedAnswer:
        old, new = await self.check_move(old, new, into_folder=into_folder)
        moved = await self._tree.rename(old, new, replaces=replaces, may_shorten_keep=False)
        return replace(moved, warning=moved.fewer_copies and f"{moved.fewer_copies}. An admin can change that.")

    @_redacting
    async def remove(self, path: str) -> RemovedAnswer:
        return await self._tree.remove(await self.check_writable(path))

    @_redacting
    async def restore(
        self, path: str, *, trash_later: bool = False, partial: bool = False, source: str = "", deleted_ms: int = 0
    ) -> BroughtBackAnswer:
        path = self.grant.respell(path.strip("/"))
        folder, _, time = path.rpartition("@")
        if not self.grant.may_write_in(path) and self.grant.respell(folder) in self.grant.write:
            path = f"{folder}/@{time}"  # see `check_reference`
        checked = await self.check_readable(path) if path in self.grant.write else await self.check_writable(path)
        checked = await self._check_spelling_in_trash(checked)
        source = source and await self.check_readable(source)
        return await self._tree.restore(
            checked, trash_later=trash_later, partial=partial, source=source, deleted_ms=deleted_ms
        )
