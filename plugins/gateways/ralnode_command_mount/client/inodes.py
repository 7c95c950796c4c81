"""The files and folders that the kernel knows, as a tree of `Inode`s.

The kernel keeps pages and a size for each inode. So an inode stands for one *version* of a file, together with the edits
made to it here. A version from elsewhere gets a new inode, and the old one is *superseded*: programs that have it open
keep their version. `st_ino` is a hash of the path, and so stays the same across versions and mounts.
"""

from __future__ import annotations

import asyncio
import errno
import hashlib
import os
import stat
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from itertools import count, islice
from typing import TYPE_CHECKING, Final

from ralnode.util.filenames import unescape_name
from ralnode_command_mount.client.path_lock import PathLock
from ralnode_command_mount.fuse import callers
from ralnode_command_mount.fuse.abi import ROOT_ID
from ralnode_command_mount.messages import Attributes, MountEntry

if TYPE_CHECKING:
    from ralnode_command_mount.client.content import EditedContent

CACHE_SECONDS: Final = 1
"""The time for which the kernel and the mount trust a name and its attributes. Opening a file always checks its name."""
PRESENT: Final = 0
"""The `time_ms` of everything outside the folder `.snapshots`."""
SNAPSHOT_LIST: Final = -1
"""The `time_ms` of the folder `.snapshots`."""
_INODES_MAX: Final = 100_000
"""The number of inodes above which the kernel is asked to drop the oldest. Each takes about 800 bytes here."""
_DROPPED_AT_ONCE: Final = 10_000


def refusal(code: int) -> OSError:
    """Return the error with which a handler refuses a request."""
    return OSError(code, os.strerror(code))


class Save(Enum):
    """How far the programs have come that write a file."""

    OPEN = auto()
    CLOSED = auto()
    ABANDONED = auto()
    """The file was closed for its writer, because that was killed or its SMB session ended."""


@dataclass(slots=True, eq=False, repr=False)
class Edits:
    """The state of an inode that this mount has opened or changed."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held by whoever changes the inode, or reads its edited content. Take it before the `PathLock`."""
    content: EditedContent | None = None
    """The changes that are not committed yet, if there are any."""
    save: Save = Save.CLOSED
    has_unfinished_version: bool = False
    """Whether the last commit was unfinished, so that the node must be told when the file is closed."""
    opened_mark: int = 0
    """The pool's moment at which the file was opened for writing, or 0 if that is unknown."""
    has_unstored_time: bool = False
    """Whether a folder's modification time is newer here than in the pool; see folder_times.py."""
    is_interrupted: bool = False
    """Whether the handles that are open must not write, because earlier writes may be lost; see write_guard.py."""
    is_setting_acl: bool = False
    """Whether the next chmod by Samba stands for an ACL; see samba.py."""
    lost_errno: int = 0
    """The error with which the uncommitted changes were lost, if they were. The inode is of no use afterwards."""
    open_count: int = 0
    writer_count: int = 0
    """The number of open handles that may write, also through a memory map."""
    written_ctime_ns: int = 0
    """The change time that the node gave this mount's last write. Samba needs a commit to change nothing in `stat`."""
    created_at: float = float("-inf")
    """The monotonic time at which this mount created the file."""
    creator_id: int | None = None
    """The thread that created the file through this mount."""
    is_listed_by_creator: bool = False
    """Whether that thread's process has listed the file's folder since the file was created or last synced."""
    conflict_at: float = float("-inf")
    """The monotonic time at which the file became a conflict copy. For a moment, the kernel knows its old name."""
    transient: tuple[str, ...] = ()
    """The versions that the next change may thin out; see node/transient_versions.py."""
    transient_since: float = 0.0
    leaves_changed_in_save: set[int] = field(default_factory=set)
    """The leaves that were committed since `transient_since`, and since the last full hour."""

    @property
    def was_created_here(self) -> bool:
        return self.created_at > float("-inf")

    def is_creator(self, thread_id: int) -> bool:
        return self.creator_id is not None and callers.is_same_process(thread_id, self.creator_id)

    def check(self) -> None:
        """Raise the error with which changes were lost, if any were."""
        if self.lost_errno:
            raise refusal(self.lost_errno)


