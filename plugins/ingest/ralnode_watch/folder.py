"""This module holds the task that watches one folder. `FolderRegistry` starts one `FolderWatcher` for each folder. The
watcher runs one `WatchSession` after another, and turns every error into a reported problem and a retry, so no file and
no disk fault ends it.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, replace
from functools import partial
from typing import Final

from ralnode.api import RalnodeError
from ralnode.api.workers import Workers
from ralnode.core.process.logs import logger
from ralnode.internal.extension import NodeAccess
from ralnode.internal.system.folder_list import WatchedFolder
from ralnode.internal.system.grants import ReaderGrant, read_grants
from ralnode.localfs.model import FILE
from ralnode.upgrade.format1.seeds import Untouched, load_seeds, renamed_tops
from ralnode.util.filenames import escape_path
from ralnode.util.ticks import seconds_to_tick
from ralnode_watch.backlog import RETRY_SECONDS
from ralnode_watch.files import DirectFiles, DiskIdentity, FolderFiles, MissingError
from ralnode_watch.following import add_bookmark, log_move
from ralnode_watch.model import TOP, FolderState, LeftOut, Reason, SavedState
from ralnode_watch.publisher import Publisher
from ralnode_watch.reader.client import ReaderAddress, ReaderFiles
from ralnode_watch.replication import ReplicationChecker
from ralnode_watch.schedule import MOUNT_SECONDS
from ralnode_watch.session import GATHER_SECONDS, Clock, WatchSession
from ralnode_watch.target import read_target

_HUNG_SECONDS: Final = 60.0
"""The time after which a disk check or a part of a scan counts as hanging."""
_PAGE_ENTRIES: Final = 2048
_KEY_BYTES_MAX: Final = 256 * 1024
"""The size above which a stored file is not read again to see whether it is a private key."""


class FolderWatcher:
    """The watcher of one folder. Its `run` method works until it is cancelled.

    `is_new` means that the user has only just added the folder, so its files are stored even if the pool once had and
    removed them. With `restores`, files that were removed from the pool are stored again, once, after the first scan.
    The watcher opens files through `reader` if root has granted the folder, and with the node's own rights otherwise.
    """

    def __init__(
        self,
        folder: WatchedFolder,
        node: NodeAccess,
        *,
        is_new: bool = False,
        restores: bool = False,
        reader: ReaderAddress | None = None,
        clock: Clock | None = None,
    ) -> None:
        self.folder = folder
        self.reader = reader
        self.grant: ReaderGrant | None = None
        self.files: FolderFiles = DirectFiles(folder)
        self.restored_count: int | None = None if restores else 0
        """The number of removed files that are stored again, or None until the first scan has found them."""
        self._node = node
        self._is_new = is_new
        self._knows_removed = False
        self._clock = clock or Clock()
        self._thread = Workers("watch")
        self._woken = asyncio.Event()
        self._session: WatchSession | None = None
        self._alarms: list[LeftOut] = []
        """The left-out entries that the next session inherits."""
        self._between_sessions = FolderState(is_first_scan=True)
        self._disk_check_began: float | None = None
        self._logged: set[str] = set()

    def state(self) -> FolderState:
        """Return the state at this instant, with a problem if the disk seems to hang. This never blocks, and does not
        count copies.
        """
        state = self._session.state() if self._session else self._between_sessions
        since = (
            self._session.scanning_since if self._session and self._disk_check_began is None else self._disk_check_began
        )
        if since is not None and self._clock.seconds() - since > _HUNG_SECONDS:
            return replace(state, problem=f"the disk of the watched folder {self.folder.path} does not answer")
        return state

    @property
    def removed_count(self) -> int | None:
        """Count the files that stay removed from the pool. Return None until they are known."""
        return len(self._session.removed) if self._session and self._knows_removed else None

    def left_out(self) -> list[LeftOut]:
        """List what is not in the pool, problems first, then by path."""
        if self._session is None and self._between_sessions.problem:
            return []
        found = self._session.left_out() if self._session else self._alarms
        return sorted(found, key=lambda each: (not each.reason.is_problem, each.path))

    def keep_alarms(self, left_out: Iterable[LeftOut]) -> None:
        """Go on reporting the problems among these entries until the next session has examined them."""
        self._alarms = [each for each in left_out if each.reason.is_problem]
        counts = Counter(each.reason for each in self._alarms)
        self._between_sessions = FolderState(left_out=counts, is_first_scan=True)

    def top_names(self) -> Collection[str]:
        """Return the top-level names of the pool that may receive files from this folder."""
        if self.folder.to:
            return [self.folder.to.partition("/")[0]]
        return self._session.top_names if self._session else self._node.engine.content_set.entries

    async def count_originals(self, pool_paths: set[str], *, accepts: bool) -> int:
        """Count the files here that deleting these paths would take out of the pool. With `accepts`, that deletion will
        be no problem.
        """
        if (session := self._session) is None:
            return 0
        originals = await session.removals.originals_of(pool_paths)
        if accepts and originals:
            await session.removals.accept(originals)
        return len(originals)

    async def save_is_new(self) -> None:
        """Record `is_new` in the index, which outlasts a kill and a missing disk but is in no backup."""
        if self._is_new:
            state = asdict(SavedState(is_adopting=False))
            await asyncio.to_thread(self._node.file_index.update, self.folder.index_key, state=state)

    async def add_bookmark(self, *, is_from_last_run: bool) -> None:
        """Have the target follow moves from now on, even if the disk is missing. Raises RalnodeError."""
        state = await asyncio.to_thread(self._node.file_index.state, self.folder.index_key)
        top_names = SavedState(**state).top_names
        await add_bookmark(self._node, self.folder, top_names, is_from_last_run=is_from_last_run)

    async def refresh_target(self) -> None:
        """Bring `folder.to` up to date, and log a change. This does not wait for the folder's disk."""
        if not self.folder.to:
            return
        target = await self._node.namespace.read(lambda names: read_target(names.table, self.folder, {}))
        if target.to != self.folder.to:
            self.folder = replace(self.folder, to=target.to)
            log_move(self._node, self.folder.path, target.to)

    async def rescan_for_private_keys(self) -> None:
        """Mark stored files for rereading if they are small enough to be private keys, since only the content shows a
        key.
        """
        index, key, after = self._node.file_index, self.folder.index_key, b""
        while page := await asyncio.to_thread(index.page, key, after, _PAGE_ENTRIES):
            small = [each for each in page if each.kind == FILE and each.stamp.size_bytes <= _KEY_BYTES_MAX]
            stale = [each.marked_for_rereading() for each in small]
            await asyncio.to_thread(index.update, key, stale)
            after = page[-1].path

    async def count_uncopied(self) -> int:
        """Count the stored files that the pool can read only in this folder."""
        with self._checker() as checker:
            return await checker.count_uncopied()

    async def count_short_of_copies(self, copies_max: int) -> int | None:
        """Count the stored files that lack some of their copies. Return None if further files were stored meanwhile."""
        if (session := self._session) is None:
            return None
        batch_count = session.batch_count
        reported_paths = {each.path for each in session.never_copied}
        with self._checker() as checker:
            count = await checker.count_short_of_copies(copies_max, session.version_vector, reported_paths)
        return count if session is self._session and session.batch_count == batch_count else None

    @contextmanager
    def _checker(self) -> Iterator[ReplicationChecker]:
        thread = Workers("watch")  # the watcher's own thread may hang on its disk
        try:
            yield ReplicationChecker(self.folder, self._node, thread)
        finally:
            thread.stop()

    async def run(self) -> None:
        try:
            while True:
                self._woken.clear()
                if (seconds := await self.step()) > 0:
                    await self._pause(seconds)
        finally:
            self.close()

    async def _pause(self, seconds: float) -> None:
        """Wait for this long or until the folder changes, but for at least `GATHER_SECONDS`."""
        loop = asyncio.get_running_loop()
        gathered_at = loop.time() + GATHER_SECONDS
        timer = loop.call_later(max(seconds, GATHER_SECONDS), self._woken.set)
        try:
            await self._woken.wait()
        finally:
            timer.cancel()
        if (remaining_seconds := gathered_at - loop.time()) > 0:
            await asyncio.sleep(remaining_seconds)

    def close(self) -> None:
        self._end_session()
        self.files.close()
        self._thread.stop()

    async def step(self) -> float:
        """Do what is due, and return the seconds until more is."""
        try:
            seconds = await self._step()
        except Exception as error:
            self._end_session()
            problem = str(error)
            if not isinstance(error, RalnodeError):
                logger("watch").debug("where it failed", exc_info=error)
                problem = f"a bug in ralnode stops the watching of {self.folder.path}: {error!r}"
            is_missing = isinstance(error, MissingError)
            self._between_sessions = FolderState(is_scanning=False, problem=problem, is_missing=is_missing)
            seconds = seconds_to_tick(MOUNT_SECONDS) if is_missing else RETRY_SECONDS
        if self.grant is not None:
            await self._thread.run(self.files.release)
        self._log_new_warnings()
        return seconds

    async def _step(self) -> float:
        """Check the disk, start a new session if the old one is no longer valid, and run one step of the session."""
        if self._session is not None:
            await self._session.record_gone()
        self._disk_check_began = self._clock.seconds()
        try:
            disk = await self._thread.run(self._find_disk)
        finally:
            self._disk_check_began = None
        session = self._session
        if session is None or (session.files, session.disk) != (self.files, disk) or session.monitor.has_gap:
            self._end_session()
            publisher = await self._load(disk)
            session = self._session = WatchSession(publisher, disk, self._clock, self._woken.set, self._alarms)
        seconds = await session.step()
        if not self._knows_removed and await session.find_removed():
            if self.restored_count is None:
                self.restored_count, seconds = await session.restore_removed(), 0
            self._knows_removed = True
        return seconds

    def _find_disk(self) -> DiskIdentity:
        self.choose_files()
        return self.files.disk()

    def choose_files(self) -> None:
        """Choose between direct access and the reader, since root may change the grant at any time. This blocks, and
        raises ConfigError if the grants are unreadable.
        """
        grant = read_grants(self.reader.grants).get(self.folder.path) if self.reader else None
        if grant != self.grant:
            self.files.close()
            self.grant = grant
            self.files = (
                ReaderFiles(self.reader, self.folder.path, grant) if self.reader and grant else DirectFiles(self.folder)
            )

    async def _load(self, disk: DiskIdentity) -> Publisher:
        """Load the folder's saved state, and return a publisher for a new session. Raises MissingError for an empty
        mount point.
        """
        folder, index, run = self.folder, self._node.file_index, self._thread.run
        saved = SavedState(**(await run(partial(index.state, folder.index_key)) or {"is_adopting": not self._is_new}))
        seeds = await load_seeds(self._node.storage) if folder.has_seeds and saved.is_adopting else {}
        is_another_disk = bool(saved.identity or seeds) and saved.identity != disk.identity
        if is_another_disk and await run(partial(self.files.is_empty, TOP)):
            raise MissingError(
                f"the watched folder {folder.path} is empty: is its disk mounted? If so, put any file into it. "
                "What was stored stays"
            )
        untouched = await Untouched.find(seeds, folder.path, self._node.namespace, self._thread)
        saved.top_names |= {} if folder.to else renamed_tops(seeds)
        vector = await self._node.namespace.read(lambda names: names.table.version_vector())
        await run(partial(index.forget_unseen, folder.index_key, vector))
        await run(partial(index.update, folder.index_key, state=asdict(saved)))
        self._is_new = False
        return Publisher(folder, self.files, saved, untouched, self._node, self._thread)

    def _end_session(self) -> None:
        if self._session is not None:
            self._session.close()
            self.keep_alarms(self._session.left_out())
        self._session = None
        self._knows_removed = False

    def _log_new_warnings(self) -> None:
        """Log one warning for each kind of trouble, and repeat it only if the trouble has ended in between."""
        state = self.state()
        polling = f"cannot watch {self.folder.path}, scanning it from time to time instead: {state.polling_reason}"
        warnings = set(filter(None, (state.problem, state.polling_reason and polling)))
        warnings.update(reason for reason in state.left_out if reason.is_problem)
        for warning in sorted(warnings - self._logged):
            if isinstance(warning, Reason):
                first = next(each for each in self.left_out() if each.reason is warning)
                more = f" and {state.left_out[warning] - 1:,} more" if state.left_out[warning] > 1 else ""
                warning = f"left out of {self.folder.path}: {escape_path(first.path)}{more} ({first.detail})"
            self._node.log_event("warning", warning)
        self._logged = self._logged | warnings if state.is_first_scan else warnings
