"""This module does the work on one watched folder: scanning, publishing settled files, and checking for removed or
unreplicated files when idle. `FolderWatcher` calls `WatchSession.step` in a loop, and schedule.py says what is due.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from ralnode.api import LocalError
from ralnode.files.ingest.file_index import split_local
from ralnode.localfs.excludes import IGNORE_FILE, Excludes
from ralnode.namespace.model.rows import entry_of
from ralnode.util.filenames import escape_path
from ralnode.util.ticks import seconds_to_tick
from ralnode_watch.backlog import BATCH_FILES, Backlog
from ralnode_watch.events import InotifyMonitor
from ralnode_watch.files import DiskIdentity
from ralnode_watch.following import follow_moves
from ralnode_watch.model import TOP, FolderState, LeftOut, Reason
from ralnode_watch.pruning import IndexPruner
from ralnode_watch.publisher import Publisher
from ralnode_watch.removals import RemovalDetector
from ralnode_watch.replication import ReplicationChecker
from ralnode_watch.scanner import Scanner
from ralnode_watch.schedule import MOUNT_SECONDS, Schedule

GATHER_SECONDS: Final = 0.2
"""The pause before each round, so that events that follow each other closely are handled together."""
_WAITING_MAX: Final = 4 * BATCH_FILES
"""The scan pauses while this many files wait, which bounds the memory."""
_RETRIED_REASONS: Final = frozenset({Reason.UNREADABLE, Reason.DISK_MISSING})
"""inotify does not report when these faults end, so such entries are retried."""


@dataclass(frozen=True, slots=True)
class Clock:
    """The monotonic clock and the wall clock, which tests replace."""

    seconds: Callable[[], float] = time.monotonic
    wall_ns: Callable[[], int] = time.time_ns


class WatchSession:
    """One period of watching, which lasts while no inotify event is lost and the folder stays on the same disk.

    `alarms` are the left-out entries that the previous session reported as problems. Each is reported until it is examined again.
    """

    def __init__(
        self,
        publisher: Publisher,
        disk: DiskIdentity,
        clock: Clock,
        wake: Callable[[], None],
        alarms: Sequence[LeftOut],
    ) -> None:
        self.files = publisher.files
        self.disk = disk
        self.backlog = Backlog()
        self.never_copied = [each for each in alarms if each.reason is Reason.NEVER_COPIED]
        """The files that left the disk before the pool had replicas of all their blocks."""
        self.removed: Sequence[LeftOut] = ()
        """The files that were removed from the pool, and are neither excluded nor waiting."""
        self.deleted: Sequence[LeftOut] = ()
        """The files whose removal a user has confirmed on the page. They are not among `removed`."""
        self.scanning_since: float | None = None
        """The time when the running part of a scan began, or None between scans."""
        self.batch_count = 0
        """The number of batches that have stored something."""
        self.version_vector = publisher.node.engine.version_vector()
        """The namespace's state after the last such batch. A peer that has merged it knows the names of all stored files."""
        self._inherited = [each for each in alarms if each.reason is not Reason.NEVER_COPIED]
        self._has_pending_changes = True
        """Whether changes were taken from the monitor, but have yet to be scanned to the end or compared with the pool."""
        self._has_compared = False
        """Whether this session has finished a scan and then looked for files that were removed from the pool."""
        self._publisher = publisher
        self._folder, self._saved, self._index = publisher.folder, publisher.saved, publisher.node.file_index
        self._run = publisher.disk.run
        self._clock = clock
        excludes = Excludes.of(self._folder.excludes)
        self.monitor = InotifyMonitor(clock.seconds, wake)
        self._scanner = Scanner(self._folder, self.files, self._saved, self._index, self.monitor, excludes)
        self._replication = ReplicationChecker(self._folder, publisher.node, publisher.disk)
        self.removals = RemovalDetector(publisher, clock.seconds)
        self._pruner = IndexPruner(publisher, clock.seconds())
        self._schedule = Schedule(clock.seconds())
        self._gone: set[bytes] = set()
        self._followed_change_count = -1
        """The namespace's count of changes when the session last looked for moves of its target."""
        self._counted = FolderState()
        self._count()

    def state(self) -> FolderState:
        """Return the state at this instant, including the events that are still in the kernel's queue."""
        self.monitor.drain()
        if self.monitor.has_gap or self._has_reported_changes():
            return replace(self._counted, is_scanning=True)
        if self._has_pending_changes and (self._scanner.queue or not self._counted.waiting_count):
            return replace(self._counted, is_scanning=True)
        return self._counted

    def left_out(self) -> list[LeftOut]:
        return [*self.backlog.left_out(), *self.never_copied, *self.removed, *self.deleted, *self._inherited]

    @property
    def top_names(self) -> Collection[str]:
        return set(map(entry_of, self._saved.top_names.values()))

    def _has_reported_changes(self) -> bool:
        """Tell whether the monitor has a change that the counts lack. A busy file that is excluded must not count."""
        for path, is_only_written in self.monitor.reported.items():
            is_ignore_file = split_local(path)[1] == IGNORE_FILE
            is_counted = is_only_written and not is_ignore_file and self.backlog.accounts_for_writes(path)
            if not is_counted and not self._scanner.ignores(path):
                return True
        return False

    def _is_backlog_full(self) -> bool:
        return self._counted.waiting_count >= _WAITING_MAX

    def close(self) -> None:
        self.monitor.close()
        self.removals.close()

    async def step(self) -> float:
        """Scan a little and publish one batch. Return the seconds until more is due."""
        await self._follow_moves()
        self._queue_timed_scans()
        if self.monitor.dirty or self.monitor.reported or self._scanner.queue:
            self.scanning_since = self._clock.seconds()
            await self._scan()
            self.scanning_since = None
        if self.monitor.has_gap:
            return 0
        await self.record_gone()
        await self._publish()
        if not self._scanner.queue and self.backlog.next_due() > self._clock.seconds():
            await self._run_idle_checks()
            if self._scanner.doubted and not self._is_backlog_full():
                await self._queue_doubted()
                return 0
        if self._scanner.queue and not self._is_backlog_full():
            return 0
        longest = GATHER_SECONDS if self.monitor.dirty or self.monitor.vanished else seconds_to_tick(MOUNT_SECONDS)
        return min(longest, self.backlog.next_due() - self._clock.seconds())

    async def _follow_moves(self) -> None:
        change_count = self._publisher.node.namespace_db.change_count
        if change_count == self._followed_change_count:
            return
        self._followed_change_count = change_count
        if await follow_moves(self._publisher):
            self._scanner.folder = self._publisher.folder
            self.removals.note_changed(None)  # the paths that it has noted may be former names
            self._has_pending_changes = True

    async def record_gone(self) -> None:
        """Mark in the index the paths that the inotify monitor has seen disappear."""
        gone = self.monitor.take_gone()
        self._gone |= gone
        await self._mark_gone(gone)
        if TOP in gone:  # a folder that is made in its place is no empty mount point
            self._saved.identity = []
            await self._publisher.save_state()

    async def find_removed(self) -> bool:
        """Bring `removed` up to date. Return False if it is too early to know these files."""
        if self._scanner.is_first or self._saved.is_adopting:
            return False
        await self.removals.find()
        self._count()
        return True

    async def restore_removed(self) -> int:
        """Have the files of `removed` stored again, and return how many they are."""
        if paths := [each.path for each in self.removed]:
            self._has_pending_changes = True
            await self.removals.forget(paths)
            self._scanner.queue_full_scan()
            self._count()
        return len(paths)

    def _queue_timed_scans(self) -> None:
        """Queue a full scan, and another look at unreadable entries and missing disks, when they are due."""
        now = self._clock.seconds()
        if not self._scanner.queue and self._schedule.is_full_scan_due(now, has_inotify=not self.monitor.failure):
            self._scanner.queue_full_scan()
            self._schedule.note_full_scan_queued(now)
            self.monitor.dirty.update(self.backlog.paths())
        if self._schedule.is_retry_due(now) and self._counted.left_out.keys() & _RETRIED_REASONS:
            paths = [each.path for each in self.backlog.left_out() if each.reason in _RETRIED_REASONS]
            self.monitor.dirty.update(paths)
            self._schedule.note_retry(now, len(paths))

    async def _scan(self) -> None:
        """Examine the changed paths and a part of the queued directories, and update the backlog and the index."""
        monitor = self.monitor
        began = self._clock.seconds()
        mounts_before = list(self._saved.mounts)
        self._has_pending_changes |= self._has_reported_changes()
        monitor.reported.clear()
        dirty, monitor.dirty = monitor.dirty, set()
        gone, self._gone = self._gone, set()
        listed_entries_max = 0 if self._is_backlog_full() else BATCH_FILES
        found = await self._run(partial(self._scanner.scan, dirty, gone, listed_entries_max))
        if found.listed:
            self._schedule.note_listing(self._clock.seconds() - began)
        if await self._run(self.files.disk) != self.disk or TOP in found.missing:
            monitor.has_gap = True  # what seems to be missing has only been unmounted
            return
        if top := next((each for each in found.left_out if each.path == TOP), None):
            raise LocalError(f"cannot watch the folder {self._folder.path}: {top.detail}")
        monitor.drain()
        missing = [path for path in found.missing if path not in monitor.vanished and path not in monitor.dirty]
        await self._mark_gone([*missing, *(path for path in found.replaced if path not in monitor.arrived)])
        self.backlog.update(found, self._clock.seconds(), self._clock.wall_ns())
        for path in dirty - monitor.dirty:
            if path not in self.backlog:
                monitor.arrived.pop(path, None)
        is_another_disk = self._saved.identity != self.disk.identity and bool(found.candidates)
        if is_another_disk or mounts_before != self._saved.mounts:
            self._saved.identity = self.disk.identity
            await self._publisher.save_state()
        self._count()

    async def _queue_doubted(self) -> None:
        """Have the next scan examine some files whose stamps prove nothing, so that they are read again."""
        self._has_pending_changes = True
        paths = await self._run(self._scanner.take_doubted)
        self.monitor.dirty.update(paths)
        if not paths:  # otherwise the next scan counts them
            self._count()

    async def _publish(self) -> None:
        """Publish the batch that is due, and postpone the entries that fail."""
        if not (batch := self.backlog.due(self._clock.seconds())):
            return
        failures = {each.path: each for each in await self._publisher.publish(batch)}
        self.monitor.drain()
        if self._publisher.indexed_paths:
            self.batch_count += 1
            self.version_vector = self._publisher.node.engine.version_vector()
            self._has_pending_changes = True  # a file that was put back may still be removed from the pool
        self.removals.note_indexed(self._publisher.indexed_paths)
        self._publisher.indexed_paths.clear()
        for path in (each.path for each in batch):
            if path in failures:
                self.backlog.postpone(failures[path], self._clock.seconds())
                self.monitor.dirty.add(path)
            else:
                self.backlog.finish(path)
                if path not in self.monitor.dirty:
                    self.monitor.arrived.pop(path, None)
        self._count()

    async def _run_idle_checks(self) -> None:
        """Look for files that were removed from the pool or lack replicas, and prune the index. This must wait until
        the settled files, and so all moves, are published.
        """
        now = self._clock.seconds()
        if self._saved.is_adopting and not self._counted.waiting_count and Reason.REFUSED not in self._counted.left_out:
            self._saved.is_adopting = False
            self._publisher.untouched.names.clear()
            await self._publisher.save_state()
        await self._compare_with_pool(now)
        await self._check_replicas(now)
        await self._pruner.prune_if_due(now)

    async def _compare_with_pool(self, now: float) -> None:
        """Look for files that were removed from the pool, after a change or when that is due."""
        is_due = self._has_pending_changes or self._schedule.is_comparison_due(now)
        if is_due and await self.removals.find():
            self._schedule.note_comparison(now, self._clock.seconds())
            self._count()
        if self._has_pending_changes:
            self._has_pending_changes = False
            self._has_compared = True
            self._count()

    async def _check_replicas(self, now: float) -> None:
        """Run the confirmation and the healing that schedule.py describes, if they are due."""
        engine = self._publisher.node.engine
        if engine.is_away():  # every file that a laptop has handed over would seem to be lost
            self._schedule.postpone_checks_of_replicas(now)
        if self._schedule.is_confirmation_due(now):
            already_reported = set(self.never_copied)
            self.never_copied = await self._replication.confirm_gone()
            self._schedule.note_confirmation(now, len(self.never_copied))
            if set(self.never_copied) - already_reported:  # another file on the disk may have the same content
                self._schedule.heal_at_once(now)
            self._count()
        if self._schedule.is_healing_due(now, are_blocks_listed=engine.is_listed()):
            self.monitor.dirty.update(await self._replication.invalidate_incomplete())
            self._schedule.note_healing(now, self._clock.seconds())

    async def _mark_gone(self, paths: Collection[bytes]) -> None:
        if paths:
            await self._run(partial(self._index.mark_gone, self._folder.index_key, paths))
            self.removals.note_gone(paths)
            self._schedule.note_files_gone(self._clock.seconds())

    def _count(self) -> None:
        """Recompute `removed`, `deleted` and the counts of `state`."""
        waiting_count, counts = self.backlog.counts()
        detail = (
            "it was removed from the pool. Delete it here too, exclude it, or store it again with: "
            f"ralnode watch add {shlex.quote(escape_path(self._folder.local(TOP)))}"
        )
        removed = (path for path in self.removals.paths if not self.backlog.covers(path))
        self.removed = [LeftOut(path, Reason.REMOVED, detail) for path in removed]
        deleted = (path for path in self.removals.accepted_paths if not self.backlog.covers(path))
        self.deleted = [LeftOut(path, Reason.DELETED, "it was deleted on the page") for path in deleted]
        self._drop_examined_alarms()
        counts.update(each.reason for each in (*self.never_copied, *self.removed, *self.deleted, *self._inherited))
        is_first_scan = self._scanner.is_first or bool(self._scanner.doubted)
        has_only_directories = not waiting_count and self.backlog.has_waiting_entries()
        self._counted = FolderState(
            is_scanning=is_first_scan or has_only_directories,
            waiting_count=waiting_count,
            left_out=counts,
            polling_reason=self.monitor.failure,
            is_first_scan=is_first_scan,
        )

    def _drop_examined_alarms(self) -> None:
        """Drop the inherited alarms that this session has raised again, or has found to be over."""
        if self._has_compared:
            self._inherited = [each for each in self._inherited if each.path in self.backlog]
        if self._inherited:
            known = {each.path for each in (*self.backlog.left_out(), *self.removed, *self.deleted)}
            self._inherited = [each for each in self._inherited if each.path not in known]
