"""Blocks from gateway to gateway over real sockets: everything that a client of Bitswap can ask, and what a server may keep to itself."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from typing import Any

import pytest
from stand_ins.libp2p_lab import Lab
from waits import LIMIT_SECONDS, NEVER_SECONDS, until, watching

from ralnode.api import UnavailableError
from ralnode.dag import cid as cids
from ralnode_gateway_libp2p import bitswap_client, bitswap_server, identify, limits, multistream
from ralnode_gateway_libp2p.fields import with_length
from ralnode_gateway_libp2p.options import Libp2pOptions

pytestmark = pytest.mark.slow

DICE = random.Random(1)


@pytest.fixture(autouse=True)
def no_second_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client that asks a silent peer again would hide an answer that the server failed to send."""
    monkeypatch.setattr(limits, "SILENT_SECONDS_MAX", NEVER_SECONDS)


async def test_a_block_is_read_from_the_peer_that_was_named(lab: Lab) -> None:
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    small, large = attic.node.put(b"hello", DICE.randbytes(2 * 1024 * 1024))
    assert await reader.fetch(small, attic.address) == b"hello"
    assert cids.verify(large, await reader.fetch(large, attic.address))


async def test_a_block_that_only_another_member_has_is_fetched_for_the_reader(lab: Lab) -> None:
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    key = cids.make(cids.RAW, b"in the cellar")
    attic.node.elsewhere[key] = b"in the cellar"
    assert await reader.fetch(key, attic.address) == b"in the cellar"


async def test_a_block_that_moves_to_another_member_is_still_served(lab: Lab) -> None:
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    (key,) = attic.node.put(b"moving")

    async def held_until_now(keys: Sequence[bytes]) -> Sequence[bool]:
        attic.node.elsewhere |= attic.node.here
        attic.node.here.clear()
        return [True] * len(keys)

    attic.node.held = held_until_now  # type: ignore[method-assign]
    async with asyncio.timeout(LIMIT_SECONDS):
        assert await reader.fetch(key, attic.address) == b"moving"


async def test_a_member_that_is_busy_for_a_moment_is_asked_again(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "RETRY_SECONDS", 0.1)
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    key = cids.make(cids.RAW, b"in the cellar")
    attic.node.elsewhere[key] = b"in the cellar"
    blocks, asked = attic.node.blocks, list[object]()

    async def busy_at_first(keys: Sequence[bytes]) -> Sequence[bytes]:
        asked.append(keys)
        if len(asked) == 1:
            raise UnavailableError("busy")
        return await blocks(keys)

    attic.node.blocks = busy_at_first  # type: ignore[method-assign]
    async with asyncio.timeout(LIMIT_SECONDS):
        assert await reader.fetch(key, attic.address) == b"in the cellar"


