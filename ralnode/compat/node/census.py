"""Counts the replicas of every block by asking the live nodes. In the first release each node knew what all others
held, so its status and metrics had such figures; the other adapters in this package get them through census_taker.py.

A node that does not answer counts as holding nothing. A block that repeats within one file counts once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys, NodeId
from ralnode.api.limits import KEYS_MAX
from ralnode.blocks.finder import BlockFinder
from ralnode.blocks.location_sample import CELLS
from ralnode.engine.blockmap.block_rows import COPY, LINKED, Rows
from ralnode.engine.pool_view import PoolView
from ralnode.engine.replication.have import Flags

LEVELS: Final = ("0", "1", "2", "3+")
"""The columns of a histogram of copies."""
SMALL_POOL_BLOCKS_MAX: Final = 10_000
"""The most blocks of a pool that is counted again after every change, which then takes milliseconds."""
_ONE_PART_BLOCKS_MAX: Final = 200_000

Numbers = npt.NDArray[np.int64]


class Holdings(NamedTuple):
    """The blocks of the pool that one node has."""

    copies: Flags
    linked: Flags
    """The blocks that the node can serve without holding a replica. For a peer, this includes its cached blocks."""


class Contents(NamedTuple):
    """Some or all blocks of the pool at one moment."""

    keys: Keys
    wanted: Flags
    """The flags of the `keys` that the plan gives this node."""
    rows: Numbers
    """Indexes into `keys`: the blocks of the first entry file by file, then those of the second, and so on."""
    lengths: Numbers
    """The number of `rows` that each entry has."""


class Census:
    """The counts of replicas for each top-level entry, in arrays that `positions` indexes by the entry's name.

    A large pool is added in parts. The maps, strings of digits that show which stretches of an entry a node holds, are
    drawn from the first part alone.
    """

    def __init__(self, positions: Mapping[str, int], unlisted_counts: Numbers, turn: int) -> None:
        """Start an empty census. `unlisted_counts` has, for each entry, the leaves of files whose interior nodes have
        not arrived.
        """
        self.positions = positions
        self.turn = turn
        """The turn of the content set at which the count began."""
        self.age_seconds = 0.0
        """The time since the count began if the census is outdated, and otherwise 0."""
        self.histograms: Numbers = np.zeros((len(positions), len(LEVELS)), np.int64)
        self.histograms[:, 0] = unlisted_counts
        self.unreachable = unlisted_counts.copy()
        self.owned: dict[NodeId, Numbers] = {}
        self.linked: dict[NodeId, Numbers] = {}
        self.totals: dict[NodeId, tuple[int, int]] = {}
        """The number of distinct replicas and of linked blocks on each node."""
        self.stored_maps: dict[NodeId, str] = {}
        self.wanted_map = ""
        self.cell_starts: list[int] = []
        self.only_here_count = 0
        self.least: list[tuple[int, int]] = [(0, 0)] if unlisted_counts.any() else []
        """For each part, the lowest number of replicas of a block: on all nodes, and on the other nodes."""

    @property
    def copies_min(self) -> int:
        """Return the lowest number of replicas that any block has."""
        return min((each for each, _ in self.least), default=0)

    @property
    def copies_elsewhere_min(self) -> int:
        """Return the lowest number of replicas that any block has on other nodes."""
        return min((each for _, each in self.least), default=0)

    def add(self, contents: Contents, holdings: Mapping[NodeId, Holdings], me: NodeId) -> None:
        """Count one part of the pool's blocks, given what each node holds of it. Call this in a thread."""
        layout = _Layout(contents)
        copies, servers = np.zeros((2, len(contents.keys)), np.uint16)
        for node, each in holdings.items():
            copies += each.copies
            servers += each.copies | each.linked
            self.owned[node] = layout.count(each.copies) + self.owned.get(node, 0)
            self.linked[node] = layout.count(each.linked) + self.linked.get(node, 0)
            copy_count, linked_count = self.totals.get(node, (0, 0))
            self.totals[node] = (copy_count + int(each.copies.sum()), linked_count + int(each.linked.sum()))
        levels = np.minimum(copies, len(LEVELS) - 1)
        self.histograms += np.stack([layout.count(levels == level) for level in range(len(LEVELS))], axis=1)
        self.unreachable += layout.count(servers == 0)
        if not self.cell_starts:
            self.stored_maps = {node: layout.draw(each.copies) for node, each in holdings.items()}
            self.wanted_map, self.cell_starts = layout.draw(contents.wanted), layout.cell_starts.tolist()
        mine, rows = holdings[me], layout.rows
        if len(rows):
            self.least.append((int(copies[rows].min()), int((copies - mine.copies)[rows].min())))
        self.only_here_count += int(layout.count((servers == 1) & (mine.copies | mine.linked)).sum())


