"""Walks a local file or folder depth first, names sorted, and tells what it would come to. Symlinks below are kept as such;
the path that was given is itself followed. Blocking: call it in a thread."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, NotFoundError, UsageError
from ralnode.api.filenames import escape_name, escape_path
from ralnode.api.limits import FILE_NAME_BYTES_MAX
from ralnode.dag.profile import Profile
from ralnode.dag.tree import DEPTH_MAX
from ralnode.node.add.model import DIRECTORY, FILE, SYMLINK, Item, Stamp


@dataclass(frozen=True, slots=True)
class Totals:
    content_bytes: int
    stored_bytes: int
    """Upper bound of the blocks, with what the index needs for them."""
    linked_bytes: int
    """Likewise when the content stays where it is."""
    here_bytes: int = 0
    """Of the content, stored already by an earlier, interrupted add."""


ENTRY_BYTES: Final = 512
"""Upper bound of an entry's link in its directory and of a symlink, with 255-byte names."""
LEAF_BYTES: Final = 256
"""Upper bound of a leaf's link in its parent, and of its row in the index."""


def resolve(path: Path) -> Path:
    """The real place of what the user named. Raises NotFoundError."""
    try:
        return path.resolve(strict=True)
    except (OSError, RuntimeError) as error:
        raise NotFoundError(f"cannot read {path}: {_reason(error)}. Nothing was changed.") from error


def pool_name(name: str) -> str:
    """Return the name in the pool for a name on this machine's disk."""
    return escape_name(os.fsencode(name))


def text_of(name: str) -> str:
    """Replace the bytes of a local path that are not UTF-8, as stored origins have it."""
    return os.fsencode(name).decode("utf-8", "replace")


def measure(items: Iterable[Item], profile: Profile) -> Totals:
    """Add up what storing these items would take."""
    content = stored = linked = 0
    for item in items:
        size = item.stamp.size_bytes
        content += size
        stored += ENTRY_BYTES + (profile.stored_bytes(size) if item.kind == FILE else 0)
        linked += ENTRY_BYTES + LEAF_BYTES * (1 + size // profile.chunk_bytes)
    return Totals(content, stored, linked)


def scan(top: Path, *, hidden: bool, leave_out: Callable[[str], None] = lambda _path: None) -> Iterator[Item]:
    """Every entry, directories before what is in them. `leave_out` is told of what is not taken in: hidden entries, and names that are
    too long once they are escaped. Raises LocalError for what cannot be read, UsageError for what is
    neither file, directory nor symlink."""
    name = os.fsencode(top)
    try:
        first = local_item(name, (), top.stat())
    except OSError as error:
        raise LocalError(f"cannot read {top}: {_reason(error)}") from error
    yield first
    if first.kind == DIRECTORY:
        waiting = [_entries(name, (), hidden, leave_out)]
        while waiting:
            item = next(waiting[-1], None)
            if item is None:
                waiting.pop()
                continue
            yield item
            if item.kind == DIRECTORY:
                if len(item.path) >= DEPTH_MAX:
                    raise UsageError(f"cannot add {item.display_name}: folders are more than {DEPTH_MAX} deep")
                waiting.append(_entries(item.local_path, item.path, hidden, leave_out))


def _entries(folder: bytes, path: tuple[bytes, ...], hidden: bool, leave_out: Callable[[str], None]) -> Iterator[Item]:
    try:
        with os.scandir(folder) as found:
            names = sorted(entry.name for entry in found)
        for name in names:
            if (name.startswith(b".") and not hidden) or len(escape_name(name).encode()) > FILE_NAME_BYTES_MAX:
                leave_out(escape_path(b"/".join((*path, name))))
                continue
            place = folder + b"/" + name
            yield local_item(place, (*path, name), os.lstat(place))
    except OSError as error:
        raise LocalError(f"cannot read {os.fsdecode(folder)}: {_reason(error)}") from error


def local_item(place: bytes, path: tuple[bytes, ...], found: os.stat_result) -> Item:
    """Describe an entry on disk. Raises UsageError for a pipe, socket or device, and OSError."""
    origin, mode = os.fsdecode(place), found.st_mode & 0o777
    if stat.S_ISREG(found.st_mode):
        return Item(path, FILE, stamp_of(found), origin, place, is_executable=bool(mode & 0o100), mode=mode)
    if stat.S_ISDIR(found.st_mode):
        return Item(path, DIRECTORY, Stamp(0, found.st_mtime_ns, found.st_ino), origin, place, mode=mode)
    if stat.S_ISLNK(found.st_mode):
        return Item(path, SYMLINK, Stamp(0, found.st_mtime_ns, found.st_ino), origin, place, os.readlink(place))  # noqa: PTH115 - bytes
    raise UsageError(f"cannot add {origin}: it is neither a file, a folder nor a symbolic link. Nothing was added.")


def stamp_of(found: os.stat_result) -> Stamp:
    return Stamp(found.st_size, found.st_mtime_ns, found.st_ino, found.st_ctime_ns)


def _reason(error: BaseException) -> str:
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
