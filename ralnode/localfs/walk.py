"""Scans a local file or folder into `Item`s, and estimates how much space they need in the store.

The scan goes depth first, with names sorted. It follows the given path if that is a symbolic link, and keeps the links
below it as links. Both the command line and the node's ingest call it. It blocks, so the node runs it in a thread.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, NotFoundError, RalnodeError, UsageError
from ralnode.api.limits import ADD_DEPTH_MAX, FILE_NAME_BYTES_MAX
from ralnode.api.paths import PATH_BYTES_MAX
from ralnode.dag.profile import Profile
from ralnode.localfs.excludes import IGNORE_FILE, Excludes, is_data_folder
from ralnode.localfs.model import DIRECTORY, FILE, SYMLINK, Item, Stamp
from ralnode.localfs.pool_mounts import pool_mount_points
from ralnode.localfs.posix_acl import plain_mode
from ralnode.localfs.stamp_trust import FileSystems
from ralnode.localfs.withheld import reason_to_withhold
from ralnode.protocol.adds import SkippedFile
from ralnode.util import disk_key_file
from ralnode.util.filenames import escape_name, escape_path


@dataclass(frozen=True, slots=True)
class Totals:
    """The size of an add, as it is known before any content is read."""

    content_bytes: int
    stored_bytes: int
    """An upper bound of the size of the blocks, including their entries in the store's index."""
    linked_bytes: int
    """The same upper bound for an add by reference, whose content stays in the user's files."""
    here_bytes: int = 0
    """The part of the content that an interrupted add has stored already."""
    entry_count: int = 0


ENTRY_BYTES: Final = 512
"""An upper bound of the size of an entry's link in its directory, and of a symbolic link, with names of 255 bytes."""
_TARGET_BYTES_MAX: Final = 2028
"""The longest link target that fits into a row's facts beside the date."""
LEAF_BYTES: Final = 256
"""An upper bound of the size of a leaf's link in its parent, and of its row in the index."""


def resolve(path: Path) -> Path:
    """Return the absolute path with all links resolved. Raise NotFoundError if that fails."""
    try:
        return path.resolve(strict=True)
    except (OSError, RuntimeError) as error:
        raise NotFoundError(f"cannot read {path}: {_reason(error)}. Nothing was changed.") from error


def pool_name(name: str) -> str:
    """Return the name in the pool for a name on this machine's disk."""
    return escape_name(os.fsencode(name))


def text_of(name: str) -> str:
    """Return a local path as valid text, by replacing bytes that are not UTF-8. Origins are stored in this form."""
    return os.fsencode(name).decode("utf-8", "replace")


