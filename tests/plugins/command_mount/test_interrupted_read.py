"""A program's read is interrupted while the mount fetches its leaf."""

import asyncio
import errno
from types import SimpleNamespace

from ralnode_command_mount.client.reader import LEAF_BYTES, ContentReader


async def test_a_fetch_that_fails_after_its_read_was_interrupted_leaves_no_traceback(caplog):
    asked, may_fail, failed = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def ask(_message):
        asked.set()
        await may_fail.wait()
        failed.set()
        raise OSError(errno.EIO, "no machine that is online has the block")

    reading = asyncio.create_task(ContentReader(SimpleNamespace(ask=ask)).read(b"root", LEAF_BYTES, 0, 4096))
    await asked.wait()
    reading.cancel()
    await asyncio.wait([reading])
    may_fail.set()
    await failed.wait()
    await asyncio.sleep(0)  # the fetch's callbacks run in the next round of the loop
    assert reading.cancelled()
    assert caplog.text == ""
