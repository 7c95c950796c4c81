"""The DHT: lookups over simulated networks, the server of the LAN, and the client against servers on real sockets."""

from __future__ import annotations

import logging
import random
from functools import partial
from typing import Any

import pytest
from stand_ins.libp2p_lab import Lab, identity
from waits import free_port, until

from ralnode.api import ConfigError
from ralnode.api.serve import bind_port
from ralnode.dag import cid as cids
from ralnode_gateway_libp2p import identify, kad, limits, multistream, reprovider
from ralnode_gateway_libp2p.connection import Connection
from ralnode_gateway_libp2p.fields import with_length
from ralnode_gateway_libp2p.host import Host
from ralnode_gateway_libp2p.inbox import EndedError, read_message
from ralnode_gateway_libp2p.kad import CLOSEST_COUNT, Peer, closest
from ralnode_gateway_libp2p.kad_client import AT_ONCE, Lookup, PublicDht
from ralnode_gateway_libp2p.kad_server import Providers
from ralnode_gateway_libp2p.limits import PROVIDED_MAX, PROVIDERS_PER_KEY_MAX, PROVIDERS_SECONDS_MAX
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.options import Libp2pOptions
from ralnode_gateway_libp2p.yamux import Stream

LOG = logging.getLogger("servers")


def network(dice: random.Random, count: int) -> dict[bytes, list[Peer]]:
    """Whom each server knows: 20 of each bucket, as the specification has it."""
    peers = [Peer(b"\x12\x20" + dice.randbytes(32), (Multiaddr("1.2.3.4", 1),)) for _ in range(count)]
    tables: dict[bytes, list[Peer]] = {}
    for peer in peers:
        own, buckets = kad.keyspace_position(peer.id), dict[int, list[Peer]]()
        for other in dice.sample(peers, count):
            bucket = buckets.setdefault((own ^ kad.keyspace_position(other.id)).bit_length(), [])
            if other is not peer and len(bucket) < CLOSEST_COUNT:
                bucket.append(other)
        tables[peer.id] = [each for bucket in buckets.values() for each in bucket]
    return tables


@pytest.mark.parametrize("seed", range(6))
def test_a_lookup_finds_the_closest_that_live(seed: int) -> None:
    dice = random.Random(seed)
    tables = network(dice, 400)
    dead = set(dice.sample(sorted(tables), 60 if seed % 2 else 0))
    everybody = [Peer(peer, (Multiaddr("1.2.3.4", 1),)) for peer in tables]
    key = dice.randbytes(34)
    lookup = Lookup(key, [peer for peer in everybody if peer.id not in dead][:1])
    asked, under_way = 0, list[Peer]()
    while not lookup.is_over:
        under_way += lookup.next()
        assert 0 < len(under_way) <= AT_ONCE
        peer = under_way.pop(dice.randrange(len(under_way)))
        asked += 1
        if peer.id in dead:
            lookup.failed(peer.id)
        else:
            lookup.answered(peer.id, closest(tables[peer.id], key))
    assert lookup.closest() == closest([peer for peer in everybody if peer.id not in dead], key)
    assert asked < 100


@pytest.mark.slow
def test_what_peers_provide_is_bounded_and_forgotten_in_time() -> None:
    providers = Providers()
    for number in range(PROVIDED_MAX + 10):
        providers.add(number.to_bytes(4, "big"), Peer(b"a"), 0.0)
    assert providers._of.currsize == PROVIDED_MAX
    for number in range(PROVIDERS_PER_KEY_MAX + 5):
        providers.add(b"key", Peer(bytes([number])), float(number))
    assert [peer.id[0] for peer in providers.of(b"key", 10.0)] == list(range(5, PROVIDERS_PER_KEY_MAX + 5))
    assert [peer.id[0] for peer in providers.of(b"key", PROVIDERS_SECONDS_MAX + 23.5)] == [24]


@pytest.mark.slow
async def test_the_lan_s_server_names_itself_and_those_who_announced_to_it(lab: Lab) -> None:
    attic, other = await lab.start("attic"), await lab.start("other")
    (key,) = attic.node.put(b"hello")
    connection = await other.host.dial(attic.address)
    told = Peer(other.host.me.id, (Multiaddr("127.0.0.1", other.address.port),))
    strange = cids.make(cids.RAW, b"of the other")[2:]
    for message in (
        kad.Message(kad.Kind.ADD_PROVIDER, strange, (), (told,)),
        kad.Message(kad.Kind.ADD_PROVIDER, key[2:], (), (Peer(b"\x12\x20" + b"x" * 32),)),  # somebody else
    ):
        await _ask(connection, message, has_answer=False)
    assert [peer.id for peer in (await _ask(connection, kad.Message(kad.Kind.GET_PROVIDERS, strange))).providers] == [
        told.id
    ]
    found = (await _ask(connection, kad.Message(kad.Kind.GET_PROVIDERS, key[2:]))).providers
    assert [(peer.id, peer.addresses[0].port) for peer in found] == [(attic.host.me.id, attic.address.port)]


