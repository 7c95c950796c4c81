"""This module adds, changes and removes a node's watched folders. It keeps the saved list (internal/system/folder_list.py) and the
running watchers in step. The node starts it, and the control routes call it after they have checked the caller's
rights.
"""

from __future__ import annotations

import asyncio
import os
import secrets
from collections.abc import Sequence, Set
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ralnode.api import LocalError, NotFoundError, RalnodeError, RefusedError, UsageError
from ralnode.files.tree.access import check_not_hidden
from ralnode.internal.extension import NodeAccess
from ralnode.internal.system.folder_list import WatchedFolder, read_folders, write_folders
from ralnode.localfs.excludes import check_syntax
from ralnode.namespace.model.rows import Kind, folders_above
from ralnode.namespace.renames.bookmarks import write_bookmark
from ralnode.upgrade.format1.seeds import load_seeds
from ralnode_watch.files import DirectFiles
from ralnode_watch.folder_checks import check_apart, parse_target, real_path
from ralnode_watch.messages import UnwatchParams, WatchParams
from ralnode_watch.model import accepted_key
from ralnode_watch.reader.client import ReaderAddress

if TYPE_CHECKING:
    from ralnode_watch.folder import FolderWatcher

_FLAG_PREFIX: Final = "sources-"
"""The prefix of the ID of a folder that came from a repeated `--sources`. `--no-sources` forgets such folders."""
_FOLLOW_PAUSE_SECONDS: Final = 0.2
"""The pause between two readings of the targets, which bounds their cost in a busy pool."""


