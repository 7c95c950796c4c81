"""`Channel` sends small calls to one peer over a lasting connection, and matches the answers to them.

It runs on the event loop, because a trip to a thread would cost more than such a call. The first call dials. Calls that
are made meanwhile wait, each until its own deadline.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from dataclasses import dataclass
from typing import cast

from ralnode.api import Address, Identity, NodeId, Peer, PeerError, RalnodeError, UnavailableError
from ralnode_transport_http import bounds, wire
from ralnode_transport_http.admission import Traffic
from ralnode_transport_http.connection import peer_of
from ralnode_transport_http.dialer import explain
from ralnode_transport_http.exchange import printable
from ralnode_transport_http.frames import FAILURE, NUMBERS, RESULT, Frame, FrameParser, FrameWriter


@dataclass(frozen=True, slots=True)
class ClientState:
    """The state that all of a node's channels share."""

    identity: Identity
    tls: ssl.SSLContext
    traffic: Traffic
    connect_seconds: float


@dataclass(slots=True)
class _Call:
    method: int
    body: bytes
    answer: asyncio.Future[bytes]
    deadline: asyncio.TimerHandle
    may_repeat: bool
    """Whether the call went over a connection that was open before, and may have died unnoticed."""


class Channel:
    """The calls to one peer. If the connection is lost, the next call dials again."""

    def __init__(self, client: ClientState, node: NodeId) -> None:
        self._client = client
        self._node = node
        self._peer = Peer(node, ())
        self._loop = asyncio.get_running_loop()
        self._calls: dict[int, _Call] = {}
        self._last_number = 0
        self._connection: _ChannelProtocol | None = None
        self._dialled: tuple[Address, ...] = ()
        """The address that the connection tried first, and the address at which the peer answered."""
        self._dialling: asyncio.Task[None] | None = None
        self._unanswered_since: float | None = None
        """The time of the first call after the peer's last answer, or None if there has been no such call."""

    def call(self, peer: Peer, method: int, body: bytes, timeout_seconds: float) -> asyncio.Future[bytes]:
        """Send a call; see `CallingTransport.call`."""
        self._peer = peer
        if self._connection is not None and peer.addresses:
            self._follow_best_address(self._connection, peer.addresses[0])
        connection = self._connection
        answer: asyncio.Future[bytes] = self._loop.create_future()
        if len(self._calls) >= bounds.CALLS_PER_PEER_MAX or (connection is not None and connection.is_congested):
            answer.set_exception(UnavailableError("too many calls to this peer are under way"))
            return answer
        number = self._last_number = (self._last_number + 1) % NUMBERS
        deadline = self._loop.call_later(timeout_seconds, self._time_out, number)
        self._calls[number] = _Call(method, body, answer, deadline, may_repeat=connection is not None)
        if connection is not None:
            self._send(connection, number)
        elif self._dialling is None:
            self._dialling = self._loop.create_task(self._dial(), name="dial a channel")
        return answer

    async def close(self) -> None:
        """Fail all calls, and drop the connection."""
        self._fail_all(UnavailableError("the transport is not running"))
        if self._connection is not None:
            self._connection.abort()
        if self._dialling is not None:
            self._dialling.cancel()
            await asyncio.wait([self._dialling])

    # --- calls --------------------------------------------------------------------------------------------------------

    def _send(self, connection: _ChannelProtocol, number: int) -> None:
        call = self._calls[number]
        if self._unanswered_since is None:
            self._unanswered_since = self._loop.time()
        connection.writer.send(number, call.method, call.body)
        self._client.traffic.add(self._node, sent_bytes=len(call.body))

    def answered(self, frame: Frame) -> None:
        """End the call that a frame answers. An answer that comes after its deadline is dropped."""
        if frame.kind not in (RESULT, FAILURE):
            raise PeerError(f"it sent an answer of the unknown kind {frame.kind}")
        self._unanswered_since = None
        self._client.traffic.add(self._node, received_bytes=len(frame.body))
        if frame.kind == RESULT:
            self._end(frame.number, frame.body)
        else:
            reason = printable(frame.body.decode(errors="replace"))
            self._end(frame.number, UnavailableError(f"the peer cannot answer: {reason}"))

    def _time_out(self, number: int) -> None:
        self._end(number, TimeoutError("the peer does not answer"))
        since, connection = self._unanswered_since, self._connection
        if connection is not None and since is not None and self._loop.time() - since >= bounds.CHANNEL_SILENCE_SECONDS:
            connection.abort()  # the peer may be reachable at another address

    def _end(self, number: int, outcome: bytes | Exception) -> None:
        if (call := self._calls.pop(number, None)) is None:
            return
        call.deadline.cancel()
        if call.answer.done():  # the caller has cancelled it
            return
        if isinstance(outcome, Exception):
            call.answer.set_exception(outcome)
        else:
            call.answer.set_result(outcome)

    def _fail_all(self, error: RalnodeError) -> None:
        for number in list(self._calls):
            self._end(number, error)

    # --- the connection -----------------------------------------------------------------------------------------------

    def _follow_best_address(self, connection: _ChannelProtocol, best: Address) -> None:
        """Dial again if the peer has got a better address, such as one on a shared LAN. Running calls are repeated."""
        if best == self._dialled[-1]:
            self._dialled = (best,)  # an address that failed earlier is worth a new attempt when it becomes the best
        elif best not in self._dialled:
            for call in self._calls.values():
                call.may_repeat = True
            connection.abort()

    def lost(self, connection: _ChannelProtocol, error: RalnodeError) -> None:
        """Fail the calls of a lost connection. Calls that had reused it are instead retried once on a new one."""
        if connection is not self._connection:
            return
        self._connection = self._unanswered_since = None
        for number, call in list(self._calls.items()):
            if not call.may_repeat or isinstance(error, PeerError):
                self._end(number, error)
            call.may_repeat = False
        if self._calls and self._dialling is None:
            self._dialling = self._loop.create_task(self._dial(), name="dial a channel")

    async def _dial(self) -> None:
        failures: list[str] = []
        addresses = self._peer.addresses[: bounds.ADDRESSES_MAX]
        try:
            for address in addresses:
                try:
                    self._connection = connection = await self._connect(address)
                except (OSError, ValueError, RalnodeError) as error:  # ValueError: the host name may be invalid
                    failures.append(f"{address}: {explain(error)}")
                    continue
                self._dialled = (addresses[0], address)
                for number in self._calls:
                    self._send(connection, number)
                return
        finally:
            self._dialling = None
        self._fail_all(UnavailableError(f"cannot reach the peer: {'; '.join(failures) or 'no address of it is known'}"))

    async def _connect(self, address: Address) -> _ChannelProtocol:
        async with asyncio.timeout(self._client.connect_seconds):
            transport, connection = await self._loop.create_connection(
                lambda: _ChannelProtocol(self), address.host, address.port, ssl=self._client.tls
            )
            try:
                if peer_of(transport, self._client.identity) != self._node:
                    raise PeerError("another node of the pool answers there")
                transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                await connection.upgrade()
            except BaseException:
                transport.abort()
                raise
        return connection


