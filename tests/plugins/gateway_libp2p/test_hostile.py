"""Peers that mean harm, over real sockets: each loses its connection, and others are served all the while."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest
from stand_ins.libp2p_lab import Lab, Running, identity
from waits import LIMIT_SECONDS, NEVER_SECONDS, until

from ralnode.api import StorageError, UnavailableError
from ralnode.dag import cid as cids
from ralnode_gateway_libp2p import limits, message, multistream, noise, tcp
from ralnode_gateway_libp2p.connection import Connection
from ralnode_gateway_libp2p.fields import WireError, put_head, put_number, put_part, with_length
from ralnode_gateway_libp2p.host import Host
from ralnode_gateway_libp2p.inbox import EndedError
from ralnode_gateway_libp2p.limits import CONNECTIONS_MAX, STREAMS_PER_PEER_MAX, WANTS_PER_PEER_MAX
from ralnode_gateway_libp2p.lookup_limiter import LookupLimiter
from ralnode_gateway_libp2p.message import PROTOCOL, Want, encode_wants
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.yamux import DATA, PING, SYN, WINDOW

pytestmark = pytest.mark.slow

DICE = random.Random(7)


@pytest.fixture(autouse=True)
def no_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """A connection must end because of what the peer did, and not because the test has waited for long enough."""
    for name in ("HANDSHAKE_SECONDS_MAX", "NEGOTIATE_SECONDS_MAX", "IDLE_SECONDS_MAX"):
        monkeypatch.setattr(limits, name, NEVER_SECONDS)


@asynccontextmanager
async def connected(victim: Running, name: str = "mallory", handlers: Any = None):
    """A connection of somebody who answers nothing, unless told how."""
    host = Host(identity(name), handlers or {}, logging.getLogger(name), may_connect=lambda _host: True)
    try:
        yield await host.dial(victim.address)
    finally:
        await host.close()


async def assert_serves(victim: Running, lab: Lab, name: str = "friend") -> None:
    friend = await lab.start(name, "members")
    (key,) = victim.node.put(b"for friends")
    async with asyncio.timeout(LIMIT_SECONDS):
        assert await friend.fetch(key, victim.address) == b"for friends"


BEGINNINGS = {
    "nothing": b"",
    "half a line": multistream.proposal(noise.PROTOCOL)[:9],
    "the proposal alone": multistream.proposal(noise.PROTOCOL),
    "half a key": multistream.proposal(noise.PROTOCOL) + b"\0\x20" + b"x" * 10,
}


@pytest.mark.parametrize("beginning", BEGINNINGS)
async def test_who_falls_silent_in_the_handshake_is_closed(
    lab: Lab, beginning: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "HANDSHAKE_SECONDS_MAX", 0.5)
    victim = await lab.start("victim")
    silent = [await asyncio.open_connection("127.0.0.1", victim.address.port) for _ in range(20)]
    for _, writer in silent:
        writer.write(BEGINNINGS[beginning])
    async with asyncio.timeout(LIMIT_SECONDS):
        for reader, writer in silent:
            with contextlib.suppress(ConnectionError):  # it was closed before all was read
                await reader.read()
            writer.close()
    monkeypatch.undo()  # a friend has the usual time
    await assert_serves(victim, lab)


@pytest.mark.parametrize("seed", range(5))
async def test_noise_of_another_kind_costs_only_the_connection(lab: Lab, seed: int) -> None:
    victim = await lab.start("victim")
    dice = random.Random(seed)
    for beginning in BEGINNINGS.values():
        reader, writer = await asyncio.open_connection("127.0.0.1", victim.address.port)
        writer.write(beginning + dice.randbytes(dice.choice((1, 100, 200_000))))
        writer.write_eof()
        async with asyncio.timeout(LIMIT_SECONDS):
            await asyncio.gather(reader.read(), return_exceptions=True)
        writer.close()
    await assert_serves(victim, lab)


async def test_ten_thousand_streams_are_refused_without_trouble(lab: Lab) -> None:
    victim = await lab.start("victim")
    async with connected(victim) as hostile:
        for number in range(1, 20_001, 2):
            hostile._mux.write(WINDOW, SYN, number)
        await assert_serves(victim, lab)
        for each in victim.host.connections:
            assert len(each._mux.streams) <= STREAMS_PER_PEER_MAX + 10


async def until_closed(hostile: Connection) -> None:
    async with asyncio.timeout(LIMIT_SECONDS):
        await asyncio.shield(hostile.closed)


async def test_what_is_no_yamux_ends_the_connection(lab: Lab) -> None:
    victim = await lab.start("victim")
    async with connected(victim) as hostile:
        hostile._mux.write(DATA, SYN, 2, b"a stream that only the other side may open")
        await until_closed(hostile)
    assert victim.host.fault_count == 1


@pytest.mark.parametrize(
    "message",
    [
        b"\xff\xff\xff\xff\x0f",
        with_length(b"\xff" * 50),
        with_length(put_part(1, put_part(1, put_part(1, b"no CID")))),
        with_length(put_part(3, put_part(1, b"\1\x55\x12\x20") + put_part(2, b"x" * (2**21 + 1)))),
    ],
    ids=["4 GiB", "nonsense", "no CID", "a block that is too large"],
)
async def test_a_message_that_is_wrong_ends_the_connection(lab: Lab, message: bytes) -> None:
    victim = await lab.start("victim")
    async with connected(victim) as hostile:
        await until(lambda: victim.host.connections, pause_seconds=0.01)
        victim.fetcher.add(victim.host.connections[0])
        stream = await hostile.open(PROTOCOL)
        await stream.send(message)
        await until_closed(hostile)
    await assert_serves(victim, lab)


async def test_a_flood_of_wants_is_bounded_and_holds_up_nobody(lab: Lab) -> None:
    victim = await lab.start("victim")
    async with connected(victim) as hostile:
        stream = await hostile.open(PROTOCOL)
        for start in range(0, 30_000, 3000):
            wants = (Want(cids.make(cids.RAW, number.to_bytes(4, "big"))) for number in range(start, start + 3000))
            await stream.send(with_length(encode_wants(wants)))
        await assert_serves(victim, lab)
        for client in victim.bitswap._clients.values():
            assert len(client._ledger) <= WANTS_PER_PEER_MAX


async def test_blocks_that_nobody_asked_for_are_dropped(lab: Lab) -> None:
    victim = await lab.start("victim")
    async with connected(victim) as hostile:
        await until(lambda: victim.host.connections, pause_seconds=0.01)
        victim.fetcher.add(victim.host.connections[0])
        stream = await hostile.open(PROTOCOL)
        block = put_part(1, b"\1\x55\x12\x20") + put_part(2, b"a gift")
        await stream.send(with_length(put_part(3, block) * 10))
        await assert_serves(victim, lab)
        assert not hostile.closed.done()


async def test_a_reader_that_stops_is_cut_off(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "STUCK_SECONDS_MAX", 0.5)
    monkeypatch.setattr(tcp, "STUCK_SECONDS_MAX", 0.5)
    victim = await lab.start("victim")
    keys = victim.node.put(*(DICE.randbytes(1_000_000) for _ in range(30)))
    async with connected(victim) as hostile:
        stream = await hostile.open(PROTOCOL)
        await stream.send(with_length(encode_wants(map(Want, keys))))
        hostile._wire.transport.pause_reading()
        await until(lambda: victim.bitswap.reading_count, pause_seconds=0.01)
        await assert_serves(victim, lab)
        await until(lambda: not victim.bitswap.reading_count, pause_seconds=0.01)


async def test_a_message_that_never_ends_takes_no_more_than_its_window(lab: Lab) -> None:
    victim = await lab.start("victim")
    async with connected(victim) as hostile:
        stream = await hostile.open(PROTOCOL)
        await stream.send(put_head(0, 3_000_000)[1:] + b"x" * 100_000)
        await assert_serves(victim, lab)
        assert victim.host._context.unread.total_bytes <= 100_000


async def test_more_connections_than_there_is_room_for_take_the_place_of_idle_ones(lab: Lab) -> None:
    victim = await lab.start("victim")
    hosts = [Host(identity(f"m{n}"), {}, logging.getLogger("m"), may_connect=lambda _: True) for n in range(70)]
    for host in hosts:
        await host.dial(victim.address)
    assert len(victim.host.connections) <= CONNECTIONS_MAX
    await assert_serves(victim, lab)
    for host in hosts:
        await host.close()


async def test_strangers_from_elsewhere_are_closed_before_a_byte_is_read(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    victim = await lab.start("victim")
    monkeypatch.setattr(victim.host, "_may_connect", lambda _host: False)
    reader, writer = await asyncio.open_connection("127.0.0.1", victim.address.port)
    writer.write(multistream.proposal(noise.PROTOCOL))
    async with asyncio.timeout(LIMIT_SECONDS):
        with pytest.raises((ConnectionError, EndedError)):
            if not await reader.read():
                raise ConnectionResetError
    writer.close()


async def test_one_machine_has_only_so_many_connections(lab: Lab) -> None:
    victim = await lab.start("victim")
    taken = [victim.host._has_room("192.168.1.9") for _ in range(20)]
    assert taken == [True] * 16 + [False] * 4
    assert victim.host._has_room("192.168.1.10")


async def test_silent_strangers_hold_up_no_other_handshake(lab: Lab) -> None:
    victim = await lab.start("victim")
    silent = [await asyncio.open_connection("127.0.0.1", victim.address.port) for _ in range(CONNECTIONS_MAX + 6)]
    async with asyncio.timeout(LIMIT_SECONDS):
        await assert_serves(victim, lab)
    for _, writer in silent:
        writer.close()


@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
async def test_who_pings_and_never_reads_gets_no_more_than_fits_the_buffer(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tcp, "WRITE_BUFFER_BYTES", 10_000)
    monkeypatch.setattr(tcp, "STUCK_SECONDS_MAX", 0.5)
    victim = await lab.start("victim")
    async with connected(victim) as hostile:
        hostile._wire.transport.pause_reading()
        await until(lambda: victim.host.connections, pause_seconds=0.01)
        (met,) = victim.host.connections
        with contextlib.suppress(EndedError):
            while not met.closed.done():
                for _ in range(5000):
                    hostile._mux.write(PING, SYN, 0, length=1)
                await hostile.ready()
                await asyncio.sleep(0.01)
                assert met._wire.transport.get_write_buffer_size() < 1_000_000
        await until(met.closed.done, pause_seconds=0.01)


async def test_whoever_we_dial_reads_only_if_it_is_near(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SEARCH_SECONDS_MAX", 0.5)
    far, attic = await lab.start("far"), await lab.start("attic")
    (key,) = attic.node.put(b"private")
    monkeypatch.setattr(attic, "_may_connect", lambda _host: False)
    await attic.host.dial(far.address)
    await until(lambda: far.fetcher._peers, pause_seconds=0.01)
    with pytest.raises(UnavailableError):
        await far.fetch(key)


async def test_nobody_makes_us_knock_at_machines_that_it_names(lab: Lab) -> None:
    victim, stranger = await lab.start("victim"), await lab.start("stranger")
    stranger._own = [
        Multiaddr("127.0.0.1", stranger.address.port),
        Multiaddr("192.168.1.1", 80),
        Multiaddr("10.0.0.1", 22),
    ]
    await stranger.host.dial(victim.address)
    await until(lambda: victim._discovery._known, pause_seconds=0.01)
    (known,) = victim._discovery._known.values()
    assert [address.host for address in known.addresses] == ["127.0.0.1"]


async def test_a_disk_that_fails_for_a_moment_makes_nobody_wait_for_ever(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "RECONNECT_SECONDS", 0.05)
    victim, reader = await lab.start("victim"), await lab.start("reader", "members")
    (key,) = victim.node.put(b"hello")
    held, failures = victim.node.held, list[Sequence[bytes]]()

    async def fail_once(keys: Sequence[bytes]) -> Sequence[bool]:
        failures.append(keys)
        if len(failures) == 1:
            raise StorageError("the index is being rebuilt")
        return await held(keys)

    victim.node.held = fail_once  # type: ignore[method-assign]
    assert await reader.fetch(key, victim.address) == b"hello"
    assert len(failures) > 1


def test_millions_of_fields_are_not_read_however_deep_they_are_nested() -> None:
    wants = put_part(1, put_number(2, 1) * 1000)
    with pytest.raises(WireError, match="fields"):
        message.decode(put_part(1, wants * 1000))


async def test_who_promises_everything_and_sends_nothing_is_asked_last(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SILENT_SECONDS_MAX", 0.5)
    liar, honest, reader = await lab.start("liar"), await lab.start("honest"), await lab.start("reader", "members")
    keys = honest.node.put(*(DICE.randbytes(1000) for _ in range(60)))
    liar.node.here |= honest.node.here
    monkeypatch.setattr(liar.node, "stored", lambda _keys: asyncio.sleep(1000))
    client = reader.client(keys[0], [str(liar.address), str(honest.address)])
    async with asyncio.timeout(LIMIT_SECONDS):
        for start in range(0, 60, 10):
            await asyncio.gather(*map(client.block, keys[start : start + 10]))
    await client.close()


async def test_a_cancelled_block_leaves_no_half_sent_stream(lab: Lab) -> None:
    victim = await lab.start("victim")
    blocks = [DICE.randbytes(2_000_000) for _ in range(8)]
    victim.node.elsewhere = {cids.make(cids.RAW, block): block for block in blocks}
    async with connected(victim) as hostile:
        await until(lambda: victim.host.connections, pause_seconds=0.01)
        stream = await hostile.open(PROTOCOL)
        for key in victim.node.elsewhere:
            await stream.send(with_length(encode_wants([Want(key)])))
            await asyncio.sleep(DICE.uniform(0, 0.02))
            await stream.send(with_length(encode_wants([Want(key, is_cancel=True)])))
        await until(
            lambda: not any(s.number % 2 == 0 for s in victim.host.connections[0]._mux.streams.values()),
            pause_seconds=0.01,
        )


async def test_what_a_peer_says_without_asking_counts_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """A message of 20,000 fields that mean nothing takes as long to read as one of wants."""
    monkeypatch.setattr("ralnode_gateway_libp2p.lookup_limiter.now", lambda: 0.0)
    pace = LookupLimiter()
    async with asyncio.timeout(LIMIT_SECONDS):
        await pace.wait(b"kubo", 100)
        await pace.wait(b"mallory", 45 * 19_000)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.3):
            await pace.wait(b"mallory", 45 * 10_000)
    async with asyncio.timeout(LIMIT_SECONDS):
        await pace.wait(b"kubo", 100)
