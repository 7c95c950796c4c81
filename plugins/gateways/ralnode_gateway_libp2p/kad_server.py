"""The server of the LAN's DHT. Kubo keeps its connections to such servers, and asks them who has a block.

The routing table is simply the set of connected peers that serve this DHT too, since on one network there are no
others. This node names itself as a provider of the pool's blocks. `gateway.py` registers the handler.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from cachetools import FIFOCache

from ralnode.api import NodeApi
from ralnode.dag import cid as cids
from ralnode.util.bounded import drop_oldest
from ralnode_gateway_libp2p import kad, limits
from ralnode_gateway_libp2p.connection import Connection
from ralnode_gateway_libp2p.fields import with_length
from ralnode_gateway_libp2p.host import Host
from ralnode_gateway_libp2p.inbox import read_message
from ralnode_gateway_libp2p.kad import Kind, Message, Peer
from ralnode_gateway_libp2p.lookup_limiter import LookupLimiter
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.peerid import PeerId
from ralnode_gateway_libp2p.tcp import now
from ralnode_gateway_libp2p.yamux import Stream

_RAW: Final = b"\x01\x55"
_DAG_PB: Final = b"\x01\x70"


class _Provider(NamedTuple):
    addresses: Sequence[Multiaddr]
    until: float


class Providers:
    """The provider records that peers have announced, by multihash. The oldest are evicted at the limits. Callers pass
    the time in seconds.
    """

    def __init__(self) -> None:
        self._of: FIFOCache[bytes, dict[PeerId, _Provider]] = FIFOCache(limits.PROVIDED_MAX, getsizeof=len)

    def add(self, key: bytes, peer: Peer, now: float) -> None:
        found = self._of.pop(key, {})
        found.pop(peer.id, None)
        found[peer.id] = _Provider(peer.addresses, now + limits.PROVIDERS_SECONDS_MAX)
        drop_oldest(found, limits.PROVIDERS_PER_KEY_MAX)
        self._of[key] = found

    def of(self, key: bytes, now: float) -> list[Peer]:
        return [Peer(peer, found.addresses) for peer, found in self._of.get(key, {}).items() if found.until > now]


class LanDht:
    """The DHT server. `handle` is the handler for streams of the protocol `kad.LAN`."""

    def __init__(
        self,
        host: Host,
        node: NodeApi,
        pace: LookupLimiter,
        may_read: Callable[[Connection], bool],
        own_addresses: Callable[[], Sequence[Multiaddr]],
    ) -> None:
        self._limiter = pace
        self._may_read = may_read
        self.providers = Providers()
        self._host = host
        self._node = node
        self._own_addresses = own_addresses

    async def handle(self, connection: Connection, stream: Stream) -> None:
        """Serve the requests on a stream in order. Kubo sends several on one stream."""
        while (
            self._may_read(connection)
            and (data := await read_message(stream, limits.DHT_MESSAGE_BYTES_MAX)) is not None
        ):
            await self._limiter.wait(connection.peer, len(data))
            request = kad.decode(data)
            if request.kind == Kind.ADD_PROVIDER:
                self._add(connection, request)
            elif request.kind in (Kind.FIND_NODE, Kind.GET_PROVIDERS):
                await stream.send(with_length(kad.encode(await self._answer(connection, request))))
            else:  # IPNS is not kept here
                return

    def _add(self, connection: Connection, request: Message) -> None:
        """Store a provider record. A peer may announce only itself, with the addresses from its identify message. No
        answer is sent.
        """
        if any(peer.id == connection.peer for peer in request.providers):
            self.providers.add(request.key, Peer(connection.peer, connection.listen_addresses), now())

    async def _answer(self, connection: Connection, request: Message) -> Message:
        servers = [Peer(c.peer, c.listen_addresses) for c in self._host.connections if kad.LAN in c.protocols]
        closer = kad.closest((peer for peer in servers if peer.id != connection.peer), request.key)
        providers: list[Peer] = []
        if request.kind == Kind.GET_PROVIDERS:
            providers = self.providers.of(request.key, now())
            if await self._is_here(request.key):
                providers.insert(0, Peer(self._host.me.id, tuple(self._own_addresses())))
        return Message(request.kind, request.key, closer, providers)

    async def _is_here(self, multihash: bytes) -> bool:
        """Tell whether this node or the pool has a block. The DHT's key has no codec, so both raw and dag-pb are
        tried.
        """
        keys = [prefix + multihash for prefix in (_RAW, _DAG_PB) if cids.is_hash(prefix + multihash)]
        return any(await self._node.held(keys)) or any(self._node.pooled(keys))
