"""Runs on a machine of a `Lan`: writes to which addresses, other than those given, anything was sent. `sniffer.py FILE NETWORK…`"""

from __future__ import annotations

import ipaddress
import socket
import sys
from pathlib import Path

ETH_P_ALL = 3


def main() -> None:
    file, networks = Path(sys.argv[1]), [ipaddress.ip_network(each) for each in sys.argv[2:]]
    file.write_text("listening\n")
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL)) as wire, file.open("a") as out:
        while True:
            frame, (_, _, kind, _, _) = wire.recvfrom(65_535)
            target = target_of(frame) if kind == socket.PACKET_OUTGOING else None
            if target is not None and not any(
                target in network for network in networks if network.version == target.version
            ):
                out.write(f"{target}\n")
                out.flush()


def target_of(frame: bytes) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    kind = frame[12:14]
    if kind == b"\x08\x00":
        return ipaddress.IPv4Address(frame[30:34])
    return ipaddress.IPv6Address(frame[38:54]) if kind == b"\x86\xdd" else None


if __name__ == "__main__":
    main()
