"""Lets the bundled HTTP entrances hold a request while their node is behind. It is not a promised interface.

An entrance calls `wait_until_caught_up` before it authenticates a request for files, because the keys and users may be out
of date too. The rules are in `ralnode/catch_up/`.
"""

from __future__ import annotations

from ralnode.api.roles import NodeApi


def is_behind(node: NodeApi) -> bool:
    """Tell whether a request for files would have to wait."""
    catch_up = getattr(node, "catch_up", None)  # only a real node has it
    return catch_up is not None and catch_up.is_behind()


async def wait_until_caught_up(node: NodeApi) -> None:
    """Wait until the node has caught up with its peers. Raise UnavailableError if the client should try again instead."""
    catch_up = getattr(node, "catch_up", None)
    if catch_up is not None:
        await catch_up.wait_or_refuse()
