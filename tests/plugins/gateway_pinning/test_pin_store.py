"""A change of the pins that fails halfway leaves nothing for a later commit."""

import sqlite3
from dataclasses import replace

import pytest

from ralnode.dag import cid as cids
from ralnode_gateway_pinning.model import Pin, PinRequest, State
from ralnode_gateway_pinning.pin_store import PinStore

CID = cids.to_text(cids.make(cids.RAW, b"a"))


async def test_a_pin_stays_if_its_replacement_cannot_be_stored(tmp_path):
    old = Pin("old", PinRequest(CID, cids.parse(CID), "", (), {}), State.QUEUED, 1, "client", "")
    other = replace(old, request_id="other", created_ms=2)
    store = PinStore(tmp_path / "pins.db")
    await store.open()
    try:
        await store.add(old)
        await store.add(other)
        with pytest.raises(sqlite3.IntegrityError):
            await store.add(other, instead_of="old")
        await store.remove("other")
        assert await store.get("old") == old
    finally:
        await store.close()
