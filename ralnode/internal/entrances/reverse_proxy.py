"""The ASGI middleware with which the page and WebDAV read the headers of a reverse proxy.

`X-Forwarded-Proto` and `X-Forwarded-Prefix` shape only the answer to the request that carries them, so anybody may send
them. They must never decide about access. `X-Forwarded-For` decides whom a rate limit or a log blames, so it is believed
only from a trusted proxy.

The proxy removes its prefix from the path. The middleware never does, because a folder may have the prefix's name.
"""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Callable, Iterable
from functools import partial
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final
from urllib.parse import urlsplit

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ralnode.serving.http_refusals import log_refusal, note_address
from ralnode.util.ip_addresses import parse_ip
from ralnode.util.sockets import unmapped

PREFIX_RULE: Final = "a path such as /nas, made of at most 200 letters, digits and the characters - . _ ~ /"
_PREFIX: Final = re.compile(r"(/(?!\.\.?(/|$))[A-Za-z0-9._~-]+)*/?")
_PREFIX_CHARS_MAX: Final = 200
_PREFIX_KEY: Final = "ralnode.prefix"
"""The prefix's key in the ASGI scope. It is not `root_path`, which Starlette would remove from the path once more."""
_PROXY_HEADERS: Final = (b"forwarded", b"via", b"x-real-ip")
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_WARNING_SECONDS: Final = 3600
"""The time before a warning is repeated. Any client can cause one, and must not be able to flood the log."""


def is_proxied(scope: Scope) -> bool:
    """Tell whether a request shows any sign of a proxy, trusted or not. An older nginx may show only HTTP/1.0."""
    return scope.get("http_version") == "1.0" or any(
        name in _PROXY_HEADERS or name.startswith(b"x-forwarded-") for name, _value in scope["headers"]
    )


def prefix_of(scope: Scope) -> str:
    """Return the sub-path at which the client sees this server, without a final slash, or "" for the root."""
    return str(scope.get(_PREFIX_KEY, ""))


def is_prefix(path: str) -> bool:
    """Tell whether a path can be a prefix: it stays on this host, and needs no escaping in a URL, HTML or a cookie."""
    return len(path) <= _PREFIX_CHARS_MAX and _PREFIX.fullmatch(path) is not None


def parse_trusted_proxies(entries: Iterable[str]) -> list[IPv4Network | IPv6Network]:
    """Parse the setting `trusted_proxies`. Raises ValueError for a malformed entry, or one that covers everybody."""
    try:
        networks = [ip_network(unmapped(entry)) for entry in entries]
    except ValueError as error:
        raise ValueError(f'trusted_proxies takes IP addresses, or networks such as "172.18.0.0/16": {error}') from None
    if any(network.prefixlen == 0 for network in networks):
        raise ValueError("trusted_proxies must not cover every address, since any client could then forge its own")
    return networks


