"""The destination and the result of an add, as plain data. write/add_rules.py and write/large_add.py apply them.

The command line imports this module, so it must not import the table.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from ralnode.api.policy import PolicyChange


@dataclass(frozen=True, slots=True)
class AddTarget:
    """The pool path to which files are added, and the rules for files that are already there."""

    path: str
    origin: str = ""
    """The source of the files: a `origin_prefix` followed by a local path such as `/home/ann/photos`."""
    copies: int = 0
    priority: int = 0
    """The default priority of a new top-level name. `copies` is its default copy count, or 0 for the node's. Neither
    changes a setting.
    """
    replaces: bool = False
    """Whether to overwrite existing files."""
    mirrors: bool = False
    """Whether existing files that the source lacks go to the trash."""
    keeps_both: bool = False
    """Whether a new file gets a numbered name instead of replacing different content."""
    requested_policy: PolicyChange = field(default_factory=dict)
    """The settings that the user has given with this write."""
    is_explicit: bool = False
    """Whether a user requested this add directly. Unchanged files then also survive earlier removals; see
    write/add_wins.py.
    """
    left_out: frozenset[str] = frozenset()
    """The relative paths that exist in the source but are not added. Mirroring does not remove them."""
    newcomers: Mapping[str, int] = field(default_factory=dict)
    """Relative paths, each with a time. A row at that path from before that time is another file, not an earlier
    version.
    """
    is_upload: bool = False
    """Whether this is a single file from `NodeApi.add`. It gets a new row even if the path has an equal row already."""
    since_ms: int | None = None
    """For a single file whose upload may be repeated, the `since_ms` of `NodeApi.add`."""
    may_be_repeat: bool = True
    """Whether equal content that has arrived after `since_ms` may come from an earlier attempt of this upload."""
    needed_folder: str = ""
    """A folder that must still exist when the add is committed."""
    user_id: str = ""
    """The user who must have the right to write at the path when the add is committed."""
    mark: int | None = None
    """The mark at which `path` was meant, if the add follows later moves; see renames/running_adds.py."""
    former_path: str = ""
    """The path that was asked for, once the target has been followed. A move leaves the origin of a name behind."""
    moved_folders: Mapping[str, str] = field(default_factory=dict)
    """The present path of each inner folder that has been moved during the add, by its relative path."""

    def path_of(self, relative: str) -> str:
        """Return the path in the pool of an entry of the source. The source itself is ""."""
        return _path_of(relative, self.path, self.moved_folders)

    def leaves_out(self, path: str) -> bool:
        """Tell whether a relative path is at or below one of `left_out`."""
        while path and path not in self.left_out:
            path = path.rpartition("/")[0]
        return bool(path)


@dataclass(frozen=True, slots=True)
class AddOutcome:
    """The result of an add: the path that was used, and counts of files by what happened to them."""

    path: str
    new_count: int = 0
    changed_count: int = 0
    same_count: int = 0
    missing_count: int = 0
    """The number of existing files that the source lacks. They stay, unless the add mirrors."""
    removed_count: int = 0
    moved_aside: Mapping[str, str] = field(default_factory=dict)
    """The new path of each older file that gave up its name, by its old path."""
    stored_as: Mapping[str, str] = field(default_factory=dict)
    """The path that each added file got because its own was taken, by the requested path."""
    moved_folders: Mapping[str, str] = field(default_factory=dict)

    def path_of(self, relative: str) -> str:
        """Return the path in the pool of an entry of the source, apart from `stored_as`."""
        return _path_of(relative, self.path, self.moved_folders)


def _path_of(relative: str, top: str, moved_folders: Mapping[str, str]) -> str:
    folder = relative if moved_folders else ""
    while folder and folder not in moved_folders:
        folder = folder.rpartition("/")[0]
    if folder:
        return moved_folders[folder] + relative.removeprefix(folder)
    return f"{top}/{relative}" if relative else top