class FolderRegistry:
    """The owner of a node's watchers. Call `start` on an open node, and `close` before the node closes. Every change is
    durable on return. It is a `Watcher` of the namespace while it has folders, so that the list follows their targets.
    """

    def __init__(self, node: NodeAccess) -> None:
        self.reader = ReaderAddress.from_environment(os.environ)
        self._node = node
        self._saved: dict[str, WatchedFolder] = {}
        """The saved folders by ID. The folder of `sources_dir` stays here while that setting is unset, so that watching
        can resume.
        """
        self._tasks: dict[FolderWatcher, asyncio.Task[None]] = {}
        self._lock = asyncio.Lock()
        self._names_changed = asyncio.Event()
        self._follower: asyncio.Task[None] | None = None
        is_flag = node.config.provenance.get("node.sources_dir", "").startswith("flag ")
        self._configured = None if is_flag else node.config.node.sources_dir

    async def start(self, flags: Sequence[Path] = (), *, forgets_flags: bool = False) -> None:
        """Watch the saved folders and those of `--sources`; `forgets_flags` is `--no-sources`. Raises RalnodeError."""
        data = self._node.data
        saved = await asyncio.to_thread(read_folders, data.path)
        self._saved = {each.id: each for each in saved or ()}
        for folder in saved or ():
            if forgets_flags and folder.id.startswith(_FLAG_PREFIX):
                await self._forget(folder)
            elif not _is_sources(folder):
                self._node.watchers.append(self._watcher_for(folder))
        earlier = self._configured or data.sources()
        if forgets_flags or len(flags) == 1:
            await asyncio.to_thread(data.declare_sources, "" if forgets_flags else str(flags[0]))
        if top := (flags[0] if len(flags) == 1 else self._configured or data.sources()):
            await self._add_sources(top, is_inherited=saved is None and not data.is_first_start and top == earlier)
        for watcher in self._node.watchers:
            await _add_bookmark(watcher, is_from_last_run=True)
        await self._refresh_targets()
        if list(self._saved.values()) != saved:
            try:
                await self._save(self._saved)
            except LocalError as error:  # a node must start on a full disk
                self._node.log_event("warning", str(error))
        await self._add_flags(flags)
        self._run_watchers()

    async def close(self) -> None:
        async with self._lock:
            if self._follower is not None:
                self._node.namespace_db.watchers.discard(self)
                self._follower.cancel()
                await asyncio.wait([self._follower])
            for watcher in list(self._node.watchers):
                await self._stop(watcher)

    async def add(self, params: WatchParams) -> FolderWatcher:
        """Watch a folder, or change or move a watched one. Raises RalnodeError before anything is changed."""
        async with self._lock:
            old = await (self._require(params.moved_from) if params.moved_from else self._find(params.path))
            folder = await self._apply(params, old.folder if old else None)
            if old is None or old.folder.path != folder.path:
                await self._check_place(folder)
            restores = old is not None and _is_plain_repeat(params, old, folder)
            watcher = self._watcher_for(folder, is_new=old is None, restores=restores)
            await asyncio.to_thread(watcher.choose_files)
            _check_granted(watcher, params)
            if params.dry_run:
                return watcher
            await watcher.save_is_new()
            if params.moved_from and _is_sources(folder):
                await asyncio.to_thread(self._node.data.declare_sources, str(folder.path))
            await self._save(self._saved | {folder.id: folder})
            await _add_bookmark(watcher)
            if old:
                await self._stop(old)
                watcher.keep_alarms(old.left_out())
            self._node.watchers.append(watcher)
            try:
                if old and old.folder.includes_private_keys and not folder.includes_private_keys:
                    await watcher.rescan_for_private_keys()
            finally:
                self._run_watchers()
            return watcher

    async def remove(self, params: UnwatchParams) -> FolderWatcher:
        """Stop watching a folder. Raises RefusedError, unless forced, while the pool still needs its files."""
        async with self._lock:
            watcher = await self._require(params.path)
            folder = watcher.folder
            self._check_not_configured(folder)
            if not params.force:
                await _check_not_needed(watcher)
            remembered = self._node.data.sources()
            if remembered and await self._find(str(remembered)) is watcher:
                await asyncio.to_thread(self._node.data.declare_sources, "")
            await self._forget(folder, watcher)
            return watcher

    def note_changing(self) -> None:
        """Do nothing, since `note_changed` follows."""

    def note_changed(self, paths: Set[str] | None) -> None:
        self._names_changed.set()

    async def _follow_targets(self) -> None:
        """Save the list whenever a target has moved. The bookmarks have the targets meanwhile, so a failure can wait."""
        while True:
            await self._names_changed.wait()
            self._names_changed.clear()
            async with self._lock:
                if await self._refresh_targets():
                    with suppress(LocalError):  # the next start saves the list
                        await self._save(self._saved)
            await asyncio.sleep(_FOLLOW_PAUSE_SECONDS)

    async def _refresh_targets(self) -> bool:
        """Give the watchers and the list their present targets. Return whether the list has changed."""
        before = dict(self._saved)
        for watcher in self._node.watchers:
            with suppress(RalnodeError):  # the watcher reports a fault of the table
                await watcher.refresh_target()
            self._saved[watcher.folder.id] = watcher.folder
        return self._saved != before

    def _watcher_for(self, folder: WatchedFolder, *, is_new: bool = False, restores: bool = False) -> FolderWatcher:
        from ralnode_watch.folder import FolderWatcher  # a node without folders never needs the watcher's code

        return FolderWatcher(folder, self._node, is_new=is_new, restores=restores, reader=self.reader)

    async def _add_sources(self, path: Path, *, is_inherited: bool) -> None:
        """Add the watcher for the folder of `sources_dir` or a single `--sources`. An overlap with another folder only
        causes a warning.
        """
        if self._node.watchers and (same := await self._find(str(path))):
            self._node.log_event(
                "warning", f"{path} is already watched, and still goes to /{same.folder.to} in the pool"
            )
            return
        known = next(filter(_is_sources, self._saved.values()), None)
        folder = await _identify_sources(self._node, path, known, is_inherited=is_inherited)
        try:
            await asyncio.to_thread(check_apart, folder, [each.folder for each in self._node.watchers])
        except RefusedError as error:
            self._node.log_event("warning", f"two watched folders overlap, and both are stored: {error}")
        watcher = self._watcher_for(folder, is_new=folder.id not in self._saved and not folder.has_seeds)
        with suppress(LocalError):  # the watcher tries again, and reports it
            await watcher.save_is_new()
        if known and known.id != folder.id:
            await self._forget(known)
        self._saved[folder.id] = folder
        self._node.watchers.append(watcher)

    async def _add_flags(self, paths: Sequence[Path]) -> None:
        """Add the folders that are not watched yet, each under its name: all of them, or none."""
        added = {}
        for path in paths:
            if await self._find(str(path)) is None:
                folder = await self._apply(WatchParams(str(path), private_keys=True), None)
                folder = replace(folder, id=_FLAG_PREFIX + folder.id)
                await self._check_place(folder)
                watcher = self._watcher_for(folder, is_new=True)
                self._node.watchers.append(watcher)
                await watcher.save_is_new()
                added[folder.id] = folder
        if added:
            await self._save(self._saved | added)

    async def _apply(self, params: WatchParams, old: WatchedFolder | None) -> WatchedFolder:
        """Return a folder's settings after a request."""
        path = await asyncio.to_thread(real_path, _absolute(params.path))
        folder = old or WatchedFolder(
            secrets.token_hex(8),
            path,
            parse_target(Path(params.path).name if params.to is None else params.to),
            includes_private_keys=False,
        )
        if params.to is not None and parse_target(params.to) != folder.to:
            raise RefusedError(
                f"{folder.path} already goes to /{folder.to}. Nothing was changed. To change that, rename its folder "
                "in the pool with ralnode mv, or run ralnode watch remove and add it again"
            )
        if params.moved_from:
            self._check_not_configured(folder)
            folder = replace(folder, path=path)
        kept = [each for each in folder.excludes if not params.clear_excludes and each not in params.excludes]
        check_syntax(params.excludes)
        if params.private_keys is not None:
            folder = replace(folder, includes_private_keys=params.private_keys)
        if params.other_users is not None:
            folder = replace(folder, includes_other_users=params.other_users)
        hidden = folder.includes_hidden if params.hidden is None else params.hidden
        return replace(folder, excludes=(*kept, *params.excludes), includes_hidden=hidden)

    async def _check_place(self, folder: WatchedFolder) -> None:
        """Raise RalnodeError if a folder lies in the data folder, overlaps another watched folder, or has a target that
        cannot be a folder of the pool.
        """
        if folder.path.is_relative_to(await asyncio.to_thread(real_path, self._node.data.path)):
            raise RefusedError(f"cannot watch {folder.path}: it holds the node's own data")
        others = [each.folder for each in self._node.watchers if each.folder.id != folder.id]
        await asyncio.to_thread(check_apart, folder, others)
        check_not_hidden(folder.to)
        paths = [*folders_above(folder.to), folder.to]
        if files := await self._node.namespace.read(
            lambda names: [path for path in paths if names.table.kind_at(path) in (Kind.FILE, Kind.LINK)]
        ):
            raise RefusedError(f"{files[0]} is a file in the pool. Name a folder with --to")

    def _check_not_configured(self, folder: WatchedFolder) -> None:
        if folder.path == self._configured:
            origin = self._node.config.provenance.get("node.sources_dir", "the configuration")
            raise RefusedError(f"{folder.path} is set as sources_dir ({origin}). Change it there, and restart the node")

    async def _find(self, text: str) -> FolderWatcher | None:
        """Return the watcher of a path, comparing resolved paths if none matches literally."""
        path, watchers = _absolute(text), {each.folder.path: each for each in self._node.watchers}
        return watchers.get(path) or await asyncio.to_thread(
            lambda: next((each for at, each in watchers.items() if real_path(at) == real_path(path)), None)
        )

    async def _require(self, path: str) -> FolderWatcher:
        if (watcher := await self._find(path)) is None:
            raise NotFoundError(f"{path} is not a watched folder. See: ralnode watch list")
        return watcher

    async def _save(self, folders: dict[str, WatchedFolder]) -> None:
        await asyncio.to_thread(write_folders, self._node.data.path, folders.values())
        self._saved = folders

    async def _forget(self, folder: WatchedFolder, watcher: FolderWatcher | None = None) -> None:
        """Remove a folder from the saved list, stop its watcher, and delete its file index."""
        await self._save({key: each for key, each in self._saved.items() if key != folder.id})
        if watcher:
            await self._stop(watcher)
        await asyncio.to_thread(self._node.file_index.forget, folder.index_key)
        await asyncio.to_thread(self._node.file_index.forget, accepted_key(folder))
        with suppress(RalnodeError):  # a bookmark that stays does no harm, since no ID is used again
            await self._node.namespace_db.change(lambda batch: write_bookmark(batch.table, folder.index_key, None))

    def _run_watchers(self) -> None:
        """Start a task for each watcher that has none, and the task that follows their targets."""
        if self._node.watchers and self._follower is None:
            self._node.namespace_db.watchers.add(self)
            self._follower = asyncio.create_task(self._follow_targets())
        self._tasks |= {
            each: asyncio.create_task(each.run()) for each in self._node.watchers if each not in self._tasks
        }

    async def _stop(self, watcher: FolderWatcher) -> None:
        if task := self._tasks.pop(watcher, None):
            task.cancel()
            await asyncio.wait([task])
        watcher.close()
        self._node.watchers.remove(watcher)


