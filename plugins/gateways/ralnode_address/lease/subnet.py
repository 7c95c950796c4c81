"""Checks that an IP address is one which this machine may take, and finds the network device for it."""

from __future__ import annotations

from ipaddress import IPv4Address

from ralnode.api import RefusedError, UsageError
from ralnode.api.lan import has_carrier, own_addresses
from ralnode.util.kernel_routes import gateway_routes
from ralnode_address.networks import lan_interfaces


def parse_ip(text: str) -> IPv4Address:
    """Return the address that the owner typed. Raises UsageError."""
    try:
        return IPv4Address(text)
    except ValueError:
        raise UsageError(
            f"{text[:80]!r} is not a plain IPv4 address, such as 192.168.1.250. Nothing was changed"
        ) from None


def find_device(ip: IPv4Address, *, may_be_here: bool, present_device: str = "") -> str:
    """Return the LAN device whose subnet has the address. Raises RefusedError, whose text names the address.

    `may_be_here` says that this machine may have the address already, because it is leased. `present_device` has
    that lease. It keeps it unless it has no link while another card on the same network has one.
    """
    interfaces = lan_interfaces()
    matching = [(device, own) for device, own in interfaces if ip in own.network]
    if not matching:
        networks = ", ".join(dict.fromkeys(str(own.network) for _, own in interfaces)) or "none"
        raise RefusedError(f"{ip} is in no subnet of this machine's LAN ({networks})")
    device, own = max(matching, key=lambda each: each[0] == present_device and has_carrier(present_device))
    if ip in (own.network.network_address, own.network.broadcast_address):
        raise RefusedError(f"{ip} is the network or broadcast address of {own.network}")
    if any(route.gateway == ip for route in gateway_routes()):
        raise RefusedError(f"{ip} is the address of the router")
    is_fixed = any(each.ip == ip for _, each in interfaces)
    if is_fixed or (not may_be_here and ip in own_addresses()):
        raise RefusedError(f"{ip} is an address of this machine itself")
    if not (has_carrier(device) or device == present_device):
        raise RefusedError(f"{ip} belongs on {device}, which has no link")
    return device


def find_route_to_router(device: str, ip: IPv4Address) -> tuple[IPv4Address, IPv4Address] | None:
    """Return this machine's own address and the router's on the network of `ip`, or None if that has no router."""
    for name, own in lan_interfaces():
        if name == device and ip in own.network:
            for route in gateway_routes():
                if route.is_default and route.gateway in own.network:
                    return IPv4Address(own.ip), IPv4Address(route.gateway)
    return None
