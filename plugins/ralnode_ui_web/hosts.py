"""Which host names the page accepts, and whether a request comes from one of its own pages. Pure.

The list of names is the defence against DNS rebinding: a hostile site whose name is made to point here is not in it. An
address written as numbers needs no list, since rebinding needs a name; but as an *origin* it must be the very one asked.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable, Sequence
from typing import Final
from urllib.parse import urlsplit

_PORTS: Final = {"http": 80, "https": 443}


class Hosts:
    def __init__(self, configured: Iterable[str], machine: str, certified: Callable[[], Sequence[str]] = tuple) -> None:
        """`configured`: names, with a port where browsers show one. `machine`: this machine's name, with or without its domain.

        `certified` gives the names in the page's certificate. They are accepted too; a wildcard admits nothing.
        """
        self._configured = [split_host(host) for host in configured if host]
        self._certified = certified
        self._short = short = machine.lower().partition(".")[0]
        self._own = (machine.lower(), f"{short}.local", short) if short else ()
        self._names = {"localhost", *self._own, *(name for name, _port in self._configured if name)}

    def is_ours(self, host_header: str) -> bool:
        name, _port = split_host(host_header)
        return name in self._names or is_ip(name) or name in self._exact()

    def for_links(self, address: str, port: int) -> str:
        """Return a name of this machine that the certificate covers; the address if that is covered, or no name is.

        Of several names that nothing ties to this machine none is taken: a link's secret must not go to another.
        """
        certified, exact = self._certified(), self._exact()
        candidates = (
            *(name for name, given in self._configured if given in (0, port) and not (is_ip(name) or "*" in name)),
            *(name for name in exact if name.partition(".")[0] == self._short),
            *self._own,
            *(exact if len(exact) == 1 else ()),
        )
        covered = (name for name in candidates if name in certified or f"*.{name.partition('.')[2]}" in certified)
        return address if address in certified else next((name for name in covered if name != "localhost"), address)

    def _exact(self) -> list[str]:
        return [name for name in self._certified() if not (name == "localhost" or "*" in name or is_ip(name))]

    def is_from_us(self, origin: str, host_header: str, scheme: str) -> bool:
        """`origin` is an Origin header, or a whole Referer."""
        try:
            parts = urlsplit(origin)
            port = parts.port or _PORTS.get(parts.scheme, 0)
        except ValueError:
            return False
        name = (parts.hostname or "").lower().rstrip(".")
        if parts.scheme not in _PORTS or not name:
            return False
        if (name, port) in self._configured:
            return True
        asked, asked_port = split_host(host_header)
        if name == asked and self.is_ours(host_header):
            # A proxy that ends TLS leaves the port of a Host header out as the browser did, whatever its own scheme.
            return port == (asked_port or _PORTS.get(scheme, 0)) or (asked_port == 0 and port == _PORTS[parts.scheme])
        return port == _PORTS[parts.scheme] and (name, 0) in self._configured


def split_host(header: str) -> tuple[str, int]:
    """(name without brackets and final dot, port or 0). The name is empty if the header is invalid."""
    if any(char in header for char in "@/\\?# \t"):
        return "", 0
    try:
        parts = urlsplit(f"//{header}")
        return (parts.hostname or "").lower().rstrip("."), parts.port or 0
    except ValueError:
        return "", 0


def is_ip(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True
