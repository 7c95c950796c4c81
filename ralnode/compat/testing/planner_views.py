"""Builds views of sources, for tests of planners of the first release."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import replace
from random import Random

from ralnode.api import NodeId, PlanNode, Root, Source
from ralnode.compat.api.blockset import BlockSet
from ralnode.compat.api.views import CID_PREFIX, SourceView
from ralnode.testing.planner_views import BLOCK_BYTES, node_id


def source_root(number: int) -> Root:
    """Return a made-up root for source `number`: a binary CIDv1 of 36 bytes."""
    return CID_PREFIX + hashlib.blake2b(b"source %d" % number, digest_size=32).digest()


def make_source(
    number: int, leaf_count: int, *, block_bytes: int = BLOCK_BYTES, copies: int = 2, priority: int = 0
) -> Source:
    size = leaf_count * block_bytes
    interior = 1 + leaf_count // 174
    return Source(
        source_root(number), f"source {number}", size, leaf_count, size, interior, interior * 512, copies, priority
    )


def make_nodes(shares: Sequence[int], total_bytes: int, zones: Sequence[str] = ()) -> tuple[PlanNode, ...]:
    """Return one node per share, with that part of `total_bytes` as its capacity, sorted by id."""
    whole = max(1, sum(shares))
    nodes = [
        PlanNode(node_id(number), total_bytes * share // whole, zones[number % len(zones)] if zones else "")
        for number, share in enumerate(shares)
    ]
    return tuple(sorted(nodes, key=lambda node: node.id))


def make_view(
    shares: Sequence[int], sources: Sequence[Source], room: float, *, zones: Sequence[str] = (), me: int = 0
) -> SourceView:
    """Return a view whose nodes have these shares of a total capacity of `room` times one copy of the data."""
    data_bytes = sum(source.leaf_bytes for source in sources)
    nodes = make_nodes(shares, int(data_bytes * room), zones)
    return SourceView(node_id(me), nodes, tuple(sorted(sources, key=lambda source: source.root)))


def seen_by(view: SourceView, me: NodeId) -> SourceView:
    """Return the same view as the node `me` sees it."""
    return replace(view, me=me)


def with_holdings(view: SourceView, seed: int) -> SourceView:
    """Return the view with random holdings. They include a node and a source that the view lacks, and blocks beyond a
    source's end.
    """
    rng = Random(seed)
    holdings: dict[NodeId, Mapping[Root, BlockSet]] = {}
    for node in view.nodes[::2]:
        holdings[node.id] = {
            source.root: BlockSet(rng.getrandbits(source.leaf_count))
            for source in view.sources
            if 0 < source.leaf_count < 100_000
        }
    first = {source.root: BlockSet.of([source.leaf_count + 5]) for source in view.sources[:1]}
    holdings[node_id(10_000)] = {source_root(10_000): BlockSet.full(9), **first}
    return SourceView(view.me, view.nodes, view.sources, holdings)
