"""Adds and removes a floating IPv4 address through the kernel's rtnetlink(7). This needs CAP_NET_ADMIN.

The address is a /32, so it brings no route, and the machine's own traffic keeps its usual source. It is also deprecated
from the start, so that Avahi does not publish it under the machine's own name.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from ipaddress import IPv4Address
from typing import Final

_HEADER: Final = struct.Struct("=IHHII")
"""`nlmsghdr`: the length, the type, the flags, a sequence number and a port."""
_ADDRESS: Final = struct.Struct("=BBBBI")
"""`ifaddrmsg`: the family, the length of the prefix, the flags, the scope and the device's index."""
_RTM_NEWADDR: Final = 20
_RTM_DELADDR: Final = 21
_REQUEST_AND_ACKNOWLEDGE: Final = 0x1 | 0x4
_CREATE_OR_REPLACE: Final = 0x400 | 0x100
_IFA_ADDRESS: Final = 1
_IFA_LOCAL: Final = 2
_IFA_CACHEINFO: Final = 6
_ANSWER_SECONDS_MAX: Final = 5.0


def add_address(device: str, ip: IPv4Address, lifetime_seconds: int) -> None:
    """Add an address, or renew it. The kernel removes it when the lifetime ends. Raises OSError."""
    lifetimes = _attribute(_IFA_CACHEINFO, struct.pack("=4I", 0, lifetime_seconds, 0, 0))
    _request(_RTM_NEWADDR, _CREATE_OR_REPLACE, _describe(device, ip) + lifetimes)


def remove_address(device: str, ip: IPv4Address) -> None:
    """Remove an address unless it has gone. An address with a shorter prefix is never touched. Raises OSError."""
    try:
        _request(_RTM_DELADDR, 0, _describe(device, ip))
    except OSError as error:
        if error.errno != errno.EADDRNOTAVAIL:
            raise


def _describe(device: str, ip: IPv4Address) -> bytes:
    head = _ADDRESS.pack(socket.AF_INET, 32, 0, 0, socket.if_nametoindex(device))
    return head + _attribute(_IFA_LOCAL, ip.packed) + _attribute(_IFA_ADDRESS, ip.packed)


def _attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(value), kind) + value


def _request(kind: int, flags: int, body: bytes) -> None:
    header = _HEADER.pack(_HEADER.size + len(body), kind, _REQUEST_AND_ACKNOWLEDGE | flags, 1, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.settimeout(_ANSWER_SECONDS_MAX)
        kernel.send(header + body)
        (result,) = struct.unpack_from("=i", kernel.recv(4096), _HEADER.size)
    if result:
        raise OSError(-result, os.strerror(-result))
