"""Decides which addresses count as one client, and how many connections a client may have."""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Sequence
from typing import Final

from ralnode.util.ip_addresses import parse_ip
from ralnode.util.sockets import unmapped

CONNECTIONS_PER_CLIENT_MAX: Final = 40
"""The most connections from one client. A browser opens 6."""
CLIENTS_PER_GROUP: Final = 5
"""A group of addresses gets this many times the limit of one client; see `group_of`."""
BACKLOG: Final = 2048
"""The most clients that wait to be accepted while the node is busy. They take only kernel memory."""


def peer_of(transport: asyncio.Transport) -> str:
    """Return `client_of` for the remote address of a connection."""
    name = transport.get_extra_info("peername")
    return client_of(str(name[0]) if name else "")


def may_connect(client: str, connected: Sequence[str]) -> bool:
    """Tell whether a client may open another connection. `connected` has the client of each open one; see `client_of`."""
    if not client:
        return True
    if connected.count(client) >= CONNECTIONS_PER_CLIENT_MAX:
        return False
    group_max = CLIENTS_PER_GROUP * CONNECTIONS_PER_CLIENT_MAX
    return len(connected) < group_max or list(map(group_of, connected)).count(group_of(client)) < group_max


def client_of(address: str) -> str:
    """Return the key under which an address counts for per-client limits, which is the address in its usual spelling.

    127.0.0.1, ::1 and Unix sockets give an empty key and so have no limit, because many users or a proxy may be behind
    them.
    """
    return "" if unmapped(address) in ("", "127.0.0.1", "::1") else str(parse_ip(address) or address)


def group_of(address: str) -> str:
    """Return an IPv4 address as it is, and the /64 network of an IPv6 address. An IPv4-mapped address gives its IPv4
    address.

    A /64 holds all devices of a household, but one device may also use any number of its addresses. So each address
    counts as a client, and its whole group gets `CLIENTS_PER_GROUP` times the limit of a client.
    """
    ip = parse_ip(address)
    if isinstance(ip, ipaddress.IPv6Address):
        return str(ipaddress.ip_network((ip, 64), strict=False))
    return str(ip or address)