async def _ask(connection, message, *, has_answer: bool = True):
    stream = await connection.open(kad.LAN)
    await stream.send(with_length(kad.encode(message)))
    await multistream.confirm(stream, kad.LAN)
    stream.end()
    answer = await read_message(stream, 100_000)
    assert (answer is not None) == has_answer
    return kad.decode(answer or b"")


class Servers:
    """A public DHT on loopback. Each knows all others."""

    def __init__(self, count: int) -> None:
        self.hosts = [
            Host(
                identity(f"server {number}"),
                {kad.PUBLIC: partial(self._serve, number)},
                LOG,
                may_connect=lambda _host: True,
            )
            for number in range(count)
        ]
        self.kept = [Providers() for _ in range(count)]

    async def start(self) -> None:
        for host in self.hosts:
            await host.listen(bind_port("127.0.0.1", 0, "a server", ""))
        self.peers = [Peer(host.me.id, (Multiaddr("127.0.0.1", host.port),)) for host in self.hosts]

    async def _serve(self, number: int, connection: Connection, stream: Stream) -> None:
        while (data := await read_message(stream, 100_000)) is not None:
            asked = kad.decode(data)
            if asked.kind == kad.Kind.ADD_PROVIDER:
                assert asked.providers[0].id == connection.peer
                self.kept[number].add(asked.key, asked.providers[0], 0.0)
                return
            found = self.kept[number].of(asked.key, 0.0)
            await stream.send(
                with_length(kad.encode(kad.Message(asked.kind, asked.key, closest(self.peers, asked.key), found)))
            )


@pytest.mark.slow
async def test_a_block_is_provided_and_found_through_the_public_dht(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reprovider, "PROVIDE_PAUSE_SECONDS", 0.0)
    monkeypatch.setattr(reprovider, "PROVIDE_RETRY_SECONDS", 0.2)
    servers = Servers(40)
    await servers.start()
    entry = (str(Multiaddr("127.0.0.1", servers.hosts[0].port, servers.hosts[0].me.id)),)
    port = free_port()
    own = Libp2pOptions(port=port, dht="public", bootstrap=entry, announce=(f"/ip4/127.0.0.1/tcp/{port}",))
    attic = await lab.start("attic", options=own)
    (key,) = attic.node.put(b"hello, world")
    multihash = cids.multihash(key)
    await until(
        lambda: sum(bool(kept.of(multihash, 0.0)) for kept in servers.kept) == CLOSEST_COUNT, pause_seconds=0.01
    )
    holding = {servers.peers[number] for number in range(40) if servers.kept[number].of(multihash, 0.0)}
    assert holding == set(closest(servers.peers, multihash))
    reader = await lab.start("reader", "members", Libp2pOptions(port=0, dht="public", bootstrap=entry))
    monkeypatch.setattr(reader._discovery, "learn", lambda _parse_addresses: None)  # a provider is far away
    monkeypatch.setattr(limits, "RECONNECT_SECONDS", 0.02)
    client = reader.client(key, [])
    assert await client.block(key) == b"hello, world"
    reader.host.drop(reader.host.connections, "the cable was pulled")
    assert await client.block(key) == b"hello, world", "the provider is dialled again"
    await client.close()
    await until(lambda: not reader._tasks, pause_seconds=0.01)
    for host in servers.hosts:
        await host.close()


@pytest.mark.slow
async def test_who_was_met_for_one_question_is_nobody_to_fetch_from(lab: Lab) -> None:
    """Kubo tells everybody what it speaks, without being asked."""
    attic, kubo = await lab.start("attic"), await lab.start("kubo")
    await attic.host.dial_unshared(kubo.address)
    await until(lambda: kubo.host.connections, pause_seconds=0.01)
    (back,) = kubo.host.connections
    stream = await back.open(identify.PUSH)
    await stream.send(with_length(kubo._identify.message(back)))
    stream.end()
    await multistream.confirm(stream, identify.PUSH)
    with pytest.raises(EndedError):
        await stream.exactly(1)
    assert not attic.fetcher._peers
    assert not attic._discovery._known


async def test_what_a_stranger_names_is_dialled_only_on_the_internet(lab: Lab) -> None:
    host = (await lab.start("attic", "members")).host
    dht = PublicDht(host, [Multiaddr("8.8.8.8", 4001, b"\0\1x")])
    addresses = (
        Multiaddr("192.168.1.1", 80),
        Multiaddr("127.0.0.1", 22),
        Multiaddr("10.0.0.1", 1),
        Multiaddr("9.9.9.9", 4001),
    )
    assert [address.host for address in dht.addresses_of(Peer(b"\0\1y", addresses))] == ["9.9.9.9"]


@pytest.mark.parametrize(
    "options",
    [{"dht": "public"}, {"announce": ("/ip4/1.2.3.4/tcp/1",)}, {"dht": "public", "bootstrap": ("/ip4/1.2.3.4/tcp/1",)}],
)
def test_half_a_configuration_is_refused_with_what_is_missing(options: dict[str, Any]) -> None:
    with pytest.raises(ConfigError, match=r"\[gateway.libp2p\]"):
        Libp2pOptions(**options)