@dataclass(slots=True, eq=False, repr=False)
class Inode:
    """A file, folder, link or special file that the kernel knows by `id`."""

    id: int
    ino: int
    parent: Inode | None
    entry: MountEntry
    """The name and attributes, including changes that are not committed yet."""
    time_ms: int
    """The time of the snapshot that holds this inode, or else `PRESENT` or `SNAPSHOT_LIST`."""
    children: dict[str, Inode] | None = None
    """The current inodes in a folder, by name."""
    lookup_count: int = 0
    is_unlinked: bool = False
    atime_ns: int | None = None
    """An access time that a program has set on this inode."""
    marked_ns: int = 0
    """The latest access time that a program has set on an earlier inode of this file; see access_times.py."""
    stored_ctime_ns: int = 0
    """The latest change time from elsewhere. Only this shows that an equal file was renamed to this name."""
    edits: Edits | None = None
    changed_at: float = 0.0
    """The monotonic time of the last change here, to the inode or to an entry in it. Older answers are outdated."""
    checked_at: float = 0.0
    """The monotonic time of the last request whose answer confirmed `entry`."""

    def __post_init__(self) -> None:
        if self.entry.attributes.is_folder:
            self.children = {}

    @property
    def is_in_snapshots(self) -> bool:
        """Tell whether this is the folder `.snapshots` or lies in it, and is therefore read-only."""
        return self.time_ms != PRESENT

    @property
    def is_snapshot_list(self) -> bool:
        """Tell whether this is the folder `.snapshots` itself."""
        return self.time_ms == SNAPSHOT_LIST

    @property
    def is_folder(self) -> bool:
        return self.children is not None

    @property
    def is_current(self) -> bool:
        """Tell whether its name still leads to this inode, which is neither superseded nor unlinked."""
        return self.parent is None or (self.parent.children or {}).get(self.entry.name) is self

    @property
    def has_local_changes(self) -> bool:
        """Tell whether a change is uncommitted or in progress, so that the node's answers do not apply."""
        return self.edits is not None and (self.edits.content is not None or self.edits.lock.locked())

    def editable(self) -> Edits:
        """Return the inode's `edits`, creating them if necessary."""
        if self.edits is None:
            self.edits = Edits()
        return self.edits

    def path(self, name: str = "") -> str:
        """Return the path within the mounted folder or its snapshot, of this inode or of a name in it."""
        names, inode = [name] if name else [], self
        while inode.parent is not None and inode.parent.time_ms == inode.time_ms:
            names.append(inode.entry.name)
            inode = inode.parent
        return "/".join(reversed(names))

    def is_below(self, folder: Inode) -> bool:
        above = self.parent
        while above is not None and above is not folder:
            above = above.parent
        return above is folder

    def note_change(self) -> None:
        """Record a change here, so that answers which were requested before it are not applied."""
        self.changed_at = self.checked_at = time.monotonic()
        if self.parent is not None:
            self.parent.changed_at = self.changed_at


