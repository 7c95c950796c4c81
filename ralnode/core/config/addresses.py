"""Which addresses of this machine peers should dial, and what of its gateways they can reach. Opens nothing."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from dataclasses import replace

from ralnode.api import Address, Gateway, GatewayStatus, Listening
from ralnode.api.lan import ANY, own_addresses
from ralnode.core.limits import ADDRESSES_MAX
from ralnode.core.plugins.construction import Named


def addresses_of(listen_host: str, port: int, announced: Sequence[Address] = ()) -> tuple[Address, ...]:
    """The announced ones first (the owner knows better), then where we listen. Never empty: its port tells the
    transport's; on a machine without a network it is loopback."""
    if listen_host not in ANY:
        found = [listen_host]
    else:
        found = _reachable_hosts(with_v6=listen_host == "::") or ["127.0.0.1"]
    listed = [*announced, *(Address(host, port) for host in found)]
    return tuple(dict.fromkeys(Address(*each) for each in listed))[:ADDRESSES_MAX]


def _reachable_hosts(*, with_v6: bool) -> list[str]:
    """IPv4 first, as homes have it; no loopback, and no link-local, which means nothing on another machine."""
    found = own_addresses(with_v6=with_v6, with_inner=False)
    return [str(ip) for ip in found if not (ip.is_loopback or ip.is_link_local or ip.is_unspecified or ip.is_multicast)]


def gateways_of(gateways: Sequence[Named[Gateway]], addresses: Sequence[Address]) -> tuple[GatewayStatus, ...]:
    """Of those that say so. One that listens at all addresses of this machine has the first of these."""
    found = (each.service.listening() for each in gateways if isinstance(each.service, Listening))
    return tuple(replace(each, host=addresses[0].host) if each.host in ANY else each for each in found)


def reachable_port(found: Sequence[GatewayStatus], addresses: Sequence[Address]) -> int:
    """Of the first gateway that listens where peers reach this node; 0 without one."""
    return next((each.port for each in found if each.port and is_reachable(each.host, addresses)), 0)


def is_reachable(host: str, addresses: Sequence[Address]) -> bool:
    """A gateway for this machine alone is told only to a cluster that lives on this machine alone."""
    hosts = {address.host for address in addresses}
    return host in hosts or (_is_loopback(host) and all(map(_is_loopback, hosts)))


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
