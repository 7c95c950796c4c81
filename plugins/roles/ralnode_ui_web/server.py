"""The lifecycle of the web page: `WebUi` is the object that the node starts, stops and administers.

By default the page listens on the loopback address until a password exists, and then moves to the node's address,
except on a laptop. `WebUi` also follows the pool's passwords and the TLS certificate, and carries out the commands that
manage credentials. The routes are in `app.py`.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import socket
import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from ralnode.api import ConfigError, Context, LocalError, RalnodeError, UnavailableError, UsageError
from ralnode.api.certificate import Certificate
from ralnode.api.lan import is_outside_ipv6
from ralnode.api.serve import AsgiServer, BoundedBodyProtocol, Limits, bind_port
from ralnode.internal.entrances.pool_address import PoolAddress
from ralnode.internal.entrances.reverse_proxy import ProxyHeaders
from ralnode.serving.acceptor import Acceptor
from ralnode.text.peer_text import is_ip
from ralnode.util.ip_addresses import is_loopback
from ralnode.util.ticks import next_tick
from ralnode_ui_web.accounts import ROLES, Accounts
from ralnode_ui_web.app import Site
from ralnode_ui_web.bounds import CLOSE_SECONDS, CONNECTIONS_MAX, LINK_SECONDS, TOKEN_DAYS
from ralnode_ui_web.hosts import Hosts, host_of_url
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.visitors import Authenticator

_LOOPBACK = "127.0.0.1"
_FOLLOW_SECONDS = 1.0
"""The interval at which the page looks for a password that was changed on another machine, and for a renewed
certificate.
"""


class Listener:
    """The page's HTTP server and its socket. Call `open`, then `move` any number of times, then `close`."""

    def __init__(
        self, app: Any, log: logging.Logger, pool_tls: Callable[[], ssl.SSLContext | None], *, is_lan_only: bool = False
    ) -> None:
        """While `pool_tls` returns a context, the port serves HTTPS beside HTTP. `is_lan_only` disconnects IPv6
        clients from beyond the LAN.
        """
        self.host = ""
        self.port = 0
        self._log = log
        self._pool_tls = pool_tls
        self._is_lan_only = is_lan_only
        self._tls: ssl.SSLContext | None = None
        self._acceptor: Acceptor | None = None
        self._server = AsgiServer(app, Limits(CONNECTIONS_MAX, CLOSE_SECONDS), BoundedBodyProtocol, log=log)

    async def open(self, host: str, port: int, tls: ssl.SSLContext | None = None) -> None:
        """Start listening, for HTTPS alone if the owner's `tls` is given. Raises LocalError if the port is unusable."""
        listener = bind_port(
            host, port, "the status page",
            "Nothing was changed. Stop what uses that port, or set [node] page_port (`ralnode run --page-port`; 0 picks a free one) or [ui.web] listen_host.",
        )  # fmt: skip
        self._tls = tls
        self._acceptor = Acceptor(
            listener,
            self._server.connection,
            self._log,
            lambda: tls or self._pool_tls(),
            allows_plain=tls is None,
            admits=lambda client: not (self._is_lan_only and is_outside_ipv6(client)),
        )
        self.host, self.port = host, listener.getsockname()[1]

    async def move(self, host: str) -> None:
        """Listen on another address with the same port, keeping open connections. If that fails, return to the old
        address and raise LocalError.
        """
        if host == self.host or not self.host:
            return
        before = self.host
        await self._leave()  # a port cannot be bound to one address and to all of them at once
        try:
            await self.open(host, self.port, self._tls)
        except LocalError:
            await self.open(before, self.port, self._tls)
            raise

    async def close(self) -> None:
        """Stop the server. Calling this again is harmless."""
        self.host = ""
        await self._leave()
        await self._server.close()

    async def _leave(self) -> None:
        if self._acceptor is not None:
            await self._acceptor.close()
            self._acceptor = None


