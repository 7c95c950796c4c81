"""The mount fetches ahead of a sequential reader in runs, and several readers do not evict each other's leaves."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest

from ralnode_command_mount.client.reader import LEAF_BYTES, ContentReader

LEAF_COUNT = 64
READ_BYTES = LEAF_BYTES // 4
ZEROS = memoryview(bytes(LEAF_BYTES))


class RecordingNode:
    def __init__(self):
        self.leaves = []
        """The root and the index of each whole leaf that was asked for."""

    async def ask(self, message):
        if message.size_bytes == LEAF_BYTES:
            self.leaves.append((message.root, message.offset // LEAF_BYTES))
        return SimpleNamespace(data=ZEROS[: message.size_bytes])


async def read_in_turn(roots):
    """Read files from start to end, a piece of each in turn. Return the leaves that each read has fetched."""
    node = RecordingNode()
    reader, fetches = ContentReader(node), []
    for offset in range(0, LEAF_COUNT * LEAF_BYTES, READ_BYTES):
        for root in roots:
            if reader.read_fetched(root, offset, READ_BYTES) is None:
                await reader.read(root, LEAF_COUNT * LEAF_BYTES, offset, READ_BYTES)
            await asyncio.sleep(0)  # the fetches run in the next round of the loop
            if node.leaves:
                fetches.append(node.leaves)
                node.leaves = []
    return fetches


async def test_a_long_read_fetches_eight_leaves_at_a_time():
    fetches = await read_in_turn([b"film"])
    assert fetches[-5:] == [[(b"film", index) for index in range(first, first + 8)] for first in range(24, 64, 8)]


@pytest.mark.parametrize("reader_count", [1, 2, 3, 4, 8, 16])
async def test_no_leaf_is_fetched_twice_however_many_read_at_once(reader_count):
    roots = [b"film %d" % number for number in range(reader_count)]
    counts = Counter(leaf for fetch in await read_in_turn(roots) for leaf in fetch)
    assert counts == {(root, index): 1 for root in roots for index in range(LEAF_COUNT)}