async def _add_bookmark(watcher: FolderWatcher, *, is_from_last_run: bool = False) -> None:
    with suppress(RalnodeError):  # the watcher tries again, and reports it
        await watcher.add_bookmark(is_from_last_run=is_from_last_run)


async def _check_not_needed(watcher: FolderWatcher) -> None:
    """Raise RefusedError if a folder may have files that the pool lacks, or can read only there."""
    state = watcher.state()
    count = await watcher.count_uncopied()
    if not state.has_work:
        state = watcher.state()  # the folder may have changed during the count
    count += state.waiting_count
    if count or state.is_scanning:
        found = f"has files that are not copied yet ({count:,})" if count else "is still being scanned"
        raise RefusedError(f"{watcher.folder.path} {found}. Nothing was changed. Wait, or add --force")


def _is_plain_repeat(params: WatchParams, old: FolderWatcher, new: WatchedFolder) -> bool:
    """Tell whether a request leaves the choice of files as it is. Only such a request stores removed files again."""
    if params.moved_from or params.keeps_removed or new.includes_hidden != old.folder.includes_hidden:
        return False
    if params.keeps_removed is None and old.grant is None and DirectFiles(new).privacy != old.files.privacy:
        return False
    if any(pattern.startswith("!") for pattern in new.excludes):  # only then does their order matter
        return new.excludes == old.folder.excludes
    return set(new.excludes) == set(old.folder.excludes)


