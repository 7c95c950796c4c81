"""Works out which addresses of this machine peers should dial, and which of its gateways they can reach.

The node puts the results into its node record and its status. Nothing here listens or connects.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from ralnode.api import Address, Gateway, GatewayStatus, Listening
from ralnode.api.lan import ANY, published_hosts
from ralnode.core.limits import ADDRESSES_MAX
from ralnode.core.plugins.construction import Named
from ralnode.util.ip_addresses import is_loopback
from ralnode.util.sockets import socket_for


def addresses_of(
    listen_host: str, port: int, announced: Sequence[Address] = (), *, is_dual_stack: bool = False
) -> tuple[Address, ...]:
    """Return the addresses to publish for the transport: first those of `[node] announce`, then those on which it
    listens.

    The result is never empty, because peers also learn the transport's port from it. A machine without a network gets
    the loopback address.
    """
    if listen_host not in ANY:
        found = [listen_host]
    else:
        found = published_hosts(listen_host, is_dual_stack=is_dual_stack) or ["127.0.0.1"]
    listed = [*announced, *(Address(host, port) for host in found)]
    return tuple(dict.fromkeys(Address(*each) for each in listed))[:ADDRESSES_MAX]


def is_dual_stack(listen_host: str) -> bool:
    """Tell whether `[node] listen_host` leaves the choice to the node, and the kernel lets it listen on both families."""
    if listen_host:
        return False
    try:
        with socket_for("::") as probe:
            probe.bind(("::", 0))
    except OSError:
        return False
    return True


def gateways_of(gateways: Sequence[Named[Gateway]], addresses: Sequence[Address]) -> tuple[GatewayStatus, ...]:
    """Return the status of each gateway that reports where it listens.

    A wildcard host such as 0.0.0.0 is replaced by the host of the first of `addresses`.
    """
    found = (each.service.listening() for each in gateways if isinstance(each.service, Listening))
    return tuple(replace(each, host=addresses[0].host) if each.host in ANY else each for each in found)


def reachable_port(found: Sequence[GatewayStatus], addresses: Sequence[Address]) -> int:
    """Return the port of the first gateway that peers can reach, or 0 if there is none."""
    return next((each.port for each in found if each.port and is_reachable(each.host, addresses)), 0)


def is_reachable(host: str, addresses: Sequence[Address]) -> bool:
    """Tell whether peers that dial `addresses` can also reach a listener on `host`.

    A loopback listener counts only if all the addresses are loopback, which means that the whole cluster is on this
    machine.
    """
    hosts = {address.host for address in addresses}
    return host in hosts or (is_loopback(host) and all(map(is_loopback, hosts)))
