"""Finds the machines on which the removal of a user, right, password, key or link is not in force yet.

Being online is no proof: a machine whose clock is behind, or whose disk has failed, takes in no changes.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

import numpy as np

from ralnode.api import NodeId
from ralnode.control.access import ControlAccess

CONFIRM_SECONDS: Final = 3.0
"""The longest wait for the peers. A healthy one needs a fraction of a second."""
_POLL_SECONDS: Final = 0.1


async def describe_unreached(node: ControlAccess) -> tuple[str, ...]:
    """Urge the live peers to merge this node's changes, and return sentences that name all machines which have not."""
    engine = node.engine
    live, version_vector = set(engine.live()), engine.version_vector()
    pending = live - {engine.me.id}

    async def confirm(peer: NodeId) -> None:
        any_key = np.zeros(1, np.uint64)
        while answer := await node.finder.ask_about(engine.peer(peer), any_key, version_vector, is_urgent=True):
            if not answer.is_behind:
                pending.remove(peer)
                return
            await asyncio.sleep(_POLL_SECONDS)

    with suppress(TimeoutError):
        async with asyncio.timeout(CONFIRM_SECONDS):
            await asyncio.gather(*map(confirm, pending))
    notes = []
    if names := ", ".join(sorted(each.name for each in engine.nodes() if each.id in pending)):
        notes.append(
            f"These machines have not confirmed the change, and may still allow the old access: {names}. "
            "See `ralnode status`."
        )
    if names := ", ".join(sorted(each.name for each in engine.nodes() if each.id not in live)):
        notes.append(f"These machines are offline, and follow when they meet the others: {names}.")
    return tuple(notes)