def _check_granted(watcher: FolderWatcher, params: WatchParams) -> None:
    """Raise RefusedError if a request asks for something else than the folder's grant, which only root can change."""
    if (grant := watcher.grant) and (
        params.private_keys not in (None, grant.includes_private_keys)
        or params.other_users not in (None, grant.includes_other_users)
    ):
        raise RefusedError(
            f"root decides which files of {watcher.folder.path} are read. Nothing was changed. Use: sudo ralnode watch add"
        )


def _absolute(text: str) -> Path:
    if not text.startswith("/") or "\0" in text:
        raise UsageError(f"{text[:200]!r} is not an absolute path")
    return Path(text)


async def _identify_sources(
    node: NodeAccess, path: Path, known: WatchedFolder | None, *, is_inherited: bool
) -> WatchedFolder:
    """Return the settings for the folder of `sources_dir` or a single `--sources`. It keeps the ID of `known` if it is that
    folder, even after a move.

    `is_inherited` means that the setting is older than the node's list of folders.
    """
    if known and known.path == path:
        return known
    names = await asyncio.to_thread(_names_in, path)
    if known:
        has_known_name = await asyncio.to_thread(any, (node.file_index.get(known.index_key, name) for name in names))
        if has_known_name or not (names or await asyncio.to_thread(_names_in, known.path)):
            return replace(known, path=path)
    seeded = set(map(os.fsencode, await load_seeds(node.storage)))
    is_old = is_inherited or bool(seeded & names if names or known else seeded)
    return WatchedFolder(
        secrets.token_hex(8), path, includes_hidden=not is_old, follows_top_links=True, has_seeds=is_old
    )


def _is_sources(folder: WatchedFolder) -> bool:
    """Tell whether a folder comes from `sources_dir` or a single `--sources`. Only that folder follows top-level
    symbolic links.
    """
    return folder.follows_top_links


def _names_in(path: Path) -> set[bytes]:
    try:
        return set(os.listdir(os.fsencode(path)))
    except OSError:
        return set()
