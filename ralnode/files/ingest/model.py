"""Defines the values of an add: its options, the entries that a client uploads, its progress and its result.

The control socket and the plugins pass these values to `Ingest`, and hand its result to publish.py. The values that
describe a single local file are in localfs/model.py.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeAlias

from ralnode.api import LocalError
from ralnode.api.policy import PolicyChange
from ralnode.dag.profile import V1_2025, Profile
from ralnode.localfs.model import DIRECTORY, IngestedFile, Item, PassedFile
from ralnode.namespace.model.add_target import AddTarget
from ralnode.util.optional import offers

if TYPE_CHECKING:
    from ralnode.files.ingest.previous_adds import PreviousAdds
    from ralnode.files.write.transaction import WriteTransaction


class HasSums(Protocol):
    """An optional extension of a sequence of ingested files, which saves a pass over them."""

    @property
    def sums(self) -> EntryTotals: ...


@dataclass(frozen=True, slots=True)
class AddOptions:
    """The options of one add."""

    name: str = ""
    """The name of the added file or folder within `to`."""
    profile: Profile = V1_2025
    link: bool = False
    """Whether to add by reference: the store links to the user's file instead of copying it. This needs a profile with
    raw leaves.
    """
    copies: int | None = None
    priority: int = 0
    """`copies` and `priority` are defaults for a new top-level name, in place of the node's. Settings that the user
    demands go in `requested_policy`.
    """
    to: str = ""
    """The destination folder in the pool. An empty string is the top."""
    origin: str = ""
    """The source, as in `attic:/home/ann/photos`. Files that were added from there before get new versions."""
    replaces: bool = False
    mirrors: bool = False
    skips_failed: bool = False
    """Whether to continue without files that cannot be read or that change meanwhile. They are listed in
    `Added.failed`.
    """
    checkpoints_small_files: bool = True
    """Whether small files get checkpoints too, and not only files that take long to read again."""
    requested_policy: PolicyChange = field(default_factory=dict)
    """Settings that the user has given with this write."""
    keeps_both: bool = False
    is_explicit: bool = False
    """Whether a user asks for this add now. `AddTarget` explains this field, `replaces`, `mirrors` and `keeps_both`."""
    rereads: bool = False
    """Whether to read every file, ignoring the file index and the checkpoints."""
    is_watched: bool = False
    """Whether the files lie in a watched folder. Their originals stay, so the add waits for no second copy."""
    mark: int | None = None
    """The mark from which the add follows moves of folders, or None if it follows none."""

    def at(self, path: str) -> AddOptions:
        """Return these options for another spelling of their path."""
        to, _, name = path.rpartition("/")
        return self if path == self.target.path else replace(self, to=to, name=name)

    @property
    def target(self) -> AddTarget:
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
            self.requested_policy,
            self.is_explicit,
            mark=self.mark,
        )


@dataclass(slots=True)
class UploadEntry:
    """An entry that a client sends. Entries come depth first, so the contents of a directory are contiguous."""

    path: str
    """The relative path, separated by `/`. It is empty for the top itself, as when a single file is added."""
    kind: str
    size_bytes: int = 0
    target: str = ""
    origin: str = ""
    """The client's name for the file: its machine and absolute path. An interrupted upload is resumed by this name."""
    mtime_ns: int = 0
    is_executable: bool = False
    offset: int = 0
    """The position in the file at which `chunks` begins: 0, or the result of `Ingest.resume_offsets`."""
    chunks: AsyncIterator[bytes] | None = None
    """The content from `offset` on, in pieces of any size, or None if no content follows."""
    lent: PassedFile | None = None
    """A descriptor that the client has passed, from which the content is read instead of from `chunks`."""
    inode: int = 0
    ctime_ns: int = 0
    lineage: int = 0
    since_ms: int = 0
    mode: int | None = None
    birth_ns: int = 0
    content: bytes | None = None
    """All the content from `offset` on, if it has arrived with the entry. It replaces `chunks`."""
    xattrs: dict[str, str] | None = None


@dataclass(slots=True)
class UploadFile:
    """A file that a client intends to send. The client first asks how much of it the node has already."""

    origin: str
    size_bytes: int
    mtime_ns: int
    path: str = ""
    inode: int = 0
    ctime_ns: int = 0
    lineage: int = 0


class WithdrawnError(LocalError):
    """The client could not read a file to its end, and continues with the next file."""


@dataclass(frozen=True, slots=True)
class Progress:
    """The progress of a running add."""

    bytes_done: int = 0
    """The content that is durable, including what an interrupted add had stored."""
    bytes_total: int = 0
    files_done: int = 0


Report: TypeAlias = Callable[[Progress], None]
"""A progress callback. It is called on the event loop, a few times a second at full speed."""


class EntryTotals(NamedTuple):
    """Sums over the entries of an add. Directories do not count as files."""

    file_count: int = 0
    size_bytes: int = 0
    leaf_count: int = 0

    def plus(self, files: Sequence[IngestedFile]) -> EntryTotals:
        file_count, size_bytes, leaf_count = self
        for file in files:
            if file.item.kind != DIRECTORY:
                file_count += 1
            size_bytes += file.item.stamp.size_bytes
            if file.unchanged:
                leaf_count += file.unchanged.leaf_count
            elif file.dag:
                leaf_count += len(file.dag.leaves)
        return EntryTotals(file_count, size_bytes, leaf_count)


@dataclass(frozen=True, slots=True)
class Added:
    """The result of an add that is stored but not published. Its blocks are staged, or linked to the user's files;
    publishing turns the staged blocks into replicas.
    """

    files: Sequence[IngestedFile]
    target: AddTarget
    reused_bytes: int = 0
    """The size of the content that did not have to be read again."""
    is_linked: bool = False
    transaction: WriteTransaction | None = None
    """The open transaction that holds the blocks until they are published."""
    failed: Mapping[Item, LocalError] = field(default_factory=dict)
    """The files that could not be read completely. They are not among `files`."""
    previous_adds: PreviousAdds | None = None
    """The record of previous adds from the same source. Publishing uses it to tell new versions from unrelated files,
    and then updates it.
    """
    checkpoint_bytes_min: int = 0
    """The size of the smallest file that `drop_checkpoints` needs to be given."""
    drop_checkpoints: Callable[[Sequence[IngestedFile]], Awaitable[None]] | None = None
    """A function that drops the checkpoints of some files. It is called for each page of a spooled add once that page
    is published.
    """

    @property
    def sums(self) -> EntryTotals:
        return self.files.sums if offers(self.files, HasSums) else EntryTotals().plus(self.files)

    @property
    def size_bytes(self) -> int:
        return self.sums.size_bytes

    @property
    def leaf_count(self) -> int:
        return self.sums.leaf_count
