"""Checks the values in a mount's request, so that no handler and no row gets one that a real mount would never send.

server.py checks paths, and the handlers check what depends on the state of the pool.
"""

from __future__ import annotations

import errno
import stat
from typing import Any, Final

from ralnode.api.paths import check_path
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode.namespace.model.encodings import HIDDEN
from ralnode_command_mount.messages import (
    BORROWED_LEAVES_MAX,
    FILE_BYTES_MAX,
    IN_USE_MAX,
    LEAF_BYTES,
    PAGE_ENTRIES,
    REASON_CHARS_MAX,
    UNSTORED_MAX,
    Anchor,
    Attributes,
    Borrow,
    Commit,
    FindHoles,
    Hello,
    List,
    Locate,
    Pin,
    Read,
    Reclaim,
    Report,
    Reserve,
    SetAttributes,
)

_COUNTS: Final = (
    "draft",
    "first_index",
    "mount",
    "kept_bytes",
    "offset",
    "size_bytes",
    "time_ms",
    "new_bytes",
    "unstaged_bytes",
    "ahead_bytes",
    "rewritten_bytes",
)
"""The fields that hold a number from 0 to `_COUNT_MAX`."""
_COUNT_MAX: Final = 1 << 62
_FILE_TYPES: Final = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK, stat.S_IFIFO, stat.S_IFSOCK, stat.S_IFCHR, stat.S_IFBLK)


def check_values(request: Any) -> None:
    """Raise OSError with EINVAL if a value is out of its range."""
    is_valid = all(0 <= getattr(request, name, 0) <= _COUNT_MAX for name in _COUNTS)
    is_valid &= _is_text(request.folder if isinstance(request, Hello) else getattr(request, "start", ""))
    if hasattr(request, "attributes"):
        is_valid &= _are_attributes(request.attributes)
    if isinstance(request, Commit | Locate | Reserve | SetAttributes) and request.anchor is not None:
        is_valid &= _is_anchor(request.anchor)
    is_valid &= all(map(_is_leaf, getattr(request, "superseded", ())))
    if isinstance(request, FindHoles):
        is_valid &= _is_cid(request.root)
    elif isinstance(request, List):
        is_valid &= 0 < request.limit <= PAGE_ENTRIES
    elif isinstance(request, Borrow):
        is_valid &= _is_cid(request.root) and 0 < request.leaf_count <= BORROWED_LEAVES_MAX
    elif isinstance(request, Reclaim):
        for draft in request.drafts:
            check_values(draft)
            is_valid &= bool(draft.path) and all(map(_is_leaf, draft.staged))
    elif isinstance(request, Reserve):
        is_valid &= max(request.new_bytes, request.unstaged_bytes) <= request.size_bytes <= FILE_BYTES_MAX
    elif isinstance(request, Pin):
        is_valid &= len(request.in_use) <= IN_USE_MAX
        for file in request.in_use:
            check_values(file)
            is_valid &= _is_text(file.path)
    elif isinstance(request, Report):
        is_valid &= len(request.files) <= UNSTORED_MAX
        is_valid &= all(
            _is_text(each.path + each.reason) and len(each.reason) <= REASON_CHARS_MAX for each in request.files
        )
    elif isinstance(request, Read):
        is_valid &= _is_leaf(request.root) if request.draft else _is_cid(request.root)
    elif isinstance(request, Commit):
        is_valid &= request.kept_bytes <= min(request.size_bytes, FILE_BYTES_MAX)
        is_valid &= not request.kept_bytes or _is_cid(request.base)
        is_valid &= all(0 < leaf.size_bytes <= LEAF_BYTES and _is_leaf(leaf.cid) for leaf in request.leaves)
    if not is_valid:
        raise OSError(errno.EINVAL, f"a {type(request).__name__} request has a value that is out of range")


def _are_attributes(attributes: Attributes) -> bool:
    numbers = (attributes.uid or 0, attributes.gid or 0, attributes.device)
    return (
        0 <= attributes.mode < 1 << 16
        and stat.S_IFMT(attributes.mode) in _FILE_TYPES
        and (stat.S_ISLNK(attributes.mode) or not attributes.target)
        and all(0 <= number < 1 << 32 for number in numbers)
        and all(map(_is_text, (attributes.target, *attributes.xattrs, *attributes.xattrs.values())))
    )


def _is_anchor(anchor: Anchor) -> bool:
    path = "/".join(filter(None, (anchor.top, anchor.folder)))
    try:
        is_visible = not path or not check_path(path).startswith(HIDDEN)
    except ValueError:
        return False
    return is_visible and 0 <= anchor.mark <= _COUNT_MAX


def _is_text(text: str) -> bool:
    """Tell whether a string can be encoded, which one with a lone surrogate cannot."""
    return text.isascii() or not any("\ud800" <= each <= "\udfff" for each in text)


def _is_cid(data: bytes) -> bool:
    try:
        return cids.read(data)[1] == len(data)
    except DagError:
        return False


def _is_leaf(data: bytes) -> bool:
    return _is_cid(data) and cids.codec_of(data) == cids.RAW and cids.is_hash(data)
