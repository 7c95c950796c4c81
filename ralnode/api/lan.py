"""This machine on its network: where to speak and what to announce by multicast DNS, and who else counts as being on the LAN.

Not imported by `ralnode.api` itself: only who needs the network pays for zeroconf.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface, ip_address, ip_interface, ip_network
from typing import Final, NamedTuple, TypeAlias

import ifaddr
from zeroconf import InterfaceChoice, IPVersion

Ip: TypeAlias = IPv4Address | IPv6Address

ANY: Final = ("", "0.0.0.0", "::")
_INNER: Final = ("docker", "br-", "veth", "virbr", "cni", "flannel", "podman", "lxc", "lxd")
"""Bridges to containers have the same address on every machine: a node that dials it meets itself."""
_MDNS_GROUP: Final = "224.0.0.251"
_AT_HOME: Final = tuple(
    map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "169.254.0.0/16", "fc00::/7", "fe80::/10"))
)
"""Not routed on the internet: private, unique-local and link-local."""


def is_lan(host: str) -> bool:
    """Whether this address is this machine's own, one that only home networks have, or in a subnet of one of our interfaces. False for
    names. Reads the interfaces only for public addresses."""
    try:
        ip = ip_address(host.partition("%")[0])
    except ValueError:
        return False
    ip = getattr(ip, "ipv4_mapped", None) or ip
    return (
        ip.is_loopback
        or any(ip in network for network in _AT_HOME)
        or any(ip in own.network for own in _interfaces(with_inner=True))
    )


def is_neighbour(host: str) -> bool:
    """Whether this address is in a subnet of one of our interfaces; not this machine's own, which everybody can name. Reads the
    interfaces."""
    try:
        ip = ip_address(host.partition("%")[0])
    except ValueError:
        return False
    return not ip.is_loopback and any(ip in own.network for own in _interfaces(with_inner=True))


def own_addresses(*, with_v6: bool = True, with_inner: bool = True) -> list[Ip]:
    """Of all interfaces at this moment, loopback too, IPv4 first. `with_inner`: also of bridges to containers."""
    found = {own.ip for own in _interfaces(with_inner=with_inner) if with_v6 or own.version == 4}
    return sorted(found, key=lambda ip: (ip.version, int(ip)))


def _interfaces(*, with_inner: bool) -> list[IPv4Interface | IPv6Interface]:
    return [
        ip_interface((ip.ip if isinstance(ip.ip, str) else ip.ip[0], ip.network_prefix))
        for adapter in ifaddr.get_adapters()
        if with_inner or not adapter.nice_name.startswith(_INNER)
        for ip in adapter.ips
    ]


# --- multicast DNS --------------------------------------------------------------------------------------------------


class Interfaces(NamedTuple):
    """What python-zeroconf wants to know, and what to announce."""

    spoken_on: list[str] | InterfaceChoice
    ip_version: IPVersion
    announced: list[str]
    """At least one. Loopback only when there is nothing else: then all peers are on this machine."""


def usable(listen_host: str) -> Interfaces:
    """Every interface, or the one of the address that the node is bound to. Raises OSError when none carries multicast.

    Not InterfaceChoice.Default, which fails without a default route; and zeroconf itself leaves a socket open when it fails.
    """
    if listen_host == "::1":
        raise OSError("multicast does not work on ::1; bind 127.0.0.1 for nodes on one machine")
    if ":" in listen_host and listen_host not in ANY:
        return Interfaces([listen_host], IPVersion.V6Only, [listen_host.partition("%")[0]])
    if listen_host not in ANY:
        return Interfaces(_joinable([listen_host]), IPVersion.V4Only, [listen_host])
    announced = _useful(own_addresses(with_v6=listen_host == "::", with_inner=False)) or ["127.0.0.1"]
    if listen_host == "::":
        return Interfaces(InterfaceChoice.All, IPVersion.All, announced)
    return Interfaces(_joinable([str(ip) for ip in own_addresses(with_v6=False)]), IPVersion.V4Only, announced)


def _useful(ips: Iterable[Ip]) -> list[str]:
    return [str(ip) for ip in ips if not (ip.is_loopback or ip.is_unspecified or ip.is_multicast)]


def _joinable(hosts: Sequence[str]) -> list[str]:
    """The IPv4 addresses whose interface can join the mDNS group. Raises OSError when there is none."""
    joined, reasons = [], []
    for host in hosts:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trial:
            try:
                membership = socket.inet_aton(_MDNS_GROUP) + socket.inet_aton(host)
                trial.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
                joined.append(host)
            except OSError as error:
                reasons.append(f"{host} refuses to join {_MDNS_GROUP} ({error.strerror or error})")
    if not joined:
        raise OSError("; ".join(reasons) or "no interface has an IPv4 address")
    return joined