class _ChannelProtocol(asyncio.Protocol):
    """One connection of a channel. It reads the server's consent to the upgrade, and then frames."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._parser = FrameParser()
        self._awaited_consent = wire.CHANNEL_CONSENT
        """The part of the server's consent that has not arrived yet."""
        self._is_settled = asyncio.Event()
        """Set once the server has consented, or the connection is lost."""
        self._error: RalnodeError | None = None
        self._transport: asyncio.Transport
        self.writer: FrameWriter

    @property
    def is_congested(self) -> bool:
        return self._transport.get_write_buffer_size() > bounds.CHANNEL_BUFFER_BYTES

    async def upgrade(self) -> None:
        """Ask the server to turn this connection into a channel. Raise RalnodeError if it does not."""
        self._transport.write(wire.CHANNEL_REQUEST)
        await self._is_settled.wait()
        if self._error is not None:
            raise self._error

    def abort(self) -> None:
        self._lose(UnavailableError("the peer does not answer"))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transport does not inherit from it
        self.writer = FrameWriter(self._transport)

    def data_received(self, data: bytes) -> None:
        if self._error is not None:
            return
        try:
            for frame in self._parser.feed(self._after_consent(data) if self._awaited_consent else data):
                self._channel.answered(frame)
        except PeerError as error:
            self._lose(error)

    def _after_consent(self, data: bytes) -> bytes:
        """Check the next bytes of the server's consent, and return those that follow it."""
        awaited = self._awaited_consent
        if not awaited.startswith(data[: len(awaited)]):
            raise PeerError("it offers no channel")
        self._awaited_consent = awaited[len(data) :]
        if not self._awaited_consent:
            self._is_settled.set()
        return data[len(awaited) :]

    def connection_lost(self, exc: Exception | None) -> None:
        self._lose(UnavailableError("the peer has closed the connection"))

    def _lose(self, error: RalnodeError) -> None:
        if self._error is None:
            self._error = error
            self._is_settled.set()
            self._transport.abort()
            self._channel.lost(self, error)
