"""This module compares a watched folder's directories with the file index, and reports new, changed, missing and
skipped entries. The watch session calls it in a worker thread, since it blocks. It reads no content except ignore
files, and writes nothing to disk.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from ralnode.api import UsageError
from ralnode.api.paths import check_path
from ralnode.dag.tree import DEPTH_MAX
from ralnode.engine.blockmap.content_set import HIDDEN
from ralnode.files.ingest.file_index import FileIndex, IndexEntry, Presence, join_local, split_local
from ralnode.internal.system.folder_list import WatchedFolder
from ralnode.localfs.excludes import IGNORE_FILE, Excludes
from ralnode.localfs.file_identity import is_coarse
from ralnode.localfs.model import DIRECTORY, FILE, Item
from ralnode.localfs.pool_mounts import POOL_MOUNT_TYPES
from ralnode.localfs.stamp_trust import FileSystems
from ralnode.localfs.walk import stamp_of
from ralnode.localfs.withheld import is_system_name
from ralnode_watch.events import InotifyMonitor
from ralnode_watch.files import FolderFiles
from ralnode_watch.model import TOP, Candidate, LeftOut, Reason, SavedState
from ralnode_watch.privacy import WithheldError
from ralnode_watch.target import Target

_CARD_TYPES: Final = ("vfat", "msdos", "exfat", "fuseblk")
"""The file system types of memory cards."""
_DOUBTED_PER_BATCH: Final = 256
"""A batch takes no further doubted directory once it has this many files, because new files have to wait for it."""


@dataclass(slots=True)
class ScanResult:
    """The result of one scan. It replaces all that was known of the `examined` paths and of the entries of the `listed`
    directories.
    """

    examined: list[bytes] = field(default_factory=list)
    listed: set[bytes] = field(default_factory=set)
    dropped: set[bytes] = field(default_factory=set)
    """Directories whose subtrees are no longer scanned."""
    candidates: list[Candidate] = field(default_factory=list)
    replaced: list[bytes] = field(default_factory=list)
    """The paths of the candidates whose inode or birth time shows that they are not the indexed file."""
    linked: set[int] = field(default_factory=set)
    """The inodes of the candidates that have several hard links. The kernel reports a write under only one of the
    names.
    """
    missing: list[bytes] = field(default_factory=list)
    left_out: list[LeftOut] = field(default_factory=list)
    deferred: set[bytes] = field(default_factory=set)
    """The directories that this scan has queued but not listed. What was known of them still holds."""


class _Directory(NamedTuple):
    """A directory that has been listed, and the exclude patterns that apply inside it."""

    device: int
    inode: int
    mode: int
    excludes: Excludes


@dataclass(eq=False)
class Scanner:
    """An incremental scan of one folder. It adds each directory to the inotify monitor, and must be replaced together
    with that monitor.
    """

    folder: WatchedFolder
    files: FolderFiles
    saved: SavedState
    index: FileIndex
    monitor: InotifyMonitor
    excludes: Excludes
    """The patterns that the user has given for the whole folder."""
    queue: dict[bytes, None] = field(default_factory=lambda: {TOP: None}, init=False)
    """The directories that are still to be listed, with all below them, as an ordered set."""
    is_first: bool = field(default=True, init=False)
    """Whether the first full scan is still under way."""
    doubted: set[bytes] = field(default_factory=set, init=False)
    """The directories with files that the first scan has skipped because of an equal but untrusted stamp. These files
    are read after that scan, so that new files are stored first.
    """
    _known: dict[bytes, _Directory] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        self._file_systems = FileSystems(self.files.file_system_type)

    def scan(self, paths: Iterable[bytes], gone: Collection[bytes], entries_max: int) -> ScanResult:
        """Examine `paths`, and then queued directories until `entries_max` entries were seen. The directories in `gone`
        are forgotten first. Raises LocalError.
        """
        found = ScanResult()
        self._forget(gone, found)
        self._examine_paths(paths, found)
        if found.linked:
            links = {each.path for each in self.index.with_inodes(self.folder.index_key, found.linked)}
            self._examine_paths(links.difference(found.examined), found)
        while self.queue and entries_max > 0:
            entries_max -= 1 + self._list(self.queue.popitem()[0], found)
        self._forget([*found.missing, *(each.path for each in found.left_out)], found)
        # A file may have been examined before its directory turned out to be unreadable, as with a new `.ralignore`.
        found.candidates = [each for each in found.candidates if split_local(each.path)[0] in self._known]
        found.deferred = {path for path in found.deferred if path in self.queue}
        self.is_first &= bool(self.queue)
        return found

    def queue_full_scan(self) -> None:
        """Have the next scans list the whole folder."""
        self.queue[TOP] = None

    def ignores(self, path: bytes) -> bool:
        """Tell whether a path is left out by its name, or lies in a directory that is not listed. This does no IO, and
        may be called during a scan.
        """
        parent, name = split_local(path)
        if (directory := self._known.get(parent)) is None:
            return True
        if not path or name == IGNORE_FILE:
            return False
        return all(self._exclusion(path, directory, is_folder=is_folder) for is_folder in (False, True))

    def take_doubted(self) -> list[bytes]:
        """Return the files of the next few `doubted` directories, to be given to `scan` as paths. Raises LocalError."""
        paths: list[bytes] = []
        while self.doubted and len(paths) < _DOUBTED_PER_BATCH:
            entries = self.index.children(self.folder.index_key, self.doubted.pop())
            paths += [path for path, entry in entries.items() if entry.kind == FILE]
        return paths

    def _examine_paths(self, paths: Iterable[bytes], found: ScanResult) -> None:
        for path in paths:
            parent, name = split_local(path)
            found.examined.append(path)
            if parent in self._known:
                self._examine(path, self.index.get(self.folder.index_key, path), found, recurses=False)
            if name == IGNORE_FILE:
                self.queue[parent] = None

    def _forget(self, paths: Collection[bytes], found: ScanResult) -> None:
        tops = {path for path in paths if path in self._known}
        if tops:
            found.dropped |= tops
            self._known = {path: each for path, each in self._known.items() if not is_within_any(path, tops)}

    def _list(self, directory: bytes, found: ScanResult) -> int:
        """Examine a directory and its entries, and return how many those are."""
        parent = self._known.get(split_local(directory)[0]) if directory else None
        if directory and parent is None:
            return 0
        found.examined.append(directory)
        try:
            names = self._enter(directory, parent, found)
        except FileNotFoundError, NotADirectoryError:
            found.missing.append(directory)
            return 0
        except (OSError, UsageError, WithheldError) as error:
            found.left_out.append(_left_out(directory, error))
            return 0
        found.listed.add(directory)
        entries = self.index.children(self.folder.index_key, directory)
        for name in names:
            path = join_local(directory, name)
            self._examine(path, entries.pop(path, None), found, recurses=True)
        found.missing += entries
        return len(names)

    def _enter(self, directory: bytes, parent: _Directory | None, found: ScanResult) -> list[bytes]:
        """Watch a directory with inotify, load its exclude patterns, and return its names."""
        self.monitor.watch(directory, self.files.watch)  # before the listing, so that nothing falls between the two
        status, names = self.files.enter(directory)
        if parent is not None:
            self._check_mount(directory, is_mounted=status.st_dev != parent.device, is_empty=not names)
            self._compare(directory, status, self.index.get(self.folder.index_key, directory), found)
        excludes = parent.excludes if parent else self.excludes
        if IGNORE_FILE in names:
            excludes = excludes.with_file(directory, self.files.read_ignore_file(directory))
        self._known[directory] = _Directory(status.st_dev, status.st_ino, status.st_mode, excludes)
        return names

    def _check_mount(self, directory: bytes, *, is_mounted: bool, is_empty: bool) -> None:
        """Keep the saved mount points up to date. Raise WithheldError for a mount of the pool, and for a mount point
        whose disk is missing.
        """
        name, mounts = os.fsdecode(directory), self.saved.mounts
        if (
            is_mounted
            and not self.files.is_followed(directory)
            and self.files.file_system_type(directory) in POOL_MOUNT_TYPES
        ):
            raise WithheldError(Reason.SPECIAL, "this mount may be the pool itself; exclude it, or watch it separately")
        if is_mounted and name not in mounts:
            mounts.append(name)
        elif not is_mounted and name in mounts:
            if is_empty:
                raise WithheldError(
                    Reason.DISK_MISSING, "is its disk mounted? If that has gone for good, remove the empty folder"
                )
            mounts.remove(name)

    def _examine(self, path: bytes, entry: IndexEntry | None, found: ScanResult, *, recurses: bool) -> None:
        """Compare one entry with the index, or queue it if it is a directory that has to be listed.

        `recurses` is set for the entries of a directory that is being listed. Any other entry was singled out, for
        example by a reported write, and is therefore *suspect*.
        """
        try:
            status = self._stat(path)
            if not stat.S_ISDIR(status.st_mode):
                self._compare(path, status, entry, found, is_suspect=not recurses)
            elif recurses or self._known.get(path, ())[:3] != (status.st_dev, status.st_ino, status.st_mode):
                self.queue[path] = None
                found.deferred.add(path)
            else:
                self._compare(path, status, entry, found)
        except FileNotFoundError, NotADirectoryError:
            found.missing += [path] if entry is not None and entry.presence is Presence.HERE else []
        except (OSError, WithheldError) as error:
            found.left_out.append(_left_out(path, error))

    def _stat(self, path: bytes) -> os.stat_result:
        """Return the status of an entry that is meant to be stored. Raises WithheldError and OSError."""
        try:
            status = self.files.lstat(path)
        except (OSError, WithheldError) as error:
            if not isinstance(error, FileNotFoundError | NotADirectoryError):
                self._check_wanted(path, is_folder=True)
            raise
        if not (stat.S_ISLNK(status.st_mode) and self.files.is_followed(path)):
            self._check_wanted(path, is_folder=stat.S_ISDIR(status.st_mode))
            return status
        place = self.folder.local(path)
        self._check_wanted(path, is_folder=not os.path.isfile(place))
        try:
            return os.stat(place)
        except FileNotFoundError:
            raise WithheldError(Reason.DISK_MISSING, "the link leads nowhere; is its disk mounted?") from None

    def _check_wanted(self, path: bytes, *, is_folder: bool) -> None:
        """Raise WithheldError for an entry that is excluded, hidden or litter."""
        directory = self._known[split_local(path)[0]]
        if error := self._exclusion(path, directory, is_folder=is_folder):
            raise error

    def _exclusion(self, path: bytes, directory: _Directory, *, is_folder: bool) -> WithheldError | None:
        name = split_local(path)[1]
        is_excluded = directory.excludes.match(path, is_folder=is_folder)
        if is_excluded:
            return WithheldError(Reason.EXCLUDED, "it matches an exclude")
        if is_excluded is None and self.folder.includes_hidden and is_system_name(name):
            return WithheldError(Reason.EXCLUDED, "it is litter that a system makes by itself")
        if is_excluded is None and not self.folder.includes_hidden and name.startswith(b"."):
            return WithheldError(Reason.HIDDEN, "its name begins with a dot")
        return None

    def _compare(
        self,
        path: bytes,
        status: os.stat_result,
        entry: IndexEntry | None,
        found: ScanResult,
        *,
        is_suspect: bool = False,
    ) -> None:
        """Add an entry to the candidates unless it matches its index entry. A suspect file matches only if its stamp is
        trusted.
        """
        if entry is not None and entry.presence is not Presence.HERE:
            entry = None
        if entry and entry.kind == FILE and entry.stamp == stamp_of(status):
            if self._file_systems.is_stamp_trusted(path, status):
                return
            if not (is_suspect or self._may_be_swapped(path, status)):
                if self.is_first:
                    self.doubted.add(split_local(path)[0])
                return
        candidate = self._describe(path, status)
        item = candidate.item
        if entry is not None and item.kind == entry.kind != FILE and entry.digest == digest_of(item):
            return
        found.candidates.append(candidate)
        if item.kind == FILE and status.st_nlink > 1:
            found.linked.add(status.st_ino)
        if entry is not None and self._is_another(candidate, entry):
            found.replaced.append(path)

    def _may_be_swapped(self, path: bytes, status: os.stat_result) -> bool:
        """Tell whether a file may be on another FAT card: a camera without a clock repeats the whole stamp."""
        if not (self.is_first and is_coarse(status.st_ctime_ns)):
            return False
        return self._file_systems.type_of(path, status) in _CARD_TYPES

    def _is_another(self, candidate: Candidate, entry: IndexEntry) -> bool:
        """Tell whether a candidate is another file than the indexed one, rather than an edit of it."""
        if candidate.item.kind != FILE or entry.kind != FILE:
            return candidate.item.kind != entry.kind
        if self.is_first and is_coarse(candidate.birth_ns):  # an inode alone proves nothing after a gap
            return True
        return (candidate.item.stamp.inode, candidate.birth_ns) != (entry.stamp.inode, entry.birth_ns)

    def _describe(self, path: bytes, status: os.stat_result) -> Candidate:
        """Return the candidate for an entry. Raise WithheldError if the pool cannot take its name or its type."""
        parts = path.split(b"/")
        try:
            pool_path = Target(self.folder.to, self.saved.top_names).pool_path(path)
            if check_path(pool_path).startswith(HIDDEN):
                raise ValueError(f"names that begin with {HIDDEN} belong to ralnode")
            if len(parts) >= DEPTH_MAX:
                raise ValueError(f"folders are more than {DEPTH_MAX} deep")
            item, birth_ns = self.files.describe(path, status)
        except UsageError:
            raise WithheldError(Reason.SPECIAL, "it is a pipe, a socket or a device") from None
        except ValueError as error:
            raise WithheldError(Reason.BAD_NAME, str(error)) from None
        item.is_stamp_trusted = item.kind == FILE and self._file_systems.is_stamp_trusted(path, status)
        return Candidate(path, item, birth_ns)


def digest_of(item: Item) -> bytes:
    """Return the value by which the index compares an entry that is no file: a directory's mode, or a link's target."""
    return b"%o" % (item.mode or 0) if item.kind == DIRECTORY else item.target


def is_within_any(path: bytes, tops: Collection[bytes]) -> bool:
    """Tell whether a local path is one of these or lies below one."""
    while path and path not in tops:
        path = split_local(path)[0]
    return path in tops


def _left_out(path: bytes, error: Exception) -> LeftOut:
    if isinstance(error, WithheldError):
        return LeftOut(path, error.reason, str(error))
    return LeftOut(path, Reason.UNREADABLE, getattr(error, "strerror", None) or str(error))
