"""A holder that yields leaves the name to a standby, even to one that has missed its goodbye."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from ralnode_address import election
from ralnode_address.election import Election, Offer
from ralnode_address.sightings import SILENCE_SECONDS, Sightings


async def test_a_holder_that_has_yielded_waits_until_the_others_have_noticed_its_silence(monkeypatch):
    clock = SimpleNamespace(seconds=0.0)

    async def sleep(seconds):
        clock.seconds += seconds
        await asyncio.sleep(0)

    monkeypatch.setattr(election, "time", SimpleNamespace(monotonic=lambda: clock.seconds))
    monkeypatch.setattr(election, "asyncio", SimpleNamespace(sleep=sleep))
    monkeypatch.setattr(election, "catch_up", AsyncMock())
    responder = Mock(sightings=Sightings(), open=nullcontext, claim=AsyncMock())
    monkeypatch.setattr(election, "Responder", lambda *_: responder)
    event_times = []
    node = Mock(log_event=lambda *_: event_times.append(clock.seconds))
    rivals = Mock(is_name_taken=lambda: False, rank=lambda: 0, should_yield=lambda: True)
    offer = Offer("home.local", 9080, ("10.0.0.1",))
    machine = Election(node, lambda: offer, lambda: None, rivals)

    for _ in range(2):
        await machine._take_part(offer)

    first_claim, yielded, second_claim, _ = event_times
    assert second_claim - yielded >= SILENCE_SECONDS + first_claim - 1
