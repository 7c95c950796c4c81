"""A write without `sync` preloads a block only to a peer that will probably keep it.

Replication is switched off, so that every block on a peer was sent there by the write. The content is seeded, and each
assertion holds whichever peers own a group.
"""

import asyncio
import random
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest
from pools.grouped_pools import meet
from pools.home_nodes import Home
from waits import NEVER_SECONDS, until

from ralnode.api import StorageError
from ralnode.api.limits import GIB, KIB, MIB
from ralnode.blocks.fetch import Fetches
from ralnode.dag import cid as cids
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.engine.blockmap.groups import SCATTERED, group_of_file, groups_of_blocks
from ralnode.files.push import messages, preloader, recipients, targets
from ralnode.files.push.group_guess import GroupGuess
from ralnode.files.write.sizes import WriteSize
from ralnode.namespace.write.add_rules import AddTarget

LEAF_BYTES = 64 * KIB


@pytest.fixture
async def nodes(tmp_path, monkeypatch):
    monkeypatch.setattr(recipients, "_CALL_SECONDS", NEVER_SECONDS)
    monkeypatch.setattr(targets, "_GUESS_SECONDS", NEVER_SECONDS)
    monkeypatch.setattr(preloader, "_DELAY_WITHOUT_SYNC_SECONDS", 0)
    monkeypatch.setattr(messages, "PRELOAD_CALL_BYTES_MAX", 2 * LEAF_BYTES)  # so that a backlog takes several calls
    monkeypatch.setattr(Fetches, "begin_fetch", lambda *_: None)
    home = Home(tmp_path)
    async with AsyncExitStack() as stack:
        found = [await stack.enter_async_context(home.node(name, "200 MB")) for name in "abc"]
        await meet(*found)
        await until(lambda: len(found[0].pusher.ready_peers()) == 2)
        yield found


def seeded_leaves(seed, count, size_bytes):
    source = random.Random(seed)
    return [make_leaf(V1_2025, source.randbytes(size_bytes))[1] for _ in range(count)]


def doubtful_leaves_and_anchor(seed):
    """Return six leaves with large keys, and a leaf whose key is so small that it will probably stay the anchor."""
    ascending = sorted(seeded_leaves(seed, 100, LEAF_BYTES), key=lambda block: cids.short_key(block.key))
    return ascending[-6:], ascending[0]


def keys_of(blocks):
    return cids.short_keys([block.key for block in blocks])


async def begin(writer, size_bytes=0, path="film"):
    return await writer.writes.begin(AddTarget(path), WriteSize(size_bytes, size_bytes) if size_bytes else None)


async def put(transaction, blocks, file_ends=()):
    """Store blocks, and wait for all preloads that follow from them."""
    await transaction.put(blocks, file_ends=file_ends)
    await transaction.flush()
    await until(lambda: not transaction._preloader._sending)


async def peers_with(nodes, blocks):
    """Return the ids of the writer's peers that have any of these blocks."""
    keys = [block.key for block in blocks]
    return [peer.identity.id for peer in nodes[1:] if any(await peer.storage.get_many(keys))]


async def check_on_first_owner(nodes, blocks, file_group):
    keys = [block.key for block in blocks]
    groups = groups_of_blocks(keys_of(blocks), file_group)
    orders = await nodes[0].pusher.rank(keys, groups, targets.Placement(2), prefers_near=False)
    for block, order in zip(blocks, orders, strict=True):
        assert await peers_with(nodes, [block]) == [order[0]]


async def test_blocks_wait_for_a_likely_group_and_then_reach_its_owner_before_the_commit(nodes):
    for size_bytes in (0, 12 * LEAF_BYTES):
        doubtful, anchor = doubtful_leaves_and_anchor(size_bytes)
        async with await begin(nodes[0], size_bytes) as transaction:
            await put(transaction, doubtful)
            assert not await peers_with(nodes, doubtful)
            await put(transaction, [anchor])
            await check_on_first_owner(nodes, [*doubtful, anchor], group_of_file(keys_of([anchor])))


