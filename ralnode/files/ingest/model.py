"""The values of adding content: what is asked, what comes in, how far it is, what came of it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from ralnode.api import LocalError
from ralnode.api.policy import PolicyChange
from ralnode.dag.profile import V1_2025, Profile
from ralnode.localfs.model import DIRECTORY, IngestedFile, Item, PassedFile
from ralnode.namespace.model.add_target import AddTarget

if TYPE_CHECKING:
    from ralnode.files.ingest.previous_adds import PreviousAdds
    from ralnode.files.write.transaction import WriteTransaction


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
