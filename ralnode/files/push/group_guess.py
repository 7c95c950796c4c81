"""Guesses the placement groups of a write's blocks while they arrive, for preloads and spills.

A file's group follows from one of its leaves, the anchor (engine/blockmap/groups.py), and is certain only once the last
leaf has arrived. Until then the guess is the group of the leaves so far, which on average is right for half of a file.
A wrong guess costs a transfer and a write on a peer. Keys are evenly distributed, so the anchor so far tells how likely
that is: the smaller it is, the less likely a later leaf replaces it.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Sequence
from typing import Final

import numpy as np

from ralnode.api import Block, BlockKey, Keys
from ralnode.blocks.block_listing import is_leaf
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.groups import LEAVES_MAX, SCATTERED, Groups, anchor_of, group_of_file, groups_of_blocks
from ralnode.engine.blockmap.key_sets import NO_KEYS

_KEY_COUNT: Final = 1 << 64
_CHANCE_MIN: Final = 0.75
"""A group is likely if it has this chance of being final. On three machines, less than a tenth of the preloaded
files' bytes then go to the wrong peer. Trusting every guess sends a quarter there.
"""
_UNSIZED_GROWTH: Final = 0.5
"""A file of unknown size is assumed to grow by this share of its size so far."""


class ArrivingFile:
    """One file of a write, and the group that it would have if no more leaves came."""

    def __init__(self) -> None:
        self.group = SCATTERED
        self.leaf_count = 0
        self.size_bytes = 0
        self.announced_bytes = 0
        """The size that the file will have, or 0 if that is unknown."""
        self.has_ended = False
        self.backlog = deque[tuple[BlockKey, int]]()
        """The key and size of each stored block whose preload waits for a likely group. They are at most `LEAVES_MAX`
        leaves and the nodes above them, since a longer file is sure to be scattered.
        """
        self._anchor = NO_KEYS

    def add(self, blocks: Sequence[Block]) -> None:
        self.size_bytes += sum(len(block.data) for block in blocks)
        if leaves := [block.key for block in blocks if is_leaf(block)]:
            keys = np.concatenate([self._anchor, cids.short_keys(leaves)])
            self._anchor = anchor_of(keys)
            self.leaf_count += len(leaves)
            self.group = group_of_file(keys) if self.leaf_count <= LEAVES_MAX else SCATTERED

    def guessed_group(self, grouped_bytes_max: int) -> int:
        """Return the best guess of the group by which the file will be placed. A larger file counts as scattered."""
        is_too_large = max(self.size_bytes, self.announced_bytes) > grouped_bytes_max
        return SCATTERED if is_too_large else self.group

    def has_likely_group(self, grouped_bytes_max: int) -> bool:
        """Tell whether `guessed_group` will probably outlast the leaves that are still to come."""
        if self.has_ended or self.guessed_group(grouped_bytes_max) == SCATTERED:
            return True
        share_of_larger_keys = 1 - int(self._anchor[0]) / _KEY_COUNT
        chance: float = share_of_larger_keys ** self._expected_further_leaves()
        return chance >= _CHANCE_MIN

    def take_backlog(self, limit_bytes: int) -> tuple[list[BlockKey], int]:
        """Remove the oldest blocks from the backlog, at least one, and return their keys and their total size."""
        keys: list[BlockKey] = []
        total_bytes = 0
        while self.backlog:
            key, size_bytes = self.backlog[0]
            if keys and total_bytes + size_bytes > limit_bytes:
                break
            self.backlog.popleft()
            keys.append(key)
            total_bytes += size_bytes
        return keys, total_bytes

    def _expected_further_leaves(self) -> float:
        if not self.announced_bytes:
            return self.leaf_count * _UNSIZED_GROWTH
        missing_bytes = max(0, self.announced_bytes - self.size_bytes)
        return self.leaf_count * missing_bytes / self.size_bytes


class GroupGuess:
    """The guesses for one write. The transactions that store and join the parts of an upload share one."""

    def __init__(self) -> None:
        self._file = ArrivingFile()
        self._preloaded_keys, self._preloaded_groups = array("Q"), array("H")

    def add(
        self, blocks: Sequence[Block], file_ends: Sequence[int] = (), announced_bytes: int = 0
    ) -> list[ArrivingFile | None]:
        """Take the next blocks, and return the file of each. A block that is a whole file gets None.

        `file_ends` has the position after the last block of each file that ends among them. `announced_bytes` is
        the size of the write's only file, or 0.
        """
        self._file.announced_bytes = announced_bytes
        files: list[ArrivingFile | None] = []
        for end in file_ends:
            if end - len(files) == 1 and not self._file.leaf_count:
                files.append(None)
            else:
                files += self._extend_file(blocks[len(files) : end])
                self._file.has_ended = True
                self._file = ArrivingFile()
        return [*files, *self._extend_file(blocks[len(files) :])]

    def _extend_file(self, blocks: Sequence[Block]) -> list[ArrivingFile]:
        self._file.add(blocks)
        return [self._file] * len(blocks)

    def note_preloaded(self, keys: Keys, groups: Groups) -> None:
        """Record the groups by which these blocks were sent ahead."""
        self._preloaded_groups.frombytes(groups.tobytes())  # first, so that a thread finds a group for every key
        self._preloaded_keys.frombytes(keys.tobytes())

    def as_preloaded(self, keys: Keys, groups: Groups) -> Groups:
        """Return `groups`, except that each preloaded block has the group by which it was sent.

        A commit with `sync` thereby claims the blocks where they are, and its writer does not wait for a second transfer.
        Replication moves those that were guessed wrongly. This method may run in a thread.
        """
        known, first = np.unique(np.frombuffer(self._preloaded_keys[:], np.uint64), return_index=True)
        are_known, found = np.isin(keys, known), groups.copy()
        guessed = np.frombuffer(self._preloaded_groups[:], np.uint16)
        found[are_known] = guessed[first[np.searchsorted(known, keys[are_known])]]
        return found


def guessed_groups(keys: Keys, files: Sequence[ArrivingFile | None], grouped_bytes_max: int) -> Groups:
    """Return the guessed group of each block, given the result of `GroupGuess.add`."""
    of_files = [file.guessed_group(grouped_bytes_max) if file else SCATTERED for file in files]
    return groups_of_blocks(keys, np.array(of_files, np.uint16))
