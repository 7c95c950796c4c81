"""One way to serve an ASGI app: at a unix socket or a port, with TLS or without. What one client can hold is bounded: the head
of a request, the time in which it takes nothing, its connections.

Not imported by `ralnode.api` itself: only who listens pays for uvicorn.
"""

from __future__ import annotations

import asyncio
import ipaddress
import socket
import ssl
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Final, cast

import uvicorn
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.server import ServerState

from ralnode.api.errors import LocalError
from ralnode.api.httpconditions import http_date

HEAD_BYTES_MAX: Final = 16 * 1024
HEAD_SECONDS_MAX: Final = 10.0
CONNECTIONS_PER_CLIENT_MAX: Final = 40
"""A browser opens 6."""
BACKLOG: Final = 2048
"""Clients that wait to be accepted while the node is busy; they take memory of the kernel alone."""
_TOO_LARGE: Final = b"HTTP/1.1 431 Request Header Fields Too Large\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
_JOINED_BYTES_MAX: Final = 64 * 1024
"""Copying more takes longer than another write."""
_CLOSING_SECONDS: Final = 0.01
"""Between two looks at what is still open while a server closes."""


class TakingWatch:
    """Cuts a connection off whose client takes nothing of what waits for it, within one to two times `seconds`."""

    def __init__(self, transport: asyncio.Transport, seconds: float) -> None:
        self._transport = transport
        self._seconds = seconds
        self._pause_count = 0
        self._before = (0, 0)
        self._look()

    def paused(self) -> None:
        """The transport has told its protocol to pause writing. Until it goes on only the client changes what waits."""
        self._pause_count += 1

    def end(self) -> None:
        self._timer.cancel()

    def _look(self) -> None:
        now = (self._transport.get_write_buffer_size(), self._pause_count)
        if now[0] and now == self._before:
            self._transport.abort()
        self._before = now
        self._timer = asyncio.get_running_loop().call_later(self._seconds, self._look)


class _HeadJoiner:
    """The transport as one answer sees it: the head waits for a body that follows at once, which saves a packet."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._head = b""
        self._has_begun = False
        self.is_closing = transport.is_closing

    def write(self, data: bytes) -> None:
        if not self._has_begun:
            self._head, self._has_begun = data, True
            asyncio.get_running_loop().call_soon(self.flush)
        elif self._head and len(data) <= _JOINED_BYTES_MAX:
            self._head += data
            self.flush()
        else:
            self.flush()
            self._transport.write(data)

    def flush(self) -> None:
        head, self._head = self._head, b""
        if head and not self._transport.is_closing():
            self._transport.write(head)

    def close(self) -> None:
        self.flush()
        self._transport.close()


class BoundedProtocol(HttpToolsProtocol):
    """A connection that sends nothing, or its head too slowly, is closed, and one that takes nothing; one whose head is too
    large is told so first. One client has so many connections."""

    takes_bodies: ClassVar[bool] = False
    """A body may come in one piece with its head: then what stands behind the head does not count as head."""
    taking_seconds: ClassVar[float] = 10.0

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._head_bytes = 0
        self._is_in_body = False
        self._deadline: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._watch = TakingWatch(transport, self.taking_seconds)
        self._expect_head()
        self.peer = peer_of(transport)
        same = sum(isinstance(each, BoundedProtocol) and each.peer == self.peer for each in self.connections)
        if self.peer and same > CONNECTIONS_PER_CLIENT_MAX:
            transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._watch.end()
        self._forget_deadline()
        super().connection_lost(exc)

    def pause_writing(self) -> None:
        self._watch.paused()
        super().pause_writing()

    def data_received(self, data: bytes) -> None:
        if not self._is_in_body:
            end = data.find(b"\r\n\r\n") if self.takes_bodies else -1
            self._head_bytes += len(data) if end < 0 else end + 1  # never 0: empty lines begin a head, too
            if self._head_bytes > HEAD_BYTES_MAX:
                self._refuse_head()
                return
        super().data_received(data)
        if self._head_bytes and not self._is_in_body and self._deadline is None:
            self._expect_head()

    def on_headers_complete(self) -> None:
        self._forget_deadline()
        self._is_in_body = True
        self.url = self.url.replace(b"#", b"%23")  # part of the name; without it, DELETE /photos/#1 would mean /photos/
        self.server_state.default_headers = [(b"date", http_date(int(time.time())).encode())]
        super().on_headers_complete()

    def on_message_complete(self) -> None:
        self._is_in_body = False
        self._head_bytes = 0
        super().on_message_complete()

    def _refuse_head(self) -> None:
        if not self.transport.is_closing():
            self.transport.write(_TOO_LARGE)
            self.transport.close()

    def _expect_head(self) -> None:
        self._deadline = self.loop.call_later(HEAD_SECONDS_MAX, self.transport.close)

    def _forget_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None


class BoundedBodyProtocol(BoundedProtocol):
    """For listeners that take bodies, and for people: a browser takes nothing while somebody chooses where to save a file."""

    takes_bodies = True
    taking_seconds = 60.0

    def on_headers_complete(self) -> None:
        before = self.cycle
        super().on_headers_complete()
        if self.cycle is before:
            return
        joiner = _HeadJoiner(self.transport)

        def answered() -> None:
            joiner.flush()
            self.on_response_complete()

        self.cycle.transport, self.cycle.on_response = cast("asyncio.Transport", joiner), answered


@dataclass(frozen=True, slots=True)
class Limits:
    """Of all connections of a server together; what one may hold is up to their protocol."""

    connections_max: int
    """Beyond it a client is answered 503."""
    close_seconds: float
    """For answers under way when the server closes."""
    idle_seconds: int = 30
    """For the next request of a connection."""


class AsgiServer:
    """`listen`, any number of times, and `close`.

    uvicorn's own `Server` is not used: it installs signal handlers, makes sockets readable by all, wakes ten times a second, and
    cannot move to another address.
    """

    def __init__(self, app: Any, limits: Limits, protocol: type[HttpToolsProtocol] = BoundedProtocol) -> None:
        self._limits = limits
        self._protocol = protocol
        self._config = uvicorn.Config(
            app, http=protocol, ws="none", lifespan="off", log_config=None, access_log=False, server_header=False,
            proxy_headers=False, limit_concurrency=limits.connections_max, timeout_keep_alive=limits.idle_seconds,
            log_level="critical",  # an answer cut short on purpose is not an error to shout about; ours log themselves
        )  # fmt: skip
        self._config.load()
        self._state = ServerState()
        self._listening: asyncio.AbstractServer | None = None

    async def listen(self, listener: socket.socket, tls: ssl.SSLContext | None = None) -> None:
        """At a bound socket, which is the server's from now on. Connections that are open stay."""
        self.leave()
        loop = asyncio.get_running_loop()
        listen: Any = loop.create_unix_server if listener.family == socket.AF_UNIX else loop.create_server
        self._listening = await listen(self.connection, sock=listener, ssl=tls, backlog=BACKLOG)

    def leave(self) -> None:
        """Frees its address."""
        if self._listening is not None:
            self._listening.close()
            self._listening = None

    def connection(self) -> HttpToolsProtocol:
        """For one client that was accepted elsewhere."""
        return self._protocol(config=self._config, server_state=self._state, app_state={})

    async def close(self) -> None:
        """Answers under way may end, then they are cut. May be called twice."""
        self.leave()
        connections, tasks = self._state.connections, self._state.tasks
        for connection in list(connections):
            connection.shutdown()
        try:
            async with asyncio.timeout(self._limits.close_seconds):
                while connections or tasks:  # noqa: ASYNC110 - uvicorn does not report when a connection has closed
                    await asyncio.sleep(_CLOSING_SECONDS)
        except TimeoutError:
            late = list(tasks)
            for task in late:
                task.cancel()
            await asyncio.gather(*late, return_exceptions=True)
            for connection in list(connections):
                connection.transport.abort()


