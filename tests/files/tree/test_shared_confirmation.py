"""Restores that run at the same time, as those of one S3 request do, ask the peers together whether their files are safe."""

import asyncio

import pytest
from page.nodes import put

from ralnode.api import UnavailableError
from ralnode.blocks.finder import BlockFinder
from ralnode.core import limits
from ralnode.dag import cid

pytestmark = pytest.mark.slow


async def test_concurrent_confirmations_share_a_request_and_each_gets_its_own_answer(start_pool, monkeypatch):
    attic, _ = await start_pool("attic", "cellar")
    for number in range(8):
        await put(attic, f"docs/{number}", b"file %d" % number)
    roots = [row.content.root for row in await attic.namespace.below("docs") if row.content.root]
    counts, who_has = [], BlockFinder.who_has

    def counting(self, keys, *arguments, **options):
        counts.append(len(keys))
        return who_has(self, keys, *arguments, **options)

    monkeypatch.setattr(BlockFinder, "who_has", counting)
    monkeypatch.setattr(limits, "ROOM_SECONDS", 0)
    confirmations = [attic.namespace.copies.confirm([root]) for root in (*roots, cid.make(cid.RAW, b"absent"))]
    *safe, absent = await asyncio.gather(*confirmations, return_exceptions=True)
    assert (counts, safe) == ([8], [None] * 8)
    assert isinstance(absent, UnavailableError)
