"""Keeps the helpers that `ralnode.api.planning` and `ralnode.api.mixing` offered to planners in the first release. They
name a block by its source (a file or folder) and its leaf index. The public modules import them on first use.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from ralnode.api.mixing import draws, hash64, mix64, mixed
from ralnode.api.model import Keys, NodeId, Root, Source
from ralnode.api.planning import BATCH_BLOCKS, lowest
from ralnode.compat.api.blockset import BlockSet
from ralnode.compat.api.views import SourceView

_STEP: Final = 0x9E3779B97F4A7C15
"""The increment of SplitMix64, which is 2^64 divided by the golden ratio."""
_WEIGHT_MAX: Final = 1 << 52
"""A cap on a block's size, far above any real one, that keeps absurd figures within 64 bits."""

MARGIN_PARTS: Final = 64
"""One part in 64 of a node's capacity (1.6 %) is left to what is stored beside the bytes of the blocks: about 130 bytes
per block for its row in the index and its frame in the segment, and the index's log."""


def leaf_budget_bytes(capacity_bytes: int, sources: Iterable[Source]) -> int:
    """Return the space for leaves on a node of this capacity, at least 0. The interior nodes of all sources and the
    index's margin are subtracted.
    """
    interior_bytes = sum(max(0, source.interior_bytes) for source in sources)
    return max(0, capacity_bytes - capacity_bytes // MARGIN_PARTS - interior_bytes)


def my_budget_bytes(view: SourceView) -> int:
    """Return the `leaf_budget_bytes` of `view.me`, or 0 if that node is not in the view because it drains or has not
    joined.
    """
    mine = next((node for node in view.nodes if node.id == view.me), None)
    return leaf_budget_bytes(mine.room_bytes, view.sources) if mine else 0


def view_digest(label: str, view: SourceView, extra: bytes = b"") -> bytes:
    """Hash the label, the nodes, the sources and `extra` to 16 bytes. `view.me` and the holdings are left out."""
    digest = hashlib.blake2b(digest_size=16, person=b"ralnode-plan")
    facts: list[object] = [label, len(view.nodes), len(view.sources), len(extra)]
    for node in sorted(view.nodes, key=lambda node: node.id):
        facts += [node.id.hex(), node.room_bytes, node.zone]
    for source in sorted(view.sources, key=lambda source: source.root):
        facts += [source.root.hex(), source.leaf_count, source.leaf_bytes, source.interior_bytes]
        facts += [source.copies, source.priority]
    digest.update(ascii(facts).encode())
    digest.update(extra)
    return digest.digest()


class Run(NamedTuple):
    """The blocks `start` to `stop - 1` of the source at `position` in the list given to `batches`. `start` is a
    multiple of 8, so that `Marks` can join the bits of runs byte by byte.
    """

    position: int
    start: int
    stop: int


class Batch(NamedTuple):
    """Consecutive blocks of one large source or of many small ones, with a hash key for each block."""

    runs: tuple[Run, ...]
    keys: Keys


def batches(sources: Sequence[Source], batch_blocks: int = BATCH_BLOCKS) -> Iterator[Batch]:
    """Yield every block of every source once, in order, in batches of at most `batch_blocks` (a multiple of 8)."""
    waiting: list[Run] = []
    room = batch_blocks
    for position, source in enumerate(sources):
        start = 0
        while start < source.leaf_count:
            stop = min(source.leaf_count, start + room)
            waiting.append(Run(position, start, stop))
            room = (room - (stop - start)) & ~7
            start = stop
            if room < 8:
                yield _batch(sources, waiting)
                waiting, room = [], batch_blocks
    if waiting:
        yield _batch(sources, waiting)


def _batch(sources: Sequence[Source], runs: list[Run]) -> Batch:
    lengths = [run.stop - run.start for run in runs]
    seeds = np.array([hash64(sources[run.position].root) for run in runs], dtype=np.uint64)
    ends = np.cumsum(lengths)
    firsts = np.array([run.start for run in runs]) - (ends - lengths)
    indexes = np.arange(ends[-1]) + (firsts[0] if len(runs) == 1 else np.repeat(firsts, lengths))
    return Batch(
        tuple(runs), block_keys(seeds[0] if len(runs) == 1 else np.repeat(seeds, lengths), indexes.astype(np.uint64))
    )


class Marks:
    """A collector of the blocks that a planner chooses, batch by batch, with one bit per block."""

    def __init__(self, sources: Sequence[Source]) -> None:
        self._sources = sources
        self._bytes: dict[int, bytearray] = {}

    def add(self, runs: Iterable[Run], chosen: npt.NDArray[np.bool_]) -> None:
        """Record which blocks of `runs` are `chosen`. Add each run once, and the runs of a source in ascending
        order.
        """
        at = 0
        for run in runs:
            part = chosen[at : at + run.stop - run.start]
            at += run.stop - run.start
            if part.any():
                collected = self._bytes.setdefault(run.position, bytearray())
                collected.extend(bytes(run.start // 8 - len(collected)))
                collected.extend(np.packbits(part, bitorder="little").tobytes())

    def sets(self) -> dict[Root, BlockSet]:
        """Return the chosen blocks by root, leaving out sources that have none."""
        found = self._bytes.items()
        return {self._sources[at].root: BlockSet(int.from_bytes(data, "little")) for at, data in found}


def united(parts: Iterable[Mapping[Root, BlockSet]]) -> dict[Root, BlockSet]:
    """Return the union of the parts by root, leaving out sources that have no blocks."""
    joined: dict[Root, BlockSet] = {}
    for part in parts:
        for root, blocks in part.items():
            if blocks:
                joined[root] = joined[root] | blocks if root in joined else blocks
    return joined


def held_blocks(view: SourceView, node_id: NodeId) -> dict[Root, BlockSet]:
    """Return the blocks of the view's sources that a node holds as replicas."""
    held = view.holdings.get(node_id, {})
    sources = [source for source in view.sources if source.root in held and source.leaf_count > 0]
    return united({source.root: held[source.root] & BlockSet.full(source.leaf_count)} for source in sources)


def planned_bytes(sources: Iterable[Source], blocks: Mapping[Root, BlockSet]) -> int:
    """Return the size of these blocks, counting each as its source's `block_bytes`."""
    return sum(source.block_bytes * len(blocks[source.root]) for source in sources if source.root in blocks)


def take(
    sources: Sequence[Source], candidates: Mapping[Root, BlockSet], salt: int, budget_bytes: int
) -> dict[Root, BlockSet]:
    """Choose candidates in ascending order of their `mixing.draw` with `salt`, until the next would exceed the budget.
    Draws are spread evenly, so every source is represented.
    """
    offered = [source for source in sources if candidates.get(source.root)]
    if planned_bytes(offered, candidates) <= budget_bytes:
        return {source.root: candidates[source.root] for source in offered}
    if not offered:
        return {}
    indexes = [np.flatnonzero(candidates[source.root].mask(source.leaf_count)) for source in offered]
    counts = [len(each) for each in indexes]
    seeds = np.repeat(np.array([hash64(source.root) for source in offered], np.uint64), counts)
    drawn = draws(block_keys(seeds, np.concatenate(indexes).astype(np.uint64)), np.uint64(salt))
    sizes = np.repeat([min(source.block_bytes, _WEIGHT_MAX) for source in offered], counts)
    chosen = np.split(lowest(drawn, sizes, budget_bytes), np.cumsum(counts)[:-1])
    found = zip(offered, indexes, chosen, strict=True)
    return {source.root: BlockSet.of(each[mask].tolist()) for source, each, mask in found if mask.any()}


def block_key(root: bytes, index: int) -> int:
    """Hash a root and a leaf index to 64 bits."""
    return mix64(hash64(root) + (index + 1) * _STEP)


def block_keys(seeds: Keys | np.uint64, indexes: Keys) -> Keys:
    """Compute `block_key` for many blocks; a seed is the `hash64` of a root, one for all or one per block."""
    return mixed((indexes + np.uint64(1)) * np.uint64(_STEP) + seeds)
