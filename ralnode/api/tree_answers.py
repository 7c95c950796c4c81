"""What `PoolTree` answers. The fields are also the JSON of the commands about files."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from ralnode.api.policy import KEEP_SECONDS, Policy


@dataclass(frozen=True, slots=True)
class QuotaUse:
    folder: str
    quota_bytes: int
    used_bytes: int
    """Files, trash and names together. Copies and equal contents count once."""
    trash_bytes: int
    name_bytes: int = 0
    """What the names count, former ones included."""


@dataclass(frozen=True, slots=True)
class PolicyAnswer:
    """The settings of a path, and what follows from them."""

    path: str
    policy: Policy
    quotas: tuple[QuotaUse, ...] = ()
    """Every quota that limits the path, the nearest first."""
    below: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    """The settings of files and folders inside it, by path."""
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PolicyPreview:
    """The trash that a change of settings would destroy, because it is older than the new `keep`."""

    version_count: int = 0
    size_bytes: int = 0


@dataclass(frozen=True, slots=True)
class ListingLine:
    """An entry of a folder. `kind` is empty where only its own block would tell."""

    path: str
    cid: str
    size_bytes: int = 0
    kind: str = ""
    target: str = ""
    mtime_unix_ms: int = 0
    unreadable_count: int = 0
    """Files at or below it that cannot be read now."""
    file_count: int | None = None
    total_bytes: int | None = None
    """Of the files in a folder at any depth; None where they were not counted."""


@dataclass(frozen=True, slots=True)
class FolderAnswer:
    """A page of a folder; of a file only that it is one."""

    path: str
    is_folder: bool
    entries: tuple[ListingLine, ...] = ()
    next: str = ""
    """Where the next page starts; empty after the last."""
    is_fixed: bool = False
    """It is part of a folder that came by its CID, and can be changed only with the whole."""
    unreadable_count: int = 0
    """Files in it, at any depth, that cannot be read now."""


@dataclass(frozen=True, slots=True)
class HolderLine:
    """How much one node has of a file, by a sample of its blocks."""

    node: str
    name: str
    copies: str
    """Copies as a string of '0' to '9', one digit for each stretch of the file (tenths full, 9 = all)."""
    there: str
    """Likewise all that it can send: also cache, and what lies in users' files."""


@dataclass(frozen=True, slots=True)
class FileAnswer:
    """One file or folder in full."""

    path: str
    is_folder: bool
    size_bytes: int
    file_count: int
    leaf_count: int
    root: str
    """CID of a file, or of a folder that came by its CID."""
    copies: int
    health: str
    """The health of its top-level name."""
    changed_unix_ms: int
    holders: tuple[HolderLine, ...]
    settings: PolicyAnswer | None = None
    """None from a machine with an earlier release."""
    warning: str = ""
    """If the current version is not whole: the machines that it needs, and the last whole version."""


@dataclass(frozen=True, slots=True)
class RemovedAnswer:
    path: str
    file_count: int
    size_bytes: int
    is_for_good: bool = False
    keep_seconds: tuple[int, ...] = (KEEP_SECONDS,)
    """The different times for which its files stay in the trash."""
    name_count: int = 0
    """How many former names were freed before their time."""
    name_bytes: int = 0
    """The room that these names took, as a quota counts it."""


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
    """The time is further back than versions are kept."""
    notes: tuple[str, ...] = ()
    """All of this in sentences."""
    taken_count: int = 0
    """Names that did not come back, since a file is where a folder was, or the reverse."""
    taken_paths: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class MovedAnswer:
    old: str
    new: str
    warning: str = ""
    """Says how many files get fewer copies at the new path, if any do."""


@dataclass(frozen=True, slots=True)
class VersionLine:
    path: str
    born_unix_ms: int
    ended_unix_ms: int
    """0: it is there now."""
    kept_until_unix_ms: int
    """0: as long as it is there."""
    what: str
    """added, changed, renamed or deleted."""
    size_bytes: int
    machine: str
    """Where it was written; empty when it went."""
    root: str
    other: str = ""
    """Of what was renamed, the name before or after."""
    is_held: bool = False
    """It stays, even past its time, until a later version has its copies."""
    is_mode_change: bool = False
    """It has the content of the version before, and other permissions."""


@dataclass(frozen=True, slots=True)
class LogAnswer:
    path: str
    versions: tuple[VersionLine, ...]
    until_unix_ms: int = 0
    """Of `PATH@TIME`, the time: later changes are left out. 0: none was given."""


@dataclass(frozen=True, slots=True)
class DeletedLine:
    path: str
    is_folder: bool
    file_count: int
    size_bytes: int
    deleted_unix_ms: int
    kept_until_unix_ms: int


@dataclass(frozen=True, slots=True)
class TrashAnswer:
    path: str
    """The folder that was asked about; empty is the top."""
    deleted: tuple[DeletedLine, ...]
    size_bytes: int
    """What deleted files and old versions take, over the whole pool, each copy counted once."""
    folder_bytes: int | None = None
    """The same for this folder alone; None from a machine with an earlier release."""
