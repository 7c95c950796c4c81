"""Reads IP addresses from texts that may also be host names, or anything that a client has sent."""

from ipaddress import IPv4Address, IPv6Address, ip_address


def parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    """Parse an IP address, or return None. An IPv4-mapped address gives its IPv4 address.

    An IPv6 zone is dropped, because it can hold any text.
    """
    try:
        ip = ip_address(text.partition("%")[0])
    except ValueError:
        return None
    return getattr(ip, "ipv4_mapped", None) or ip


def is_loopback(host: str) -> bool:
    """Tell whether `host` is a loopback address or `localhost`."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
