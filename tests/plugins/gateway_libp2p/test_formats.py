"""Everything that reads bytes of a stranger: known vectors, encode and decode as inverses, and any bytes whatever."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from hypothesis import given, settings
from hypothesis import strategies as st

from ralnode.dag import cid as cids
from ralnode_gateway_libp2p import discovery, identify, kad, message, multiaddr, multistream, noise, peerid
from ralnode_gateway_libp2p.fields import Fields, WireError, put_number, put_part
from ralnode_gateway_libp2p.inbox import EndedError, Inbox
from ralnode_gateway_libp2p.message import Want
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.yamux import Mux, UnreadCounter

KEY = bytes.fromhex("080112201ed1e8fae2c4a144b8be8fd4b47bf3d3b34b871c3cacf6010f0e42d474fce27e")
"""Of the specification of peer ids."""
PEER = peerid.of_key(KEY)

READERS: dict[str, Callable[[bytes], Any]] = {
    "fields": Fields,
    "multiaddr": multiaddr.decode,
    "message": message.decode,
    "kad": kad.decode,
    "noise payload": lambda data: noise.check_payload(data, b"\1" * 32),
    "mdns": discovery.addresses_of,
}


@pytest.mark.parametrize("name", READERS)
def test_any_bytes_are_read_or_refused(name: str) -> None:
    @settings(deadline=None)
    @given(st.binary(max_size=200) | st.builds(put_part, st.integers(1, 9), st.binary(max_size=100)))
    def read(data: bytes) -> None:
        try:
            READERS[name](data)
        except WireError:
            return

    read()


class Cut:
    """A channel on which these bytes come, and then nothing more."""

    def __init__(self, data: bytes) -> None:
        self._inbox = Inbox()
        self._inbox.put(data)
        self._inbox.end("cut off")

    async def exactly(self, count: int) -> bytes:
        return await self._inbox.exactly(count)

    async def send(self, data: bytes | memoryview) -> None:
        assert data


class Nowhere:
    is_full = False

    def write_frame(self, frame: bytes) -> None:
        assert len(frame) >= 12

    async def ready(self) -> None:
        return


async def _identify(data: bytes) -> None:
    handler = identify.Identify(None, (), list, lambda _connection: None)  # type: ignore[arg-type]
    await handler._read_identity(SimpleNamespace(identified=asyncio.Event(), protocols=frozenset()), Cut(data))  # type: ignore[arg-type]


async def _yamux(data: bytes) -> None:
    Mux(Nowhere(), UnreadCounter(), lambda _stream: None, is_dialer=False).feed(data)


CONVERSATIONS: dict[str, Callable[[bytes], Awaitable[Any]]] = {
    "multistream, called": lambda data: multistream.answer(Cut(data), ("/noise",)),
    "multistream, calling": lambda data: multistream.confirm(Cut(data), "/noise"),
    "identify": _identify,
    "yamux": _yamux,
}
LINE = st.sampled_from([multistream.proposal("/noise"), b"\x03na\n", b"\x00", b"\xff\xff\xff\xff\x7f"])
FRAME = st.builds(
    lambda kind, flags, stream, length: struct.pack(">BBHII", 0, kind, flags, stream, length),
    st.integers(0, 4), st.integers(0, 15), st.integers(0, 5), st.integers(0, 40) | st.just(2**32 - 1),
)  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_any_conversation_goes_on_or_ends(name: str) -> None:
    @settings(deadline=None)
    @given(st.lists(st.binary(max_size=60) | LINE | FRAME, max_size=12).map(b"".join))
    def talk(data: bytes) -> None:
        async def once() -> None:
            with contextlib.suppress(WireError, EndedError):
                await CONVERSATIONS[name](data)

        asyncio.run(once())

    talk()


def test_a_message_of_millions_of_fields_is_refused_early() -> None:
    with pytest.raises(WireError, match="fields"):
        Fields(put_number(1, 1) * 1_000_000)


def test_the_peer_id_of_the_specification() -> None:
    text = "12D3KooWBtg3aaRMjxwedh83aGiUkwSxDwUZkzuJcfaqUmo7R3pq"
    assert peerid.to_text(PEER) == text
    assert peerid.parse(text) == PEER
    assert peerid.parse(cids.to_text(b"\x01\x72" + PEER)) == PEER


@pytest.mark.parametrize(
    "text", ["", "12D3KooW", "QmYyQSo1c1Ym7orWxLYvCrM2EmxFTANf8wXmmE7DWjhx5", "nonsense", "bafkqaaa"]
)
def test_what_is_no_peer_id(text: str) -> None:
    with pytest.raises(ValueError):
        peerid.parse(text)


def _ed25519() -> tuple[int, bytes, Callable[[bytes], bytes]]:
    key = ed25519.Ed25519PrivateKey.generate()
    return 1, key.public_key().public_bytes_raw(), key.sign


def _rsa() -> tuple[int, bytes, Callable[[bytes], bytes]]:
    key = rsa.generate_private_key(65537, 2048)
    der = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return 0, der, lambda data: key.sign(data, padding.PKCS1v15(), SHA256())


def _secp256k1() -> tuple[int, bytes, Callable[[bytes], bytes]]:
    key = ec.generate_private_key(ec.SECP256K1())
    point = key.public_key().public_bytes(Encoding.X962, PublicFormat.CompressedPoint)
    return 2, point, lambda data: key.sign(data, ec.ECDSA(SHA256()))


def _ecdsa() -> tuple[int, bytes, Callable[[bytes], bytes]]:
    key = ec.generate_private_key(ec.SECP256R1())
    der = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return 3, der, lambda data: key.sign(data, ec.ECDSA(SHA256()))


@pytest.mark.parametrize("make", [_ed25519, _rsa, _secp256k1, _ecdsa])
def test_keys_of_all_four_kinds_prove_themselves_and_nobody_else(
    make: Callable[[], tuple[int, bytes, Callable[[bytes], bytes]]],
) -> None:
    kind, key, sign = make()
    packed = put_number(1, kind) + put_part(2, key)
    peerid.verify(packed, sign(b"said"), b"said")
    with pytest.raises(WireError):
        peerid.verify(packed, sign(b"said"), b"something else")
    with pytest.raises(WireError):
        peerid.verify(put_number(1, (kind + 1) % 4) + put_part(2, key), sign(b"said"), b"said")
    assert peerid.check(peerid.of_key(packed)) == peerid.of_key(packed)


ADDRESSES = st.builds(
    Multiaddr,
    st.ip_addresses().map(str),
    st.integers(1, 65_535),
    st.sampled_from([b"", PEER, peerid.of_key(b"x" * 100)]),
)


def with_peer_id(address: Multiaddr) -> bytes:
    """Return the binary form in which other peers may send an address."""
    ending = bytes.fromhex("a503") + bytes([len(address.peer)]) + address.peer if address.peer else b""
    return multiaddr.encode(address) + ending


@pytest.mark.slow
@given(ADDRESSES)
def test_addresses_survive_both_ways_of_writing(address: Multiaddr) -> None:
    assert multiaddr.decode(with_peer_id(address)) == address
    assert multiaddr.parse(str(address)) == address


@pytest.mark.parametrize(
    "text",
    [
        "/ip4/1.2.3.4/udp/4001/quic-v1",
        "/ip4/1.2.3.4/tcp/4001/ws",
        "/ip4/1.2.3.4/tcp/0",
        "/ip4/1.2.3.4/tcp/99999",
        "/ip4/1.2.3.400/tcp/1",
        f"/ip4/1.2.3.4/tcp/1/p2p/{peerid.to_text(PEER)}/p2p-circuit",
        "/dns4/a b/tcp/1",
        "1.2.3.4:4001",
        "",
    ],
)
def test_what_cannot_be_dialled_is_no_place(text: str) -> None:
    with pytest.raises(ValueError):
        multiaddr.parse(text)


def test_quic_and_relays_are_left_out() -> None:
    plain = multiaddr.encode(Multiaddr("1.2.3.4", 4001))
    assert multiaddr.decode(plain + bytes.fromhex("dd03")) is None  # ws
    assert multiaddr.decode(with_peer_id(Multiaddr("1.2.3.4", 4001, PEER)) + bytes.fromhex("a202")) is None  # relay
    assert multiaddr.decode(bytes.fromhex("0401020304910201bbcd03")) is None  # udp


WANTS = st.builds(
    Want,
    st.binary(max_size=60).map(lambda data: cids.make(cids.RAW, data)) | st.binary(max_size=9).map(cids.make_v0),
    st.integers(0, 2**31 - 1),
    st.booleans(),
    st.booleans(),
    st.booleans(),
)


@pytest.mark.slow
@given(st.lists(WANTS, max_size=20))
def test_wants_survive_the_wire(wants: list[Want]) -> None:
    assert message.decode(message.encode_wants(wants)).wants == wants


@pytest.mark.parametrize(
    "cid", [cids.make(cids.RAW, b"block"), cids.make(cids.DAG_PB, b"block"), cids.make_v0(b"block")]
)
def test_a_block_comes_with_the_prefix_of_the_version_that_was_asked_for(cid: bytes) -> None:
    ((prefix, data),) = message.decode(message.block_head(cid, 5) + b"block").blocks
    assert prefix == (b"\0\x70\x12\x20" if len(cid) == 34 else cid[:4])
    assert cids.make_like(prefix, bytes(data)) == cids.to_key(cid)


def test_presences() -> None:
    one, other = cids.make(cids.RAW, b"1"), cids.make(cids.RAW, b"2")
    read = message.decode(
        message.encode_presence(one, has_block=True) + message.encode_presence(other, has_block=False)
    )
    assert (read.have, read.dont_have) == ([one], [other])


@pytest.mark.slow
@given(st.lists(ADDRESSES, max_size=5), st.binary(max_size=80))
def test_messages_of_the_dht_survive_the_wire(addresses: list[Multiaddr], key: bytes) -> None:
    peers = [kad.Peer(PEER, tuple(address._replace(peer=b"") for address in addresses))]
    sent = kad.Message(kad.Kind.GET_PROVIDERS, key, peers, peers)
    assert kad.decode(kad.encode(sent)) == sent


def test_what_an_announcement_says() -> None:
    address = Multiaddr("192.168.1.5", 4002, PEER)
    line = b"dnsaddr=" + str(address).encode()
    text = b"".join(bytes((len(each),)) + each for each in (b"dnsaddr=/ip4/1.1.1.1/udp/1/quic-v1", line, b"x=1"))
    assert discovery.addresses_of(text) == [address]
    assert discovery.addresses_of(text + b"\xff cut off") == [address]
