"""The values of adding content: what is asked, what comes in, how far it is, what came of it."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from threading import Lock
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from ralnode.api import Facts, LocalError
from ralnode.api.filenames import escape_name, escape_target
from ralnode.api.policy import PolicyChange
from ralnode.dag.profile import V1_2025, Profile
from ralnode.namespace.model.add_target import AddTarget

if TYPE_CHECKING:  # the command line imports this module, and must start quickly
    from ralnode.dag.build import Built
    from ralnode.dag.walk import Dag
    from ralnode.files.ingest.previous_adds import PreviousAdds
    from ralnode.files.write.transaction import WriteTransaction
    from ralnode.namespace.model.rows import Content

FILE = "file"
DIRECTORY = "directory"
SYMLINK = "symlink"


@dataclass(frozen=True, slots=True)
class AddOptions:
    name: str = ""
    """At the top of the pool; empty takes the last part of the path."""
    profile: Profile = V1_2025
    link: bool = False
    """By reference: the file stays where it is and no second copy is made. Needs raw leaves."""
    hidden: bool = False
    """Take in entries whose name begins with a dot."""
    copies: int | None = None
    priority: int = 0
    """Defaults for a new top-level name, instead of the node's. What a user demands goes in `asked`."""
    to: str = ""
    """The folder that it goes into; empty is the top."""
    origin: str = ""
    """Where it lies, as `attic:/home/ann/photos`: what was added from there before gets new versions."""
    replaces: bool = False
    mirrors: bool = False
    skips_failed: bool = False
    """Go on without files that cannot be read or that change meanwhile: see `Added.failed`."""
    notes_small_files: bool = True
    """Leave a checkpoint for every file, not only for those that take long to read again."""
    asked: PolicyChange = field(default_factory=dict)
    """Settings that the user has given with this write."""
    keeps_both: bool = False
    is_explicit: bool = False
    """See `AddTarget` for both."""
    rereads: bool = False
    """Read every file, whatever the index and the checkpoints say."""

    def at(self, path: str) -> AddOptions:
        """Return these options for another spelling of their path."""
        to, _, name = path.rpartition("/")
        return self if path == self.place.path else replace(self, to=to, name=name)

    @property
    def place(self) -> AddTarget:
        path = f"{self.to.strip('/')}/{self.name}" if self.to.strip("/") else self.name
        origin = self.origin
        if not origin.isprintable():
            origin = "".join(each if each.isprintable() else "\ufffd" for each in origin)
        return AddTarget(
            path,
            origin,
            self.copies or 0,
            self.priority,
            self.replaces,
            self.mirrors,
            self.keeps_both,
            self.asked,
            self.is_explicit,
        )


class Stamp(NamedTuple):
    """By which a file is known to be the one that was read before. `inode` is 0 for a file on another machine."""

    size_bytes: int
    mtime_ns: int
    inode: int = 0
    ctime_ns: int = 0
    """No program can set it back. 0 if a client has not sent it."""


