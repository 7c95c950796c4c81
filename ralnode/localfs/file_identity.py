"""Distinguishes an edited file from a different file that has taken the same name.

`ralnode add` sees a folder only now and then, so it cannot observe deletions. It gives each item a *lineage* instead: a
number that survives edits. A later add with the same lineage makes a new version, and one with another lineage keeps
both files.

Editors save by renaming a new file over the old one, so a file's lineage is normally derived from the inode and birth
time of its folder. The file's own identity is used if it is added alone, or if its folder has no exact birth time. The
folders of two FAT cards, or of a reformatted card, could otherwise look the same.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Final

from ralnode.localfs.birth_time import birth_ns
from ralnode.localfs.model import DIRECTORY, Item

_FAT_TICK_NS: Final = 10_000_000


def with_lineage(items: Iterable[Item], *, needs_births: bool = True) -> Iterator[Item]:
    """Fill in `lineage`, `since_ms` and `birth_ns` of the items from a scan, in place, and yield each. This reads the
    disk and blocks. Without `needs_births`, `birth_ns` is read only where the lineage depends on it.
    """
    folders: list[tuple[int, int]] = []
    for item in items:
        del folders[len(item.path) :]
        is_inherited = item.kind != DIRECTORY and folders and folders[-1][1]
        birth = birth_ns(item.local_path) if needs_births or not is_inherited else 0
        lineage, since_ms = folders[-1] if is_inherited else _identify(item, birth)
        if item.kind == DIRECTORY:
            folders.append((lineage, since_ms))
        item.lineage, item.since_ms, item.birth_ns = lineage, since_ms, birth
        yield item


def is_coarse(time_ns: int) -> bool:
    """Tell whether a time is missing, or comes from a file system that rounds times as FAT does."""
    return time_ns % _FAT_TICK_NS == 0


def _identify(item: Item, birth: int) -> tuple[int, int]:
    """Return the lineage of an entry, and the Unix time in milliseconds at which it began (0 if unknown)."""
    if not is_coarse(birth):
        return _digest(item.stamp.inode, birth), birth // 1_000_000
    if not birth and not is_coarse(item.stamp.ctime_ns):  # for example, on NFS
        return _digest(item.stamp.inode), 0
    # FAT renumbers its inodes at each mount, and a camera without a clock repeats its dates. So any change counts as
    # another file.
    return _digest(birth, *item.stamp), 0


def _digest(*numbers: int) -> int:
    return int.from_bytes(blake2b(repr(numbers).encode(), digest_size=6).digest()) + 1
