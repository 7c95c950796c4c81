"""A device on a test LAN, run as `ask NAME OWN_ADDRESS` to look a name up, or as `be NAME OWN_ADDRESS` to have it."""

from __future__ import annotations

import random
import signal
import socket
import sys
from contextlib import suppress
from ipaddress import ip_address

from zeroconf import DNSAddress, DNSIncoming, DNSOutgoing, DNSQuestion, ServiceInfo, Zeroconf


def ask(name: str, address: str) -> None:
    """Send a one-shot query twice a second, and print a line with the answers to each. `%DEVICE` asks over IPv6."""
    while True:
        sys.stdout.write(" ".join(sorted(_ask_once(name, address)) or ["nobody"]) + "\n")
        sys.stdout.flush()


def _ask_once(name: str, address: str) -> set[str]:
    """Each query has a new port, by which Linux chooses among sockets, and a new id, since zeroconf ignores repeats."""
    family = socket.AF_INET6 if address.startswith("%") else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as link:
        if family == socket.AF_INET6:
            kind, group = 28, ("ff02::fb", 5353, 0, socket.if_nametoindex(address[1:]))
        else:
            kind, group = 1, ("224.0.0.251", 5353)
            link.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(address))
        link.settimeout(0.5)
        query, found = DNSOutgoing(0, multicast=False, id_=random.randrange(1, 2**16)), set()
        query.add_question(DNSQuestion(f"{name}.", kind, 1))
        link.sendto(query.packets()[0], group)
        with suppress(TimeoutError):
            while True:
                records = DNSIncoming(link.recv(9000)).answers()
                found |= {str(ip_address(each.address)) for each in records if isinstance(each, DNSAddress)}
        return found


def be(name: str, address: str) -> None:
    printer = ServiceInfo("_ipp._tcp.local.", "p._ipp._tcp.local.", 631, server=f"{name}.", parsed_addresses=[address])
    Zeroconf([address]).register_service(printer)
    signal.pause()


if __name__ == "__main__":
    {"ask": ask, "be": be}[sys.argv[1]](*sys.argv[2:])
