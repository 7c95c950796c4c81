"""The wire format and the distance metric of libp2p's Kademlia DHT.

`kad_server.py` uses them for the LAN's DHT, and `kad_client.py` for the public DHT. See
https://github.com/libp2p/specs/blob/master/kad-dht/README.md
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import IntEnum
from functools import lru_cache
from hashlib import sha256
from typing import Final, NamedTuple

from ralnode_gateway_libp2p import multiaddr, peerid
from ralnode_gateway_libp2p.fields import Fields, WireError, put_number, put_part
from ralnode_gateway_libp2p.limits import CACHED_MAX, DHT_KEY_BYTES_MAX, DHT_PEERS_MAX
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.peerid import PeerId

LAN: Final = "/ipfs/lan/kad/1.0.0"
PUBLIC: Final = "/ipfs/kad/1.0.0"
CLOSEST_COUNT: Final = 20
"""The specification's k: the number of servers that keep a record, and of peers in an answer."""
_CONNECTED: Final = 1


class Kind(IntEnum):
    ADD_PROVIDER = 2
    GET_PROVIDERS = 3
    FIND_NODE = 4


class Peer(NamedTuple):
    id: PeerId
    addresses: Sequence[Multiaddr] = ()


class Message(NamedTuple):
    """A DHT request or response. `closer` lists servers near the key, and `providers` lists peers that have the
    block.
    """

    kind: int
    key: bytes = b""
    """A peer id, or the multihash of a block."""
    closer: Sequence[Peer] = ()
    providers: Sequence[Peer] = ()


def decode(data: bytes) -> Message:
    """Parse a DHT message. Raises WireError if it is malformed or its key is too long."""
    fields = Fields(data)
    key = fields.part(2)
    if len(key) > DHT_KEY_BYTES_MAX:
        raise WireError(f"a key of {len(key)} bytes")
    return Message(fields.number(1), key, _peers(fields, 8), _peers(fields, 9))


def encode(message: Message) -> bytes:
    return b"".join(
        (
            put_number(1, message.kind),
            put_part(2, message.key),
            *(put_part(8, _encode_peer(peer)) for peer in message.closer),
            *(put_part(9, _encode_peer(peer)) for peer in message.providers),
        )
    )


@lru_cache(CACHED_MAX)
def keyspace_position(key: bytes) -> int:
    """Return the position of a key or peer id in the DHT's key space. The distance between two positions is
    their XOR.
    """
    return int.from_bytes(sha256(key).digest(), "big")


def closest(peers: Iterable[Peer], key: bytes, count: int = CLOSEST_COUNT) -> list[Peer]:
    """Return the `count` peers that are nearest to a key, nearest first."""
    target = keyspace_position(key)
    return sorted(peers, key=lambda peer: keyspace_position(peer.id) ^ target)[:count]


def _peers(fields: Fields, number: int) -> list[Peer]:
    return [_peer(each) for each in fields.inner(number)[:DHT_PEERS_MAX]]


def _peer(fields: Fields) -> Peer:
    addresses = multiaddr.decode_all(fields.parts(2))
    return Peer(peerid.check(fields.part(1)), tuple(address._replace(peer=b"") for address in addresses))


def _encode_peer(peer: Peer) -> bytes:
    addresses = (put_part(2, multiaddr.encode(address)) for address in peer.addresses)
    return put_part(1, peer.id) + b"".join(addresses) + put_number(3, _CONNECTED)
