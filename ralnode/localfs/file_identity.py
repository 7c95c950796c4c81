"""Tells an edited file from another one that has taken its name, for an `add` that cannot see files go.

Editors save by renaming, so a file is known by the folder that it is in. It is known by itself if it is added alone, or if its
folder has no exact birth time: the folders of two FAT cards, or of one that was formatted again, may look the same.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Final

from ralnode.localfs.birth_time import birth_ns
from ralnode.localfs.model import DIRECTORY, Item

_FAT_TICK_NS: Final = 10_000_000


def with_lineage(items: Iterable[Item]) -> Iterator[Item]:
    """Fill in `lineage`, `since_ms` and `birth_ns` of items that come depth first. Blocking."""
    folders: list[tuple[int, int]] = []
    for item in items:
        del folders[len(item.path) :]
        birth = birth_ns(item.local_path)
        is_inherited = item.kind != DIRECTORY and folders and folders[-1][1]
        lineage, since_ms = folders[-1] if is_inherited else _identify(item, birth)
        if item.kind == DIRECTORY:
            folders.append((lineage, since_ms))
        yield Item(
            item.path, item.kind, item.stamp, item.origin, item.local_path, item.target, item.is_executable, item.mode,
            lineage, since_ms, birth,
        )  # fmt: skip


def is_coarse(time_ns: int) -> bool:
    """Tell whether a time is missing, or comes from a file system that rounds times as FAT does."""
    return time_ns % _FAT_TICK_NS == 0


def _identify(item: Item, birth: int) -> tuple[int, int]:
    if not is_coarse(birth):
        return _digest(item.stamp.inode, birth), birth // 1_000_000
    if not birth and not is_coarse(item.stamp.ctime_ns):  # NFS, for one
        return _digest(item.stamp.inode), 0
    # FAT numbers its inodes anew at each mount, and a camera without a clock repeats its dates: no change counts as an edit.
    return _digest(birth, *item.stamp), 0


def _digest(*numbers: int) -> int:
    return int.from_bytes(blake2b(repr(numbers).encode(), digest_size=6).digest()) + 1
