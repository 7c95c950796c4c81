"""Lets a draft take over leaves of a stored file without reading them, for `copy_file_range`.

The pool keeps the source's blocks until the copy is finished, even if the source is erased or the node restarts. For
that, the source gets a hidden name, a *part*, like the data of a large write (files/write/spill.py). The mount treats
a borrowed leaf like one that it has staged.
"""

from __future__ import annotations

import asyncio
from functools import partial
from itertools import compress
from typing import Final

import numpy as np

from ralnode.api import Keys, Root, Source
from ralnode.blocks.block_listing import states_of
from ralnode.blocks.finder import WantedBlocks
from ralnode.dag import cid as cids
from ralnode.dag.build import Leaf
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.files.write.draft_transaction import DraftTransaction
from ralnode.files.write.spill import Spill
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.query import by_content
from ralnode.namespace.write.batch import WriteBatch
from ralnode_command_mount import messages
from ralnode_command_mount.node.leaves import aligned_leaves, leaf_bytes_of

_PAUSES_SECONDS: Final = (0, 0.02, 0.04, 0.08, 0.16, 0.32, 0.64)
"""The pause before each question to peers that have yet to learn of the part. After the last, the bytes are copied."""


class BorrowedLeaves:
    """The leaves that one draft has borrowed on this connection."""

    def __init__(self) -> None:
        self._sources: dict[Root, list[Leaf]] = {}
        """The leaves of each source. The list is empty if the source has been declined."""
        self._on_peers: set[bytes] = set()

    async def borrow(
        self, node: NodeAccess, transaction: DraftTransaction, request: messages.Borrow
    ) -> list[tuple[str, int]]:
        """Return the CID and the size of each requested leaf. An empty list tells the mount to copy the bytes instead."""
        if request.root not in self._sources:
            self._sources[request.root] = await _hold(node, transaction, request.root)
        leaves = self._sources[request.root][request.first_index : request.first_index + request.leaf_count]
        keys = [leaf.cid for leaf in leaves]
        # A linked file does not count as a replica, since its owner may change it.
        lacks_local_replica = await states_of(node.storage, keys) != COPY
        missing = list(compress(keys, lacks_local_replica))
        if missing and not await _do_peers_keep(node, distinct(cids.short_keys(missing))):
            self._sources[request.root] = []
            return []
        self._on_peers.update(missing)
        return [(leaf.cid.hex(), leaf.content_bytes) for leaf in leaves]

    def on_peers(self, node: NodeAccess) -> list[bytes]:
        """Return the leaves that only peers keep. The commit inherits them, so that those peers may be offline by then."""
        keys = list(self._on_peers)
        are_in_pool = node.engine.table.has(cids.short_keys(keys))
        return list(compress(keys, are_in_pool))


async def _hold(node: NodeAccess, transaction: DraftTransaction, root: Root) -> list[Leaf]:
    """Keep a content for as long as a transaction lasts, and return its leaves. Return none if it cannot be borrowed."""
    source, destination = node.engine.content_set.get(root), transaction.destination
    spill = node.writes.spiller.spills[transaction.id]
    are_blocks_known = root in node.engine.table
    draft_outlasts_restart = bool(spill.owner)
    if source is None or not are_blocks_known or not draft_outlasts_restart:
        return []
    # Under `sync`, only the commit would find a damaged source. Further copies need room, which a write reserves.
    if destination.has_sync or destination.policy.copies > source.copies:
        return []
    leaves = await aligned_leaves(root, lambda keys: node.writes.finder.get(WantedBlocks(source=None, keys=keys)))
    if not leaves or leaf_bytes_of(leaves) < messages.LEAF_BYTES:
        return []
    # A power cut ends the draft too, so the part need not wait for the disk.
    is_held = await node.namespace_db.change(partial(_write_part, spill, source), may_defer=True)
    return leaves if is_held else []


def _write_part(spill: Spill, source: Source, batch: WriteBatch) -> bool:
    """Give the source a hidden name that keeps its blocks. Return False if its content has been erased."""
    row = by_content.unhidden_row(batch.table, source.root)
    if row is not None:
        spill.hold(row.content, source, batch)
    return row is not None


async def _do_peers_keep(node: NodeAccess, keys: Keys) -> bool:
    """Tell whether each leaf has a replica on a peer that knows the part, and so will not free it."""
    await node.namespace_db.gate.flush()  # only then does the version vector include the part
    await node.writes.pusher.push_names_to_all()  # this is quicker than waiting for the peers to pull it
    version_vector = node.engine.version_vector()
    are_found = np.zeros(len(keys), bool)
    for pause_seconds in _PAUSES_SECONDS:
        await asyncio.sleep(pause_seconds)
        answers = await node.writes.finder.who_has(keys, version_vector, is_urgent=True, asks_laptops=False)
        for answer in answers.values():
            are_found |= answer.copies
        if are_found.all() or not any(answer.is_behind for answer in answers.values()):
            break
    return bool(are_found.all())
