"""Count the copies of every block by asking the live nodes. In 5bd0c8b each node knew what all others held.

A node that does not answer counts as holding nothing. A block that repeats within one file counts once.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys, NodeId, Source
from ralnode.api.limits import KEYS_MAX
from ralnode.core.blocktable import COPY, LINKED, NO_KEYS
from ralnode.core.engine import Engine
from ralnode.core.questions import Flags
from ralnode.node.blocks.finder import BlockFinder
from ralnode.node.blocks.sample import CELLS

LEVELS: Final = ("0", "1", "2", "3+")
"""The columns of a histogram of copies."""
SMALL_POOL_BLOCKS_MAX: Final = 10_000
"""Counting so many takes milliseconds, so it is repeated after every change."""
_RETRY_SECONDS: Final = 10.0
_PAUSE_FACTOR: Final = 100
"""A larger pool is counted again only after so many times the last count's duration: 1 % of the node's time."""

Numbers = npt.NDArray[np.int64]


class Holdings(NamedTuple):
    """Which of the pool's blocks one node has."""

    copies: Flags
    linked: Flags
    """It can serve them without having a copy. Other nodes do not tell their linked files from their cache."""


class Contents(NamedTuple):
    """The files in the pool at one moment."""

    names: Sequence[str]
    sources: Sequence[Source]
    leaves: Sequence[Keys | None]
    """Of each source; None while its interior nodes have not arrived."""
    keys: Keys
    wanted: Flags
    """Which of `keys` the plan gives this node."""


class Census:
    """Figures for each top-level entry, in lists that `positions` indexes. Build it in a thread."""

    def __init__(self, contents: Contents, holdings: Mapping[NodeId, Holdings], me: NodeId) -> None:
        self.positions = {name: position for position, name in enumerate(contents.names)}
        layout = _Layout(contents, self.positions)
        copies, servers = np.zeros((2, len(contents.keys)), np.uint16)
        for each in holdings.values():
            copies += each.copies
            servers += each.copies | each.linked
        levels = np.minimum(copies, len(LEVELS) - 1)
        self.histograms = np.stack([layout.count(levels == level) for level in range(len(LEVELS))], axis=1)
        self.histograms[:, 0] += layout.unlisted_counts
        self.unreachable = layout.count(servers == 0) + layout.unlisted_counts
        self.owned = {node: layout.count(each.copies) for node, each in holdings.items()}
        self.linked = {node: layout.count(each.linked) for node, each in holdings.items()}
        self.totals = {node: (int(each.copies.sum()), int(each.linked.sum())) for node, each in holdings.items()}
        """Each node's distinct blocks: (copies, linked)."""
        self.stored_maps = {node: layout.draw(each.copies) for node, each in holdings.items()}
        self.wanted_map = layout.draw(contents.wanted)
        self.cell_starts: list[int] = layout.cell_starts.tolist()
        mine, rows = holdings[me], layout.rows
        is_counted = bool(len(rows)) and not layout.unlisted_counts.any()
        self.copies_min = int(copies[rows].min()) if is_counted else 0
        self.copies_elsewhere_min = int((copies - mine.copies)[rows].min()) if is_counted else 0
        self.only_here_count = int(layout.count((servers == 1) & (mine.copies | mine.linked)).sum())