def bind_port(host: str, port: int, what: str, cure: str) -> socket.socket:
    """For `AsgiServer.listen`. Raises LocalError, in which `what` is to be opened and `cure` tells what to do."""
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listener.bind((host, port))
    except OSError as error:
        listener.close()
        raise LocalError(f"cannot open {what} at {host}, port {port}: {error.strerror}. {cure}") from error
    listener.setblocking(False)
    return listener


def load_tls(certificate: Path, key: Path | None = None) -> ssl.SSLContext:
    """For `AsgiServer.listen`, from PEM files; `key` may be in the same one. Raises OSError (SSLError is one)."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    made.minimum_version = ssl.TLSVersion.TLSv1_2
    for path in filter(None, (certificate, key)):
        try:
            Path(path).open("rb").close()  # OpenSSL does not say which file it could not open
        except OSError as error:
            raise OSError(
                f"cannot use the certificate {certificate}: {path} cannot be read ({error.strerror}). The user that runs ralnode must "
                "be able to read it; the service gets a file of root's by LoadCredential="
            ) from error
    try:
        made.load_cert_chain(certificate, key, password=lambda: "")  # never ask on a terminal
    except OSError as error:
        if getattr(error, "reason", "") in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
            raise OSError(
                f"cannot use the certificate {certificate}: the key in {key or certificate} is that of another one"
            ) from error
        raise OSError(
            f"cannot use the certificate {certificate}: {error}. It must be a PEM file with its chain, and its key in it or in a file of its "
            "own, without a passphrase"
        ) from error
    return made


def peer_of(transport: asyncio.Transport) -> str:
    """See `client_of`."""
    name = transport.get_extra_info("peername")
    return client_of(str(name[0]) if name else "")


def client_of(address: str) -> str:
    """Who counts as one where each may have only so much: an IPv4 address, an IPv6 network. Empty for this machine, behind which
    are many: its users, or a proxy."""
    return "" if address in ("", "127.0.0.1", "::1") else group_of(address)


def group_of(address: str) -> str:
    """An IPv6 host has 2^64 addresses of its own: its network counts."""
    try:
        ip = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:
        return address
    if isinstance(ip, ipaddress.IPv6Address):
        mapped = ip.ipv4_mapped
        return str(mapped) if mapped else str(ipaddress.ip_network((ip, 64), strict=False))
    return str(ip)
