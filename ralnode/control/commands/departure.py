"""Handles the control commands that change how much space a node offers to the pool: `capacity`, `drain`, `storage`
and `replace`.

The handlers check that the other nodes have space for the replicas that must move, and then record the change through
`node.admin`. The replicas move later; a node releases none before others hold it. preview.py uses the same checks.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Set
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from typing import Final

from ralnode.api import NodeId, NodeInfo, RalnodeError, RefusedError, UnavailableError, Usage
from ralnode.blocks.capacity import refusal
from ralnode.control.access import ControlAccess
from ralnode.control.commands.copy_survey import wait_for_files
from ralnode.control.commands.declaration import command
from ralnode.control.commands.lookup import ask_peer, find_replaced_node
from ralnode.control.commands.room_gain import Gain, gain_by_offer
from ralnode.dag import cid
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.cluster.hosts import disks_in_use_beside
from ralnode.engine.placement.plan_scheduler import ActivePlan
from ralnode.engine.placement.space_offer import estimate_offer, within_disk
from ralnode.engine.pool_view import PoolView
from ralnode.internal import jobs
from ralnode.internal.pool_encryption import has_encrypted_disks
from ralnode.protocol import answers, parameters
from ralnode.protocol.jsonable import from_jsonable
from ralnode.room_balance import RoomBalance, bytes_by_copies
from ralnode.util.quantities import format_size

_PLAN_WAIT_SECONDS: Final = 10.0
"""The longest time that `replace` waits for the old machine to plan with a new one that has only just joined."""
_OFFER_WAIT_SECONDS: Final = 3.0
"""The longest time that a refusal for lack of room waits for a plan that counts a new offer."""
_PLAN_POLL_SECONDS: Final = 0.25
_ANSWER_SECONDS: Final = 2.0
"""The longest wait for a peer to say whether it is being drained."""


@command("capacity", from_page=True)
async def capacity(node: ControlAccess, params: parameters.CapacityParams) -> answers.CapacityAnswer:
    """Show or change this node's capacity.

    Replicas that no longer fit stay here until other nodes have fetched them.
    """
    before, new_bytes = await node.storage.measure(), params.capacity_bytes
    if new_bytes is None:
        return _capacity(node, None)
    name = node.engine.me.name
    if reason := refusal(before, new_bytes):
        raise RefusedError(
            f"cannot set the capacity of {name} to {format_size(new_bytes)}: {reason}. Nothing was changed"
        )
    if new_bytes < before.capacity_bytes:
        await check_room(node, estimate_room(node.engine, before, new_bytes), one_copy=params.one_copy)
    if params.one_copy or not node.engine.me.draining:
        await node.admin.accept_one_copy(params.one_copy)
    await node.admin.set_capacity(new_bytes)
    gain = estimate_gain(node, before, new_bytes)
    return _capacity(node, before.capacity_bytes, gain)


@command("drain", from_page=True)
async def drain(node: ControlAccess, params: parameters.DrainParams) -> answers.DrainAnswer:
    """Start, cancel or show the draining of this node.

    The node keeps serving, and releases the replicas that others have fetched.
    """
    engine = node.engine
    if params.draining and not engine.me.draining:
        if reason := why_not_drainable(engine, engine.me, await find_draining(node)):
            raise RefusedError(f"cannot drain {engine.me.name}: {reason}. Nothing was changed")
        await check_room(node, 0, one_copy=params.one_copy)
        await node.admin.accept_one_copy(params.one_copy)
        await node.admin.set_draining(True)
    elif params.draining and params.one_copy:
        await node.admin.accept_one_copy(True)
    elif params.draining is False and engine.me.draining:
        await node.admin.set_draining(False)
        await node.admin.accept_one_copy(False)
    draining = engine.me.draining if params.draining is None else params.draining
    left = (engine.table.count(COPY), engine.table.figures().copy_bytes) if draining else (0, 0)
    others = disks_in_use_beside([engine.me], (each for each in engine.nodes() if each.id != engine.me.id))
    return answers.DrainAnswer(engine.me.name, draining, *left, draining and engine.is_drained, tuple(others))


@command("storage")
async def storage(node: ControlAccess, params: parameters.StorageParams) -> answers.StorageAnswer:
    """Show or change whether this node keeps copies for the pool. Giving them up is refused where a drain would be."""
    engine = node.engine
    if params.is_storing is False and not engine.me.laptop:
        if reason := why_not_drainable(engine, engine.me, await find_draining(node)):
            raise RefusedError(f"{engine.me.name} cannot give up its storage: {reason}. Nothing was changed")
        await check_room(node, 0, one_copy=params.one_copy)
        await node.admin.set_laptop(True, one_copy=params.one_copy)
    elif params.is_storing is False:
        await node.admin.accept_one_copy(params.one_copy)
    elif params.is_storing and engine.me.laptop:
        may_store = engine.me.is_encrypted or params.no_encrypt or node.config.node.no_encrypt
        if not may_store and has_encrypted_disks(node.status().nodes):
            raise RefusedError(
                f"the pool has encrypted disks, but the data folder of {engine.me.name} is not encrypted. Nothing was "
                "changed. To keep copies there anyway, add --no-encrypt. See: ralnode manual encryption"
            )
        await node.admin.set_laptop(False, one_copy=False)
    waiting_bytes = engine.table.figures().copy_bytes if engine.me.laptop else 0
    return answers.StorageAnswer(
        engine.me.name, not engine.me.laptop, node.storage.usage().capacity_bytes, waiting_bytes
    )


@command("replace")
async def replace(node: ControlAccess, params: parameters.ReplaceParams) -> answers.ReplacedAnswer:
    """Give this node the share of another one, and drain that one if it is online. Raises RefusedError as `drain` does."""
    engine = node.engine
    old = find_predecessor(engine, params.node)
    is_live = engine.liveness(old.id).is_live
    await node.catch_up.wait_or_go_on()  # a node that has just joined does not have the record of jobs yet
    old_jobs = await node.namespace.read(partial(jobs.read_jobs_to_repeat, node=old.id))
    if is_live:
        await _drain_replaced(node, old.id, one_copy=params.one_copy)
    await node.admin.take_over(old.id)
    steps = tuple(jobs.describe_steps(old_jobs))
    return answers.ReplacedAnswer(engine.me.name, old.name, cid.peer_id(old.id), is_live, steps)


def find_predecessor(engine: PoolView, name_or_id: str) -> NodeInfo:
    """Find the node that this one is to replace. Raise RefusedError if it cannot take that node's place."""
    old = find_replaced_node(engine, name_or_id)
    if old.id == engine.me.id:
        raise RefusedError(f"{old.name} cannot replace itself: run this on the new machine. Nothing was changed")
    if engine.me.laptop:
        raise RefusedError(f"{engine.me.name} keeps no copies: run `ralnode storage on` first. Nothing was changed")
    if engine.me.draining:
        raise RefusedError(f"{engine.me.name} takes no copies: run `ralnode drain --undo` first. Nothing was changed")
    if old.laptop:
        raise RefusedError(f"{old.name} is a laptop, and has no copies to take over. Nothing was changed")
    return old


