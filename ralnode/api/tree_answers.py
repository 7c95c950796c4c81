"""The results of the methods of `PoolTree`: listings, file details, settings, history and trash.

The control commands about files return the same fields as JSON, so the field names are a released interface.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from ralnode.api.policy import KEEP_SECONDS, Policy


@dataclass(frozen=True, slots=True)
class QuotaUse:
    """A folder's quota, and how much of it is used."""

    folder: str
    """The full path of the folder on which the quota is set."""
    quota_bytes: int
    """The limit for the difference between `used_bytes` and `exempt_bytes`."""
    used_bytes: int
    """The size of the files, trash and names together. Copies and equal contents count once."""
    trash_bytes: int
    """The part of `used_bytes` that only deleted files and old versions take up."""
    name_bytes: int = 0
    """The space charged for the names themselves, including former names."""
    exempt_bytes: int = 0
    """The part of `trash_bytes` that does not count against the quota, so that users can make room by deleting."""


@dataclass(frozen=True, slots=True)
class PolicyAnswer:
    """The settings of a path, and what follows from them."""

    path: str
    """The file or folder that was asked about; empty is the top."""
    policy: Policy
    """The settings in force at the path, including inherited ones and defaults."""
    quotas: tuple[QuotaUse, ...] = ()
    """Every quota that limits the path, the nearest first."""
    below: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    """The settings of files and folders inside it, by path."""
    warnings: tuple[str, ...] = ()
    """A message for each setting that is not met, such as more copies than machines or an exceeded quota."""


@dataclass(frozen=True, slots=True)
class PolicyPreview:
    """The trash that a change of settings would destroy, because it is older than the new `keep`."""

    version_count: int = 0
    size_bytes: int = 0


@dataclass(frozen=True, slots=True)
class ListingLine:
    """An entry of a folder. `kind` is empty if it cannot be known without reading the entry's block."""

    path: str
    """The path relative to the folder that was listed or searched."""
    cid: str
    """The CID of its content. It is empty for an ordinary folder or a link, and some listings leave it out."""
    size_bytes: int = 0
    """The size of its content; 0 for an ordinary folder, whose size is in `total_bytes`."""
    kind: str = ""
    """The type of the entry, such as `file`, `directory` or `symlink`."""
    target: str = ""
    """The target of a symbolic link."""
    mtime_unix_ms: int = 0
    """Its modification time, or else the time when it was written to the pool; 0 if neither is known."""
    unreadable_count: int = 0
    """Files at or below it that cannot be read now."""
    file_count: int | None = None
    """The number of files in a folder at any depth; None if they were not counted."""
    total_bytes: int | None = None
    """The size of the files in a folder at any depth; None if they were not counted."""


@dataclass(frozen=True, slots=True)
class FolderAnswer:
    """One page of a folder's listing. For a file it says only that the path is no folder."""

    path: str
    """The folder that was listed or searched; empty is the top."""
    is_folder: bool
    """Whether the path is a folder. If it is not, `entries` is empty."""
    entries: tuple[ListingLine, ...] = ()
    """The files, folders and links on this page."""
    next: str = ""
    """The `start` of the next page; empty after the last."""
    is_fixed: bool = False
    """Whether it is part of a folder that was added by its CID, which can be changed only as a whole."""
    unreadable_count: int = 0
    """Files in it, at any depth, that cannot be read now."""


@dataclass(frozen=True, slots=True)
class HolderLine:
    """The parts of a file that one node has, estimated from a sample of its blocks."""

    node: str
    """The node id, written as a libp2p peer id."""
    name: str
    """The node's name, as the status shows it."""
    copies: str
    """One digit for each stretch of the file: the tenths of it that the node has as copies, where 9 means all."""
    there: str
    """The same digits for all blocks that the node can send, including cached and linked ones."""


@dataclass(frozen=True, slots=True)
class FileAnswer:
    """The details of one file or folder."""

    path: str
    """The full path from the top of the pool."""
    is_folder: bool
    """Whether the path is a folder, whose size and counts cover its files at any depth."""
    size_bytes: int
    """The size of the current content, without copies or old versions."""
    file_count: int
    """The number of files and links at or below the path. A folder that was added by its CID counts as one."""
    leaf_count: int
    """The number of its data blocks."""
    root: str
    """CID of a file, or of a folder that came by its CID."""
    copies: int
    """The wanted number of copies."""
    health: str
    """The health of its top-level name."""
    changed_unix_ms: int
    """The time when the newest current version at or below the path was written to the pool."""
    holders: tuple[HolderLine, ...]
    """The nodes that have its blocks."""
    settings: PolicyAnswer | None = None
    """The path's settings; None if the machine does not report them."""
    warning: str = ""
    """A note, if the current version is incomplete, on the machines that it needs and the last whole version."""


