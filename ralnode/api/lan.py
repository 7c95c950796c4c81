"""Inspects this machine's network interfaces.

Listeners use it to decide whether a client is on the LAN, and users of multicast DNS to choose the interfaces and the
addresses to announce. `ralnode.api` does not import this module, because zeroconf is slow to load.
"""

from __future__ import annotations

import fcntl
import socket
import struct
from collections.abc import Iterable, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface, ip_interface, ip_network
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

import ifaddr
from zeroconf import InterfaceChoice, IPVersion

from ralnode.util import kernel_routes
from ralnode.util.ip_addresses import parse_ip

Ip: TypeAlias = IPv4Address | IPv6Address

ANY: Final = ("", "0.0.0.0", "::")
"""The listen hosts that mean "all interfaces"."""
_INNER: Final = ("docker", "br-", "veth", "virbr", "cni", "flannel", "podman", "lxc", "lxd")
"""Name prefixes of container bridges. These have the same address on every machine, so dialling it reaches oneself.
An interface with a default route is no such bridge, whatever its name.
"""
_HOST_ONLY: Final = ("incusbr", "vboxnet", "vmnet", "mpqemubr")
"""Name prefixes of the networks of virtual machines. A peer may run there, so their addresses are published, but last."""
_TUNNELS: Final = ("zt", "tap", "ham")
"""Name prefixes of VPN interfaces that have the flags of an Ethernet card: ZeroTier, OpenVPN and Hamachi."""
_VPN_RANGE: Final = ip_network("100.64.0.0/10")
_SIOCGIFFLAGS: Final = 0x8913
_LAN_FLAGS: Final = 0x2 | 0x1000
"""IFF_BROADCAST and IFF_MULTICAST. WireGuard and TUN interfaces lack at least one of them."""
_IFF_RUNNING: Final = 0x40
_TEMPORARY_FLAGS: Final = 0x01 | 0x20
"""IFA_F_TEMPORARY and IFA_F_DEPRECATED, which mark IPv6 addresses that will soon be gone."""
_MDNS_GROUP: Final = "224.0.0.251"
_AT_HOME: Final = tuple(
    map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "169.254.0.0/16", "fc00::/7", "fe80::/10"))
)
"""The networks that are not routed on the internet: private, unique-local and link-local."""


def is_lan(host: str) -> bool:
    """Tell whether an IP address is loopback, private, or in the subnet of a local interface. A host name gives False.

    The interfaces are read only for a public address.
    """
    ip = parse_ip(host)
    if ip is None:
        return False
    return (
        ip.is_loopback
        or any(ip in network for network in _AT_HOME)
        or any(ip in own.network for own in _interfaces(with_inner=True))
    )


def is_neighbour(host: str) -> bool:
    """Tell whether an IP address is in the subnet of a local interface. Loopback is not, as anyone can name it."""
    ip = parse_ip(host)
    if ip is None:
        return False
    return not ip.is_loopback and any(ip in own.network for own in _interfaces(with_inner=True))


def own_addresses(*, with_v6: bool = True, with_inner: bool = True) -> list[Ip]:
    """Return the addresses of all interfaces, loopback included, IPv4 first.

    `with_inner` adds container bridges and floating addresses, by which other machines cannot identify this one.
    """
    found = {own.ip for own in _interfaces(with_inner=with_inner) if with_v6 or own.version == 4}
    return sorted(found, key=lambda ip: (ip.version, int(ip)))


def is_outside_ipv6(host: str) -> bool:
    """Tell whether a client comes over IPv6 from beyond the LAN. Unlike IPv4, IPv6 has no NAT to keep it out."""
    return ":" in host and "." not in host and not is_lan(host)


def lan_networks() -> tuple[str, ...]:
    """Return the subnets of the interfaces that lead to a LAN, without those of VPNs and container bridges."""
    return tuple(sorted({str(own.network) for _, own in _lan_interfaces()}))


