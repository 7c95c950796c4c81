"""Says whether a folder can be had whole as it was at a time, for `PoolTree.past_state`, `moments` and `restore`.

A file is *missing* at a time if it existed then, and that version is no longer kept. A *moment* is whole if no file is
missing, and none can have gone without a trace.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final, Protocol

from ralnode.api.errors import RefusedError
from ralnode.util.optional import offers

EXAMPLE_PATHS_MAX: Final = 20
"""The number of paths that a `PastState` or a refusal usually gives for each of its counts."""


@dataclass(frozen=True, slots=True)
class Moment:
    """An earlier state of a folder that is worth offering."""

    time_unix_ms: int
    is_whole: bool


@dataclass(frozen=True, slots=True)
class PastState:
    """What a file or folder lacks at a past time."""

    path: str
    """The file or folder that was asked about, without `@TIME`."""
    time_unix_ms: int
    """The time that was asked about."""
    missing_count: int = 0
    """The files at any depth that existed then, and whose version of that time is no longer kept."""
    missing_paths: tuple[str, ...] = ()
    """The full paths of the first of these files."""
    is_beyond_keep: bool = False
    """Whether the time is further back than versions are kept, so that files may be gone without a trace."""
    earlier_unix_ms: int = 0
    """The nearest whole moment before the time; 0 if there is none, or if the time itself is whole."""
    later_unix_ms: int = 0
    """The nearest whole moment after the time; 0 if there is none, or if the time itself is whole."""
    beyond_keep_count: int = 0
    """The paths below this one whose history is too short for the time; 0 if this path's own history is too short."""
    beyond_keep_paths: tuple[str, ...] = ()
    """The first of these paths."""
    unheard_since: str = ""
    """The time of this machine's last contact, as the status words it, if it may lack other machines' changes from
    between then and the time that was asked about. Only commands and the page set this, and `is_whole` ignores it.
    """

    @property
    def is_whole(self) -> bool:
        return not self.missing_count and not self.is_beyond_keep

    def shortened(self) -> PastState:
        """Return this state with only the usual number of paths."""
        return replace(self, missing_paths=self.missing_paths[:EXAMPLE_PATHS_MAX])


@dataclass(frozen=True, slots=True)
class Mixture:
    """The reasons why a restore would leave a folder with files of two moments. Each list of paths has only the first
    few of its count.
    """

    past: PastState
    later_count: int = 0
    """The later files that would stay beside a file of that time, or in its place."""
    later_paths: tuple[str, ...] = ()
    unreadable_count: int = 0
    """The files whose version of that time cannot be read now, so that the present version would stay."""
    unreadable_paths: tuple[str, ...] = ()

    @property
    def needs_partial(self) -> bool:
        """Tell whether the restore stays partial even if the later files go to the trash."""
        return not self.past.is_whole or bool(self.unreadable_count)


class MixedRestoreError(RefusedError):
    """A restore would mix two moments, and the caller has not accepted that. Nothing was changed."""

    def __init__(self, message: str, mixture: Mixture) -> None:
        super().__init__(message)
        self.mixture = mixture


class FilesInUseError(RefusedError):
    """A restore would change files that a program has open for writing. Nothing was changed."""


class _HasPast(Protocol):
    past: PastState | None


def past_of(reading: object) -> PastState | None:
    """Return what a `Reading` lacks, if it was opened as `FOLDER@TIME`. Otherwise return None."""
    return reading.past if offers(reading, _HasPast) else None
