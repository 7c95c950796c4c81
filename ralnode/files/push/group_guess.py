"""Guesses the placement groups of a write's blocks while they arrive, for preloads and spills.

A file's group follows from one of its leaves, the anchor (engine/blockmap/groups.py), and is certain only once the last
leaf has arrived. Until then the guess is the group of the leaves so far, which on average is right for half of a file.
A wrong guess only costs traffic.
"""

from __future__ import annotations

from array import array
from collections.abc import Sequence

import numpy as np

from ralnode.api import Block, Keys
from ralnode.blocks.block_listing import is_leaf
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.groups import LEAVES_MAX, SCATTERED, Groups, anchor_of, group_of_file, groups_of_blocks
from ralnode.engine.blockmap.key_sets import NO_KEYS


class ArrivingFile:
    """One file of a write, and the group that it would have if no more leaves came."""

    def __init__(self) -> None:
        self.group = SCATTERED
        self.leaf_count = 0
        self.size_bytes = 0
        self._anchor = NO_KEYS

    def add(self, blocks: Sequence[Block]) -> None:
        self.size_bytes += sum(len(block.data) for block in blocks)
        if leaves := [block.key for block in blocks if is_leaf(block)]:
            keys = np.concatenate([self._anchor, cids.short_keys(leaves)])
            self._anchor = anchor_of(keys)
            self.leaf_count += len(leaves)
            self.group = group_of_file(keys) if self.leaf_count <= LEAVES_MAX else SCATTERED


class GroupGuess:
    """The guesses for one write. The transactions that store and join the parts of an upload share one."""

    def __init__(self) -> None:
        self._file = ArrivingFile()
        self._preloaded_keys, self._preloaded_groups = array("Q"), array("H")

    def add(self, blocks: Sequence[Block], file_ends: Sequence[int] = ()) -> list[ArrivingFile | None]:
        """Take the next blocks, and return the file of each. A block that is a whole file gets None.

        `file_ends` has the position after the last block of each file that ends among them.
        """
        files: list[ArrivingFile | None] = []
        for end in file_ends:
            if end - len(files) == 1 and not self._file.leaf_count:
                files.append(None)
            else:
                files += self._extend_file(blocks[len(files) : end])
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
    """Return the likely group of each block, given the result of `GroupGuess.add`. Larger files count as scattered."""
    of_files = [file.group if file and file.size_bytes <= grouped_bytes_max else SCATTERED for file in files]
    return groups_of_blocks(keys, np.array(of_files, np.uint16))