class WebUi:
    """The web page as a plugin. It implements `Ui` and `ManagedUi` of `ralnode.api`."""

    def __init__(self, context: Context, options: WebOptions) -> None:
        self._context = context
        self._options = options
        self._accounts = Accounts(context.settings.data_dir, pool=context.node)
        self._auth = Authenticator(context.node, self._accounts, options, lambda: self._listener.port, context.identity)
        self._hosts = Hosts(
            (*options.hosts, host_of_url(options.public_url)),
            socket.gethostname(),
            lambda: self._certificate.names if self._certificate else (),
        )
        self._site = Site(context.node, options, self._auth, self._hosts, self._password_changed)
        self._listener = Listener(
            ProxyHeaders(self._site.app, options.trusted_proxies, "ui.web", context.log, public_url=options.public_url),
            context.log,
            lambda: self._hosts.pool.tls,
            is_lan_only=context.settings.is_dual_stack and not options.listen_host,
        )
        self._certificate: Certificate | None = (
            Certificate(options.tls_certificate, options.tls_key, "the status page", context.log)
            if options.tls_certificate
            else None
        )
        self._ended = asyncio.Event()
        self._moving: asyncio.Task[None] | None = None
        self._following: asyncio.Task[None] | None = None
        self._move_lock = asyncio.Lock()
        self._last_wanted_host = ""
        """The address that was tried last, so that a failed move is not repeated every second."""
        self._was_open_to_all = options.view_without_sign_in == "always"
        self._adoption_errors: dict[str, str] = {}
        """The last error in adopting the pool's password for each role, so that each error is logged only once."""

    @property
    def url(self) -> str:
        scheme = "https" if self._options.tls_certificate else "http"
        host = self._shown_host()
        if not is_loopback(self._listener.host or self._wanted_host()):  # a host name may not resolve to loopback
            host = self._hosts.for_links(host, self._port)
        return f"{scheme}://{f'[{host}]' if ':' in host else host}:{self._port}/"

    @property
    def public_url(self) -> str:
        """The address that people are given, as in shared links. The owner's reverse proxy or certificate comes first,
        then the pool's name, and then `url`.
        """
        pool_url = "" if self._certificate else self._hosts.pool.url
        return self._options.public_url or pool_url or self.url

    def use_pool_address(self, address: PoolAddress) -> None:
        self._hosts.pool = address

    def plain_listener(self) -> tuple[str, int] | None:
        return (self._listener.host, self._listener.port) if self._listener.host and not self._certificate else None

    async def start(self) -> None:
        """Load the credentials and start listening. Raises LocalError if the port is taken, and ConfigError if the
        credentials or the certificate cannot be used.
        """
        self._accounts.load()
        await self._adopt_passwords()
        self._ended.clear()
        tls = await _tls(self._certificate)
        self._last_wanted_host = self._wanted_host()
        await self._listener.open(self._last_wanted_host, self._context.settings.page_port, tls)
        await self._site.start()
        self._following = asyncio.create_task(self._follow(), name="the pool's passwords, and the certificate")

    async def wait(self) -> None:
        if self._following is None:
            await self._ended.wait()
            return
        await asyncio.wait([self._following])
        if not self._following.cancelled():
            self._following.result()

    async def stop(self) -> None:
        self._ended.set()
        for task in filter(None, (self._following, self._moving)):
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
        await self._site.stop()
        await self._listener.close()

    async def administer(self, action: str, params: Mapping[str, Any]) -> Mapping[str, Any]:
        """Carry out an action on passwords, tokens or sign-in links, as `ManagedUi` defines. Every answer also lists
        the roles with passwords and the tokens.
        """
        found: dict[str, Any] = {}
        if action == "link":
            found["link"] = f"{self.url}sign-in/link?code={await self._accounts.new_link()}"
            found["link_seconds"] = LINK_SECONDS
        elif action == "password":
            await self._accounts.set_password(str(params["role"]), str(params["password"]))
            self._auth.sessions.end_role(str(params["role"]))
            await self._move()
        elif action == "remove_password":
            await self._accounts.remove_password(str(params["role"]))
            self._auth.sessions.end_role(str(params["role"]))
            await self._move()
        elif action == "add_token":
            scopes, days = tuple(params["scopes"]), int(params.get("days", TOKEN_DAYS))
            found["token"] = await self._accounts.add_token(str(params["name"]), scopes, days)
        elif action == "remove_token":
            await self._accounts.remove_token(str(params["name"]))
        elif action == "show":
            await self._follow_pool()  # a user who was just added changes the page's address
        else:
            raise UsageError(f"the status page has no action {action[:80]!r}")
        shows_files_to_all = self._options.view_without_sign_in == "always"
        return {**found, **self._accounts.describe(), "shows_files_to_all": shows_files_to_all}

    @property
    def _port(self) -> int:
        return self._listener.port or self._context.settings.page_port

    def _wanted_host(self) -> str:
        """Return the address to listen on: the configured one, or else loopback until a password or user exists and the node's
        address after that.
        """
        if self._options.listen_host:
            return self._options.listen_host
        if self._has_users():
            return self._context.host_for_clients()
        # A page without sign-in would be open to the whole network, so only a password set on this machine may expose
        # it.
        is_unguarded = self._options.view_without_sign_in == "always"
        may_leave = self._accounts.has_own_password if is_unguarded else bool(self._accounts.roles)
        return self._context.host_for_clients() if may_leave else _LOOPBACK

    def _has_users(self) -> bool:
        try:
            return bool(self._context.node.access.users())
        except UnavailableError:  # the node is starting or stopping
            return False

    def _shown_host(self) -> str:
        """Return the host for the page's URL. If the page listens on all addresses, choose one that other machines can
        reach.
        """
        host = self._listener.host or self._wanted_host()
        if not (is_ip(host) and ipaddress.ip_address(host).is_unspecified):
            return host
        try:
            status = self._context.node.status()
        except RalnodeError:
            return socket.gethostname()
        address = next((node.address for node in status.nodes if node.is_me), "")
        return address.rpartition(":")[0].strip("[]") or socket.gethostname()

    async def _follow(self) -> None:
        while True:
            await next_tick(_FOLLOW_SECONDS)
            if self._certificate:
                await self._certificate.refresh()
            await self._follow_pool()

    async def _follow_pool(self) -> None:
        """Apply the changes that any machine has made to the passwords and the users."""
        await self._adopt_passwords()
        with suppress(UnavailableError, LocalError):  # the next round tries again, and requests check for themselves
            await self._follow_users()
        with suppress(RalnodeError):  # the next round tries again, and the status reports the disk or the clock
            await self._accounts.end_reset_links(self._context.identity)
        if self._wanted_host() != self._last_wanted_host or self._move_lock.locked():
            await self._move()  # this also waits for a move that another task has begun

    async def _follow_users(self) -> None:
        """End the sessions and tokens that users have lost, so that they stay ended if a right is given back."""
        access = self._context.node.access
        await self._auth.follow_pool()
        await self._accounts.remove_orphaned_tokens(self._auth.admins())
        if self._was_open_to_all and access.requires_sign_in():
            self._was_open_to_all = False
            self._context.node.note("warning", 'view_without_sign_in = "always" has no effect in a pool with users')

    async def _adopt_passwords(self) -> None:
        for role in ROLES:
            try:
                await self._accounts.adopt(role, self._password_adopted)
                self._adoption_errors.pop(role, None)
            except UnavailableError:
                return  # the node is starting or stopping
            except RalnodeError as error:
                if self._adoption_errors.get(role) != str(error):
                    self._context.node.note("error", f"the status page: {error}")
                self._adoption_errors[role] = str(error)

    def _password_adopted(self, role: str) -> None:
        self._auth.sessions.end_role(role)
        what = "set" if role in self._accounts.roles else "removed"
        self._context.node.note("info", f"the {role} password of the status page was {what} for all machines")

    def _password_changed(self) -> None:
        """Move the listener in a separate task, because the caller is still answering a request."""
        self._moving = asyncio.get_running_loop().create_task(self._move(), name="the page moves")

    async def _move(self) -> None:
        try:
            async with self._move_lock:
                self._last_wanted_host = self._wanted_host()
                await self._listener.move(self._last_wanted_host)
        except RalnodeError as error:
            self._context.node.note("error", f"the status page still listens at its old address: {error}")


async def _tls(certificate: Certificate | None) -> ssl.SSLContext | None:
    try:
        return await certificate.open() if certificate else None
    except OSError as error:
        raise ConfigError(f"[ui.web] tls_certificate: {error}. Nothing was started") from error