class ProxyHeaders:
    """The middleware that gives `app` the client's own scheme and address, and adds the prefix to its redirects.

    `table` names the table of the configuration file that holds `trusted_proxies`, for warnings. The path of
    `public_url` is the prefix of a request that was sent to that URL's host and port, and has no `X-Forwarded-Prefix`.
    """

    def __init__(
        self,
        app: ASGIApp,
        trusted_proxies: Iterable[str],
        table: str,
        log: logging.Logger,
        clock: Callable[[], float] = time.monotonic,
        *,
        public_url: str = "",
    ) -> None:
        self._app = app
        self._public_url = urlsplit(public_url)
        self._trusted = parse_trusted_proxies(trusted_proxies)
        self._table = table
        self._log = log
        self._clock = clock
        self._warned_at: dict[str, float] = {}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or not (is_proxied(scope) or self._public_prefix(scope)):
            await self._app(scope, receive, send)
            return
        headers = Headers(scope=scope)
        prefix = ",".join(headers.getlist("x-forwarded-prefix")) or self._public_prefix(scope)
        if not is_prefix(prefix):
            text = f"X-Forwarded-Prefix must be {PREFIX_RULE}\nNothing was changed. Check the proxy's configuration.\n"
            log_refusal(400, "the X-Forwarded-Prefix of the proxy is not valid")
            await PlainTextResponse(text, 400, {"Connection": "close"})(scope, receive, send)
            return
        prefix = prefix.removesuffix("/")
        peer, port = scope.get("client") or ("", 0)
        client = self._client(unmapped(peer), headers)
        note_address(client)
        forwarded = {
            "client": (client, port),
            "scheme": self._scheme(unmapped(peer), headers) or scope["scheme"],
            _PREFIX_KEY: prefix,
        }
        await self._app({**scope, **forwarded}, receive, partial(_send_prefixed, send, prefix) if prefix else send)

    def _public_prefix(self, scope: Scope) -> str:
        """Return the path of `public_url` if the client sent its request to that URL's host and port, or else ""."""
        public = self._public_url
        if not public.path.strip("/"):
            return ""
        headers = Headers(scope=scope)
        host = next(iter(_values(headers, "x-forwarded-host") or _values(headers, "host")), "")
        scheme = next(iter(_values(headers, "x-forwarded-proto")), public.scheme).lower()
        if _endpoint(scheme, host) != _endpoint(public.scheme, public.netloc):
            return ""
        own_port = (scope.get("server") or ("", 0))[1]
        is_direct = not is_proxied(scope) and _endpoint(scope["scheme"], host)[1] == own_port
        return "" if is_direct else public.path

    def _client(self, peer: str, headers: Headers) -> str:
        """Return the nearest untrusted address in the proxy chain. That sender may have forged earlier entries."""
        hops = _values(headers, "x-forwarded-for")
        if not hops:
            if "forwarded" in headers or "x-real-ip" in headers or self.is_trusted_proxy(peer):
                self._warn("the proxy at %s sends no X-Forwarded-For, so all its clients count as one", peer)
            return peer
        if not self.is_trusted_proxy(peer):
            text = "X-Forwarded-For from %s is ignored. If that is your proxy, add it to [%s] trusted_proxies"
            self._warn(text, peer, self._table)
        client = peer
        while hops and self.is_trusted_proxy(client):
            address = parse_ip(hops.pop())
            if address is None:
                self._warn("X-Forwarded-For from %s is ignored, because it is not an IP address", client)
                break
            client = str(address)
        return client

    def _scheme(self, peer: str, headers: Headers) -> str:
        """Return the scheme that the client used towards the first proxy, or "" if that is unknown."""
        scheme = next(iter(_values(headers, "x-forwarded-proto")), "").lower()
        if scheme in ("", "http", "https"):
            return scheme
        self._warn("X-Forwarded-Proto from %s is ignored, because it is neither http nor https", peer)
        return ""

    def is_trusted_proxy(self, text: str) -> bool:
        """Tell whether an address is in `trusted_proxies`. `BoundedProtocol` also asks, for its limit on connections."""
        address = parse_ip(text)
        return address is not None and any(address in network for network in self._trusted)

    def _warn(self, template: str, *values: str) -> None:
        now = self._clock()
        if now - self._warned_at.get(template, float("-inf")) >= _WARNING_SECONDS:
            self._warned_at[template] = now
            self._log.warning(template, *values)


def _values(headers: Headers, name: str) -> list[str]:
    return [value.strip() for line in headers.getlist(name) for value in line.split(",")]


def _endpoint(scheme: str, host: str) -> tuple[str, int]:
    """Return the name and the port that a Host header means under a scheme, or ("", 0) if the header is malformed."""
    try:
        parts = urlsplit(f"//{host}")
        return (parts.hostname or "").rstrip("."), parts.port or _DEFAULT_PORTS.get(scheme, 0)
    except ValueError:
        return "", 0


async def _send_prefixed(send: Send, prefix: str, message: Message) -> None:
    if message["type"] == "http.response.start":
        headers = MutableHeaders(scope=message)
        if headers.get("location", "").startswith("/"):
            headers["location"] = prefix + headers["location"]
    await send(message)
