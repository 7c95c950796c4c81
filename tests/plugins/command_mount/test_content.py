"""Edits whose leaves the node has refused are lost as a whole: they serve no old bytes, and hold no memory."""

import asyncio
import errno
import tracemalloc

import pytest
from mount_clients import MIB, fails_with

from ralnode_command_mount.client.content import EditedContent


class RefusingNode:
    """The node and the reader of an `EditedContent`. It refuses the staged leaves while the base is being read."""

    def __init__(self):
        self._is_reading, self._has_refused = asyncio.Event(), asyncio.Event()

    async def ask(self, _request, _data):
        await self._is_reading.wait()
        self._has_refused.set()
        raise OSError(errno.ENOSPC, "full")

    async def read(self, _root, _content_bytes, _offset, size_bytes):
        self._is_reading.set()
        await self._has_refused.wait()
        return [b"o" * size_bytes]


@pytest.fixture
async def content():
    node = RefusingNode()
    edited = EditedContent(node, node, b"base", 20 * MIB)
    await edited.write(MIB, b"n" * 8 * MIB, "file")
    return edited


async def test_a_read_during_the_refusal_does_not_return_the_old_bytes(content):
    with fails_with(errno.ENOSPC):
        await content.read(MIB - 1, 2)


async def test_a_write_during_the_refusal_fails_and_holds_no_leaf(content):
    """`Editor.limit_memory` would try for ever to stage such a leaf."""
    with fails_with(errno.ENOSPC):
        await content.write(5, b"x", "file")
    assert content.held_leaf_count == 0


async def test_the_error_that_is_kept_does_not_keep_the_refused_leaves_in_memory():
    node = RefusingNode()
    edited = EditedContent(node, node, b"base", 20 * MIB)
    tracemalloc.start()
    try:
        await edited.write(MIB, b"n" * 8 * MIB, "file")
        with fails_with(errno.ENOSPC):
            await edited.read(0, 1)
        await asyncio.sleep(0)  # lets the finished tasks go
        assert tracemalloc.get_traced_memory()[0] < MIB
    finally:
        tracemalloc.stop()
