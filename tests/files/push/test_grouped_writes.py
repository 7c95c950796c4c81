"""Preloads, second copies, `sync` and spills send a file's blocks where the plan will want them.

Replication is switched off, so that every block on a peer was sent there by the write.
"""

import os
from contextlib import AsyncExitStack

import numpy as np
import pytest
from pools.grouped_pools import leaves_of, meet, nodes_with_copies
from pools.home_nodes import Home, add
from waits import until

from ralnode.api.limits import KIB, MIB
from ralnode.blocks.fetch import Fetches
from ralnode.dag import cid as cids
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V0_2015, V1_2025
from ralnode.engine.blockmap.groups import anchor_of, group_of_file
from ralnode.files.push import targets
from ralnode.files.push.group_guess import GroupGuess
from ralnode.namespace.write.add_rules import AddTarget
from ralnode_planner_rendezvous.groups import HEAVY_PARTS


@pytest.fixture
async def nodes(tmp_path, monkeypatch):
    monkeypatch.setattr(Fetches, "begin_fetch", lambda *_: None)
    # On a loaded machine, an owner would be replaced for being slow.
    monkeypatch.setattr("ralnode.files.push.recipients.Recipients.is_late", lambda *_: False)
    # A peer may refuse the push of the setting below, and would then be tried last for a while.
    monkeypatch.setattr("ralnode.files.push.recipients.Recipients.is_passed_over", lambda *_: False)
    home, patient = Home(tmp_path), {"node.second_copy_wait_seconds": "30"}
    async with AsyncExitStack() as stack:
        found = [await stack.enter_async_context(home.node(name, "200 MB", **patient)) for name in "abcd"]
        await meet(*found)
        engine = found[0].engine
        await found[0].policies.set("safe", {"sync": True}, makes_folder=True)
        await until(lambda: all(node.engine.active_features == engine.active_features for node in found))
        yield found


def keys_of(blocks):
    return cids.short_keys([block.key for block in blocks])


def leaves_with_anchor_first(count, size_bytes=MIB):
    """Return the leaves of a file whose group is guessed rightly from the start."""
    blocks = [make_leaf(V1_2025, os.urandom(size_bytes))[1] for _ in range(count)]
    (anchor,) = anchor_of(keys_of(blocks)).tolist()
    return sorted(blocks, key=lambda block: cids.short_key(block.key) != anchor)


async def upload_in_parts(node, path, blocks):
    async def source(block):
        yield block.data

    parts = [await node.tree.stage(source(block), is_part=True, path=path) for block in blocks]
    await node.tree.put(path, parts)


async def check_on_one_owner(nodes, path):
    """Check that exactly one peer of the writer has replicas of a file, and that the plan gives it every block."""
    writer, *peers = nodes
    keys = await leaves_of(writer, path)
    (holder,) = await nodes_with_copies(peers, keys)
    await until(lambda: writer.engine.table.has(cids.short_keys(keys)).all() and writer.engine.table.is_planned)
    for owners in writer.engine.holders_of(cids.short_keys(keys)):
        assert holder.identity.id in [peer.id for peer in owners]


async def test_each_file_of_a_folder_is_pushed_to_its_own_owner(nodes, tmp_path):
    for folder in ("letters", "safe"):
        (tmp_path / folder).mkdir()
    for number in range(6):
        (tmp_path / f"letters/{number}").write_bytes(os.urandom(800 * KIB))
        (tmp_path / f"safe/{number} film").write_bytes(b"".join(block.data for block in leaves_with_anchor_first(3)))
        (tmp_path / f"safe/{number} poster").write_bytes(os.urandom(100 * KIB))
    await add(nodes[0], tmp_path / "letters", profile=V0_2015)  # its leaves are small enough for a second copy
    await add(nodes[0], tmp_path / "safe", name="safe/new")
    for number in range(6):
        for path in (f"letters/{number}", f"safe/new/{number} film", f"safe/new/{number} poster"):
            await check_on_one_owner(nodes, path)


@pytest.mark.release(reason="a wrong guess costs a move, and no data")
async def test_the_parts_of_an_upload_share_a_guess_and_sync_sends_no_block_twice(nodes):
    writer = nodes[0]
    await upload_in_parts(writer, "safe/right", leaves_with_anchor_first(8))
    await check_on_one_owner(nodes, "safe/right")
    for number in range(4):
        await upload_in_parts(writer, f"safe/wrong {number}", leaves_with_anchor_first(3)[::-1])
    assert sum(sent for _, sent in writer.transport.traffic().values()) < (8 + 4 * 3 + 1) * MIB


@pytest.mark.release(reason="a wrong guess costs a move, and no data")
async def test_a_file_that_is_too_large_for_one_group_is_pushed_to_the_owners_of_each_block(nodes):
    writer, *peers = nodes
    grouped_count = sum(node.room_bytes for node in writer.engine.active_plan.view.nodes) // HEAVY_PARTS // MIB
    await upload_in_parts(writer, "safe/film", blocks := leaves_with_anchor_first(grouped_count + 12))
    rest, table = blocks[grouped_count + 1 :], writer.engine.table
    await until(lambda: table.has(keys_of(rest)).all() and table.is_planned)
    for block, owners in zip(rest, writer.engine.holders_of(keys_of(rest)), strict=True):
        (holder,) = await nodes_with_copies(peers, [block.key])
        assert holder.identity.id in [peer.id for peer in owners]


@pytest.mark.release(reason="a wrong guess costs a move, and no data")
async def test_a_version_with_another_group_claims_its_old_blocks_where_they_are(nodes):
    blocks = leaves_with_anchor_first(8)
    await upload_in_parts(nodes[0], "safe/film", blocks)
    await check_on_one_owner(nodes, "safe/film")
    keys, rank = [block.key for block in blocks], nodes[0].pusher.rank
    (holder,) = await nodes_with_copies(nodes[1:], keys)
    orders = await rank(keys, np.arange(8, dtype=np.uint16), targets.Placement(2), prefers_near=False)
    assert {order[0] for order in orders} == {holder.identity.id}


async def spill(node, blocks, guess, file_ends=()):
    """Store blocks in a new transaction, publish them as parts, and return the open transaction."""
    async with await node.writes.begin(AddTarget("films")) as transaction:
        transaction.preloader.guess = guess
        await transaction.put(blocks, file_ends=file_ends)
    await node.writes.spiller.publish_all(is_urgent=True)
    await until(lambda: node.engine.table.has(keys_of(blocks)).all())
    return transaction


@pytest.mark.release(reason="a wrong guess costs a move, and no data")
async def test_spilled_blocks_have_the_group_of_their_file_and_an_aborted_part_lends_no_anchor(nodes):
    writer, guess, table = nodes[0], GroupGuess(), nodes[0].engine.table
    first, second = leaves_with_anchor_first(30, KIB), leaves_with_anchor_first(30, KIB)
    await spill(writer, first[:10], guess)
    await spill(writer, first[10:20], guess)
    aborted = await spill(writer, first[20:] + second[:20], guess, file_ends=[10])
    for blocks in (first, second[:20]):
        assert np.unique(table.lookup(keys_of(blocks))[0].groups).tolist() == [group_of_file(keys_of(blocks))]

    await aborted.abort()
    await spill(writer, second[20:], guess)
    await until(lambda: not table.has(keys_of(second[:20])).any())
