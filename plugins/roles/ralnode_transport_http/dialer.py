"""The client's connections to peers. `Dialer` connects, checks that the intended node answers, and pools idle
connections (`PeerConnection`). `Exchanger` (exchange.py) sends requests over them.

The sockets block and are used in worker threads. That is faster than the event loop, because decryption, hashing and
copying release the GIL, and it leaves the loop free for gossip.
"""

from __future__ import annotations

import http.client
import select
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from ralnode.api import Address, Identity, NodeId, Peer, PeerError, UnavailableError
from ralnode_transport_http import bounds


class CancelToken:
    """A token that cancels a worker thread's request from outside, by shutting down the socket on which the thread
    waits.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._socket: socket.socket | None = None
        self._wake: Callable[[], object] | None = None
        self.is_set = False

    def on_cancel(self, wake: Callable[[], object]) -> None:
        """Have `set` also call `wake`, for a thread that waits for something other than its socket."""
        self._wake = wake

    def watch(self, connected: socket.socket) -> None:
        """Have `set` shut down this socket. Raise UnavailableError if the request is already cancelled."""
        with self._lock:
            self._socket = connected
            self.check()

    def check(self) -> None:
        """Raise UnavailableError if the request is cancelled."""
        if self.is_set:
            raise UnavailableError("the request was cancelled")

    def unwatch(self) -> None:
        with self._lock:
            self._socket = None

    def set(self) -> None:
        with self._lock:
            self.is_set = True
            if self._socket is not None:
                _shut_down(self._socket)
        if self._wake is not None:
            self._wake()


class _Response(http.client.HTTPResponse):
    """A response that reads faster, and rejects negative chunk sizes. http.client would accept "-1", and read for as
    long as the peer sends.
    """

    def __init__(self, tls: ssl.SSLSocket, method: str) -> None:
        super().__init__(tls, method=method)
        self._tls = tls

    def _safe_readinto(self, buffer: memoryview) -> int:
        """Fill the buffer directly from the socket. TLS returns 16 KiB per call, and the file object would add two
        calls to each.
        """
        size_bytes = len(buffer)
        filled = self.fp.readinto1(buffer) if size_bytes else 0  # if this is not all, the file holds nothing more
        while filled < size_bytes:
            got_bytes = cast("int", self._tls.read(size_bytes - filled, buffer[filled:]))
            if not got_bytes:
                raise http.client.IncompleteRead(bytes(buffer[:filled]), size_bytes - filled)
            filled += got_bytes
        return filled

    def _read_next_chunk_size(self) -> int:
        size_bytes: int = super()._read_next_chunk_size()  # type: ignore[misc]
        if size_bytes < 0:
            raise http.client.HTTPException("a chunk of negative size")
        return size_bytes


class PeerConnection:
    """One TLS connection to one node, used by one thread at a time."""

    def __init__(self, node: NodeId, address: Address, tls: ssl.SSLSocket) -> None:
        self.node = node
        self.address = address
        self.socket = tls
        self.idle_since = 0.0
        self.is_reused = False
        self.first_choice = address
        """The address that was tried first. It differs from `address` if the peer did not answer there."""

    @property
    def is_alive(self) -> bool:
        """Tell whether an idle connection is still open. A peer sends nothing between requests, so a readable socket
        has been closed.
        """
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return not poll.poll(0)

    def request(self, method: str, target: str, body: bytes) -> http.client.HTTPResponse:
        """Send a request and read the head of its answer. A short request takes one write, unlike with `HTTPConnection`."""
        head = f"{method} {target} HTTP/1.1\r\nhost: {self.address}\r\n"
        head += f"content-length: {len(body)}\r\n\r\n" if method == "POST" else "\r\n"
        self.socket.sendall(head.encode("ascii", "replace") + body[: bounds.FRAME_BYTES_MAX])
        if len(body) > bounds.FRAME_BYTES_MAX:  # the rest of a long body is not copied
            self.socket.sendall(memoryview(body)[bounds.FRAME_BYTES_MAX :])
        response = _Response(self.socket, method=method)
        try:
            response.begin()
        except BaseException:
            response.close()
            raise
        return response

    def close(self) -> None:
        self.socket.close()

    def abort(self) -> None:
        """Reset the connection in the middle of a response, so that the peer stops sending at once. After a plain close
        it would wait for the TCP window until its probes failed.
        """
        _reset_on_close(self.socket)
        self.close()


class Dialer:
    """A thread-safe pool of connections. Return a connection from `take` with `put`, or close it."""

    def __init__(self, identity: Identity, connect_seconds: float, stall_seconds: float) -> None:
        self._identity = identity
        self._tls = identity.client_tls()
        self._connect_seconds = connect_seconds
        self._stall_seconds = stall_seconds
        self._lock = threading.Lock()
        self._idle: list[PeerConnection] = []
        """The idle connections, the longest idle first."""

    def take(self, peer: Peer, cancel: CancelToken, *, fresh: bool = False) -> PeerConnection:
        """Return an idle connection to the peer, or dial a new one. Raise UnavailableError if the node answers at none
        of its addresses.

        An idle connection is closed instead if the peer has got a better address since it was dialled.
        With `fresh`, always dial: an idle connection may prove dead only after the request has been sent.
        """
        while not fresh and peer.id is not None and (connection := self._take_idle(peer.id)) is not None:
            if connection.is_alive and (
                not peer.addresses or peer.addresses[0] in (connection.address, connection.first_choice)
            ):
                try:
                    cancel.watch(connection.socket)
                except UnavailableError:
                    self.put(connection)
                    raise
                connection.is_reused = True
                return connection
            connection.close()
        return self._dial(peer, cancel)

    def put(self, connection: PeerConnection) -> None:
        connection.idle_since = time.monotonic()
        with self._lock:
            self._idle.append(connection)
            surplus = self._surplus(connection.node)
        for old in surplus:
            old.close()

    def close_idle(self) -> None:
        with self._lock:
            surplus, self._idle = self._idle, []
        for connection in surplus:
            connection.close()

    def _take_idle(self, node: NodeId) -> PeerConnection | None:
        """Take the node's most recently used connection, which is the likeliest to be alive."""
        with self._lock:
            for position in range(len(self._idle) - 1, -1, -1):
                if self._idle[position].node == node:
                    return self._idle.pop(position)
        return None

    def _surplus(self, node: NodeId) -> set[PeerConnection]:
        """Remove and return the idle connections that are too old or too many. The caller holds the lock."""
        oldest = time.monotonic() - bounds.CLIENT_IDLE_SECONDS
        same = [connection for connection in self._idle if connection.node == node]
        surplus = {connection for connection in self._idle if connection.idle_since < oldest}
        surplus.update(same[: -bounds.IDLE_PER_PEER_MAX], self._idle[: -bounds.IDLE_CONNECTIONS_MAX])
        self._idle = [connection for connection in self._idle if connection not in surplus]
        return surplus

    def _dial(self, peer: Peer, cancel: CancelToken) -> PeerConnection:
        failures: list[str] = []
        for address in peer.addresses[: bounds.ADDRESSES_MAX]:
            cancel.check()  # each address that does not answer holds this thread for seconds
            try:
                connection = self._connect(peer.id, address, cancel)
            except (OSError, ValueError, http.client.HTTPException, PeerError) as error:
                # ValueError: a peer's address may not be a valid host name
                cancel.unwatch()
                failures.append(f"{address}: {explain(error)}")
            else:
                connection.first_choice = peer.addresses[0]
                return connection
        raise UnavailableError(f"cannot reach the peer: {'; '.join(failures) or 'no address of it is known'}")

    def _connect(self, expected: NodeId | None, address: Address, cancel: CancelToken) -> PeerConnection:
        tls = self._tls.wrap_socket(
            socket.create_connection(address, timeout=self._connect_seconds), do_handshake_on_connect=False
        )
        try:
            cancel.watch(tls)
            tls.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            tls.do_handshake()
            node = self._identity.node_of_certificate(tls.getpeercert(True) or b"")
            if expected is not None and node != expected:
                raise PeerError("another node of the pool answers there")
            tls.settimeout(self._stall_seconds)
        except BaseException:
            tls.close()
            raise
        return PeerConnection(node, address, tls)


def explain(error: Exception) -> str:
    """Describe a connection failure in a few words."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return "what answers is not of this pool"
    if isinstance(error, TimeoutError):
        return "no answer in time"
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return str(error) or type(error).__name__


def _shut_down(connected: socket.socket) -> None:
    """Shut a socket down with the bare system call. `SSLSocket.shutdown` would take the TLS object away from the
    reading thread.
    """
    with suppress(OSError):  # it was closed already
        _reset_on_close(connected)
        socket.socket.shutdown(connected, socket.SHUT_RDWR)


def _reset_on_close(connected: socket.socket) -> None:
    with suppress(OSError):
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