@dataclass(frozen=True, slots=True)
class RemovedAnswer:
    """The result of removing a path or of emptying the trash."""

    path: str
    file_count: int
    size_bytes: int
    is_for_good: bool = False
    keep_seconds: tuple[int, ...] = (KEEP_SECONDS,)
    """The different times for which its files stay in the trash."""
    name_count: int = 0
    """The number of former names that were freed before their expiry."""
    name_bytes: int = 0
    """The room that these names took, as a quota counts it."""
    remains: tuple[str, ...] = ()
    """After an erase, the sentences that say what may still be on the machines' disks."""
    removed_unix_ms: int = 0
    """The pool's time of a removal. The path as it was a millisecond earlier is exactly what was removed."""
    snapshot_notes: tuple[str, ...] = ()
    """The sentences of `remains` that are about snapshots and other files. A later erase does not outdate them."""


@dataclass(frozen=True, slots=True)
class BroughtBackAnswer:
    """The result of a restore. Each list of paths has only the first few of its count."""

    path: str
    file_count: int
    size_bytes: int
    later_count: int = 0
    """Files that came after the given time, and stay."""
    later_paths: tuple[str, ...] = ()
    trashed_count: int = 0
    trashed_paths: tuple[str, ...] = ()
    lost_count: int = 0
    """Files whose version of that time is known to be gone."""
    lost_paths: tuple[str, ...] = ()
    may_be_incomplete: bool = False
    """Whether the requested time is further back than versions are kept."""
    notes: tuple[str, ...] = ()
    """The other fields, as sentences for the user."""
    taken_count: int = 0
    """Names that did not come back, since a file is where a folder was, or the reverse."""
    taken_paths: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class MovedAnswer:
    """The result of a move."""

    old: str
    new: str
    warning: str = ""
    """A sentence on how many files get fewer copies at the new path, if any do."""
    notes: tuple[str, ...] = ()
    """Sentences on what the move means for users, keys, shares and links. Only the command `mv` gives them."""
    fewer_copies: str = ""
    """The fact of `warning`, without its advice."""


@dataclass(frozen=True, slots=True)
class VersionLine:
    """One version in the history of a file or folder."""

    path: str
    """The full path under which this version was written."""
    born_unix_ms: int
    """The time when this version was written."""
    ended_unix_ms: int
    """The time when it was replaced or deleted; 0 while it is live."""
    kept_until_unix_ms: int
    """The time when it expires from the trash; 0 while it is live."""
    what: str
    """One of added, changed, renamed or deleted."""
    size_bytes: int
    """The full size of this version, including the blocks that it shares with others."""
    machine: str
    """The machine on which it was written; empty for a removal."""
    root: str
    """The CID of its content."""
    other: str = ""
    """The path before or after a rename."""
    is_held: bool = False
    """Whether it stays beyond its expiry until a later version has its copies."""
    is_mode_change: bool = False
    """Whether it differs from the previous version in its permissions and not in its content."""
    present_path: str = ""
    """The path that also opens this version because its folder has been renamed since; otherwise empty."""
    user: str = ""
    """The signed-in user who made this change; empty if that is unknown."""


@dataclass(frozen=True, slots=True)
class LogAnswer:
    """The history of a path, newest first."""

    path: str
    """The file or folder that was asked about, without `@TIME`."""
    versions: tuple[VersionLine, ...]
    """The changes at or below the path and under its earlier names, newest first. A deletion has a line of its own."""
    until_unix_ms: int = 0
    """The time given as `PATH@TIME`, after which changes are left out; 0 if none was given."""


@dataclass(frozen=True, slots=True)
class DeletedLine:
    """A deleted file or folder that can still be restored."""

    path: str
    """The full path that the file or folder had."""
    is_folder: bool
    """Whether this item stands for a whole deleted folder."""
    file_count: int
    """The number of files in its latest deletion; 1 for a file."""
    size_bytes: int
    """The size of the files in that deletion, without copies or earlier versions."""
    deleted_unix_ms: int
    """The time of its latest deletion."""
    kept_until_unix_ms: int
    """The time when it expires from the trash. For a folder, this is when the first of its files expires."""
    user: str = ""
    """The signed-in user who deleted all of it; empty if that is unknown."""


@dataclass(frozen=True, slots=True)
class TrashAnswer:
    """The trash of one folder."""

    path: str
    """The folder that was asked about; empty is the top."""
    deleted: tuple[DeletedLine, ...]
    """The deleted files at any depth, newest first. A folder that is gone entirely is one item."""
    size_bytes: int
    """The size of the deleted files and old versions of the whole pool, without their copies."""
    folder_bytes: int = 0
    """The size of this folder's trash alone."""
