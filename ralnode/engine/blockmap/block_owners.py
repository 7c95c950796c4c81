"""`BlockFileMap` records which contents use which blocks, as pairs of a short key and a content's number. The block
table keeps one map for leaves that several contents share, and one for interior nodes.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np

from ralnode.api import Keys
from ralnode.engine.blockmap.block_rows import Indexes
from ralnode.engine.blockmap.key_sets import NO_KEYS, Flags, interleaved, within
from ralnode.engine.blockmap.root_numbers import NO_NUMBERS, Numbers

_RECENT_PAIRS_MIN: Final = 4096
_RECENT_PARTS: Final = 32


class Uses(NamedTuple):
    """Element i says that file `files[i]` has block `keys[i]`."""

    keys: Keys
    files: Numbers

    @classmethod
    def joined(cls, parts: list[Uses]) -> Uses:
        return cls(*map(np.concatenate, zip(NO_USES, *parts, strict=True)))

    def only(self, chosen: Flags | Indexes | slice) -> Uses:
        return Uses(self.keys[chosen], self.files[chosen])

    def distinct(self) -> Uses:
        """Return each pair once, ordered by file and then by key."""
        keys, files = self.only(np.lexsort((self.keys, self.files)))
        is_first = np.ones(len(keys), bool)
        is_first[1:] = (keys[1:] != keys[:-1]) | (files[1:] != files[:-1])
        return Uses(keys[is_first], files[is_first])


NO_USES: Final = Uses(NO_KEYS, NO_NUMBERS)


class BlockFileMap:
    """A multimap in two sorted runs, so that adding a pair copies only the small one. A pair may be there twice."""

    def __init__(self) -> None:
        self._runs = [NO_USES, NO_USES]

    def __len__(self) -> int:
        return sum(len(run.keys) for run in self._runs)

    def add(self, uses: Uses) -> None:
        if not len(uses.keys):
            return
        old, recent = self._runs
        recent = Uses(*interleaved(recent, uses.only(np.argsort(uses.keys, kind="stable"))))
        if len(recent.keys) > max(_RECENT_PAIRS_MIN, len(old.keys) // _RECENT_PARTS):
            old, recent = Uses(*interleaved(old, recent)), NO_USES
        self._runs = [old, recent]

    def remove(self, are_gone: Flags) -> Uses:
        """Take out and return the pairs of some files; `are_gone` is indexed by number."""
        removed = []
        for at, run in enumerate(self._runs):
            if (chosen := are_gone.take(run.files)).any():
                removed.append(run.only(chosen))
                self._runs[at] = run.only(~chosen)
        return Uses.joined(removed)

    def has(self, keys: Keys) -> Flags:
        return within(keys, self._runs[0].keys) | within(keys, self._runs[1].keys)

    def of_files(self, are_chosen: Flags) -> Uses:
        """Return the pairs of some files; `are_chosen` is indexed by number."""
        return Uses.joined([run.only(are_chosen.take(run.files)) for run in self._runs])

    def of_keys(self, keys: Keys) -> tuple[Indexes, Numbers]:
        """Return all pairs of these blocks: (indexes into `keys`, files)."""
        places, files = [np.empty(0, np.int64)], [NO_NUMBERS]
        for run in self._runs:
            if len(run.keys):
                starts = run.keys.searchsorted(keys)
                counts = run.keys.searchsorted(keys, side="right") - starts
                places.append(np.repeat(np.arange(len(keys)), counts))
                files.append(run.files[np.arange(len(places[-1])) + (starts - counts.cumsum() + counts)[places[-1]]])
        return np.concatenate(places), np.concatenate(files)

    def between(self, first: int, last: int) -> Uses:
        """Return the pairs with first <= key <= last."""
        low, high = np.uint64(first), np.uint64(last)
        return Uses.joined(
            [run.only(slice(run.keys.searchsorted(low), run.keys.searchsorted(high, "right"))) for run in self._runs]
        )