@dataclass(frozen=True, slots=True)
class Item:
    """One entry of what is added, in depth-first order. `path` is relative, and empty for the top itself."""

    path: tuple[bytes, ...]
    kind: str
    """file, directory or symlink."""
    stamp: Stamp
    """Zero bytes for anything but a file."""
    origin: str = ""
    """Absolute path, under which an interrupted add is found again; empty if it cannot be."""
    local_path: bytes = b""
    """Where to read it; empty for an upload."""
    target: bytes = b""
    """Of a symlink."""
    is_executable: bool = False
    mode: int | None = None
    """Permission bits."""
    lineage: int = 0
    """Stays the same while a file is edited, and differs for another file of its name: see localfs/file_identity.py. 0 if unknown."""
    since_ms: int = 0
    """When that lineage began; 0 if unknown."""
    birth_ns: int = 0
    """When the file itself was created; 0 if unknown."""
    opener: Callable[[], int] | None = field(default=None, compare=False)
    """Returns a new descriptor of the file, in place of opening `local_path`. Raises OSError and LocalError."""

    @property
    def wire_path(self) -> str:
        """Return `path` as the control socket spells it."""
        return b"/".join(self.path).decode("utf-8", "surrogateescape")

    @property
    def facts(self) -> Facts:
        return Facts(self.stamp.mtime_ns // 1_000_000, self.is_executable, escape_target(self.target), mode=self.mode)

    @property
    def pool_path(self) -> str:
        """Return `path` as the pool spells it."""
        return "/".join(map(escape_name, self.path))

    @property
    def display_name(self) -> str:
        return self.origin or self.pool_path or "the file"


class PassedFile:
    """A file that a client has opened and lent to us. Closed when nothing refers to it any more, or before; by any thread."""

    __slots__ = ("__weakref__", "_descriptor", "_lock")

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._lock = Lock()

    def open(self) -> int:
        """A descriptor of the caller's own. Raises OSError."""
        with self._lock:
            return os.dup(self._descriptor)

    def proves(self, found: os.stat_result) -> bool:
        """Whether the client has that very file open to read it. To open it with O_PATH takes no such right."""
        try:
            with self._lock:
                os.pread(self._descriptor, 0, 0)
                return os.path.samestat(found, os.fstat(self._descriptor))
        except OSError:
            return False

    def close(self) -> None:
        with self._lock:
            descriptor, self._descriptor = self._descriptor, -1
            if descriptor >= 0:
                os.close(descriptor)

    def __del__(self) -> None:
        self.close()


@dataclass(frozen=True, slots=True)
class UploadEntry:
    """An entry that a client sends. Depth-first: everything below a directory comes in one go."""

    path: str
    """Relative, `/`-separated; empty for the top itself when a single file is added."""
    kind: str
    size_bytes: int = 0
    target: str = ""
    origin: str = ""
    """What the client calls the file (absolute path, with its machine), to continue an interrupted upload."""
    mtime_ns: int = 0
    is_executable: bool = False
    offset: int = 0
    """Where `chunks` begins: 0, or what `Ingest.resume_offsets` said."""
    chunks: AsyncIterator[bytes] | None = None
    """Content from `offset` on, in pieces of any size; None if there is none to come."""
    lent: PassedFile | None = None
    """Where to read the content instead."""
    inode: int = 0
    ctime_ns: int = 0
    lineage: int = 0
    since_ms: int = 0
    mode: int | None = None
    birth_ns: int = 0


@dataclass(frozen=True, slots=True)
class UploadFile:
    """A file that a client means to send, to ask how much of it is here already."""

    origin: str
    size_bytes: int
    mtime_ns: int
    path: str = ""
    inode: int = 0
    ctime_ns: int = 0
    lineage: int = 0


class WithdrawnError(LocalError):
    """A client could not read a file to its end, and goes on with the next."""


@dataclass(frozen=True, slots=True)
class Progress:
    bytes_done: int = 0
    """Durable, what an earlier, interrupted add left here included."""
    bytes_total: int = 0
    files_done: int = 0


Report: TypeAlias = Callable[[Progress], None]
"""Called on the event loop, a few times a second at full speed."""


@dataclass(frozen=True, slots=True)
class IngestedFile:
    """What has become of an item: a file has its root and its blocks, others have neither."""

    item: Item
    built: Built | None = None
    dag: Dag | None = None
    same: Content | None = None
    """Instead: it has not changed since it was added last."""


class EntryTotals(NamedTuple):
    """Of the entries of an add; folders are no files."""

    file_count: int = 0
    size_bytes: int = 0
    leaf_count: int = 0

    def plus(self, files: Sequence[IngestedFile]) -> EntryTotals:
        leaves = (made.same.leaf_count if made.same else len(made.dag.leaves) if made.dag else 0 for made in files)
        return EntryTotals(
            self.file_count + sum(made.item.kind != DIRECTORY for made in files),
            self.size_bytes + sum(made.item.stamp.size_bytes for made in files),
            self.leaf_count + sum(leaves),
        )


@dataclass(frozen=True, slots=True)
class Added:
    """All blocks are in the store, staged or in the user's file; publishing makes copies of them."""

    files: Sequence[IngestedFile]
    place: AddTarget
    reused_bytes: int = 0
    """Of content that did not have to be read again."""
    is_linked: bool = False
    transaction: WriteTransaction | None = None
    """Holds the blocks until they are published."""
    failed: Mapping[Item, LocalError] = field(default_factory=dict)
    """Files that could not be read whole, and are not among `files`."""
    earlier: PreviousAdds | None = None
    """Tells other files from new versions, and indexes what is published."""
    forget_notes: Callable[[Sequence[IngestedFile]], Awaitable[None]] | None = None
    """For each page of a spooled add, once that is published."""

    @property
    def sums(self) -> EntryTotals:
        return getattr(self.files, "sums", None) or EntryTotals().plus(self.files)

    @property
    def size_bytes(self) -> int:
        return self.sums.size_bytes

    @property
    def leaf_count(self) -> int:
        return self.sums.leaf_count
