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
    begun_ms: int = 0
    """The time at which the caller saw the path, or 0. A later rename counts even if the name is in use again."""


@dataclass(frozen=True, slots=True)
class RenamedPath:
    path: str


@dataclass(frozen=True, slots=True)
class MovePreview:
    """What some moves would mean for users, keys, shares and links."""

    notes: tuple[str, ...] = ()
    changes_access: bool = False
    """Whether anybody would gain or lose access."""
    exposed: tuple[str, ...] = ()
    """Those paths of `old` whose history stays readable for somebody who loses the files."""
