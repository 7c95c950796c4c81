"""The pool's own address, which the address plugin hands to the bundled page and gateways."""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from typing import Protocol, runtime_checkable


@dataclass(frozen=True, slots=True)
class PoolAddress:
    """The name that leads to a live machine of the pool. All fields are empty while the pool has no name."""

    name: str = ""
    """A host name such as `ralnode.local`."""
    port: int = 0
    """The port of the page."""
    root_pem: str = ""
    """The root certificate that devices install. It is empty while HTTPS is off."""
    tls: ssl.SSLContext | None = None
    """This machine's certificate for the name. Only a machine that was given the authority's key has one."""
    ip: str = ""
    """The IP address that moves with the name, or "" if the pool has none."""

    @property
    def url(self) -> str:
        """The address of the page that people should use."""
        return f"{'https' if self.root_pem else 'http'}://{self.name}:{self.port}/" if self.name else ""


@runtime_checkable
class AddressUser(Protocol):
    """A page or gateway that can be reached at the pool's name."""

    def use_pool_address(self, address: PoolAddress) -> None:
        """Accept and show this address from now on. This is called every second."""


@runtime_checkable
class PlainPage(Protocol):
    """A page that can tell whether the pool's name may lead to it."""

    def plain_listener(self) -> tuple[str, int] | None:
        """Return the bound host and port, or None if the page is closed or has its owner's certificate."""
