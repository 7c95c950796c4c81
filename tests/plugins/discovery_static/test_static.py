"""Static peers: what is reported, how often, and that it ends cleanly."""

from __future__ import annotations

import asyncio
import dataclasses
import random

import pytest
from waits import LIMIT_SECONDS

from ralnode.api import Address, Hint
from ralnode.testing.fake_identity import FakeIdentity
from ralnode.testing.gossip_lab import make_context
from ralnode_discovery_static import StaticDiscovery, StaticOptions, provide_discovery


def build(known=(), seed=1, **options):
    context = make_context(FakeIdentity("me"), 1, random.Random(seed))
    settings = dataclasses.replace(context.settings, known_peers=tuple(known))
    return StaticDiscovery(dataclasses.replace(context, settings=settings), StaticOptions(**options))


async def reports_of(discovery, count):
    """The first reports; fails if they do not come."""
    heard, enough = [], asyncio.Event()

    def report(hint):
        heard.append(hint)
        if len(heard) >= count:
            enough.set()

    await discovery.start(report, 10090)
    async with asyncio.timeout(LIMIT_SECONDS):
        await enough.wait()
    await discovery.stop()
    return heard


async def test_known_peers_are_reported_once_each_and_again():
    names = [Address("10.0.0.1", 1), Address("nas.lan", 2)]
    heard = await reports_of(build([names[0]] * 2, peers=("nas.lan:2", "10.0.0.1:1"), interval_seconds=0.001), 4)
    assert heard[:4] == [Hint(address, "static") for address in names] * 2


async def test_a_peer_named_by_its_gossip_port_is_tried_at_its_transport_too():
    heard = await reports_of(build([Address("a", 9091)], peers=("b, http://c:9080/",)), 4)
    assert [str(hint.address) for hint in heard] == ["a:9091", "b:10090", "c:10090", "a:10091"]


async def test_without_peers_nothing_is_reported_and_it_waits_until_cancelled():
    discovery = build()
    heard = []
    await discovery.start(heard.append, 10090)
    waiting = asyncio.create_task(discovery.wait())
    await asyncio.sleep(0)
    assert not waiting.done() and heard == []
    waiting.cancel()
    await asyncio.wait([waiting])
    await discovery.stop()
    await discovery.stop()


async def test_pauses_vary_by_the_jitter_and_follow_the_seed(monkeypatch):
    async def pauses(seed):
        slept = []

        async def sleep(seconds):
            slept.append(seconds)
            if len(slept) == 50:
                raise asyncio.CancelledError

        with monkeypatch.context() as patch:
            patch.setattr("ralnode_discovery_static.asyncio.sleep", sleep)
            discovery = build([Address("h", 1)], seed)
            await discovery.start(lambda hint: None, 1)
            with pytest.raises(asyncio.CancelledError):
                await discovery.wait()
        return slept

    one, same, other = await pauses(1), await pauses(1), await pauses(2)
    assert one == same != other
    assert all(24 <= seconds <= 36 for seconds in one) and max(one) - min(one) > 6


async def test_failure_of_the_receiver_comes_out_of_wait():
    discovery = build([Address("h", 1)])

    def report(hint):
        raise RuntimeError("full")

    await discovery.start(report, 1)
    with pytest.raises(RuntimeError, match="full"):
        await discovery.wait()
    await discovery.stop()


def test_provider_builds_it():
    provider = provide_discovery()
    assert provider.name == "static"
    assert isinstance(
        provider.build(make_context(FakeIdentity("me"), 1, random.Random(1)), provider.options()), StaticDiscovery
    )
