"""Keeps a copy of the node's standing and of its secret's fingerprint in the block store's index.

Without the copy, a node that has lost node.json could not tell that its secret was replaced, or that it has not joined.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from ralnode.engine.events import SaveState
from ralnode.identity.data_dir import Standing

if TYPE_CHECKING:
    from ralnode.node.node import Node

_DOCUMENT: Final = b"node/standing"


def save_copy(node: Node, standing: Standing) -> None:
    """Queue the copy for the disk."""
    document = f"{standing.value} {node.identity.pool_fingerprint}".encode()
    node.effects.carry_out([SaveState({_DOCUMENT: document})])


async def recover_from_copy(node: Node) -> None:
    """Put the copy into node.json if that file names no secret. Raise LocalError if the file cannot be written."""
    data = node.data
    if data.pool_fingerprints():
        return
    documents = await node.storage.load_state(_DOCUMENT)
    text = documents.get(_DOCUMENT, b"").decode(errors="replace")
    standing, _, fingerprint = text.partition(" ")
    if standing not in list(Standing):
        return
    if data.standing() is None:
        await node.admin.write_data_folder(partial(data.declare_standing, Standing(standing)))
    await node.admin.write_data_folder(partial(data.declare_pool, [fingerprint]))