class _Layout:
    """The blocks of all entries in one array, entry after entry."""

    def __init__(self, contents: Contents) -> None:
        self.rows, lengths = contents.rows, contents.lengths
        cells = np.minimum(lengths, CELLS)
        self._starts, self.cell_starts = _running_sums(lengths), _running_sums(cells)
        entry = np.repeat(np.arange(len(lengths)), cells)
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


async def count_replicas(engine: PoolView, finder: BlockFinder, peers: Sequence[NodeId]) -> tuple[Census, bool]:
    """Take a census, and return it with whether all peers have answered. A peer that fails once is not asked about
    later parts.
    """
    table, positions = engine.table, {name: position for position, name in enumerate(engine.content_set.entries)}
    census = Census(positions, _unlisted_counts(engine, positions), engine.content_set.turn)
    responsive = list(peers)
    for rows in [table.all_rows()] if len(table) <= _ONE_PART_BLOCKS_MAX else table.parts():
        contents = _contents_of(engine, rows, positions)
        holdings = {engine.me.id: Holdings(rows.held == COPY, rows.held == LINKED)}
        answers = await asyncio.gather(*(_ask(engine, finder, peer, rows.keys) for peer in responsive))
        holdings |= {peer: answer for peer, answer in zip(responsive, answers, strict=True) if answer is not None}
        responsive = [peer for peer in responsive if peer in holdings]
        await asyncio.to_thread(census.add, contents, holdings, engine.me.id)
    return census, len(responsive) == len(peers)


def _unlisted_counts(engine: PoolView, positions: Mapping[str, int]) -> Numbers:
    """Count, for each entry, the leaves of files whose blocks are not known yet. With very many files, estimate from a
    sample.
    """
    numbers, counts = engine.content_set.known.numbers(), np.zeros(len(positions), np.int64)
    numbers = numbers[~engine.table.listed.flags[numbers]]
    step = 1 + len(numbers) // SMALL_POOL_BLOCKS_MAX
    for source in engine.content_set.at(numbers[::step]):
        counts[[positions[name] for name in source.entries if name in positions]] += step * source.leaf_count
    return counts


def _contents_of(engine: PoolView, rows: Rows, positions: Mapping[str, int]) -> Contents:
    places, files = engine.table.users_of(rows)
    at, entries = engine.content_set.by_entry(files, positions)
    order = np.lexsort((places[at], files[at], entries))
    return Contents(rows.keys, rows.rank > 0, places[at][order], np.bincount(entries, minlength=len(positions)))


async def _ask(engine: PoolView, finder: BlockFinder, node: NodeId, keys: Keys) -> Holdings | None:
    """Ask a peer which of the blocks it holds. Return None if it does not answer."""
    found = Holdings(np.zeros(len(keys), bool), np.zeros(len(keys), bool))
    for start in range(0, len(keys), KEYS_MAX):
        part = slice(start, start + KEYS_MAX)
        answer = await finder.ask_about(engine.peer(node), keys[part], None)
        if answer is None:
            return None
        found.copies[part], found.linked[part] = answer.copies, answer.there & ~answer.copies
    return found
