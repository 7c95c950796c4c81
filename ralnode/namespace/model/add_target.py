"""Where an add goes, and what came of it. The command line imports this, so it must not import the table."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from ralnode.api.policy import PolicyChange


@dataclass(frozen=True, slots=True)
class AddTarget:
    """Where files go, and what may happen there."""

    path: str
    origin: str = ""
    """From where they are, as `machine_mark` and `/home/ann/photos`."""
    copies: int = 0
    priority: int = 0
    """Defaults for a new top-level name; 0 copies are the node's. They change no setting."""
    replaces: bool = False
    """Whatever is there; of what came from elsewhere nothing stays."""
    mirrors: bool = False
    """What is there and not among the new files goes into the trash."""
    keeps_both: bool = False
    """A file gets a number in its name rather than replace other content."""
    asked: PolicyChange = field(default_factory=dict)
    """Settings that the user has given with this write."""
    is_explicit: bool = False
    """A user asks for it now, so unchanged files too outlive earlier removals: see namespace/write/add_wins.py."""
    left_out: frozenset[str] = frozenset()
    """Relative paths that the source has, and that are not added. Mirroring leaves them alone."""
    newcomers: Mapping[str, int] = field(default_factory=dict)
    """Relative paths, each with a time: a namesake written before then is another file, not an earlier version."""

    def leaves_out(self, path: str) -> bool:
        """Tell whether a relative path is at or below one of `left_out`."""
        while path and path not in self.left_out:
            path = path.rpartition("/")[0]
        return bool(path)


@dataclass(frozen=True, slots=True)
class AddOutcome:
    path: str
    new_count: int = 0
    changed_count: int = 0
    same_count: int = 0
    missing_count: int = 0
    """Files that are there and were not added: they stay, unless they were to be removed."""
    removed_count: int = 0
    moved_aside: Mapping[str, str] = field(default_factory=dict)
    """The new paths of older files that gave up their names."""
    stored_as: Mapping[str, str] = field(default_factory=dict)
    """The paths that added files got because their own were taken."""
