"""`Policy` holds the settings by which the pool keeps the files at a path, as `ralnode set` changes them.

Each setting is inherited from the nearest folder that sets it. This module also validates changes of settings.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from ralnode.api.errors import StorageFullError, UsageError
from ralnode.api.limits import COPIES_MAX, PRIORITY_MAX

KEEP_SECONDS: Final = 30 * 86_400
RANGES: Final[Mapping[str, range]] = {
    "copies": range(1, COPIES_MAX + 1),
    "priority": range(-PRIORITY_MAX, PRIORITY_MAX + 1),
    "keep_seconds": range(36_500 * 86_400 + 1),
    "quota_bytes": range(1, 1 << 62),
    "sync": range(2),
}
"""The settings, named as the fields of `Policy`, and the values that each can have."""

PolicyChange: TypeAlias = Mapping[str, int | None]
"""New values by setting. None removes a setting, so that the path inherits it again."""


@dataclass(frozen=True, slots=True)
class Policy:
    """The settings in force at one path."""

    copies: int = 2
    """The wanted number of copies of each file."""
    priority: int = 0
    """When room is short, files with a higher number get their copies first. The default is 0."""
    keep_seconds: int = KEEP_SECONDS
    """The time for which deleted files and replaced versions are kept."""
    quota_bytes: int = 0
    """The limit for the files and the trash of the folder that sets it; 0 if there is none. Quotas above it hold too."""
    sync: bool = False
    """Whether a write is answered only once it has all its copies."""
    set_at: Mapping[str, str] = field(default_factory=dict)
    """The path on which each setting was made, for the settings that a user chose."""


class QuotaError(StorageFullError):
    """A write would take a folder over its quota."""

    def __init__(self, message: str, folder: str = "") -> None:
        """`folder` is the folder with that quota, if it is known."""
        super().__init__(message)
        self.folder = folder


def check_policy_change(change: PolicyChange) -> None:
    """Raise UsageError for an unknown setting, or a value out of its range."""
    for name, value in change.items():
        if name not in RANGES:
            raise UsageError(f"{name[:40]!r} is no setting; there are: {', '.join(RANGES)}. Nothing was changed")
        if value is not None and not (isinstance(value, int) and value in RANGES[name]):
            raise UsageError(f"{name} must be from {RANGES[name][0]:,} to {RANGES[name][-1]:,}. Nothing was changed")
