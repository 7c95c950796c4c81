"""A web service for other devices: at one port, with the owner's certificate at a second one, for clients on the LAN alone.

Not imported by `ralnode.api` itself: only who listens pays for it.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from typing import Final, Protocol

from ralnode.api.certificate import Certificate
from ralnode.api.errors import ConfigError, LocalError
from ralnode.api.lan import ANY, is_lan
from ralnode.api.serve import BACKLOG, CONNECTIONS_PER_CLIENT_MAX, AsgiServer, bind_port, client_of
from ralnode.api.sockets import accept
from ralnode.api.status import GatewayStatus

HANDSHAKE_SECONDS: Final = 10.0
LOOK_SECONDS: Final = 0.5
"""Between two looks at where to listen, and at the files of the certificate."""
_AGAIN_SECONDS: Final = 0.1
"""After the system could not accept a connection, mostly since too many files are open."""
_LOOPBACK: Final = "127.0.0.1"
_PORT_MAX: Final = 65_535


class LanOptions(Protocol):
    """What the options of such a gateway have among others."""

    @property
    def port(self) -> int:
        """0 picks a free one."""
        ...

    @property
    def tls_port(self) -> int:
        """0 picks a free one."""
        ...

    @property
    def tls_certificate(self) -> str:
        """PEM file with the owner's certificate, the chain behind it. Empty: no TLS."""
        ...

    @property
    def tls_key(self) -> str:
        """PEM file with the key for it, if that is not in the same file."""
        ...


class LanServer:
    """The `start`, `wait`, `stop` and `url` of a `Gateway`.

    A port that is taken is reported by `wait`, not by `start`: the node comes up without this service, and the supervision tries again
    until the port is free. Without its second port, for TLS, the service goes on with the first, and tries again by itself."""

    def __init__(
        self, name: str, options: LanOptions, server: AsgiServer, host: Callable[[], str], log: logging.Logger
    ) -> None:
        """`name`: in `[gateway.NAME]`. `host`: the address to listen at now, empty for none; asked twice a second. Raises ConfigError."""
        _check(name, options)
        self._name = name
        self._options = options
        self._server = server
        self._wanted_host = host
        self._log = log
        self._host = ""
        self._port = options.port
        self._trouble: LocalError | None = None
        self._plain: _Listener | None = None
        self._tls: _Listener | None = None
        self._certificate = (
            Certificate(options.tls_certificate, options.tls_key, f"the {name} gateway", log)
            if options.tls_certificate
            else None
        )
        self._tls_trouble = ""

    @property
    def url(self) -> str:
        """Empty while it is closed on purpose."""
        host = _LOOPBACK if self._host in ANY else self._host
        return f"http://{f'[{host}]' if ':' in host else host}:{self._port}" if self._host else ""

    def listening(self) -> GatewayStatus:
        """Now; no ports while it cannot or shall not listen."""
        plain, tls = self._plain, self._tls
        return GatewayStatus(self._host, plain.port if plain else 0, tls.port if tls else 0)

    async def start(self) -> None:
        self._host, self._trouble = self._wanted_host(), None
        if not self._host:
            return
        cure = f"Stop the program that uses that port, set [gateway.{self._name}] port, or leave {self._name!r} out of [use] gateway."
        try:
            listener = bind_port(self._host, self._port, f"the {self._name} gateway", cure)
        except LocalError as error:
            self._trouble = error
            return
        self._plain = _Listener(listener, self._server, self._log)
        self._port = self._plain.port
        await self._look_after_tls()

    async def wait(self) -> None:
        """When it moves, all its connections end; players and download tools go on where they were."""
        while self._trouble is None:
            await asyncio.sleep(LOOK_SECONDS)
            if self._wanted_host() != self._host:
                await self.stop()
                await self.start()
            elif self._host:
                await self._look_after_tls()
        raise self._trouble

    async def stop(self) -> None:
        listeners = [each for each in (self._plain, self._tls) if each is not None]
        self._plain = self._tls = None
        for each in listeners:
            await each.close()
        await self._server.close()

    async def _look_after_tls(self) -> None:
        """Opens the port, and reads the certificate again when its files have changed. Trouble is told once; what worked before stays."""
        if self._certificate is None:
            return
        if self._tls is not None:
            await self._certificate.refresh()
            return
        cure = f"Stop the program that uses that port, or set [gateway.{self._name}] tls_port"
        try:
            context = await self._certificate.open()
            listener = bind_port(self._host, self._options.tls_port, f"the {self._name} gateway's port for TLS", cure)
            self._tls, self._tls_trouble = _Listener(listener, self._server, self._log, context), ""
        except (LocalError, OSError) as error:
            if str(error) != self._tls_trouble:
                self._tls_trouble = str(error)
                self._log.warning("the %s gateway does without TLS, and tries again: %s", self._name, error)


def _check(name: str, options: LanOptions) -> None:
    for field, port in (("port", options.port), ("tls_port", options.tls_port)):
        if not 0 <= port <= _PORT_MAX:
            raise ConfigError(f"[gateway.{name}] {field} = {port} is not a port; 0 picks a free one")
    if options.tls_certificate and options.port == options.tls_port != 0:
        raise ConfigError(f"[gateway.{name}] port and tls_port are both {options.port}: they must differ")
    if options.tls_key and not options.tls_certificate:
        raise ConfigError(f"[gateway.{name}] tls_key is set and tls_certificate is not: set both, or neither")


class _Listener:
    """Clients that are not on the LAN are closed before anything is read from them, even a TLS handshake. Connections belong to
    `server` and stay."""

    def __init__(
        self, listener: socket.socket, server: AsgiServer, log: logging.Logger, tls: ssl.SSLContext | None = None
    ) -> None:
        """`listener`: a bound socket, ours from now on."""
        listener.listen(BACKLOG)
        self.port: int = listener.getsockname()[1]
        self._tls = tls
        self._listener = listener
        self._server = server
        self._log = log
        self._greeting: dict[asyncio.Task[None], str] = {}
        """Connections that are being set up, and whose they are."""
        self._accepting = asyncio.create_task(self._accept(), name=f"accept at port {self.port}")

    async def close(self) -> None:
        self._accepting.cancel()
        await asyncio.sleep(0)  # a greeting that is cancelled before it begins would not close its socket
        tasks = [self._accepting, *self._greeting]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._listener.close()

    async def _accept(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                client, address = await accept(self._listener)
            except OSError as error:
                self._log.debug("no connection could be accepted at port %d: %s", self.port, error)
                await asyncio.sleep(_AGAIN_SECONDS)
                continue
            who = client_of(address[0])
            is_greedy = who and list(self._greeting.values()).count(who) >= CONNECTIONS_PER_CLIENT_MAX
            if is_greedy or not is_lan(address[0]):
                client.close()
                continue
            task = loop.create_task(self._greet(client))
            self._greeting[task] = who
            task.add_done_callback(self._greeting.pop)

    async def _greet(self, client: socket.socket) -> None:
        seconds = HANDSHAKE_SECONDS if self._tls else None
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                self._server.connection, client, ssl=self._tls, ssl_handshake_timeout=seconds
            )
        except OSError as error:
            self._log.debug("a client of port %d left, or its TLS handshake failed: %s", self.port, error)