class Inodes:
    """The table of inodes. `invalidate` asks the kernel to drop a name, given the id of its folder."""

    def __init__(self, invalidate: Callable[[int, bytes], None]) -> None:
        self.top = Inode(ROOT_ID, ROOT_ID, None, MountEntry("", Attributes(stat.S_IFDIR | 0o700, 0)), 0)
        self.paths = PathLock()
        self._by_id = {ROOT_ID: self.top}
        self._ids = count(ROOT_ID + 1)
        self._displaced: dict[int, int] = {}
        """The `ino` of each inode that has left the path from which it was computed, by the inode's id."""
        self._displaced_inos: Counter[int] = Counter()
        self._invalidate = invalidate
        self._added_count = 0

    def __getitem__(self, inode_id: int) -> Inode:
        try:
            return self._by_id[inode_id]
        except KeyError:
            raise refusal(errno.ESTALE) from None

    def ino_for(self, parent: Inode, name: str) -> int:
        """Return the `st_ino` for a name. It is salted while a renamed or unlinked file still has the plain one."""
        text = f"{parent.time_ms}/{parent.path(name)}".encode()
        while True:
            ino = int.from_bytes(hashlib.blake2b(text, digest_size=8).digest()) >> 1
            if ino > ROOT_ID and ino not in self._displaced_inos:
                return ino
            text += b"\0"

    def add(self, parent: Inode, entry: MountEntry, time_ms: int | None = None) -> Inode:
        """Create the inode for an entry. One that had its name is superseded, and passes on its `st_ino`."""
        assert parent.children is not None
        before = parent.children.get(entry.name)
        is_same_type = before is not None and _file_type(before.entry) == _file_type(entry)
        ino = before.ino if before is not None and is_same_type else self.ino_for(parent, entry.name)
        inode = Inode(next(self._ids), ino, parent, entry, parent.time_ms if time_ms is None else time_ms)
        parent.children[entry.name] = self._by_id[inode.id] = inode
        if ino in self._displaced_inos:
            self._displace(inode)
        self._added_count += 1
        if self._added_count % _DROPPED_AT_ONCE == 0 and len(self._by_id) > _INODES_MAX:
            self._drop_oldest()
        return inode

    def adopt(self, parent: Inode, entry: MountEntry, asked_at: float) -> Inode:
        """Return the inode for an entry with which the node has answered a request of the time `asked_at`."""
        known = (parent.children or {}).get(entry.name)
        if known is not None and (known.has_local_changes or known.changed_at > asked_at):
            return known
        if known is not None and known.edits is not None and known.edits.has_unstored_time:
            entry = entry._replace(attributes=replace(entry.attributes, mtime_ns=known.entry.attributes.mtime_ns))
        if known is None or not is_same_version(known.entry, entry):
            known = self.add(parent, entry)
        elif known.entry.attributes != entry.attributes:
            known.entry = entry  # otherwise `st_ctime` stays as programs have seen it, whenever the commit came
        if known.edits is None or entry.ctime_ns > known.edits.written_ctime_ns:
            known.stored_ctime_ns = max(known.stored_ctime_ns, entry.ctime_ns)
        known.checked_at = asked_at
        return known

    def supersede(self, inode: Inode) -> None:
        """Take an inode's name away, so that the next lookup finds what the pool has there."""
        if inode.parent is not None and inode.parent.children is not None and inode.is_current:
            del inode.parent.children[inode.entry.name]

    def unlink(self, inode: Inode) -> None:
        """Record that an inode was deleted through this mount."""
        self.supersede(inode)
        self._displace(inode)
        inode.is_unlinked = True

    def move(self, inode: Inode, parent: Inode, name: str) -> None:
        """Record that an inode was renamed through this mount. It keeps its `st_ino` while the kernel knows it."""
        assert parent.children is not None
        was_superseded = not inode.is_current
        self.supersede(inode)
        inode.parent, inode.entry = parent, inode.entry._replace(name=name)
        if was_superseded:  # it becomes a conflict copy, and the other version has taken over its number
            self._renumber(inode)
        parent.children[name] = inode
        if inode.id not in self._by_id:  # the kernel has forgotten it meanwhile, since the renaming program was killed
            self.supersede(inode)
        below = [inode]
        while below:
            self._displace(each := below.pop())
            below += (each.children or {}).values()

    def _displace(self, inode: Inode) -> None:
        if inode.id not in self._displaced and inode.id in self._by_id:
            self._displaced[inode.id] = inode.ino
            self._displaced_inos[inode.ino] += 1

    def _release_number(self, inode: Inode) -> None:
        if (ino := self._displaced.pop(inode.id, None)) is not None:
            self._displaced_inos[ino] -= 1
            if not self._displaced_inos[ino]:
                del self._displaced_inos[ino]

    def _renumber(self, inode: Inode) -> None:
        """Give an inode an unused number from its present path, and release its old one."""
        assert inode.parent is not None
        ino = self.ino_for(inode.parent, inode.entry.name)
        self._release_number(inode)
        inode.ino = ino

    async def unshare_number(self, inode: Inode) -> None:
        """Make a file the only one with its `st_ino`, before it is written. Only shared_numbers.py shares any."""

    def forget(self, inode_id: int, lookup_count: int) -> None:
        """Subtract lookups that the kernel has forgotten, and drop the inode with the last one."""
        if (inode := self._by_id.get(inode_id)) is None or inode is self.top:
            return
        inode.lookup_count -= lookup_count
        self.drop_if_forgotten(inode)

    def drop_if_forgotten(self, inode: Inode) -> None:
        """Drop an inode and the folders above it, as far as the kernel has forgotten them.

        A file whose changes wait to be stored stays with its folders, so that the next lookup finds those changes.
        """
        while inode.parent is not None and inode.lookup_count <= 0 and not _has_uncommitted_content(inode):
            self._by_id.pop(inode.id, None)
            self.supersede(inode)
            self._release_number(inode)
            inode = inode.parent

    def _drop_oldest(self) -> None:
        """Ask the kernel to forget the oldest files. It would otherwise keep them until the machine's memory is full."""
        files = (each for each in self._by_id.values() if each.children is None and each.is_current)
        unused = (each for each in files if each.edits is None or not each.edits.open_count)
        for inode in islice(unused, min(2 * _DROPPED_AT_ONCE, len(self._by_id) - _INODES_MAX + _DROPPED_AT_ONCE)):
            assert inode.parent is not None
            self._invalidate(inode.parent.id, unescape_name(inode.entry.name))


def _has_uncommitted_content(inode: Inode) -> bool:
    if inode.children is None:
        return inode.edits is not None and inode.edits.content is not None
    return any(map(_has_uncommitted_content, inode.children.values()))


def is_same_version(one: MountEntry, other: MountEntry) -> bool:
    """Tell whether two entries have the same type and content, so that one inode can stand for both."""
    return (one.root, _file_type(one), one.attributes.target) == (
        other.root,
        _file_type(other),
        other.attributes.target,
    )


def _file_type(entry: MountEntry) -> int:
    return stat.S_IFMT(entry.attributes.mode)
