"""Finds the node that a user means by a name or peer id, and sends commands to other nodes, for the handlers of control
commands.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, Final

from ralnode.api import Liveness, NodeId, NodeInfo, NotFoundError, RefusedError, UsageError
from ralnode.control.access import ControlAccess
from ralnode.core.config.parsing import suggest
from ralnode.dag import cid
from ralnode.engine.pool_view import PoolView
from ralnode.protocol.wire import decode_answer, encode

_QUOTED_CHARS_MAX: Final = 200


def find_node(nodes: Sequence[NodeInfo], name_or_id: str) -> NodeInfo:
    """Find a node by name, or else by peer id. Raise NotFoundError if none matches, and UsageError if several have the
    name.
    """
    named = [node for node in nodes if node.name == name_or_id]
    if len(named) > 1:
        listed = ", ".join(cid.peer_id(node.id) for node in named[:5])
        raise UsageError(f"{len(named)} machines are called {_quoted(name_or_id)}; use the id instead: {listed}")
    for node in named or nodes:
        if named or cid.peer_id(node.id) == name_or_id:
            return node
    raise NotFoundError(
        f"no machine is called {_quoted(name_or_id)}{suggest(name_or_id, [n.name for n in nodes[:1000]])}"
    )


def find_dead_node(engine: PoolView, name_or_id: str) -> NodeInfo:
    """Find a node that is dead or has left, preferring it to a live successor of the same name. Raise RefusedError if
    the match does not count as offline.
    """
    nodes = engine.nodes()
    matches = [node for node in nodes if name_or_id in (node.name, cid.peer_id(node.id))]
    dead = [node for node in matches if engine.liveness(node.id) in (Liveness.DEAD, Liveness.LEFT)]
    silent = [node for node in matches if engine.liveness(node.id) is Liveness.SUSPECT]
    found = find_node(dead or silent or nodes, name_or_id)
    if found in silent:
        raise RefusedError(
            f"{found.name} has only just stopped answering: try again in half a minute. Nothing was changed"
        )
    if found not in dead:
        raise RefusedError(f"{found.name} is online: drain and stop it first. Nothing was changed")
    return found


def find_replaced_node(engine: PoolView, name_or_id: str) -> NodeInfo:
    """Find the node that this one should replace. Of several with one name, a dead one comes first, and this one last."""
    nodes = engine.nodes()
    others = [node for node in nodes if node.id != engine.me.id and node.name == name_or_id]
    dead = [node for node in others if engine.liveness(node.id) in (Liveness.DEAD, Liveness.LEFT)]
    return find_node(dead or others or nodes, name_or_id)


async def ask_peer(
    node: ControlAccess, peer: NodeId, name: str, params: Mapping[str, Any], *, seconds_max: float | None = None
) -> Mapping[str, Any]:
    """Run a command on a peer and return its answer. Raise the peer's RalnodeError, or TimeoutError after `seconds_max`."""
    async with asyncio.timeout(seconds_max):
        body = await node.transport.command(node.engine.peer(peer), encode(name, params))
    return decode_answer(body)


def _quoted(name_or_id: str) -> str:
    return repr(name_or_id if len(name_or_id) <= _QUOTED_CHARS_MAX else name_or_id[:_QUOTED_CHARS_MAX] + "…")
