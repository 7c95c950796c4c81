"""Fits the addresses of a new link or key, which the node has made, to the way in which the visitor reached the page."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from starlette.requests import Request

from ralnode.api import NodeApi
from ralnode.internal.entrances.reverse_proxy import is_proxied, prefix_of
from ralnode.text.peer_text import is_ip
from ralnode.util.ip_addresses import is_loopback


class LinkAddresses:
    """The choice between the node's own URL of a shared link or reset link, and the origin of the visitor's browser."""

    def __init__(self, node: NodeApi, *, has_public_url: bool) -> None:
        self._node = node
        self._has_public_url = has_public_url

    def as_reached(self, request: Request, link: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the node's answer about a new link, with the URL that the visitor should pass on.

        For a browser on another device, its origin is known to work and may belong to a proxy. The guard has checked it.
        An IP address never replaces the name in the certificate, and one machine's own address never replaces the pool's.
        """
        who, origin, own = request.state.who, request.headers.get("origin", ""), urlsplit(link["url"])
        if self._has_public_url or who.is_local or who.by_token or not origin:
            return link
        pool_url = self._node.status().pool_url
        if pool_url and link["url"].startswith(pool_url) and urlsplit(origin).port == own.port:
            return link
        own_host = own.hostname or ""
        is_certified = own.scheme == "https" and not is_loopback(own_host) and not is_ip(own_host)
        if is_certified and is_ip(urlsplit(origin).hostname or ""):
            return link
        target = own._replace(scheme="", netloc="").geturl()
        return {**link, "url": origin + prefix_of(request.scope) + target, "warning": ""}


def key_as_reached(request: Request, key: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the node's answer about a new key, with `limits`: sentences on where its addresses do not work.

    The page does not know whether a proxy also passes on WebDAV and S3. A visitor over HTTPS gets encrypted addresses first.
    """
    values = [value for gateway in key["sign_in"] for value in gateway["fields"].values()]
    hosts = [urlsplit(value).hostname or "" for value in values if value.startswith("http://")]
    limits = []
    if any(map(is_loopback, hosts)) and not request.state.who.is_local:
        limits.append("These addresses work only on the machine that serves this page.")
    if values and is_proxied(request.scope):
        limits.append("These addresses do not lead through the proxy that you use. Ask its owner for ones that do.")
    gateways = key["sign_in"]
    if request.scope["scheme"] == "https":
        gateways = [{**gateway, "fields": _encrypted_first(gateway["fields"])} for gateway in gateways]
    return {**key, "sign_in": gateways, "limits": limits}


def _encrypted_first(fields: Mapping[str, str]) -> dict[str, str]:
    encrypted = {label: value for label, value in fields.items() if value.startswith("https://")}
    return {**encrypted, **fields}
