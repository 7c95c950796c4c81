"""Handles the control command `uploads`, which lists or ends the unfinished uploads of all nodes that are online. The
handlers of `usage` and `rm` in paths.py call it too.
"""

from __future__ import annotations

import asyncio
from dataclasses import asdict, replace
from typing import Final

from ralnode.api import NodeInfo, RalnodeError
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.lookup import ask_peer
from ralnode.protocol.jsonable import from_jsonable
from ralnode.protocol.uploads import UploadsAnswer, UploadsParams

_ANSWER_SECONDS: Final = 10.0
"""The longest that a peer which has just gone offline can delay `du` and `rm`."""


@command("uploads")
async def uploads(node: ControlAccess, params: UploadsParams, *, asks_all: bool = True) -> UploadsAnswer:
    """List or end the uploads here and on the peers.

    Without `asks_all`, only the peers that have announced paused uploads are asked, so a slow peer without any costs no time.
    """
    engine, path = node.engine, await node.tree.resolve(params.path.strip("/"))
    own = await node.writes.end_unfinished(path) if params.end else node.writes.unfinished(path)
    online = [each for each in engine.nodes() if each.id != engine.me.id and each.id in engine.live()]
    peers = [each for each in online if asks_all or each.upload_bytes]
    passed_on = replace(params, path=path, only_here=True)
    answers = [] if params.only_here else await asyncio.gather(*(_query_peer(node, peer, passed_on) for peer in peers))
    return UploadsAnswer(
        (*own, *(upload for answer in answers for upload in answer.uploads)),
        tuple(name for answer in answers for name in answer.unanswered),
    )


async def _query_peer(node: ControlAccess, peer: NodeInfo, params: UploadsParams) -> UploadsAnswer:
    """Send the command to one peer. A peer that fails or is too slow is named in the answer as unanswered."""
    try:
        answer = await ask_peer(node, peer.id, "uploads", asdict(params), seconds_max=_ANSWER_SECONDS)
        return from_jsonable(UploadsAnswer, answer)
    except RalnodeError, TimeoutError:
        return UploadsAnswer(unanswered=(peer.name,))
