"""The text and binary forms of multiaddrs, libp2p's network addresses, as the type `Multiaddr`.

Only TCP addresses are supported, with or without a peer id. The binary conversions are cached, because the same few
addresses recur. See https://github.com/multiformats/multiaddr
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from ralnode.util.ip_addresses import parse_ip
from ralnode_gateway_libp2p import peerid
from ralnode_gateway_libp2p.fields import Buffer, WireError, read_number
from ralnode_gateway_libp2p.limits import ADDRESSES_MAX, CACHED_MAX
from ralnode_gateway_libp2p.peerid import PeerId

_IP4, _TCP, _IP6, _P2P = 4, 6, 41, 421
_NAME: Final = re.compile(r"[A-Za-z0-9.-]{0,250}[A-Za-z]")
_BYTES_MAX: Final = 80
"""The longest binary address that is parsed. An IPv6 address with a port and a peer id takes 63 bytes."""
_IP_BYTES: Final = {_IP4: 4, _IP6: 16}


class Multiaddr(NamedTuple):
    """The TCP address of a peer. `str` gives its multiaddr."""

    host: str
    """An IP address, or a DNS name if the address was parsed from text."""
    port: int
    peer: PeerId = b""
    """The peer id that is expected at this address. If it is empty, any peer is accepted."""

    def __str__(self) -> str:
        kind = "ip6" if ":" in self.host else "ip4" if self.host[-1:].isdigit() else "dns"
        return f"/{kind}/{self.host}/tcp/{self.port}" + (f"/p2p/{peerid.to_text(self.peer)}" if self.peer else "")


def parse(text: str) -> Multiaddr:
    """Parse a multiaddr from text. Raises ValueError for anything that cannot be dialled, such as QUIC, WebSockets and
    relays.
    """
    parts = text.rstrip("/").split("/")
    if len(parts) not in (5, 7) or parts[0] or parts[3] != "tcp" or parts[5:6] not in ([], ["p2p"], ["ipfs"]):
        raise ValueError(f"{text[:200]!r} is not like /ip4/192.168.1.10/tcp/4001/p2p/12D3KooW…")
    kind, host, port = parts[1], parts[2], parts[4]
    if kind in ("ip4", "ip6"):
        host = str(ipaddress.IPv4Address(host) if kind == "ip4" else ipaddress.IPv6Address(host))
    elif kind not in ("dns", "dns4", "dns6") or not _NAME.fullmatch(host):
        raise ValueError(f"{text[:200]!r}: only ip4, ip6 and dns can be dialled")
    if not port.isascii() or not port.isdigit() or not 0 < int(port) < 65_536:
        raise ValueError(f"{port[:20]!r} is not a port")
    return Multiaddr(host, int(port), peerid.parse(parts[6]) if len(parts) == 7 else b"")


@lru_cache(CACHED_MAX)
def encode(address: Multiaddr) -> bytes:
    """Return the binary form of an address, without its peer id. The host must be an IP address."""
    ip = ipaddress.ip_address(address.host.partition("%")[0])
    return bytes((_IP4 if ip.version == 4 else _IP6,)) + ip.packed + bytes((_TCP,)) + address.port.to_bytes(2, "big")


def decode(data: bytes) -> Multiaddr | None:
    """Parse a binary multiaddr, or return None if it cannot be dialled. Raises WireError if it is truncated."""
    return _decode(data) if len(data) <= _BYTES_MAX else None


@lru_cache(CACHED_MAX)
def _decode(data: bytes) -> Multiaddr | None:
    if not data or data[0] not in _IP_BYTES:
        return None
    end = 1 + _IP_BYTES[data[0]]
    if len(data) < end + 3:
        return None if len(data) >= end else _cut_off()
    host = str(ipaddress.ip_address(bytes(data[1:end])))
    if data[end] != _TCP:
        return None
    port, at = int.from_bytes(data[end + 1 : end + 3], "big"), end + 3
    if at == len(data):
        return Multiaddr(host, port) if port else None
    code, at = read_number(data, at)
    if code != _P2P:
        return None
    length, at = read_number(data, at)
    if at + length != len(data):  # further components mean a relay address
        return None if at + length < len(data) else _cut_off()
    return Multiaddr(host, port, peerid.check(bytes(data[at:]))) if port else None


def is_public(host: str) -> bool:
    """Tell whether a host is a global IP address. A DNS name counts as public."""
    ip = parse_ip(host)
    return ip is None or ip.is_global


def _cut_off() -> Multiaddr:
    raise WireError("an address is cut off")


def decode_all(parts: Sequence[Buffer]) -> list[Multiaddr]:
    """Decode the first ADDRESSES_MAX of a peer's addresses, omitting those for which `decode` returns None."""
    return [address for part in parts[:ADDRESSES_MAX] if (address := decode(bytes(part)))]
