"""`DagIndexer` finds out which blocks each content consists of, and puts them into the block table. It asks the shell
with `ListBlocks` for a bounded number of contents at a time, and hands contents that lack interior nodes to
`InteriorScheduler`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.engine.blockmap.block_lists import BlockLists
from ralnode.engine.blockmap.block_rows import States
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import ContentChanges, ContentSet
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.blockmap.key_sets import within
from ralnode.engine.blockmap.root_numbers import Numbers, RootSet
from ralnode.engine.events import HeldListed, ListBlocks, Listed

ASKED_FILES_MAX: Final = 1000
"""The most contents in one request. Another request is made while fewer than this are unanswered."""


class DagIndexer:
    """The queue of contents to list. A content is *waiting* from when it appears, or its blocks may have changed here,
    until the store has answered.
    """

    def __init__(self, content_set: ContentSet, table: BlockTable, interiors: InteriorScheduler) -> None:
        self.waiting = RootSet(content_set.roots)
        self.unchecked = RootSet(content_set.roots)
        """The waiting contents that were known before the last start. While there are any, no leaves are fetched or
        released.
        """
        self.checked_count = 0
        self._content_set = content_set
        self._table = table
        self._interiors = interiors
        self._queue: deque[Numbers] = deque()
        self._unsorted: list[tuple[Numbers, npt.NDArray[np.uint16]]] = []
        """The contents of a large change that is still arriving, with the first two bytes of their roots' digests."""
        self._asked = RootSet(content_set.roots)

    @property
    def is_checking(self) -> bool:
        """Tell whether this node has yet to find out what it had before its start."""
        return self._content_set.is_loading or bool(self.unchecked)

    @property
    def is_busy(self) -> bool:
        """Tell whether the table has yet to follow the names, apart from files whose interior nodes are missing."""
        return self._content_set.is_partial or bool(self.waiting) or not self._table.is_swept

    @property
    def has_backlog(self) -> bool:
        """Tell whether more contents wait for a listing, or for their interior nodes, than one request takes."""
        return max(len(self.waiting), self._interiors.count) > ASKED_FILES_MAX

    def follow(self, taken: ContentChanges, known: Sequence[Listed]) -> None:
        """Apply a namespace change to the block table. `known` holds the block lists of the contents that were added on
        this node.
        """
        if self._content_set.is_partial and not self._content_set.is_loading:
            self._ask_in_key_order(taken.new)
        elif self._content_set.is_loading or not self._are_all_among(taken.new, known):
            self.ask(taken.new)
        self.take(known, is_certain=True)
        if len(taken.altered):
            self._table.change(taken.altered, self._content_set.options_at(taken.altered))
        for gone, is_erased in ((taken.expired, False), (taken.erased, True)):
            if len(gone):
                self._table.drop(gone, is_erased=is_erased)
                self._interiors.has(gone)
                self._end(gone)

    def _are_all_among(self, numbers: Numbers, files: Sequence[Listed]) -> bool:
        """Tell whether these contents have come with their block lists, as those of a small write on this node do."""
        if len(numbers) > len(files):
            return False
        return {each.root for each in files}.issuperset(self._content_set.roots.at(numbers))

    def ask(self, numbers: Numbers, *, is_old: bool = False) -> None:
        """Queue these contents for listing. `is_old` says that they were known before the start."""
        if len(new := self.waiting.add(numbers)):
            self._queue.append(new)
        if is_old or self._content_set.is_loading:
            self.unchecked.add(new)

    def _ask_in_key_order(self, numbers: Numbers) -> None:
        """Queue a part of a large change, to be sorted with the other parts.

        Missing roots are fetched in the order in which they are listed. In key order, a commit of a thousand roots
        rewrites a few pages of the store's index instead of a thousand. Only digests of 32 bytes are sorted correctly.
        """
        new = self.waiting.add(numbers)
        prefixes = [int.from_bytes(root[-32:-30]) for root in self._content_set.roots.at(new)]
        self._unsorted.append((new, np.array(prefixes, np.uint16)))

    def next(self) -> list[ListBlocks]:
        """Return the requests to make now."""
        effects, must_wait = [], self._content_set.is_partial or self._table.is_congested
        if self._unsorted and not must_wait:
            numbers, prefixes = map(np.concatenate, zip(*self._unsorted, strict=True))
            self._queue.append(numbers[np.argsort(prefixes, kind="stable")])
            self._unsorted.clear()
        while self._queue and len(self._asked) < ASKED_FILES_MAX and not must_wait:
            parts, count = [], 0
            while self._queue and count < ASKED_FILES_MAX:
                part, room = self._queue.popleft(), ASKED_FILES_MAX - count
                if len(part) > room:
                    self._queue.appendleft(part[room:])
                parts.append(self._asked.add(part[:room][self.waiting.flags[part[:room]]]))
                count += len(parts[-1])
            if count:
                effects.append(ListBlocks(tuple(self._content_set.at(np.concatenate(parts)))))
        return effects

    def take(self, files: Sequence[Listed], *, is_certain: bool = False) -> None:
        """Take in what the store says of these files."""
        if whole := [(each.root, each.leaves, each.interior) for each in files if each.leaves is not None]:
            held = np.concatenate([each.held for each in files if each.leaves is not None])
            self._put(BlockLists.of(whole), held, is_certain=is_certain)
        if incomplete := [each.root for each in files if each.leaves is None]:  # also when they were here, and are lost
            numbers = self._content_set.roots.numbers_of(incomplete)
            self._interiors.want(self._content_set.at(numbers))
            self._table.drop(numbers)
            self._end(numbers)

    def recall(self, lists: BlockLists) -> None:
        """Take in lists that an earlier run has saved. Their blocks count as absent until `take_held`."""
        self._put(lists, np.zeros(len(lists.keys), np.uint8), is_certain=False)

    def take_held(self, event: HeldListed) -> None:
        """Take in all that the store has in a range of keys. A file that lacks an interior node is listed again."""
        self._table.fill_held(event.keys, event.held)
        interior = self._table.interior_between(event.first, event.last)
        self.ask(interior.files[~within(interior.keys, event.keys)])

    def _put(self, lists: BlockLists, held: States, *, is_certain: bool) -> None:
        numbers = self._content_set.roots.numbers_of(lists.roots)
        if not (are_known := self._content_set.known.flags[numbers]).all():
            held = held[np.repeat(are_known, lists.leaf_counts)]
            lists, numbers = lists.only(are_known), numbers[are_known]
        self._table.put_all(numbers, lists, self._content_set.options_at(numbers), held, is_certain=is_certain)
        self._interiors.has(numbers)
        self._end(numbers)

    def _end(self, numbers: Numbers) -> None:
        self.checked_count += len(self.unchecked.discard(numbers))
        self._asked.discard(numbers)
        self.waiting.discard(numbers)
