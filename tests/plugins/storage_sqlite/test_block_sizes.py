"""The sizes that the index states bound the groups in which a node reads blocks for its peers."""

import hashlib

import pytest

from ralnode.api import Block
from ralnode.blocks import read_groups
from ralnode.dag import cid
from ralnode.node.metrics.meters import Meters


def block(number, size_bytes):
    data = number.to_bytes(size_bytes)
    return Block(cid.raw_key(hashlib.sha256(data).digest()), data)


async def served(store, blocks):
    await store.put(blocks)
    keys = cid.short_keys(each.key for each in [*blocks, block(0, 1)])
    groups = [group async for group in read_groups.find_blocks(Meters(store).storage, keys)]
    assert {each.key: each.data for group in groups for each in group} == {each.key: each.data for each in blocks}
    return groups


@pytest.mark.parametrize(("count", "groups"), [(10, [10]), (100, [100]), (1100, [1000, 100])])
async def test_tiny_blocks_are_read_a_thousand_at_a_time(open_store, count, groups):
    assert list(map(len, await served(await open_store(), [block(each, 8) for each in range(count)]))) == groups


async def test_large_blocks_among_tiny_ones_end_their_group(open_store, monkeypatch):
    monkeypatch.setattr(read_groups, "GROUP_BYTES", 4096)
    groups = await served(await open_store(), [block(each, 8 if each % 5 else 4096) for each in range(300)])
    assert max(sum(len(each.data) for each in group) for group in groups) < 2 * 4096