class _Layout:
    """The blocks of all entries in one array, entry after entry."""

    def __init__(self, contents: Contents, positions: Mapping[str, int]) -> None:
        parts: list[list[Keys]] = [[] for _ in positions]
        self.unlisted_counts: Numbers = np.zeros(len(parts), np.int64)
        for source, leaves in zip(contents.sources, contents.leaves, strict=True):
            for name in filter(positions.__contains__, source.entries):
                if leaves is None:
                    self.unlisted_counts[positions[name]] += source.leaf_count
                else:
                    parts[positions[name]].append(leaves)
        self.rows = np.searchsorted(contents.keys, np.concatenate([NO_KEYS, *(keys for p in parts for keys in p)]))
        lengths = np.array([sum(map(len, part)) for part in parts], np.int64)
        cells = np.minimum(lengths, CELLS)
        self._starts, self.cell_starts = _running_sums(lengths), _running_sums(cells)
        entry = np.repeat(np.arange(len(parts)), cells)
        offsets = (np.arange(len(entry)) - self.cell_starts[entry]) * lengths[entry] // cells[entry]
        self._cell_bounds = np.append(self._starts[entry] + offsets, len(self.rows))

    def count(self, flags: Flags) -> Numbers:
        """Count the flagged blocks of each entry."""
        return np.diff(_running_sums(flags[self.rows])[self._starts])

    def draw(self, flags: Flags) -> str:
        """Write a digit for each stretch of each entry: 0 when none of its blocks is flagged, 9 when all are."""
        counts = np.diff(_running_sums(flags[self.rows])[self._cell_bounds])
        digits = np.where(counts, 1 + 8 * counts // np.diff(self._cell_bounds), 0)
        return (digits + ord("0")).astype(np.uint8).tobytes().decode()


def _running_sums(values: Numbers | Flags) -> Numbers:
    return np.append(0, np.cumsum(values, dtype=np.int64))


class CensusTaker:
    """Takes one census at a time, and reuses it while nothing has changed."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._last: Census | None = None
        self._state: object = None
        self._live: set[NodeId] = set()
        self._began_seconds = 0.0
        self._next_seconds = 0.0

    async def take(
        self, engine: Engine, finder: BlockFinder, *, names: Sequence[str] = (), fresh: bool = False
    ) -> Census:
        """Return a census that has `names`, as far as they exist. Unless `fresh`, that of a large pool may lag."""
        asked_seconds = time.monotonic()
        async with self._lock:
            if self._last is not None and self._began_seconds > asked_seconds:  # taken while this request waited
                return self._last
            began, state, live = time.monotonic(), _state_of(engine), set(engine.live())
            if self._last is not None and live == self._live and not fresh:
                may_lag = len(engine.table) > SMALL_POOL_BLOCKS_MAX and began < self._next_seconds
                if state == self._state or (may_lag and all(name in self._last.positions for name in names)):
                    return self._last
            contents, me, held = _contents_of(engine), engine.me.id, engine.table.held
            holdings = {me: Holdings(held == COPY, held == LINKED)}
            peers = sorted(live - {me})
            answers = await asyncio.gather(*(_ask(engine, finder, peer, contents.keys) for peer in peers))
            holdings |= {peer: answer for peer, answer in zip(peers, answers, strict=True) if answer is not None}
            self._last = await asyncio.to_thread(Census, contents, holdings, me)
            self._state, self._live = state if holdings.keys() >= live else None, live
            self._began_seconds = began
            self._next_seconds = began + (time.monotonic() - began) * _PAUSE_FACTOR
            if self._state is None:  # the time went into waiting for a peer, whose copies are not counted
                self._next_seconds = min(self._next_seconds, time.monotonic() + _RETRY_SECONDS)
            return self._last


def _state_of(engine: Engine) -> object:
    """Summarise everything that changes when files or copies do."""
    table, reports = engine.table, [(each.report, each.copy_bytes, each.used_bytes) for each in engine.nodes()]
    return engine.files.turn, table.files_sum, table.figures(), np.count_nonzero(table.held), reports


def _contents_of(engine: Engine) -> Contents:
    table, sources = engine.table, list(engine.files.all())
    leaves = [table.leaves_of(each.root) if each.root in table else None for each in sources]
    return Contents(list(engine.files.entries), sources, leaves, table.blocks.keys, table.rank > 0)


async def _ask(engine: Engine, finder: BlockFinder, node: NodeId, keys: Keys) -> Holdings | None:
    found = Holdings(np.zeros(len(keys), bool), np.zeros(len(keys), bool))
    for start in range(0, len(keys), KEYS_MAX):
        part = slice(start, start + KEYS_MAX)
        answer = await finder.ask_about(engine.peer(node), keys[part], None)
        if answer is None:
            return None
        found.copies[part], found.linked[part] = answer.copies, answer.there & ~answer.copies
    return found