async def _drain_replaced(node: ControlAccess, old: NodeId, *, one_copy: bool) -> None:
    """Ask the old node to drain. That node checks the space itself, because a new node may not know the pool's files
    yet.

    The old node's refusal is final once both nodes have the same plan. Before that, it may not have counted this node's
    space, so the request is repeated for up to _PLAN_WAIT_SECONDS.
    """
    engine, deadline = node.engine, time.monotonic() + _PLAN_WAIT_SECONDS
    while True:
        info, plan = engine.node(old), engine.active_plan
        has_same_plan = info is not None and plan is not None and info.report.digest == plan.digest
        try:
            await ask_peer(node, old, "drain", {"draining": True, "one_copy": one_copy})
            return
        except RefusedError:
            if has_same_plan or time.monotonic() >= deadline:
                raise
        await asyncio.sleep(_PLAN_POLL_SECONDS)


async def find_draining(node: ControlAccess) -> set[NodeId]:
    """Return the online nodes that are being drained. Each peer is asked, because its record arrives a second late."""
    engine = node.engine

    async def is_draining(peer: NodeId) -> bool:
        if peer != engine.me.id:
            with suppress(RalnodeError, TimeoutError):
                answer = await ask_peer(node, peer, "drain", {}, seconds_max=_ANSWER_SECONDS)
                return from_jsonable(answers.DrainAnswer, answer).draining
        info = engine.node(peer)
        return info is not None and info.draining

    online = (engine.me.id, *engine.live_storing())
    flags = await asyncio.gather(*map(is_draining, online))
    return {peer for peer, flag in zip(online, flags, strict=True) if flag}


def find_heirs(engine: PoolView, leaving: Set[NodeId]) -> list[NodeId]:
    """Return the online nodes that could take over the copies of the `leaving` ones."""
    return [
        info.id for info in engine.nodes() if not info.laptop and info.id in engine.live() and info.id not in leaving
    ]


def why_not_drainable(engine: PoolView, giver: NodeInfo, draining: Set[NodeId]) -> str:
    """Say why a node has no share that it could hand to the others now, or return an empty string."""
    if giver.laptop:
        return "it is a laptop, and keeps no copies. Stop it once all is stored, and `ralnode forget` it on another machine"
    return "" if find_heirs(engine, {giver.id, *draining}) else "no other machine is online to take its files"


