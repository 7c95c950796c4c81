"""The parser of the `Destination` header of COPY and MOVE (RFC 4918, section 10.3). It also checks that the destination
is on this server, allowing for reverse proxies.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import urlsplit

from starlette.datastructures import Headers

from ralnode_gateway_webdav.call import Call
from ralnode_gateway_webdav.documents import DavError

_FORWARDED_HOST: Final = re.compile(r'(?:^|[;,])\s*host="?([^";,]+)', re.IGNORECASE)


def destination_of(call: Call) -> str:
    """Return the pool path of the destination. Raises DavError if the header is missing, malformed or names another
    server.
    """
    url = call.headers.get("destination")
    if url is None:
        raise DavError(400, "the header Destination is missing")
    path = call.path_in(url)
    if path is None:
        raise DavError(502, f"the destination is outside this drive, which is at {call.prefix}/. Nothing was changed")
    try:
        is_here = url.startswith("/") or "://" not in url or _is_here(url, call)
    except ValueError:
        raise DavError(400, "the address in Destination or Host cannot be read. Nothing was changed") from None
    if not is_here:
        raise DavError(
            502, "the destination is on another server. Nothing was changed. A proxy must pass on the header Host"
        )
    return path


def _is_here(url: str, call: Call) -> bool:
    """Tell whether a URL names this server. Behind a proxy that does not pass on the original host, every URL counts.
    Raises ValueError for a malformed address.
    """
    forwarded = _forwarded_hosts(call.headers)
    if call.is_proxied and not forwarded:
        return True
    wanted = urlsplit(url)
    return any(
        own.hostname == wanted.hostname and (own.port == wanted.port or None in (own.port, wanted.port))
        for own in (urlsplit(f"//{host.strip()}") for host in (call.headers.get("host", ""), *forwarded))
    )


def _forwarded_hosts(headers: Headers) -> list[str]:
    hosts = [host for line in headers.getlist("x-forwarded-host") for host in line.split(",")]
    return hosts + _FORWARDED_HOST.findall(",".join(headers.getlist("forwarded")))
