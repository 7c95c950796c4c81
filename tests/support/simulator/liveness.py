"""The conditions that a simulated cluster must reach once faults have stopped. `Cluster.settle` waits for them.

- L1: all nodes agree on members, records, files and the plan.
- L2: every block has the replicas that are possible.
- L3: no more blocks move. `Cluster.settle` checks this itself.
- L4: no node keeps surplus replicas.
- L5: if the plan places every replica, each node has its share and is within its capacity, however full it was.
- L6: no node keeps replicas of content that was erased or has expired.

Each check returns a sentence that says what is wrong, or an empty string if the condition holds.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

import numpy as np

from ralnode.api import BlockKey, Held, Liveness, Source
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.health.replica_reports import DISK_FULL, FULL
from ralnode.engine.placement.space_offer import SWAP_BYTES_MIN
from simulator.simulated_node import Lie, SimulatedNode
from simulator.world import World

SPARE: Final = 1.05
"""The ratio of space to need above which every block must get all its replicas."""


def unequal_views(nodes: Sequence[SimulatedNode], gone: Sequence[SimulatedNode]) -> str:
    """Check L1: the nodes see each other alive, and have the same files and the same plan, without the nodes `gone`."""
    first = nodes[0]
    lost = {node.id for node in gone}
    for node in nodes:
        for other in nodes:
            if node.engine.liveness(other.id) is not Liveness.ALIVE:
                return f"{node.name} sees {other.name} as {node.engine.liveness(other.id)}"
        problem = unequal_names(node, first)
        if problem:
            return problem
        mine, theirs = node.engine.active_plan, first.engine.active_plan
        if mine is None or theirs is None or mine.digest != theirs.digest:
            return f"{node.name} plans otherwise than {first.name}"
        if lost.intersection(mine.holders):
            return f"{node.name} still plans with nodes that are gone"
    return ""


def unequal_names(node: SimulatedNode, other: SimulatedNode) -> str:
    """Check L1 for two nodes: their namespaces are equal, and each engine reflects its own node's namespace."""
    for one in (node, other):
        names = one.names.names.everything()
        entries = {name: entry for name, entry in names.entries.items() if entry is not None}
        if (names.vector_digest, entries) != (one.engine.content_set.vector_digest, one.engine.content_set.entries):
            return f"the engine of {one.name} does not know its own names"
        if {source.root: _kept(source) for source in names.sources} != {
            s.root: _kept(s) for s in one.engine.content_set.all()
        }:
            return f"the engine of {one.name} does not know its own files"
    if node.names.names.vector_digest() != other.names.names.vector_digest():
        return f"{node.name} and {other.name} know different changes of names"
    mine, theirs = (sorted(each.disk.table.all_rows(), key=lambda row: row.id) for each in (node, other))
    if mine != theirs or node.tree() != other.tree():
        return f"{node.name} and {other.name} have different tables of names"
    shown = (node.engine.content_set.entries.values(), other.engine.content_set.entries.values())
    differing = sorted(set(shown[0]) ^ set(shown[1]), key=lambda entry: entry.name)
    return f"{node.name} and {other.name} show different files and folders: {differing}" if differing else ""


def _kept(source: Source) -> tuple[object, ...]:
    return source.copies, source.priority, source.entries


def unequal_records(nodes: Sequence[SimulatedNode]) -> str:
    """Check L1 for records: every node has every other node's newest record."""
    for node in nodes:
        for other in nodes:
            if node.engine.node(other.id) != other.engine.node(other.id):
                return f"{node.name} has an old record of {other.name}"
    return ""


def unfinished(world: World, nodes: Sequence[SimulatedNode]) -> str:
    """Check L2 for each node: it has every planned block that a live node can serve, as far as it has space."""
    servable = {key for node in nodes if node.lie is Lie.NONE for key in node.disk.stored()}
    servable |= {
        key for node in nodes for source in node.engine.content_set.all() for key in _linked(world, node, source)
    }
    for node in nodes:
        engine, table = node.engine, node.engine.table
        if engine.active_plan is None or not table.is_planned:
            return f"{node.name} has no plan for what is there now"
        if (
            not engine.me.room_bytes
            and engine.me.activity in (FULL, DISK_FULL)
            and room_bytes(node) > 2 * SWAP_BYTES_MIN
        ):
            return f"{node.name} has room again, and does not offer it yet"
        for source in engine.content_set.all():
            interior = world.contents.of(source.root).interior
            if source.root not in table and servable.issuperset(interior):
                return f"{node.name} still lacks the interior nodes of {source.name}"
        rows = table.all_rows()
        missing = world.contents.keys_of(rows.keys[rows.are_missing])
        wanted = [key for key in missing if key in servable]
        if wanted and _room_for_repair(node) >= max(map(world.contents.size_of, wanted)):
            return f"{node.name} still lacks {len(wanted)} blocks"
    return ""


def _room_for_repair(node: SimulatedNode) -> int:
    """Return the bytes that a node must still fetch. While a member is off and not all replicas fit, the room beyond
    its offer is left to writes, unless a missing block has a priority.
    """
    engine, rows = node.engine, node.engine.table.all_rows()
    assert engine.active_plan is not None
    is_member_off = any(engine.is_member(each) and not engine.liveness(each.id).is_live for each in engine.nodes())
    has_priority = (rows.priority[rows.are_missing] > 0).any()
    if engine.active_plan.has_room_for_all or not is_member_off or has_priority:
        return room_bytes(node)
    figures = engine.table.figures()
    return min(room_bytes(node), max(engine.me.room_bytes, figures.planned_bytes) - figures.copy_bytes)


