"""The basic protocols that every libp2p peer answers: identify, identify push and ping.

With identify, peers tell each other their addresses and supported protocols. `gateway.py` registers the handlers, and
asks each new connection. See https://github.com/libp2p/specs/blob/master/identify/README.md and
https://github.com/libp2p/specs/blob/master/ping/ping.md
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from typing import Final

from ralnode import __version__
from ralnode_gateway_libp2p import limits, multiaddr, multistream
from ralnode_gateway_libp2p.connection import Connection, Handler, LocalPeer
from ralnode_gateway_libp2p.fields import Fields, put_part, with_length
from ralnode_gateway_libp2p.inbox import EndedError, read_message
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.yamux import Stream

IDENTIFY: Final = "/ipfs/id/1.0.0"
PUSH: Final = "/ipfs/id/push/1.0.0"
PING: Final = "/ipfs/ping/1.0.0"
_PING_BYTES: Final = 32


class Identify:
    """The two sides of the identify protocol. `supported` lists this node's protocols. `addresses` returns its current
    addresses, private ones first, because Kubo asks only peers that it considers local for blocks.
    """

    def __init__(
        self,
        me: LocalPeer,
        supported: Collection[str],
        addresses: Callable[[], Sequence[Multiaddr]],
        on_identified: Callable[[Connection], None],
    ) -> None:
        """Create the service. `on_identified` is called after every identify or push from a peer, because Kubo adds some
        protocols only a while after its start.
        """
        self._on_identified = on_identified
        self._me = me
        self._supported = supported
        self._addresses = addresses

    @property
    def handlers(self) -> dict[str, Handler]:
        return {IDENTIFY: self._send_identity, PUSH: self._read_identity, PING: _ping}

    async def ask(self, connection: Connection) -> None:
        """Ask a peer to identify itself, and record the answer on the connection. Raises WireError, EndedError or
        TimeoutError if that fails.
        """
        stream = await connection.open(IDENTIFY)
        try:
            async with asyncio.timeout(limits.NEGOTIATE_SECONDS_MAX):
                await multistream.confirm(stream, IDENTIFY)
                await self._read_identity(connection, stream)
        finally:
            stream.close()

    async def _send_identity(self, connection: Connection, stream: Stream) -> None:
        await stream.send(with_length(self.message(connection)))

    def message(self, connection: Connection) -> bytes:
        return b"".join(
            (
                put_part(1, self._me.key),
                *(put_part(2, multiaddr.encode(address)) for address in self._addresses()),
                *(put_part(3, protocol.encode()) for protocol in self._supported),
                put_part(4, multiaddr.encode(connection.address)),
                put_part(5, b"ipfs/0.1.0"),
                put_part(6, f"ralnode/{__version__}".encode()),
            )
        )

    async def _read_identity(self, connection: Connection, stream: Stream) -> None:
        """Read a peer's addresses and protocols, which Kubo may spread over several messages."""
        protocols, addresses = set[str](), list[Multiaddr]()
        for _ in range(limits.IDENTIFY_MESSAGES_MAX):
            message = await read_message(stream, limits.IDENTIFY_BYTES_MAX)
            if message is None:
                break
            fields = Fields(message)
            addresses += multiaddr.decode_all(fields.parts(2))
            protocols |= {bytes(part).decode("utf-8", "replace") for part in fields.parts(3)[: limits.PROTOCOLS_MAX]}
        connection.listen_addresses = tuple(addresses[: limits.ADDRESSES_MAX])
        connection.protocols = frozenset(protocols) or connection.protocols
        connection.identified.set()
        self._on_identified(connection)


async def _ping(_connection: Connection, stream: Stream) -> None:
    while True:
        try:
            data = await stream.exactly(_PING_BYTES)
        except EndedError:
            return
        await stream.send(data)