async def test_many_blocks_come_from_several_peers_at_once(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    providers = [await lab.start(name) for name in ("attic", "cellar", "garage")]
    reader = await lab.start("reader", "members")
    blocks = [DICE.randbytes(100_000) for _ in range(120)]
    for provider in providers:
        keys = provider.node.put(*blocks)
    client = reader.client(keys[0], [str(provider.address) for provider in providers])
    key_of = bitswap_client._key_of

    async def when_all_have_answered(prefix: bytes, block: bytes) -> bytes:
        """Or the quickest peer would be the only one known when all the rest is asked for."""
        await until(lambda: len(client._fetcher._wanted[keys[0]]._holders) == len(providers), pause_seconds=0.01)
        return await key_of(prefix, block)

    with monkeypatch.context() as patch:
        patch.setattr(bitswap_client, "_key_of", when_all_have_answered)
        assert await client.block(keys[0]) == blocks[0]
    assert await asyncio.gather(*map(client.block, keys)) == blocks
    await client.close()
    served = [provider.node.read_bytes for provider in providers]
    assert sum(served) < 1.2 * 120 * 100_000, "hardly a block is sent twice"
    assert min(served) > 1_000_000, "all take part"


async def test_each_has_another_half_and_one_is_lost_on_the_way(lab: Lab) -> None:
    attic, cellar = await lab.start("attic"), await lab.start("cellar")
    reader = await lab.start("reader", "members")
    blocks = [DICE.randbytes(50_000) for _ in range(40)]
    keys = attic.node.put(*blocks[:30]) + cellar.node.put(*blocks[30:])
    cellar.node.put(*blocks)
    client = reader.client(keys[0], [str(attic.address), str(cellar.address)])
    assert await client.block(keys[-1]) == blocks[-1]
    reads = [asyncio.create_task(client.block(key)) for key in keys]
    await asyncio.wait(reads, return_when=asyncio.FIRST_COMPLETED)
    attic.host.drop(attic.host.connections, "the cable was pulled")
    assert await asyncio.gather(*reads) == blocks
    await client.close()


async def test_a_block_that_got_lost_is_asked_for_again(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SILENT_SECONDS_MAX", 0.3)
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    (key,) = attic.node.put(b"hello")
    send, lost = bitswap_server._Client._send_found, list[object]()

    async def send_but_once(client: bitswap_server._Client, found: Any) -> None:
        if lost:
            await send(client, found)
        monkeypatch.setattr(limits, "SILENT_SECONDS_MAX", 60)  # for the second answer, which is not lost
        lost.append(found)

    monkeypatch.setattr(bitswap_server._Client, "_send_found", send_but_once)
    async with asyncio.timeout(LIMIT_SECONDS):
        assert await reader.fetch(key, attic.address) == b"hello"
    assert len(lost) == 2


async def test_a_peer_that_names_bitswap_only_later_is_asked_from_then_on(lab: Lab) -> None:
    """As Kubo does while it starts."""
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    (key,) = attic.node.put(b"hello")
    every, attic._identify._supported = attic._identify._supported, [identify.IDENTIFY]
    connection = await reader.host.dial(attic.address)
    await connection.wait_identified()
    attic._identify._supported = every
    back = attic.host.connections[0]
    stream = await back.open(identify.PUSH)
    await stream.send(with_length(attic._identify.message(back)))
    stream.close()
    assert await reader.fetch(key, attic.address) == b"hello"


async def test_hundreds_of_streams_at_once_are_all_answered(lab: Lab) -> None:
    """Kubo sends each block on one of its own."""
    attic, other = await lab.start("attic"), await lab.start("other")
    connection = await other.host.dial(attic.address)

    async def ping(data: bytes) -> bytes:
        stream = await connection.open(identify.PING)
        await stream.send(data)
        await multistream.confirm(stream, identify.PING)
        echo = await stream.exactly(32)
        stream.close()
        return echo

    sent = [number.to_bytes(32, "big") for number in range(400)]
    assert await asyncio.gather(*map(ping, sent)) == sent


async def test_what_nobody_has_ends_with_a_word_that_says_so(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SEARCH_SECONDS_MAX", 0.3)
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    with pytest.raises(UnavailableError, match="none of the 1 IPFS nodes"):
        await reader.fetch(cids.make(cids.RAW, b"?"), attic.address)


async def test_a_block_that_comes_later_is_sent_without_another_question(lab: Lab) -> None:
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    key = cids.make(cids.RAW, b"late")
    reading = asyncio.create_task(reader.fetch(key, attic.address))
    await asyncio.sleep(0.3)
    assert not reading.done()
    attic.node.put(b"late")
    attic.node.changed.set()
    await until(reading.done)
    assert await reading == b"late"


@pytest.mark.parametrize("with_id", [True, False])
async def test_a_named_peer_is_dialled_again_until_the_fetch_ends(
    lab: Lab, with_id: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "RECONNECT_SECONDS", 0.02)
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    first, *others = attic.node.put(b"1", b"2", b"3")
    client = reader.client(first, [str(attic.address) if with_id else f"/ip4/127.0.0.1/tcp/{attic.address.port}"])
    assert await client.block(first) == b"1"
    for key in others:
        attic.host.drop(attic.host.connections, "the cable was pulled")
        assert await client.block(key) == attic.node.here[key]
    await client.close()
    attic.host.drop(attic.host.connections, "the cable was pulled")
    await until(lambda: not reader.host.connections, pause_seconds=0.01)
    await asyncio.sleep(0.2)
    assert not reader.host.connections


async def test_a_named_peer_that_is_off_at_first_is_asked_when_it_is_back(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "RECONNECT_SECONDS", 0.02)
    attic, cellar, reader = await lab.start("attic"), await lab.start("cellar"), await lab.start("reader", "members")
    (here,), (there,) = attic.node.put(b"here"), cellar.node.put(b"there")
    cellar.host._may_connect = lambda _host: False
    client = reader.client(here, [str(attic.address), str(cellar.address)])
    assert await client.block(here) == b"here"
    cellar.host._may_connect = lambda _host: True
    assert await client.block(there) == b"there"
    await client.close()


async def test_a_dial_that_fails_after_its_fetch_has_ended_leaves_no_traceback(
    lab: Lab, caplog: pytest.LogCaptureFixture
) -> None:
    reader, knocks = await lab.start("reader", "members"), list[asyncio.StreamWriter]()
    async with await asyncio.start_server(lambda _, writer: knocks.append(writer), "127.0.0.1", 0) as silent:
        address = reader.address._replace(port=silent.sockets[0].getsockname()[1])
        reading = asyncio.create_task(reader.fetch(b"", address))
        with watching(reading):
            await until(lambda: knocks, pause_seconds=0.01)
        (dial,) = reader.host._dials.values()
        reading.cancel()
        await until(lambda: len(dial._callbacks) == 1, pause_seconds=0.01)  # nobody waits for it
        knocks[0].close()
        await until(lambda: not reader.host._dials, pause_seconds=0.01)
    assert not dial._log_traceback, "asyncio would log it when the task is collected"
    assert not [record.message for record in caplog.records if record.name == "asyncio"]


async def test_who_stops_waiting_for_a_peer_to_say_who_it_is_leaves_no_task(lab: Lab) -> None:
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    connection = await reader.host.dial_unshared(attic.address)
    waiting = asyncio.create_task(connection.wait_identified())
    await until(lambda: connection.identified._waiters, pause_seconds=0.01)
    waiting.cancel()
    await until(lambda: not connection.identified._waiters, pause_seconds=0.01)
    connection.close("done")


async def test_a_peer_that_does_not_answer_is_said_to(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    monkeypatch.setattr(limits, "DIAL_SECONDS_MAX", 0)
    with pytest.raises(UnavailableError, match="no answer in time"):
        await reader.fetch(b"", attic.address)


async def test_nobody_reads_from_a_node_that_shares_with_members_alone(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Not even over a connection that it has made itself."""
    stranger, private = await lab.start("stranger"), await lab.start("private", "members")
    (key,) = private.node.put(b"secret")
    (other,) = stranger.node.put(b"open")
    client = private.client(other, [str(stranger.address)])
    assert await client.block(other) == b"open"
    assert private.host.port == 0
    await until(lambda: stranger.fetcher._peers, pause_seconds=0.01)
    monkeypatch.setattr(limits, "SEARCH_SECONDS_MAX", 0.5)
    with pytest.raises(UnavailableError):
        await stranger.fetch(key)
    await client.close()


async def test_sharing_ends_whatever_is_under_way(lab: Lab) -> None:
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    (key,) = attic.node.put(b"hello")
    assert await reader.fetch(key, attic.address) == b"hello"
    # Wait until the node has announced itself, which takes more than a second.
    await until(lambda: attic._discovery._query_at, pause_seconds=0.01)
    address, attic.node.shares_with = attic.address, "members"
    await until(lambda: not (attic.host.connections or attic.host.port), pause_seconds=0.01)
    await until(lambda: not reader.host.connections, pause_seconds=0.01)
    with pytest.raises(UnavailableError):
        await reader.fetch(key, address)


async def test_only_peers_that_the_owner_names_may_connect(lab: Lab) -> None:
    friend, stranger = await lab.start("friend", "members"), await lab.start("stranger", "members")
    only = Libp2pOptions(port=0, peers=(str(friend.address).rpartition("/")[2],))
    attic = await lab.start("attic", options=only)
    (key,) = attic.node.put(b"hello")
    assert await friend.fetch(key, attic.address) == b"hello"
    with pytest.raises(UnavailableError):
        async with asyncio.timeout(LIMIT_SECONDS):
            await stranger.fetch(key, attic.address)


async def test_whoever_is_somebody_else_than_expected_is_not_talked_to(lab: Lab) -> None:
    attic, reader = await lab.start("attic"), await lab.start("reader", "members")
    with pytest.raises(UnavailableError, match="not who was expected"):
        await reader.fetch(b"", attic.address._replace(peer=reader.address.peer[:-1] + b"x"))


async def test_mdns_is_closed_even_if_the_closing_was_cancelled(lab: Lab) -> None:
    attic = await lab.start("attic")
    neighbours = attic._discovery
    await until(lambda: neighbours._zeroconf is not None and neighbours._zeroconf.zeroconf.started, pause_seconds=0.01)
    zeroconf = neighbours._zeroconf.zeroconf
    closing = asyncio.create_task(neighbours.close())
    await asyncio.sleep(0)
    closing.cancel()
    await neighbours.close()
    assert zeroconf.done
