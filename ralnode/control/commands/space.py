"""Handles the control command `space`, which collects the counts of all storing nodes for status/space.py."""

from __future__ import annotations

import asyncio
from typing import Final

from ralnode.api import NodeInfo, RalnodeError
from ralnode.control.access import ControlAccess
from ralnode.control.commands import queries
from ralnode.control.commands.declaration import command
from ralnode.control.commands.lookup import ask_peer
from ralnode.engine.health.pool_status import CHECKING_FILES
from ralnode.protocol import parameters
from ralnode.protocol.jsonable import from_jsonable
from ralnode.status.holdings import Holdings
from ralnode.status.space import Gap, NodeCount, SpaceTable, space_table

_ANSWER_SECONDS: Final = 3.0
"""The longest that a silent node delays `du`. The page gives up on its questions after five seconds."""


@command("space", from_page=True)
async def space(node: ControlAccess, _params: parameters.Nothing) -> SpaceTable:
    """Explain the used space of the whole pool."""
    engine = node.engine
    members = sorted(filter(engine.is_member, engine.nodes()), key=lambda info: info.name)
    counts = await asyncio.gather(*(_count_of(node, info) for info in members if not info.laptop))
    return space_table(counts, [info.name for info in members if info.id not in engine.live()])


async def _count_of(node: ControlAccess, info: NodeInfo) -> NodeCount:
    def uncounted(gap: Gap) -> NodeCount:
        return NodeCount(info.name, info.used_bytes, gap)

    if info.id not in node.engine.live():
        return uncounted(Gap.OFFLINE)
    try:
        async with asyncio.timeout(_ANSWER_SECONDS):
            holdings = await _holdings_of(node, info)
    except RalnodeError, TimeoutError:
        is_counting = info.id == node.engine.me.id or info.activity == CHECKING_FILES
        return uncounted(Gap.COUNTING if is_counting else Gap.SILENT)
    if holdings.space is None:
        return uncounted(Gap.TOO_OLD)
    if not holdings.space.is_usable:
        return uncounted(Gap.COUNTING)
    return NodeCount(info.name, info.used_bytes, holdings.space, holdings.age_seconds)


async def _holdings_of(node: ControlAccess, info: NodeInfo) -> Holdings:
    if info.id == node.engine.me.id:
        return await queries.holdings(node, parameters.Nothing())
    return from_jsonable(Holdings, await ask_peer(node, info.id, "holdings", {}))