def measure(items: Iterable[Item], profile: Profile) -> Totals:
    """Add up how much space these items would take in the store."""
    content = stored = linked = 0
    for item in items:
        size = item.stamp.size_bytes
        content += size
        stored += ENTRY_BYTES + (profile.stored_bytes(size) if item.kind == FILE else 0)
        linked += ENTRY_BYTES + LEAF_BYTES * (1 + size // profile.chunk_bytes)
    return Totals(content, stored, linked)


@dataclass(slots=True)
class Selection:
    """The options and results of one scan. With a selection, a scan obeys exclude patterns, continues after a failure,
    and lists the skipped entries in `left_out`.
    """

    excludes: Excludes
    prefix_bytes: int | None = None
    """The length of the destination path, including its slash. It is None if the limits of the pool's paths do not
    apply.
    """
    left_out: list[SkippedFile] = field(default_factory=list)
    keeps_sent: bool = False
    sent: list[Item] = field(default_factory=list)
    """The items that the caller has sent to the node: all of them with `keeps_sent`, otherwise only the symbolic
    links.
    """


def scan(top: Path, *, hidden: bool | None, selection: Selection | None = None) -> Iterator[Item]:
    """Yield every entry, each directory before its contents. Skip names that are too long once they are escaped.

    An entry is *hidden* if its name, or that of a folder between it and `top`, begins with a dot and no `!pattern` asks
    for that name. With `hidden` True all such entries are yielded, and with False none. With None, those are skipped
    that withheld.py names.

    Raise LocalError for an entry that cannot be read, and UsageError for an entry that cannot be stored. With a
    `selection`, only `top` itself raises.
    """
    try:
        walker = _Scan(hidden, selection)
        first = walker.describe(os.fsencode(top), (), top.stat())
        if selection and is_data_folder(first.local_path):
            raise UsageError(f"{top} is the data folder of a node, and cannot be added; see `ralnode backup`")
        yield from walker.walk(first, selection.excludes if selection else Excludes())
    except OSError as error:
        raise LocalError(f"cannot read {os.fsdecode(error.filename or top)}: {_reason(error)}") from error


@dataclass(frozen=True, slots=True)
class _Scan:
    hidden: bool | None
    selection: Selection | None
    pool_mounts: frozenset[bytes] = field(default_factory=pool_mount_points)
    file_systems: FileSystems = field(default_factory=FileSystems)

    def describe(self, local_path: bytes, path: tuple[bytes, ...], found: os.stat_result) -> Item:
        if disk_key_file.may_be_key_file(found):
            _refuse_disk_key(local_path)
        item = local_item(local_path, path, found)
        item.is_stamp_trusted = item.kind == FILE and self.file_systems.is_stamp_trusted(local_path, found)
        return item

    def walk(self, item: Item, excludes: Excludes, *, is_hidden: bool = False) -> Iterator[Item]:
        names = []
        if item.kind == DIRECTORY:
            if len(item.path) >= ADD_DEPTH_MAX:
                raise UsageError(f"cannot add {item.display_name}: folders are more than {ADD_DEPTH_MAX} deep")
            with os.scandir(item.local_path) as entries:
                names = sorted((entry.name, entry.is_dir(follow_symlinks=False)) for entry in entries)
            if self.selection and (IGNORE_FILE, False) in names:
                excludes = excludes.enter_folder(b"/".join(item.path), item.local_path)
        yield item
        unchecked_bytes_max = self._unchecked_bytes_max(item, excludes) if names else 0
        for name, is_folder in names:
            path, local_path = (*item.path, name), item.local_path + b"/" + name
            try:
                is_plain = len(name) <= unchecked_bytes_max and not is_folder and name[:1] != b"."
                skipped = None if is_plain else self._reason_to_skip(path, local_path, excludes, is_folder=is_folder)
                is_child_hidden = is_hidden or (
                    name[:1] == b"." and not _is_asked_for(path, excludes, is_folder=is_folder)
                )
                if skipped is None:
                    found = os.lstat(local_path)
                    if is_child_hidden and self.hidden is None:
                        is_asked_for = _is_asked_for(path, excludes, is_folder=is_folder)
                        skipped = reason_to_withhold(local_path, found, is_asked_for=is_asked_for)
                if skipped is None:
                    child = self.describe(local_path, path, found)
                    if child.target or not is_plain:
                        self._check_storable(child)
                    if child.kind == DIRECTORY:
                        yield from self.walk(child, excludes, is_hidden=is_child_hidden)
                    else:
                        yield child
            except (OSError, UsageError) as error:
                if self.selection is None:
                    raise
                skipped = "failed", brief_reason(error, os.fsdecode(local_path))
            if skipped and self.selection:
                self.selection.left_out.append(SkippedFile(escape_path(b"/".join(path)), *skipped))

    def _unchecked_bytes_max(self, folder: Item, excludes: Excludes) -> int:
        """Return the longest name length that fits the limits even when fully escaped, or 0 if excludes apply."""
        if excludes.given or excludes.from_files:
            return 0
        room_bytes = FILE_NAME_BYTES_MAX
        if self.selection and self.selection.prefix_bytes is not None:
            used_bytes = self.selection.prefix_bytes + len(folder.pool_path.encode()) + 1
            room_bytes = min(room_bytes, PATH_BYTES_MAX - used_bytes)
        return (room_bytes - len("~CHECKSUM")) // len("%FF")

    def _reason_to_skip(
        self, path: tuple[bytes, ...], local_path: bytes, excludes: Excludes, *, is_folder: bool
    ) -> tuple[str, str] | None:
        is_excluded = excludes.match(b"/".join(path), is_folder=is_folder)
        if is_excluded:
            return "excluded", "excluded"
        if is_excluded is None and path[-1].startswith(b".") and self.hidden is False:
            is_obeyed = path[-1] == IGNORE_FILE and excludes.obeys_files
            return ("excluded", "excluded") if is_obeyed else ("hidden", "hidden; --hidden adds them too")
        if len(escape_path(path[-1]).encode()) > FILE_NAME_BYTES_MAX:
            return "failed", "its name is too long"
        # The paths of a scan of `/` begin with two slashes.
        if self.selection and is_folder and local_path.replace(b"//", b"/") in self.pool_mounts:
            return "mount", "a mount that may be the pool itself; exclude it, or add it separately"
        if self.selection and is_folder and is_data_folder(local_path):
            return "data folder", "the data folder of a node"
        return None

    def _check_storable(self, item: Item) -> None:
        if self.selection and self.selection.prefix_bytes is not None:
            if self.selection.prefix_bytes + len(item.pool_path.encode()) > PATH_BYTES_MAX:
                raise UsageError(f"its path is too long: more than {PATH_BYTES_MAX:,} bytes")
            if item.target and len(item.facts.target.encode()) > _TARGET_BYTES_MAX:
                raise UsageError("the target of the link is too long")


def _is_asked_for(path: tuple[bytes, ...], excludes: Excludes, *, is_folder: bool) -> bool:
    """Tell whether a `!pattern` includes an entry."""
    return excludes.match(b"/".join(path), is_folder=is_folder) is False


def _refuse_disk_key(local_path: bytes) -> None:
    """Raise UsageError if a file holds a disk key. A file that cannot be read fails later, when it is added."""
    with suppress(OSError), open(local_path, "rb") as file:  # noqa: PTH123 - bytes
        if disk_key_file.is_key_file(file.fileno()):
            raise UsageError(
                f"cannot add {os.fsdecode(local_path)}: it is the disk key, which must not be stored on "
                "them. Nothing was added."
            )


def brief_reason(error: Exception, name: str) -> str:
    """Return an error's message for a list of files: without the file's name, and without what it says of the whole add."""
    text = error.without_outcome if isinstance(error, RalnodeError) else _reason(error)
    text = text.removeprefix("cannot add ").removeprefix("cannot read ")
    text = text.removeprefix(f"{name}: ").removeprefix(f"{name} ")
    return text_of(text.rstrip("."))


def local_item(local_path: bytes, path: tuple[bytes, ...], found: os.stat_result) -> Item:
    """Describe the entry at `local_path` on disk, whose path within the add is `path`. Raise UsageError for a pipe, socket
    or device, and OSError if a link cannot be read.
    """
    origin, mode = os.fsdecode(local_path), plain_mode(local_path, found.st_mode)
    if stat.S_ISREG(found.st_mode):
        return Item(path, FILE, stamp_of(found), origin, local_path, b"", bool(mode & 0o100), mode)
    if stat.S_ISDIR(found.st_mode):
        return Item(path, DIRECTORY, Stamp(0, found.st_mtime_ns, found.st_ino), origin, local_path, mode=mode)
    if stat.S_ISLNK(found.st_mode):
        target = os.readlink(local_path)  # noqa: PTH115 - bytes
        return Item(path, SYMLINK, Stamp(0, found.st_mtime_ns, found.st_ino), origin, local_path, target)
    raise UsageError(f"cannot add {origin}: it is neither a file, a folder nor a symbolic link. Nothing was added.")


def stamp_of(found: os.stat_result) -> Stamp:
    return Stamp(found.st_size, found.st_mtime_ns, found.st_ino, found.st_ctime_ns)


def has_stamp(found: os.stat_result, stamp: Stamp) -> bool:
    return (found.st_size, found.st_mtime_ns, found.st_ino, found.st_ctime_ns) == stamp


def _reason(error: BaseException) -> str:
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
