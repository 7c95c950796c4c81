"""A device on a test LAN, run as `ask NAME OWN_ADDRESS` to look a name up, or as `be NAME OWN_ADDRESS` to have it."""

from __future__ import annotations

import signal
import socket
import sys
from contextlib import suppress

from zeroconf import DNSAddress, DNSIncoming, DNSOutgoing, DNSQuestion, ServiceInfo, Zeroconf


def ask(name: str, address: str) -> None:
    """Send a one-shot query twice a second, and print a line with the answers to each."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
        link.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(address))
        link.settimeout(0.5)
        for number in range(1, 2**16):
            query, found = DNSOutgoing(0, multicast=False, id_=number), set()
            query.add_question(DNSQuestion(f"{name}.", 1, 1))
            link.sendto(query.packets()[0], ("224.0.0.251", 5353))
            with suppress(TimeoutError):
                while True:
                    records = DNSIncoming(link.recv(9000)).answers()
                    found |= {socket.inet_ntoa(each.address) for each in records if isinstance(each, DNSAddress)}
            sys.stdout.write(" ".join(sorted(found) or ["nobody"]) + "\n")
            sys.stdout.flush()


def be(name: str, address: str) -> None:
    printer = ServiceInfo("_ipp._tcp.local.", "p._ipp._tcp.local.", 631, server=f"{name}.", parsed_addresses=[address])
    Zeroconf([address]).register_service(printer)
    signal.pause()


if __name__ == "__main__":
    {"ask": ask, "be": be}[sys.argv[1]](*sys.argv[2:])
