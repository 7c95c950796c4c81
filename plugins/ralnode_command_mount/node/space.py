"""Works out the used and the free bytes that `df` shows in a mount.

Programs such as recorders delete files until `df` shows enough room. The figures therefore follow the list of files,
and not the disks, which free their blocks some seconds later. Trash that would give way to a write counts as free.
"""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import replace
from functools import partial

from ralnode.api import Demand, PlanNode
from ralnode.api.measures import host_rooms
from ralnode.core.clock import clock
from ralnode.engine.health.pool_status import has_left
from ralnode.engine.placement.space_offer import unplaceable_bytes
from ralnode.files.write.destination import Destination
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.model import folder_quotas
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.retention import eviction
from ralnode_command_mount import messages


async def measure_space(node: NodeAccess, request: messages.Space) -> tuple[int, int]:
    """Return the used and the free bytes of the pool, or of the quota over a path that leaves the least room."""
    quotas = await node.namespace.read(partial(_quota_space, path=request.path))
    return min([await _pool_space(node, request.path), *quotas], key=lambda space: space[1])


async def _pool_space(node: NodeAccess, path: str) -> tuple[int, int]:
    victims = await node.namespace.read(lambda txn: eviction.find_victims(txn.table, clock().unix_ms))
    nodes = [_within_disk(node, each) for each in node.writes.admission.recent_offers()]
    if not nodes or node.engine.is_away():
        room = await node.tree.room()
        return room.used_bytes, room.free_bytes
    table, rooms = node.engine.table, host_rooms(nodes)
    roots, copies = [each.root for each in victims], min(node.writes.destinations.default_copies, len(rooms))
    evictable_bytes = int(table.freed_by(roots, len(rooms)).sum()) // copies if roots else 0
    added_bytes = sum(spill.new_bytes for spill in node.writes.spiller.spills.values()) - evictable_bytes
    demand = table.demand

    def lacking_bytes(size_bytes: int) -> int:
        total_bytes = demand.size_bytes.get((copies, 0), 0) + added_bytes + size_bytes
        return unplaceable_bytes(rooms, Demand(size_bytes={**demand.size_bytes, (copies, 0): total_bytes}))

    free_bytes = bisect_right(range(1, sum(rooms) + 1), 0, key=lacking_bytes)
    used_bytes = max(0, demand.wanted_bytes(1) + added_bytes)
    if await _may_defer_copies(node, nodes, path):
        own_room_bytes = sum(each.room_bytes for each in nodes if each.id == node.engine.me.id)
        free_bytes = max(free_bytes, own_room_bytes - used_bytes)
    return used_bytes, free_bytes


async def _may_defer_copies(node: NodeAccess, planned: list[PlanNode], path: str) -> bool:
    """Tell whether a storing machine is missing from the plan, and a write to a path needs only this machine's room.

    The other machines may then lack the room for second copies. A recorder must not delete its clips because of that.
    """
    engine = node.engine
    storing = {each.id for each in engine.nodes() if each.takes_copies and not has_left(each, engine.liveness(each.id))}
    if storing <= {each.id for each in planned}:
        return False
    (policy,) = await node.writes.destinations.policies_of([path])
    return not Destination(path, policy).needs_all_copies


def _within_disk(node: NodeAccess, planned: PlanNode) -> PlanNode:
    """Limit an offer to what its disk can hold now. The offer itself follows a full disk only after ten minutes."""
    disk = node.storage.usage() if planned.id == node.engine.me.id else node.engine.node(planned.id)
    if disk is None or not disk.disk_total_bytes:
        return planned
    return replace(planned, room_bytes=min(planned.room_bytes, disk.used_bytes + disk.disk_free_bytes))


def _quota_space(txn: ReadTransaction, path: str) -> list[tuple[int, int]]:
    """Return the used and the free bytes of each quota over a path."""
    found = []
    for folder, settings in Policies(txn.table).along(path).items():
        if quota_bytes := settings.get("quota_bytes"):
            freeable = folder_quotas.freeable(txn.table, clock().unix_ms, "", folder)
            used_bytes = folder_quotas.usage(txn.table, folder).used_bytes - sum(each.size_bytes for each in freeable)
            found.append((used_bytes, max(0, quota_bytes - used_bytes)))
    return found