def published_hosts(listen_host: str, *, is_dual_stack: bool = False) -> list[str]:
    """Return the addresses at which other machines should dial a listener on a wildcard host, those on a LAN first.

    Links name the first address, so that is the one that the household's devices most likely reach.

    With `is_dual_stack`, IPv6 addresses appear only if that first address's LAN has no IPv4.
    """
    routes, temporary = kernel_routes.gateway_routes(), _temporary_addresses()
    found = own_addresses(with_v6=listen_host == "::" or is_dual_stack, with_inner=False)
    found = [ip for ip in found if _useful([ip]) and not ip.is_link_local and ip not in temporary]
    ranks = {own.ip: _rank(device, own, routes) for device, own in _lan_interfaces() if own.ip in found}
    best = min(ranks, key=ranks.__getitem__, default=None)
    has_ipv4 = best.version == 4 if best else any(ip.version == 4 for ip in found)
    if listen_host != "::" and has_ipv4:
        found = [ip for ip in found if ip.version == 4]
    found.sort(key=lambda ip: (ip != best, ip not in ranks, ip.version, ranks.get(ip, ()), _is_global_ipv6(ip)))
    return [str(ip) for ip in found]


def _rank(device: str, own: IPv4Interface | IPv6Interface, routes: Sequence[kernel_routes.Route]) -> tuple[int, ...]:
    """Return a sort key for an address on a LAN. The lowest belongs to the network of the home's router."""
    own_routes = [route for route in routes if route.device == device]
    defaults = [(route.gateway.version, route.metric) for route in own_routes if route.is_default]
    return (
        not has_carrier(device),
        not defaults,
        *min(defaults, default=(0, 0)),
        device.startswith(_HOST_ONLY),
        not own_routes,  # a VPN that replaces the default route keeps a route to its server through the router
        own.version,
        _is_global_ipv6(own.ip),
        not any(route.gateway in own.network for route in own_routes),
        int(own.ip),
    )


def _is_global_ipv6(ip: Ip) -> bool:
    """Tell whether an address is IPv6 and not unique-local. The provider may change such an address at any time."""
    return ip.version == 6 and not any(ip in network for network in _AT_HOME)


def _lan_interfaces() -> list[tuple[str, IPv4Interface | IPv6Interface]]:
    """Return each address on a LAN, after the name of its device. A VPN is no LAN, even if it has the default route."""
    return [
        (_device_of(adapter), own)
        for adapter in _outer_adapters()
        if not adapter.nice_name.startswith(_TUNNELS) and _is_ethernet(adapter.nice_name)
        for own in _fixed_addresses_on(adapter)
        if not (own.ip in _VPN_RANGE or own.ip.is_link_local)
    ]


def _outer_adapters() -> list[ifaddr.Adapter]:
    """Return all adapters except container bridges."""
    routed = {route.device for route in kernel_routes.gateway_routes() if route.is_default}
    return [
        each for each in ifaddr.get_adapters() if _device_of(each) in routed or not each.nice_name.startswith(_INNER)
    ]


def _device_of(adapter: ifaddr.Adapter) -> str:
    """Return the name of an adapter's device, which is `eth0` for the alias `eth0:1`."""
    return adapter.nice_name.partition(":")[0]


def _is_ethernet(name: str) -> bool:
    return _flags_of(name) & _LAN_FLAGS == _LAN_FLAGS


def has_carrier(name: str) -> bool:
    """Tell whether a network device is up and has a link."""
    return bool(_flags_of(name) & _IFF_RUNNING)


def _flags_of(name: str) -> int:
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            answer = fcntl.ioctl(probe, _SIOCGIFFLAGS, struct.pack("16s24x", name.encode()))
    except OSError:  # the interface has just gone
        return 0
    return int(struct.unpack_from("H", answer, 16)[0])  # in `struct ifreq`, the flags follow the name