def _linked(world: World, node: SimulatedNode, source: Source) -> list[BlockKey]:
    return [key for key in world.contents.of(source.root).leaves if node.disk.held(key) is Held.LINKED]


def copies_missing(world: World, nodes: Sequence[SimulatedNode]) -> str:
    """Check L2 for the cluster: each block has min(copies, nodes) replicas if all fit, or else one if that fits.

    Blocks that no live node has are ignored.
    """
    nodes = [node for node in nodes if node.engine.me.takes_copies]
    if not nodes:
        return ""
    rows, counts = nodes[0].engine.table.all_rows(), copies_of(nodes)
    rooms = [node.engine.me.room_bytes for node in nodes]
    sizes, wanted = rows.sizes.astype(int), np.minimum(rows.copies, len(nodes)).astype(int)
    # The largest nodes take one replica of each block each, and the others must have space for the rest.
    left = [int((np.maximum(0, wanted - count) * sizes).sum()) for count in range(len(nodes))]
    has_room = all(sum(sorted(rooms)[: len(rooms) - count]) >= SPARE * left[count] for count in range(len(nodes)))
    fits_once = sum(rooms) >= SPARE * int(sizes.sum())
    for key, copies in zip(world.contents.keys_of(rows.keys), rows.copies.tolist(), strict=True):
        expected = min(copies, len(nodes)) if has_room else int(fits_once)
        is_there = any(node.disk.held(key) is not Held.NO for node in nodes)
        if is_there and counts[key] < expected:
            return f"a block has {counts[key]} copies, {expected} were possible"
    return ""


def is_anybody_full(nodes: Sequence[SimulatedNode]) -> bool:
    """Tell whether some node has no space for any of the planned blocks that it lacks."""
    for node in nodes:
        rows = node.engine.table.all_rows()
        sizes = rows.sizes[rows.are_missing]
        if len(sizes) and room_bytes(node) < int(sizes.min()):
            return True
    return False


def needless(world: World, nodes: Sequence[SimulatedNode]) -> str:
    """Check L4: no node keeps a replica outside its share once other nodes have enough."""
    counts = copies_of(nodes)
    for node in nodes:
        rows = node.engine.table.all_rows()
        surplus = rows[(rows.rank == 0) & (rows.held == COPY)]
        copies = surplus.copies
        staying_count = sum(other.engine.me.takes_copies for other in nodes if other is not node)
        enough = np.minimum(copies, staying_count)
        enough[enough < np.minimum(copies, node.engine.least_copies)] = len(nodes)  # then it keeps them
        keys = world.contents.keys_of(surplus.keys)
        count = sum(counts[key] > others for key, others in zip(keys, enough.tolist(), strict=True))
        if count:
            return f"{node.name} still keeps {count} blocks of which others have enough copies"
    return ""


def off_share(world: World, nodes: Sequence[SimulatedNode]) -> str:
    """Check L5: each node has all of its share, and is within its capacity.

    Unlike L2, this does not excuse a full node. It holds only where every surplus replica can be released in the end:
    the plan gives each block all the replicas that it asks for, no block is lost, and no other program fills a disk.
    """
    storing = [node for node in nodes if node.engine.me.takes_copies]
    tables = [node.engine.table.all_rows() for node in storing]
    if not tables or any(node.disk.foreign_bytes for node in storing):
        return ""
    planned = Counter(key for rows in tables for key in rows.keys[rows.rank > 0].tolist())
    rows = tables[0]
    is_placed = all(
        planned[key] >= copies for key, copies in zip(rows.keys.tolist(), rows.copies.tolist(), strict=True)
    )
    stored = {key for node in nodes for key in node.disk.stored()}
    if not is_placed or not stored.issuperset(_blocks_in_use(world, storing[0])):
        return ""
    for node, rows in zip(storing, tables, strict=True):
        if missing_count := int(rows.are_missing.sum()):
            return f"{node.name} still lacks {missing_count} blocks of a share that fits"
        if node.disk.used_bytes > node.disk.capacity_bytes:
            return f"{node.name} is still beyond its capacity"
    return ""


def unfreed(world: World, nodes: Sequence[SimulatedNode]) -> str:
    """Check L6: no node keeps a replica that no content uses.

    A node is excused while it cannot tell: it has no contents at all, or interior nodes that it lacks are on no live node.
    """
    stored = {key for node in nodes for key in node.disk.stored()}
    for node in nodes:
        contents = [world.contents.of(source.root) for source in node.engine.content_set.all()]
        can_tell = contents and all(stored.issuperset(content.interior) for content in contents)
        if can_tell and (unused := set(node.disk.copies()) - _blocks_in_use(world, node) - node.refused_blocks):
            return f"{node.name} still keeps {len(unused)} blocks of no file"
    return ""


def _blocks_in_use(world: World, node: SimulatedNode) -> set[BlockKey]:
    contents = (world.contents.of(source.root) for source in node.engine.content_set.all())
    return {key for content in contents for key in (*content.leaves, *content.interior)}


def room_bytes(node: SimulatedNode) -> int:
    """Return the bytes that a node can still store, counting its cache as free."""
    usage = node.disk.usage()
    taken_bytes = usage.used_bytes + usage.reserved_bytes - usage.cache_bytes
    return usage.capacity_bytes - node.disk.withheld_bytes - taken_bytes


def copies_of(nodes: Sequence[SimulatedNode]) -> Counter[BlockKey]:
    """Count the replicas of each block on these nodes' disks."""
    counts: Counter[BlockKey] = Counter()
    for node in nodes:
        counts.update(node.disk.copies())
    return counts
