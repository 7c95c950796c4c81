"""Provides the UDP socket for gossip. Received datagrams become events, and `SendDatagram` effects become datagrams.

Only the engine and the gossip plugin interpret the contents.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import ExitStack
from typing import cast

from ralnode.api import Address, LocalError, SendDatagram
from ralnode.api.limits import DATAGRAM_BYTES_MAX
from ralnode.core.limits import DATAGRAMS_PER_SOCKET_BYTES
from ralnode.core.loop.inbox import Inbox
from ralnode.engine.events import DatagramReceived
from ralnode.util.ip_addresses import parse_ip
from ralnode.util.sockets import socket_for, unmapped


class UdpEndpoint(asyncio.DatagramProtocol):
    """The gossip socket, with counters for /metrics.

    It drops datagrams that are too large, cannot be sent or find the inbox full, since gossip tolerates loss.
    """

    def __init__(self, inbox: Inbox) -> None:
        self.received_count = 0
        self.sent_count = 0
        self.oversize_count = 0
        self.send_error_count = 0
        self._inbox = inbox
        self._is_dual_stack = False
        self._transport: asyncio.DatagramTransport | None = None
        self._ended: asyncio.Future[None] | None = None

    async def open(self, host: str, port: int) -> None:
        """Bind the socket. Raise LocalError if the port is taken or the address does not belong to this machine."""
        loop = asyncio.get_running_loop()
        self._ended = loop.create_future()
        self._is_dual_stack = host == "::"
        try:
            with ExitStack() as on_failure:
                bound = on_failure.enter_context(socket_for(host, socket.SOCK_DGRAM))
                bound.bind(socket.getaddrinfo(host or "0.0.0.0", port, bound.family, bound.type)[0][4])
                await loop.create_datagram_endpoint(lambda: self, sock=bound)
                on_failure.pop_all()
        except OSError as error:
            raise LocalError(
                f"cannot listen for gossip on UDP {Address(host, port)}: {error.strerror or error}. "
                "Choose another with [node] gossip_port or listen_host, or with `ralnode run --gossip-port` or `--listen`"
            ) from error

    @property
    def port(self) -> int:
        """The port that was bound, which the kernel chooses if `open` was given 0."""
        assert self._transport is not None
        return int(self._transport.get_extra_info("sockname")[1])

    def send(self, effect: SendDatagram) -> None:
        """Send one datagram, or count an error. The host must be an IP address, because resolving a name would
        block.
        """
        if self._transport is None or self._transport.is_closing() or parse_ip(effect.address.host) is None:
            self.send_error_count += 1
            return
        host, port = effect.address
        try:
            self._transport.sendto(
                effect.data, (f"::ffff:{host}" if self._is_dual_stack and ":" not in host else host, port)
            )
            self.sent_count += 1
        except OSError, ValueError:  # no route, or the wrong address family: the datagram counts as lost
            self.send_error_count += 1

    async def wait(self) -> None:
        """Wait until the socket fails, and then raise LocalError. This never returns normally."""
        assert self._ended is not None
        await asyncio.shield(self._ended)

    async def close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.DatagramTransport", transport)  # uvloop's own is no subclass of it
        found = transport.get_extra_info("socket")
        if found is not None:
            found.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, DATAGRAMS_PER_SOCKET_BYTES)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self.received_count += 1
        if len(data) > DATAGRAM_BYTES_MAX:
            self.oversize_count += 1
            return
        self._inbox.offer(DatagramReceived(bytes(data), Address(unmapped(addr[0]), addr[1])))

    def error_received(self, exc: Exception) -> None:
        """Count an ICMP error for an earlier datagram, such as a closed port. Gossip detects dead peers by itself."""
        self.send_error_count += 1

    def connection_lost(self, exc: Exception | None) -> None:
        if self._ended is not None and not self._ended.done() and exc is not None:
            self._ended.set_exception(LocalError(f"the gossip socket failed: {exc}"))
