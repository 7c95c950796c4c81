"""The page as the node knows it: where it listens and when that changes, and what its owner may say of who signs in."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
import ssl
from collections.abc import Mapping
from typing import Any

from ralnode.api import ConfigError, Context, LocalError, RalnodeError, UnavailableError, UsageError
from ralnode.api.certificate import Certificate
from ralnode.api.serve import AsgiServer, BoundedBodyProtocol, Limits, bind_port
from ralnode_ui_web.accounts import ROLES, Accounts
from ralnode_ui_web.app import Site
from ralnode_ui_web.bounds import CLOSE_SECONDS, CONNECTIONS_MAX, LINK_SECONDS, TOKEN_DAYS
from ralnode_ui_web.hosts import Hosts, is_ip
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.visitors import Authenticator

_LOOPBACK = "127.0.0.1"
_FOLLOW_SECONDS = 1.0
"""How often the page looks for a password that was changed on another machine, and for a renewed certificate."""


class Listener:
    """`open`, `move` any number of times, `close`."""

    def __init__(self, app: Any) -> None:
        self.host = ""
        self.port = 0
        self._tls: ssl.SSLContext | None = None
        self._server = AsgiServer(app, Limits(CONNECTIONS_MAX, CLOSE_SECONDS), BoundedBodyProtocol)

    async def open(self, host: str, port: int, tls: ssl.SSLContext | None = None) -> None:
        """Raises LocalError when the port cannot be used."""
        listener = bind_port(
            host, port, "the status page",
            "Nothing was changed. Stop what uses that port, or set [node] page_port (0 picks a free one) or [ui.web] listen_host.",
        )  # fmt: skip
        self._tls = tls
        await self._server.listen(listener, tls)
        self.host, self.port = host, listener.getsockname()[1]

    async def move(self, host: str) -> None:
        """Listens there instead, on the same port; connections that are open stay. Raises LocalError: then it listens where
        it did before."""
        if host == self.host or not self.host:
            return
        before = self.host
        self._server.leave()  # a port cannot be bound to one address and to all of them at once
        try:
            await self.open(host, self.port, self._tls)
        except LocalError:
            await self.open(before, self.port, self._tls)
            raise

    async def close(self) -> None:
        """May be called twice."""
        self.host = ""
        await self._server.close()


class WebUi:
    """`Ui` and `ManagedUi` of ralnode.api."""

    def __init__(self, context: Context, options: WebOptions) -> None:
        self._context = context
        self._options = options
        self._accounts = Accounts(context.settings.data_dir, pool=context.node)
        self._auth = Authenticator(self._accounts, options, lambda: self._listener.port)
        self._hosts = Hosts(
            options.hosts, socket.gethostname(), lambda: self._certificate.names if self._certificate else ()
        )
        self._site = Site(context.node, options, self._auth, self._hosts, self._password_changed)
        self._listener = Listener(self._site.app)
        self._certificate: Certificate | None = (
            Certificate(options.tls_certificate, options.tls_key, "the status page", context.log)
            if options.tls_certificate
            else None
        )
        self._ended = asyncio.Event()
        self._moving: asyncio.Task[None] | None = None
        self._following: asyncio.Task[None] | None = None
        self._move_lock = asyncio.Lock()
        self._complaints: dict[str, str] = {}
        """By role: why the pool's password was not taken over, so that the event log says it once."""

    @property
    def url(self) -> str:
        scheme = "https" if self._options.tls_certificate else "http"
        host = self._shown_host()
        if not _is_loopback(self._listener.host or self._wanted_host()):  # no name of this machine need lead there
            host = self._hosts.for_links(host, self._port)
        return f"{scheme}://{f'[{host}]' if ':' in host else host}:{self._port}/"

    async def start(self) -> None:
        """Raises LocalError when the port is taken, ConfigError when the accounts cannot be read."""
        self._accounts.load()
        await self._adopt_passwords()
        self._ended.clear()
        tls = await _tls(self._certificate)
        await self._listener.open(self._wanted_host(), self._context.settings.page_port, tls)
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
        """See `ManagedUi`."""
        found: dict[str, Any] = {}
        if action == "link":
            base = self.url.removesuffix("/")
            found |= {
                "link": f"{base}/sign-in/link?code={await self._accounts.new_link()}",
                "link_seconds": LINK_SECONDS,
            }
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
        elif action != "show":
            raise UsageError(f"the status page has no action {action[:80]!r}")
        tokens = [
            {"id": t.id, "name": t.name, "scopes": t.scopes, "expires_unix_ms": t.expires_unix_ms}
            for t in self._accounts.tokens
        ]
        return {**found, "accounts": self._accounts.roles, "tokens": tokens}

    @property
    def _port(self) -> int:
        return self._listener.port or self._context.settings.page_port

    def _wanted_host(self) -> str:
        """This machine alone until there is a password, unless the configuration says where."""
        if self._options.listen_host:
            return self._options.listen_host
        # A page that asks nobody to sign in would be open to the whole network: only this machine may decide that.
        is_unguarded = self._options.view_without_sign_in == "always"
        may_leave = self._accounts.has_own_password if is_unguarded else bool(self._accounts.roles)
        return self._context.settings.listen_host if may_leave else _LOOPBACK

    def _shown_host(self) -> str:
        """An address that others can use, when it listens on all of them."""
        host = self._listener.host or self._wanted_host()
        if not _is_any(host):
            return host
        try:
            status = self._context.node.status()
        except RalnodeError:
            return socket.gethostname()
        address = next((node.address for node in status.nodes if node.is_me), "")
        return address.rpartition(":")[0].strip("[]") or socket.gethostname()

    async def _follow(self) -> None:
        while True:
            await asyncio.sleep(_FOLLOW_SECONDS)
            if self._certificate:
                await self._certificate.refresh()
            before = self._wanted_host()
            await self._adopt_passwords()
            if self._wanted_host() != before:
                await self._move()

    async def _adopt_passwords(self) -> None:
        for role in ROLES:
            try:
                await self._accounts.adopt(role, self._password_adopted)
                self._complaints.pop(role, None)
            except UnavailableError:
                return  # the node is starting or stopping
            except RalnodeError as error:
                if self._complaints.get(role) != str(error):
                    self._context.node.note("error", f"the status page: {error}")
                self._complaints[role] = str(error)

    def _password_adopted(self, role: str) -> None:
        self._auth.sessions.end_role(role)
        what = "set" if role in self._accounts.roles else "removed"
        self._context.node.note("info", f"the {role} password of the status page was {what} for all machines")

    def _password_changed(self) -> None:
        """Called from a page that is being answered: the page moves after that."""
        self._moving = asyncio.get_running_loop().create_task(self._move(), name="the page moves")

    async def _move(self) -> None:
        try:
            async with self._move_lock:
                await self._listener.move(self._wanted_host())
        except RalnodeError as error:
            self._context.node.note("error", f"the status page still listens at its old address: {error}")


def _is_loopback(host: str) -> bool:
    return ipaddress.ip_address(host).is_loopback if is_ip(host) else host == "localhost"


def _is_any(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False


async def _tls(certificate: Certificate | None) -> ssl.SSLContext | None:
    try:
        return await certificate.open() if certificate else None
    except OSError as error:
        raise ConfigError(f"[ui.web] tls_certificate: {error}. Nothing was started") from error
