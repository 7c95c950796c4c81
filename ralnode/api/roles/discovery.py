"""The discovery role: a plugin that finds addresses at which peers may listen, for example by multicast DNS.

The node dials the addresses that it reports. They are only hints, since the TLS handshake decides who is a member.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, Protocol

from ralnode.api.model import Address


class Hint(NamedTuple):
    """An untrusted address at which a peer may listen."""

    address: Address
    origin: str
    """The name of the plugin that found it, for the status."""


class Discovery(Protocol):
    """A service that finds peers. The node calls `start`, awaits `wait` to learn of a failure, and calls `stop`."""

    async def start(self, report: Callable[[Hint], None], transport_port: int) -> None:
        """Start searching for peers and announcing this node. Call `report` on the event loop; repeats are fine."""
        ...

    async def wait(self) -> None: ...

    async def stop(self) -> None: ...
