"""A write that is larger than its node passes its stored blocks on to peers, however its blocks are grouped."""

import asyncio
import os

import pytest
from pools.home_nodes import Home, know_each_other, whole
from pools.local_adds import add_path
from waits import until

from ralnode.api.limits import MIB
from ralnode.control.uploads import AddQuery, resolve_options
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.namespace.write.add_rules import AddTarget

pytestmark = pytest.mark.slow


@pytest.fixture
async def small_node(tmp_path, monkeypatch):
    """Yield a node that whole groups of blocks fill almost exactly. Its two peers have plenty of room."""
    monkeypatch.setattr("ralnode.engine.engine._SETTLING_SECONDS", 0.5)
    monkeypatch.setattr("ralnode.files.write.admission.ROOM_SECONDS", 0.1)
    monkeypatch.setattr("ralnode.files.write.room_queue.ROOM_SECONDS", 0.1)
    home = Home(tmp_path)
    async with home.node("small", "19.2 MB") as small, home.node("ann") as ann, home.node("bob") as bob:
        await until(lambda: know_each_other(small, ann, bob) and len(small.engine.active_plan.holders) == 3)
        yield small


def random_blocks(count):
    return [make_leaf(V1_2025, os.urandom(MIB))[1] for _ in range(count)]


async def test_one_put_may_hold_more_blocks_than_the_node_has_room_for(small_node):
    blocks = random_blocks(20)
    async with asyncio.timeout(180), await small_node.writes.begin(AddTarget("film")) as transaction:
        await transaction.put(blocks)
    assert await transaction.get_many([block.key for block in blocks]) == [block.data for block in blocks]


async def test_stored_blocks_can_spill_while_earlier_blocks_still_wait_for_room(small_node, monkeypatch):
    blocks, delay_ended = random_blocks(4), asyncio.Event()
    with_room = small_node.writes.queue.with_room

    async def delay_first_group(request, group, put):
        if group[0] is blocks[0]:
            await delay_ended.wait()
        await with_room(request, group, put)

    monkeypatch.setattr(small_node.writes.queue, "with_room", delay_first_group)
    async with await small_node.writes.begin(AddTarget("film")) as transaction:
        try:
            for block in blocks:
                await transaction.put([block])
            await until(small_node.writes.spiller.has_blocks)
            await small_node.writes.spiller.publish_all(is_urgent=True)
            assert small_node.engine.content_set.parts()
        finally:
            delay_ended.set()


async def test_groups_that_reserve_at_once_leave_room_to_publish_their_part(small_node, monkeypatch):
    spiller, space = small_node.writes.spiller, small_node.writes.space
    publish = spiller.publish

    async def publish_on_a_full_node(spill):
        """Take all free space first, as arriving replicas or a growing namespace can."""
        free_bytes = 0
        for bit in reversed(range(12, 24)):
            if await space.fits_here(free_bytes + 2**bit):
                free_bytes += 2**bit
        reservation = await space.try_reserve(free_bytes)
        await publish(spill)
        if reservation is not None:
            await reservation.release()

    monkeypatch.setattr(spiller, "publish", publish_on_a_full_node)
    async with asyncio.timeout(180), await small_node.writes.begin(AddTarget("film")) as transaction:
        await transaction.put(random_blocks(20))
    assert small_node.engine.content_set.parts()


async def test_an_add_that_has_spilled_follows_a_rename(small_node, tmp_path):
    data = os.urandom(24 * MIB)
    (tmp_path / "film").write_bytes(data)
    await small_node.api.tree.make_folder("old")
    options = await resolve_options(small_node, AddQuery(name="film", to="old"))
    added = await add_path(small_node.ingest, tmp_path / "film", options)
    assert added.transaction.is_spilling
    await small_node.api.tree.rename("old", "new")
    assert (await small_node.publish(added)).path == "new/film"
    assert await whole(small_node, "new/film") == data
