"""Chooses the used and the free bytes that `df` shows in a mount, and the room against which `fallocate` is checked."""

from __future__ import annotations

from ralnode.internal.entrances.path_rooms import path_rooms_of
from ralnode.internal.extension import NodeAccess
from ralnode_command_mount import messages


async def measure_space(node: NodeAccess, request: messages.Space) -> tuple[int, int]:
    """Return the used and the free bytes of the pool, or of the quota over a path that leaves the least room."""
    rooms = path_rooms_of(node.tree)
    quotas = await rooms.in_quotas(request.path)
    pool = await rooms.in_pool(request.path)
    tightest = min([pool, *quotas.values()], key=lambda room: room.free_bytes)
    return tightest.used_bytes, tightest.free_bytes


async def measure_pool_room(node: NodeAccess, request: messages.PoolRoom) -> int:
    """Return the pool's free bytes for files with the number of copies that a path has."""
    room = await path_rooms_of(node.tree).in_pool(request.path)
    return room.free_bytes
