"""Probes for an IPv4 address and announces it by ARP, as RFC 5227 describes. This needs CAP_NET_RAW.

The probes are closer together than the RFC asks, so that a takeover stays short. A slow device is found by the probes
that follow during the lease.
"""

from __future__ import annotations

import select
import socket
import struct
import time
from contextlib import suppress
from ipaddress import IPv4Address
from typing import Final

_ETH_P_ARP: Final = 0x0806
_PACKET: Final = struct.Struct("!6sH6s4s6s4s")
"""The kinds and sizes of the addresses, the operation, and the MAC and IP addresses of the sender and of the target."""
_ETHERNET_AND_IPV4: Final = struct.pack("!HHBB", 1, 0x0800, 6, 4)
_REQUEST: Final = 1
_BROADCAST: Final = b"\xff" * 6
_NO_IP: Final = bytes(4)
_PROBE_COUNT: Final = 3
_PROBE_SECONDS: Final = 0.35


class ArpLink:
    """A socket for the ARP packets about one address on one device. All methods raise OSError."""

    def __init__(self, device: str, ip: IPv4Address) -> None:
        self.device = device
        self._ip = ip.packed
        self._socket = _open(device)
        self._mac: bytes = self._socket.getsockname()[4]
        self.route: tuple[IPv4Address, IPv4Address] | None = None
        """This machine's own address and the router's. If they are set, each probe also asks for the router."""
        self.unanswered_count = 0
        """The number of requests to the router since its last packet."""

    @property
    def hardware_address(self) -> str:
        return self._mac.hex(":")

    def close(self) -> None:
        self._socket.close()

    def find_occupant(self, *, counts_probes: bool = True) -> str:
        """Probe for about a second. Return the MAC address of a device that has the address, or "".

        With `counts_probes`, a device that also probes for the address counts too.
        """
        for _ in range(_PROBE_COUNT):
            self.probe()
            if occupant := self.listen(_PROBE_SECONDS, counts_probes=counts_probes):
                return occupant
        return ""

    def probe(self) -> None:
        """Ask who has the address, without changing any device's entry for it."""
        self._send(_NO_IP, self._ip)
        self.unanswered_count = self.unanswered_count + 1 if self.route else 0
        if self.route:
            own, router = self.route
            self._send(own.packed, router.packed)

    def announce(self) -> None:
        """Tell all devices that the address is here now."""
        self._send(self._ip, self._ip)

    def listen(self, seconds: float, *, counts_probes: bool = False) -> str:
        """Wait for another device to use the address. Return its MAC address, or "" when the time has passed."""
        deadline = time.monotonic() + seconds
        while (left_seconds := deadline - time.monotonic()) > 0:
            if not select.select([self._socket], [], [], left_seconds)[0]:
                break
            packet = self._socket.recv(_PACKET.size)
            if len(packet) < _PACKET.size or not packet.startswith(_ETHERNET_AND_IPV4):
                continue
            _, _, sender_mac, sender_ip, _, target_ip = _PACKET.unpack(packet)
            if self.route and sender_ip == self.route[1].packed:
                self.unanswered_count = 0
            is_probe = sender_ip == _NO_IP and target_ip == self._ip
            if (sender_ip == self._ip or (counts_probes and is_probe)) and sender_mac not in _own_macs():
                return str(sender_mac.hex(":"))
        return ""

    def drain(self, seconds: float) -> None:
        """Read packets for the whole time, so that the router's answer does not wait behind another device's."""
        deadline = time.monotonic() + seconds
        while self.listen(deadline - time.monotonic()):
            pass

    def _send(self, sender_ip: bytes, target_ip: bytes) -> None:
        packet = _PACKET.pack(_ETHERNET_AND_IPV4, _REQUEST, self._mac, sender_ip, bytes(6), target_ip)
        self._socket.sendto(packet, (self.device, _ETH_P_ARP, 0, 0, _BROADCAST))


def _open(device: str) -> socket.socket:
    link = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
    try:
        link.bind((device, _ETH_P_ARP))
    except OSError:
        link.close()
        raise
    return link


def _own_macs() -> set[bytes]:
    """Return the MAC addresses of all devices here. A second one on the same LAN also answers for this machine."""
    macs = set()
    for _, device in socket.if_nameindex():
        with suppress(OSError), _open(device) as link:  # a device may just have gone
            macs.add(link.getsockname()[4])
    return macs
