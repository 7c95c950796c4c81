"""Finds this machine's LANs, and among them the *family's network*, on which the election is held.

That is the network of the pool's IP address, or else the one with the default route.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Interface, IPv4Network, IPv6Interface, IPv6Network, ip_address, ip_interface
from typing import Final

import ifaddr

from ralnode.api.lan import ANY, has_carrier, lan_networks, published_hosts
from ralnode.text.peer_text import is_ip

_ADDRESSES_MAX: Final = 4
"""The most addresses that are published. They must fit one value of a TXT record."""


@dataclass(frozen=True, slots=True)
class Networks:
    """The addresses at which LANs reach a listener. Both fields are empty while the family's network has no link."""

    family: IPv4Network | IPv6Network | None = None
    addresses: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The addresses of each network device, beginning with the family's."""

    def is_family(self, host: str) -> bool:
        return self.family is not None and ip_address(host) in self.family

    def is_neighbour(self, host: str) -> bool:
        """Tell whether a text is the IP address of another device on the family's network."""
        return is_ip(host) and self.is_family(host) and not any(host in hosts for hosts in self.addresses.values())

    @property
    def family_host(self) -> str:
        return next((hosts[0] for hosts in self.addresses.values()), "")


def lan_interfaces(bound_host: str = "") -> list[tuple[str, IPv4Interface | IPv6Interface]]:
    """Return each fixed LAN address of a listener after the name of its device, the best connection first.

    VPNs and the bridges of containers are no LANs.
    """
    networks = lan_networks()
    hosts = published_hosts("", is_dual_stack=bound_host == "::") if bound_host in ANY else [bound_host]
    found = {}
    for adapter in ifaddr.get_adapters():
        for own in adapter.ips:
            interface = ip_interface((own.ip if isinstance(own.ip, str) else own.ip[0], own.network_prefix))
            if str(interface.network) in networks:
                found[str(interface.ip)] = (adapter.name.partition(":")[0], interface)  # `eth0:1` is an alias of `eth0`
    return [found[host] for host in hosts if host in found]


def _is_source(own: IPv4Interface | IPv6Interface) -> bool:
    """Tell whether the kernel sends to an address's network from that address. No packet is sent."""
    other = next((host for host in own.network.hosts() if host != own.ip), own.ip)
    with socket.socket(socket.AF_INET if own.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        return not probe.connect_ex((str(other), 9)) and probe.getsockname()[0] == str(own.ip)


def find_networks(bound_host: str, pool_ip: str) -> Networks:
    """Look up the networks of a listener. A device's IPv6 addresses count only if it has no IPv4. Raises OSError."""
    interfaces = lan_interfaces(bound_host)
    with_ipv4 = {device for device, own in interfaces if own.version == 4}
    interfaces = [(device, own) for device, own in interfaces if own.version == 4 or device not in with_ipv4]
    subnets = [own.network for _, own in interfaces]
    if pool_ip:
        subnets.sort(key=lambda subnet: ip_address(pool_ip) not in subnet)
    linked = [(device, own) for device, own in interfaces if has_carrier(device)]
    if not any(own.network == subnets[0] for _, own in linked):
        return Networks()
    unplugged = [own for device, own in interfaces if (device, own) not in linked and own.network == subnets[0]]
    if any(map(_is_source, unplugged)):  # a second card receives, but the kernel still answers through the first
        return Networks()
    linked.sort(key=lambda each: each[1].network != subnets[0])
    addresses: dict[str, tuple[str, ...]] = {}
    for device, own in linked[:_ADDRESSES_MAX]:
        addresses[device] = (*addresses.get(device, ()), str(own.ip))
    return Networks(subnets[0], addresses)
