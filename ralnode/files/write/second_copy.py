"""Decides whether the commit of a transaction is small enough to wait for a second machine, and pushes its blocks.

The limits keep the wait well below a second on a home network. Larger writes are answered from this machine alone.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final

import numpy as np

from ralnode.api import BlockKey, Keys
from ralnode.api.limits import MIB
from ralnode.blocks.block_listing import group_of_dag
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.groups import groups_of_blocks
from ralnode.files.push.pusher import Pusher
from ralnode.files.push.targets import Placement
from ralnode.files.write.commit import Dags

FILE_BYTES_MAX: Final = MIB
"""The most new content of each file. For an edit, only the changed leaves count."""
WRITE_BYTES_MAX: Final = 16 * MIB
WRITE_BLOCKS_MAX: Final = 1000
_EDITED_LEAVES_MAX: Final = 100_000
"""The most leaves of an edited file. Finding the new ones among more would hold up the event loop."""


def with_second_copy(
    pusher: Pusher, dags: Dags, inherited: Keys, placement: Placement
) -> AbstractAsyncContextManager[None]:
    """Return the context in which to commit these DAGs. Its exit waits for a second machine if the write is small."""
    blocks = _new_blocks(dags, inherited) if pusher.wants_second_copy(placement.copies) else None
    if blocks is None:
        return without_second_copy(pusher)
    groups = groups_of_blocks(cids.short_keys(blocks), np.array(list(blocks.values()), np.uint16))
    pushed_roots = [root for root, _ in dags if cids.is_hash(root) and cids.to_key(root) in blocks]
    return pusher.second_copy(lambda push: push.store_from_disk(list(blocks), groups, placement), pushed_roots)


@asynccontextmanager
async def without_second_copy(pusher: Pusher) -> AsyncIterator[None]:
    """Enclose a commit whose blocks are not pushed. A laptop still sends the names, so that the pool misses the files
    if the lid closes at once.
    """
    yield
    if pusher.engine.me.laptop:
        await pusher.push_names_to_second_machine()


def _new_blocks(dags: Dags, inherited: Keys) -> dict[BlockKey, int] | None:
    """Return the new blocks of the small files, each with its file's group. Return None if they are too many or all
    files are large.
    """
    blocks: dict[BlockKey, int] = {}
    total_bytes, has_large = 0, False
    for _, dag in dags:
        if len(dag.leaves) > (_EDITED_LEAVES_MAX if len(inherited) else WRITE_BLOCKS_MAX):
            has_large = True
            continue
        new = np.flatnonzero(~np.isin(dag.leaves.keys.short_keys(), inherited)) if len(inherited) else None
        size_bytes = dag.leaves.total_bytes if new is None else int(dag.leaves.sizes()[new].sum())
        if size_bytes > FILE_BYTES_MAX:
            has_large = True
            continue
        total_bytes += size_bytes + dag.interior_bytes
        leaves = dag.leaves.keys if new is None else [dag.leaves.keys[at] for at in new.tolist()]
        blocks.update(dict.fromkeys([*leaves, *dag.interior], group_of_dag(dag)))
        if len(blocks) > WRITE_BLOCKS_MAX or total_bytes > WRITE_BYTES_MAX:
            return None
    return None if has_large and not blocks else blocks
