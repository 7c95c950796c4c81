"""This module collects the inotify events of one watched folder for its watch session. It records which paths have
changed, and tells an editor's save, which frees a name for a moment, from a deletion.

The scanner adds each directory to inotify when it reaches it, so excluded and unreadable directories use no watches and
cause no errors.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import os
from collections.abc import Callable
from contextlib import suppress
from threading import Lock
from typing import Final

from inotify_simple import INotify, flags

from ralnode.files.ingest.file_index import join_local, split_local
from ralnode.util.folders import is_within
from ralnode.util.ticks import seconds_to_tick
from ralnode_watch.model import TOP

MOMENT_SECONDS: Final = 1.0
"""The longest time for which a name may be free before its file counts as deleted. An editor that saves by renaming
leaves the name free for milliseconds.
"""
_FROZEN_SECONDS: Final = 2 * MOMENT_SECONDS
"""The pause between two reads of inotify beyond which the process counts as having stalled, as under heavy swapping.
Events carry no time, so the intervals between those that queued up meanwhile are unknown.
"""
_PAUSE_SECONDS: Final = 0.05
"""The pause between two reads of inotify, in which the kernel merges the events of a busy file."""
_LEFT: Final = int(flags.DELETE | flags.MOVED_FROM)
_ARRIVED: Final = int(flags.CREATE | flags.MOVED_TO)
_WRITTEN: Final = int(flags.MODIFY | flags.CLOSE_WRITE)
_SELF_LEFT: Final = int(flags.DELETE_SELF | flags.MOVE_SELF)
_MASK: Final = _LEFT | _ARRIVED | _WRITTEN | _SELF_LEFT | flags.ATTRIB | flags.ONLYDIR | flags.EXCL_UNLINK
_ADD_WATCH: Final = ctypes.CDLL(None, use_errno=True).inotify_add_watch
_LIMITS: Final = {errno.ENOSPC: "max_user_watches", errno.EMFILE: "max_user_instances"}


class InotifyMonitor:
    """One inotify instance and the changes that it has reported. Paths are relative to the watched folder. Any thread
    may call `watch` and `unwatch`; all else belongs to the event loop.
    """

    def __init__(self, now: Callable[[], float], wake: Callable[[], None]) -> None:
        self.failure = ""
        """The reason why some directories are not watched, or empty if all are."""
        self.has_gap = False
        """Whether events were lost, the folder was deleted or a disk was unmounted. This monitor must then be
        replaced.
        """
        self.dirty: set[bytes] = set()
        """The paths that have changed, and that the scanner has yet to examine."""
        self.reported: dict[bytes, bool] = {}
        """The paths that the kernel has named since the last scan began, each with whether it was only written to.
        `dirty` also has paths that are merely due for another look.
        """
        self.vanished: dict[bytes, float] = {}
        """The names that have been free for no more than MOMENT_SECONDS, each with the time when it became free."""
        self.arrived: dict[bytes, float] = {}
        """The names that got a new file, each with the time of that event."""
        self._gone: set[bytes] = set()
        self._deleted: dict[tuple[bytes, bytes], bytes] = {}
        """The settled file that was deleted or moved out last, by directory and extension."""
        self._now = now
        self._wake = wake
        self._lock = Lock()
        self._directories: dict[int, frozenset[bytes]] = {}
        self._loop = asyncio.get_running_loop()
        self._inotify: INotify | None = None
        try:
            self._inotify = INotify(nonblocking=True)
        except OSError as error:
            self.failure = _explain(error)
        self._drained_at = now()
        self._timer = self._loop.call_later(seconds_to_tick(MOMENT_SECONDS), self._pulse)
        self._listen()

    def close(self) -> None:
        self._timer.cancel()
        inotify, self._inotify = self._inotify, None
        if inotify is not None:
            self._loop.remove_reader(inotify.fileno())
            inotify.close()

    def watch(self, directory: bytes, add: Callable[[bytes, int], int]) -> None:
        """Begin to report the changes in a directory; `add` is `FolderFiles.watch`. An unreadable directory is skipped,
        since the scanner reports it.
        """
        if (inotify := self._inotify) is None:
            return
        try:
            handle = add(directory, inotify.fileno())
        except OSError as error:
            if error.errno not in (errno.EACCES, errno.ENOENT, errno.ENOTDIR):
                self.failure = _explain(error)
            return
        with self._lock:
            self._directories[handle] = self._directories.get(handle, frozenset()) | {directory}

    def unwatch(self, top: bytes) -> None:
        """Stop watching a directory and those below it."""
        with self._lock:
            for handle, paths in list(self._directories.items()):
                if rest := frozenset(path for path in paths if not is_within(path, top)):
                    self._directories[handle] = rest
                elif self._directories.pop(handle) and self._inotify is not None:
                    with suppress(OSError):  # it has been deleted
                        self._inotify.rm_watch(handle)

    def take_gone(self) -> set[bytes]:
        """Return the paths whose file or directory has gone since the last call, whatever is there now."""
        self.drain()
        self.reported.update(dict.fromkeys(self._gone, False))  # whatever is there now has to be read anew
        limit = self._now() - MOMENT_SECONDS
        gone, self._gone = self._gone | {path for path, since in self.vanished.items() if since < limit}, set()
        for path in gone:
            self.vanished.pop(path, None)
        self.dirty |= gone - {TOP}
        self._deleted = {kind: path for kind, path in self._deleted.items() if path in self.vanished or path in gone}
        return gone

    def drain(self) -> None:
        """Take in the events that the kernel has queued."""
        events = self._inotify.read(timeout=0) if self._inotify is not None else ()
        before, self._drained_at = self._drained_at, self._now()
        earliest = before if self._drained_at - before > _FROZEN_SECONDS else self._drained_at
        moved_within = {event.cookie for event in events if event.mask & flags.MOVED_TO}
        for handle, mask, cookie, name in events:
            is_removal = bool(mask & _LEFT) and cookie not in moved_within
            self.has_gap |= bool(mask & (flags.Q_OVERFLOW | flags.UNMOUNT))
            for directory in self._directories.get(handle, ()):
                if name:
                    self._record_event(join_local(directory, os.fsencode(name)), mask, earliest, is_removal=is_removal)
                elif mask & flags.DELETE_SELF and not directory:
                    self._gone.add(TOP)
                    self.has_gap = True
                elif mask & flags.MOVE_SELF and not directory:  # another folder may have taken its place
                    self.reported[TOP] = False
            if mask & flags.IGNORED:
                with self._lock:
                    self._directories.pop(handle, None)
        if events:
            self._wake()

    def _record_event(self, path: bytes, mask: int, earliest: float, *, is_removal: bool) -> None:
        """Record one event. `earliest` is the earliest time at which it can have happened."""
        self.dirty.add(path)
        self.reported[path] = bool(mask & _WRITTEN) and self.reported.get(path, True)
        if mask & _LEFT and mask & flags.ISDIR:
            self._gone.add(path)
            if mask & flags.MOVED_FROM:
                self.unwatch(path)
        elif mask & _LEFT:
            self.vanished.setdefault(path, earliest)
            if is_removal and path not in self.arrived:
                self._record_deletion(path)
        elif mask & _ARRIVED:
            now = self.arrived[path] = self._now()
            if now - self.vanished.pop(path, now) > MOMENT_SECONDS:
                self._gone.add(path)

    def _record_deletion(self, path: bytes) -> None:
        """Count files as gone at once when two with the same extension leave a directory together. That is `rm *`, not
        an editor's save.
        """
        kind = split_local(path)[0], os.path.splitext(path)[1]
        other, self._deleted[kind] = self._deleted.get(kind, path), path
        if other != path and other not in self.arrived:
            self._gone |= {path, other}

    def _pulse(self) -> None:
        """Read the events every MOMENT_SECONDS, so that `drain` can tell a stalled process from a quiet folder."""
        self._timer = self._loop.call_later(seconds_to_tick(MOMENT_SECONDS), self._pulse)
        self.drain()

    def _listen(self) -> None:
        if self._inotify is not None:
            self._loop.add_reader(self._inotify.fileno(), self._read, self._inotify.fileno())

    def _read(self, descriptor: int) -> None:
        self._loop.remove_reader(descriptor)
        self._loop.call_later(_PAUSE_SECONDS, self._listen)
        self.drain()


def add_watch(inotify: int, place: bytes) -> int:
    """Add a directory to an inotify instance, which may belong to another process, and return the watch descriptor. The
    caller's permissions apply. Raises OSError.
    """
    if (handle := int(_ADD_WATCH(inotify, place, int(_MASK)))) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return handle


def _explain(error: OSError) -> str:
    """Describe a failure of inotify, naming the kernel's limit if one was reached."""
    limit = _LIMITS.get(error.errno or 0)
    return f"the limit fs.inotify.{limit} is reached; raise it with sysctl" if limit else str(error.strerror)