async def test_the_end_of_a_part_settles_nothing_and_a_later_part_sends_its_blocks(nodes):
    doubtful, anchor = doubtful_leaves_and_anchor(1)
    async with await begin(nodes[0], len(doubtful) * LEAF_BYTES) as first:
        first.expect_unsized_file(0)
        await put(first, doubtful)
    assert not await peers_with(nodes, doubtful)
    async with await begin(nodes[0]) as second:
        second.group_guess = first.group_guess
        await put(second, [anchor])
    await check_on_first_owner(nodes, doubtful, group_of_file(keys_of([anchor])))


async def test_blocks_do_not_wait_if_their_owners_are_certain(nodes):
    writer = nodes[0]
    ended, _ = doubtful_leaves_and_anchor(2)
    async with await begin(writer) as transaction:
        await put(transaction, ended[:4])
        await put(transaction, ended[4:], file_ends=[2])
        await check_on_first_owner(nodes, ended, group_of_file(keys_of(ended)))

    scattered, _ = doubtful_leaves_and_anchor(3)
    async with await begin(writer, writer.pusher.targets.grouped_bytes_max + MIB) as transaction:
        await put(transaction, scattered)
        await check_on_first_owner(nodes, scattered, SCATTERED)


async def test_a_peer_gets_no_preloads_in_place_of_a_busy_owner(nodes):
    writer = nodes[0]
    ready, busy = writer.pusher.ready_peers()
    writer.pusher.recipients.spare(busy, NEVER_SECONDS)
    files = seeded_leaves(4, 30, LEAF_BYTES)
    async with await begin(writer) as transaction:
        await put(transaction, files, file_ends=range(1, len(files) + 1))
    guessed = await writer.pusher.targets.likely_owners(keys_of(files), None, targets.Placement(2))
    for block, owners in zip(files, guessed, strict=True):
        assert await peers_with(nodes, [block]) == ([ready] if ready in owners else [])


async def test_a_backlog_that_is_being_read_when_the_write_ends_still_arrives(nodes, monkeypatch):
    writer = nodes[0]
    doubtful, anchor = doubtful_leaves_and_anchor(6)
    content_by_key = {block.key: block.data for block in doubtful}
    may_answer = asyncio.Event()

    async def read_slowly(keys):
        await may_answer.wait()
        return [content_by_key[key] for key in keys]

    monkeypatch.setattr(writer.pusher, "storage", SimpleNamespace(get_many=read_slowly))
    async with await begin(writer) as transaction:
        await put(transaction, doubtful)
        await transaction.put([anchor])
    sending = list(transaction._preloader._sending)
    transaction.close()
    may_answer.set()
    await asyncio.gather(*sending)
    assert await peers_with(nodes, doubtful)


async def test_an_unreadable_backlog_fails_no_write_and_is_given_up_when_the_write_ends(nodes, monkeypatch):
    writer = nodes[0]
    doubtful, anchor = doubtful_leaves_and_anchor(5)
    reads = []
    may_fail = asyncio.Event()

    async def fail_to_read(keys):
        reads.append(keys)
        await may_fail.wait()
        raise StorageError("the disk cannot be read")

    monkeypatch.setattr(writer.pusher, "storage", SimpleNamespace(get_many=fail_to_read))
    async with await begin(writer) as transaction:
        await put(transaction, doubtful)
        await transaction.put([anchor])
    sending = list(transaction._preloader._sending)
    transaction.close()
    may_fail.set()
    await asyncio.gather(*sending)
    await until(lambda: not writer.pusher.preload_budget.held_bytes)
    assert len(reads) == 1


@pytest.mark.parametrize(("is_sized", "right_share_min"), [(True, 0.8), (False, 0.4)])
def test_few_leaves_are_released_under_a_group_that_their_file_then_loses(is_sized, right_share_min):
    file_count, leaf_count, leaf_bytes = 200, 48, 16
    right_count = wrong_count = 0
    for seed in range(file_count):
        guess = GroupGuess()
        released = []
        for block in seeded_leaves(seed, leaf_count, leaf_bytes):
            (file,) = guess.add([block], announced_bytes=leaf_count * leaf_bytes if is_sized else 0)
            if file.has_likely_group(GIB):
                released += [file.group] * (file.leaf_count - len(released))
        right_count += released.count(file.group)
        wrong_count += len(released) - released.count(file.group)
    assert right_count > right_share_min * file_count * leaf_count
    assert wrong_count < 0.2 * file_count * leaf_count  # with two peers, half of these still reach the owner