def _temporary_addresses() -> set[IPv6Address]:
    try:
        rows = [line.split() for line in Path("/proc/self/net/if_inet6").read_text(errors="replace").splitlines()]
    except OSError:  # the kernel has no IPv6
        return set()
    return {IPv6Address(int(row[0], 16)) for row in rows if int(row[4], 16) & _TEMPORARY_FLAGS}


def _addresses_on(adapter: ifaddr.Adapter) -> list[IPv4Interface | IPv6Interface]:
    return [ip_interface((ip.ip if isinstance(ip.ip, str) else ip.ip[0], ip.network_prefix)) for ip in adapter.ips]


def _fixed_addresses_on(adapter: ifaddr.Adapter) -> list[IPv4Interface | IPv6Interface]:
    """Return an adapter's addresses without the floating ones, which move between machines.

    A floating address, such as that of `ralnode address set --ip`, is a /32 inside another subnet of its adapter.
    """
    addresses = _addresses_on(adapter)
    subnets = [own.network for own in addresses if own.version == 4 and own.network.prefixlen < 32]
    return [own for own in addresses if own.network in subnets or not any(own.ip in subnet for subnet in subnets)]


def _interfaces(*, with_inner: bool) -> list[IPv4Interface | IPv6Interface]:
    if with_inner:
        return [own for adapter in ifaddr.get_adapters() for own in _addresses_on(adapter)]
    return [own for adapter in _outer_adapters() for own in _fixed_addresses_on(adapter)]


def _fixed_ipv4_hosts() -> list[str]:
    """Return the IPv4 addresses of all interfaces, container bridges included, but no floating one."""
    found = {own.ip for adapter in ifaddr.get_adapters() for own in _fixed_addresses_on(adapter) if own.version == 4}
    return [str(ip) for ip in sorted(found, key=int)]


# --- multicast DNS --------------------------------------------------------------------------------------------------


class Interfaces(NamedTuple):
    """The interfaces and IP version for python-zeroconf to use, and the addresses to announce."""

    spoken_on: list[str] | InterfaceChoice
    ip_version: IPVersion
    announced: list[str]
    """The addresses to announce, at least one. Loopback appears only if there is no other, when all peers are on this
    machine.
    """


def usable(listen_host: str, *, is_dual_stack: bool = False) -> Interfaces:
    """Choose the interfaces for multicast DNS: all of them, or the one that has `listen_host`. `is_dual_stack` comes
    from `Settings`.

    Raises OSError if none carries multicast. That is tested here because zeroconf leaves a socket open when it fails.
    `InterfaceChoice.Default` is avoided because it fails without a default route.
    """
    if listen_host == "::1":
        raise OSError("multicast does not work on ::1; bind 127.0.0.1 for nodes on one machine")
    if ":" in listen_host and listen_host not in ANY:
        return Interfaces([listen_host], IPVersion.V6Only, [listen_host.partition("%")[0]])
    if listen_host not in ANY:
        return Interfaces(_joinable([listen_host]), IPVersion.V4Only, [listen_host])
    if is_dual_stack and (spoken_on := [host for host in published_hosts("::") if ":" in host]):
        with suppress(OSError):  # IPv6 alone will do
            spoken_on += _joinable(_fixed_ipv4_hosts())
        return Interfaces(spoken_on, IPVersion.All, published_hosts(listen_host, is_dual_stack=True))
    announced = _useful(own_addresses(with_v6=listen_host == "::", with_inner=False)) or ["127.0.0.1"]
    if listen_host == "::":
        return Interfaces(InterfaceChoice.All, IPVersion.All, announced)
    return Interfaces(_joinable(_fixed_ipv4_hosts()), IPVersion.V4Only, announced)


def _useful(ips: Iterable[Ip]) -> list[str]:
    return [str(ip) for ip in ips if not (ip.is_loopback or ip.is_unspecified or ip.is_multicast)]


def _joinable(hosts: Sequence[str]) -> list[str]:
    """Return the IPv4 addresses whose interface can join the mDNS group. Raises OSError if there is none."""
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
