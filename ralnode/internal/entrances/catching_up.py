"""Lets the bundled HTTP entrances hold a request while their node is behind.

An entrance calls `wait_until_caught_up` before it authenticates a request for files, because the keys and users may be out
of date too. The rules are in `ralnode/catch_up/`.
"""

from __future__ import annotations

from typing import Protocol

from ralnode.api.roles import NodeApi
from ralnode.util.optional import offers


class CatchUpGate(Protocol):
    """The part of `ralnode.catch_up.gate.CatchUp` that entrances use."""

    def is_behind(self) -> bool: ...

    async def wait_or_refuse(self) -> None: ...


class CatchesUp(Protocol):
    """An optional extension of `NodeApi` that only a real node has."""

    @property
    def catch_up(self) -> CatchUpGate: ...


def is_behind(node: NodeApi) -> bool:
    """Tell whether a request for files would have to wait."""
    return offers(node, CatchesUp) and node.catch_up.is_behind()


async def wait_until_caught_up(node: NodeApi) -> None:
    """Wait until the node has caught up with its peers. Raise UnavailableError if the client should try again instead."""
    if offers(node, CatchesUp):
        await node.catch_up.wait_or_refuse()
