"""Handles the control command `last_copies`, which counts the files that would be lost if some nodes were erased.

The count may be too high, but never too low. A block is safe only if a node that is not erased confirms its replica now.
Neither the plan nor a cached block counts, and neither does a replica on a laptop, a failing disk or an offline machine.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import numpy as np

from ralnode.api import Keys, NodeId, NodeInfo, Root, UnavailableError
from ralnode.api.limits import KEYS_MAX
from ralnode.blocks.finder import BlockFinder
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.protocol.last_copies import LastCopiesAnswer, LastCopiesParams
from ralnode.dag import cid
from ralnode.engine.blockmap.block_rows import ABSENT
from ralnode.engine.blockmap.key_sets import NO_KEYS
from ralnode.engine.health.pool_status import has_left
from ralnode.engine.health.replica_reports import has_disk_problem
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.query import totals

_SETTLE_SECONDS: Final = 5.0
"""The longest wait for the online peers to catch up with this node's files."""
_POLL_SECONDS: Final = 0.1
_ROOTS_PER_QUERY: Final = 500
"""The most roots in one query, so that other reads of the namespace are served in between."""


@command("last_copies", from_peer=False, needs_names=True)
async def last_copies(node: ControlAccess, params: LastCopiesParams) -> LastCopiesAnswer:
    """Count the files that would be lost if this node and those in `params.nodes` were erased.

    Raise UnavailableError if this node does not know all of its files.
    """
    engine = node.engine
    others = [info for info in engine.nodes() if info.id != engine.me.id]
    siblings = {info.id for info in others if cid.peer_id(info.id) in params.nodes}
    staying = [info for info in others if info.id not in siblings and _stores_copies(engine, info)]
    await _wait_until_settled(engine, staying)
    if engine.is_loading:
        raise UnavailableError("it has just started, and is still reading its list of files")
    if engine.content_set.is_lost:
        raise UnavailableError("its list of files is incomplete")

    witnesses = {info.id for info in staying if _can_confirm(engine, info.id)}
    survey = _Survey(engine, node.finder, siblings, witnesses)
    files_digest = engine.content_set.vector_digest + engine.table.files_sum
    roots = await survey.find_endangered_roots()
    counts = Counter[str]()
    for start in range(0, len(roots), _ROOTS_PER_QUERY):
        counts += await _count_rows(node, roots[start : start + _ROOTS_PER_QUERY])
    if not survey.witnesses:
        counts["file"] += await node.namespace.read(lambda txn: totals.count_files_without_bytes(txn.table))
    unconfirmed = sorted(info.name for info in staying if info.id not in survey.witnesses)
    return LastCopiesAnswer(counts["file"], counts["folder"], counts["old"], tuple(unconfirmed), files_digest.hex())


async def _count_rows(node: ControlAccess, roots: Sequence[Root]) -> Counter[str]:
    return await node.namespace.read(lambda txn: totals.count_by_content(txn.table, roots))


def _stores_copies(engine: PoolView, info: NodeInfo) -> bool:
    return not info.laptop and not has_left(info, engine.liveness(info.id))


def _can_confirm(engine: PoolView, peer: NodeId) -> bool:
    """Tell whether a peer's replicas may count. Its plan must equal this node's, since that shows that it has the
    interior nodes of the same files.
    """
    plan, info = engine.active_plan, engine.node(peer)
    if plan is None or info is None or peer not in engine.live() or has_disk_problem(info):
        return False
    return engine.table.is_planned and info.report.digest == plan.digest


async def _wait_until_settled(engine: PoolView, peers: Sequence[NodeInfo]) -> None:
    """Wait a short time until this node knows its files, and each of these peers is offline or can confirm replicas."""

    def is_settled() -> bool:
        online = [info.id for info in peers if info.id in engine.live()]
        return not engine.is_loading and engine.is_listed() and all(_can_confirm(engine, peer) for peer in online)

    with suppress(TimeoutError):
        async with asyncio.timeout(_SETTLE_SECONDS):
            while not is_settled():  # noqa: ASYNC110 - the engine has no event for this
                await asyncio.sleep(_POLL_SECONDS)


class _Survey:
    """Asks the peers about every block, to find the contents that would be lost.

    The *siblings* are the nodes that are erased together with this one. The *witnesses* are the peers whose replicas count.
    """

    def __init__(self, engine: PoolView, finder: BlockFinder, siblings: set[NodeId], witnesses: set[NodeId]) -> None:
        self._engine = engine
        self._finder = finder
        self._siblings = siblings
        self._version_vector = engine.version_vector()
        self.witnesses = witnesses
        """The peers that have answered every request so far, and know all of this node's changes."""

    async def find_endangered_roots(self) -> Sequence[Root]:
        """Return the contents that have an endangered leaf, or whose leaves are not known here."""
        table = self._engine.table
        # A question about a made-up block drops the witnesses that do not answer, even if the pool has no blocks.
        await self._find_endangered_blocks(np.zeros(1, np.uint64))
        parts = [NO_KEYS]
        for keys, _ in table.keys_where(lambda rows: np.ones(len(rows), bool)):
            for start in range(0, len(keys), KEYS_MAX):
                part = await self._find_endangered_blocks(keys[start : start + KEYS_MAX])
                parts.append(part)
        endangered = table.files_with(table.lookup_in_parts(np.concatenate(parts)))
        known = self._engine.content_set.known.numbers()
        unlisted = known[~table.listed.flags[known]]
        return list(table.roots.at(np.union1d(endangered, unlisted)))

    async def _find_endangered_blocks(self, keys: Keys) -> Keys:
        """Return the blocks that an erased node may have, and of which no witness has a replica."""
        answers = await self._finder.who_has(keys, self._version_vector)
        current = {peer: answer for peer, answer in answers.items() if not answer.is_behind}
        self.witnesses &= current.keys()
        are_here = self._engine.table.held_of(keys) != ABSENT
        for sibling in self._siblings:
            if sibling in current:
                are_here |= current[sibling].there
            else:
                are_here[:] = True  # a sibling without a current answer may have any block
        are_safe = np.zeros(len(keys), bool)
        for witness in self.witnesses:
            are_safe |= current[witness].copies
        endangered: Keys = keys[are_here & ~are_safe]
        return endangered
