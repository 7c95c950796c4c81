"""The messages of the control commands `preview_mv` and `renamed_path`."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PreviewMoveParams:
    """Some moves, each from a path of `old` to the path at the same position in `new`."""

    old: tuple[str, ...]
    new: tuple[str, ...]
    replaces: bool = False
    into_folder: bool = True
    erase_history: bool = False
    user: str = ""
    """The name of the user who asks, or "" for an admin. The caller has checked the user's rights."""

    def __post_init__(self) -> None:
        if len(self.old) != len(self.new):
            raise ValueError("old and new must have the same number of paths")


@dataclass(frozen=True, slots=True)
class RenamedPathParams:
    path: str
    mark: int | None = None
    """The mark of an earlier answer, at which the caller meant the path. Without it, nothing is followed."""
    base: str = ""
    """A second path, which is followed at the same moment."""
    since_unix_ms: int | None = None
    """A time by this machine's clock, in place of `mark`."""


@dataclass(frozen=True, slots=True)
class RenamedPath:
    path: str
    base: str
    mark: int
    """The mark at which these are the paths. It means something only to the machine that answers."""
    has_gone: bool = False
    """Whether a write at `path` would create a folder again that has gone since the caller's mark."""


@dataclass(frozen=True, slots=True)
class MovePreview:
    """What some moves would mean for users, keys, shares and links."""

    notes: tuple[str, ...] = ()
    changes_access: bool = False
    """Whether anybody would gain or lose access."""
    exposed: tuple[str, ...] = ()
    """Those paths of `old` whose history stays readable for somebody who loses the files."""