def estimate_room(engine: PoolView, usage: Usage, capacity_bytes: int) -> int:
    """Estimate the room that this node, whose store has this `usage`, would offer with a lower capacity."""
    return min(engine.me.room_bytes, estimate_offer(usage, engine.content_set.interior_bytes, capacity_bytes))


def estimate_gain(node: ControlAccess, usage: Usage, capacity_bytes: int) -> Gain | None:
    """Estimate what the pool gains if the store with this `usage` gets another capacity. Return None if this node takes
    no copies.
    """
    if not node.engine.me.takes_copies:
        return None
    interior_bytes = node.engine.content_set.interior_bytes
    before_bytes = within_disk(estimate_offer(usage, interior_bytes, usage.capacity_bytes), usage)
    return gain_by_offer(node, before_bytes, estimate_offer(usage, interior_bytes, capacity_bytes))


async def check_room(node: ControlAccess, room_bytes: int, *, one_copy: bool) -> None:
    """Raise RefusedError if replicas that have a place now would lose it when this node offers only `room_bytes`. With
    `one_copy`, it is enough that one replica of every block still fits.
    """
    engine = node.engine
    await wait_for_files(node)
    draining = await find_draining(node)
    reason, is_one_left = await find_shortfall(engine, engine.me.id, room_bytes, draining, one_copy=one_copy)
    if reason and not (one_copy and is_one_left):
        way = ", or say --one-copy" if is_one_left else ""
        raise RefusedError(f"{reason}. Add a machine or a disk{way}. Nothing was changed")


async def find_shortfall(
    engine: PoolView, giver: NodeId, room_bytes: int, draining: Set[NodeId], *, one_copy: bool
) -> tuple[str, bool]:
    """Return why not all replicas fit if the node `giver` offers only `room_bytes` (empty if they do), and whether one
    replica of everything still fits. The `draining` nodes offer nothing.

    Room that another node has only just offered is not in the plan yet, so a refusal waits briefly for the next plan.
    """
    deadline = time.monotonic() + _OFFER_WAIT_SECONDS
    while True:
        reason, is_one_left = _describe_shortfall(engine, giver, room_bytes, draining)
        is_refused = bool(reason) and not (one_copy and is_one_left)
        if not is_refused or not _has_unplanned_room(engine, giver) or time.monotonic() >= deadline:
            return reason, is_one_left
        await asyncio.sleep(_PLAN_POLL_SECONDS)


def _planned_rooms(plan: ActivePlan) -> dict[NodeId, int]:
    return {holder: node.room_bytes for holder, node in zip(plan.holders, plan.view.nodes, strict=True)}


def _has_unplanned_room(engine: PoolView, giver: NodeId) -> bool:
    """Tell whether another node that is online offers more room than the plan in force counts for it."""
    planned = _planned_rooms(engine.active_plan) if engine.active_plan else {}
    online = (info for info in map(engine.node, engine.live()) if info is not None and info.takes_copies)
    return any(info.room_bytes > planned.get(info.id, 0) for info in online if info.id != giver)


def _describe_shortfall(engine: PoolView, giver: NodeId, room_bytes: int, draining: Set[NodeId]) -> tuple[str, bool]:
    active_plan = engine.active_plan
    if engine.is_loading:
        raise UnavailableError(
            f"{engine.me.name} is still loading its list of files. Nothing was changed; try again in a minute"
        )
    if active_plan is None:
        return "", True
    rooms = {holder: room for holder, room in _planned_rooms(active_plan).items() if holder not in draining - {giver}}
    before, after = map(engine.machines().rooms, (rooms, rooms | {giver: room_bytes}))
    first_two_copies = Counter[int]()
    for copies, size_bytes in bytes_by_copies(engine.table.demand).items():
        first_two_copies[min(2, copies, len(before))] += size_bytes
    shortfall = RoomBalance(after, first_two_copies).unplaced_bytes
    if shortfall <= RoomBalance(before, first_two_copies).unplaced_bytes:
        return "", True
    if unplaced_bytes := RoomBalance(after, {1: first_two_copies.total()}).unplaced_bytes:
        return f"{format_size(unplaced_bytes)} would have no place: the other machines have no room for it", False
    return f"{format_size(shortfall)} would be on one machine only: no second machine could take it", True


def _capacity(node: ControlAccess, before_bytes: int | None, gain: Gain | None = None) -> answers.CapacityAnswer:
    return answers.CapacityAnswer(
        **asdict(node.storage.usage()),
        node=node.engine.me.name,
        before_bytes=before_bytes,
        is_laptop=bool(node.engine.me.laptop),
        data_dir=str(node.data.path),
        wanted_bytes=node.data.wanted_capacity(None),
        pool_gain_bytes=gain.size_bytes if gain else None,
        pool_gain_text=gain.sentence if gain else "",
    )
