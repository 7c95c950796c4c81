"""Lets the bundled HTTP entrances hold a request while their node is behind.

An entrance calls `wait_until_caught_up` before it authenticates a request for files, because the keys and users may be out
of date too. The rules are in `ralnode/catch_up/`.
"""

from __future__ import annotations

from typing import Final, Protocol

from ralnode.api.past import PastState
from ralnode.api.roles import NodeApi
from ralnode.util.optional import offers

_WITHHELD: Final = (
    "This machine was off and may lack newer files, which a sync program would take for deleted. So it lists no folders. "
    "Switch on the pool's other machines, or have the owner accept the list on the status page or with "
    "`ralnode verify --accept-list`"
)
"""It names no machine, since every user and key may read it."""


class CatchUpGate(Protocol):
    """The part of `ralnode.catch_up.gate.CatchUp` that entrances use."""

    def is_behind(self) -> bool: ...

    async def wait_or_refuse(self) -> None: ...

    def withholds_list(self) -> bool: ...

    def mark_unheard(self, past: PastState) -> PastState: ...


class CatchesUp(Protocol):
    """An optional extension of `NodeApi` that only a real node has."""

    @property
    def catch_up(self) -> CatchUpGate: ...


def is_behind(node: NodeApi) -> bool:
    """Tell whether a request for files would have to wait."""
    return offers(node, CatchesUp) and node.catch_up.is_behind()


def listing_refusal(node: NodeApi) -> str:
    """Return the text with which WebDAV and S3 must answer a listing with 503, or "" if they may list."""
    if offers(node, CatchesUp) and node.catch_up.withholds_list():
        return _WITHHELD
    return ""


def mark_unheard(node: NodeApi, past: PastState) -> PastState:
    """Return the state with `unheard_since`, if its time may lack the changes of other machines."""
    return node.catch_up.mark_unheard(past) if offers(node, CatchesUp) else past


async def wait_until_caught_up(node: NodeApi) -> None:
    """Wait until the node has caught up with its peers. Raise UnavailableError if the client should try again instead."""
    if offers(node, CatchesUp):
        await node.catch_up.wait_or_refuse()
