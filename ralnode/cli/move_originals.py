"""Removes the local originals after `ralnode add --move` (commands/add.py) has stored them. Entries are removed one by
one and never recursively, so a file that appeared or changed after it was read stays. A file whose stamp cannot show
such a change is read once more just before it is removed.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence
from itertools import batched
from pathlib import Path

from ralnode.api import LocalError, NotFoundError, UsageError
from ralnode.cli.upload_frames import BATCH_ITEMS
from ralnode.localfs.excludes import is_data_folder
from ralnode.localfs.model import DIRECTORY, FILE, Item
from ralnode.localfs.pool_mounts import POOL_MOUNT_TYPES
from ralnode.localfs.walk import brief_reason, local_item
from ralnode.localfs.xattrs import read_xattrs
from ralnode.protocol.adds import SkippedFile
from ralnode.util.filesystem import file_system_type

_GATEWAY_MOUNTS = POOL_MOUNT_TYPES | {"fuse", "fuse.s3fs", "fuse.gvfsd-fuse", "fuse.kio-fuse"}
"""The file system types that may be a mount of the pool or of its gateways. davfs2 calls itself only `fuse`."""
_UNCONFIRMED = "the node cannot confirm that it is still in the pool, undamaged"
_CHANGED = "it changed after it was read"


def check_movable(path: Path) -> None:
    """Raise UsageError for a path whose removal would reach further than the user may expect."""
    if path.is_symlink():
        raise UsageError(f"{path} is a link; with --move, name {path.resolve()} itself. Nothing was added")
    if any(is_data_folder(os.fsencode(folder)) for folder in path.resolve().parents):
        raise UsageError(f"{path} is in the data folder of a node, and cannot be moved. Nothing was added")


class Originals:
    """The local entries of one add, in depth-first order, whose copies are confirmed. After `remove`, `kept` lists the
    entries that had to stay, with the reasons. `current_root` hashes a file as it is now, and returns its CID.
    """

    def __init__(self, items: Sequence[Item], current_root: Callable[[Item], str]) -> None:
        self.removed_count = 0
        self.kept: list[SkippedFile] = []
        self._items = items
        self._current_root = current_root
        self._unlinked: set[tuple[int, int]] = set()
        self._file_systems: dict[int, str | None] = {}

    def remove(self, stored_roots: Callable[[Sequence[Item]], Sequence[str | None]]) -> None:
        """Remove the files that are unchanged and that the pool still has, then the folders that this has emptied."""
        for batch in batched((item for item in self._items if item.kind != DIRECTORY), BATCH_ITEMS, strict=False):
            for item, root in zip(batch, stored_roots(batch), strict=True):
                self._attempt(item, root if item.kind == FILE else "")
        for item in reversed(self._items):
            if item.kind == DIRECTORY:
                self._attempt(item, "")

    def _attempt(self, item: Item, root: str | None) -> None:
        """Remove one entry, and note it in `kept` if it stays for a reason that the user should know.

        `root` is the CID of the stored content. It is None if the node has not confirmed the file. It is empty for a
        link or a folder.
        """
        try:
            reason = _UNCONFIRMED if root is None else self._remove(item, root)
        except OSError as error:
            is_in_use = item.kind == DIRECTORY and (error.errno in (errno.ENOTEMPTY, errno.EBUSY) or not item.path)
            reason = "" if is_in_use or error.errno == errno.ENOENT else error.strerror or str(error)
        except UsageError:
            reason = "it was replaced after it was read"
        except (LocalError, NotFoundError) as error:
            reason = brief_reason(error, item.origin)
        if reason:
            self.kept.append(SkippedFile(item.pool_path, "failed", reason))

    def _remove(self, item: Item, root: str) -> str:
        """Remove one entry, or return why it stays."""
        path = Path(item.origin)
        found = path.lstat()
        if found.st_dev not in self._file_systems:
            self._file_systems[found.st_dev] = file_system_type(path.parent if item.target else path)
        if self._file_systems[found.st_dev] in _GATEWAY_MOUNTS:
            return "a ralnode, WebDAV, S3 or rclone mount may be the pool itself"
        if read_xattrs(item.local_path) != (item.xattrs or {}):
            return "its extended attributes are too large for the pool, or changed after they were read"
        if item.kind == DIRECTORY:
            if not path.samefile("."):
                path.rmdir()
            return ""
        now, inode = local_item(item.local_path, item.path, found), (found.st_dev, found.st_ino)
        has_lost_link = inode in self._unlinked  # removing one hard link changes the ctime of the others
        stamp = now.stamp._replace(ctime_ns=item.stamp.ctime_ns) if has_lost_link else now.stamp
        if (now.kind, stamp, now.target) != (item.kind, item.stamp, item.target):
            return _CHANGED
        must_compare_content = item.kind == FILE and (has_lost_link or not item.is_stamp_trusted)
        if must_compare_content and self._current_root(item) != root:
            return _CHANGED
        path.unlink()
        self.removed_count += 1
        if found.st_nlink > 1:
            self._unlinked.add(inode)
        return ""
