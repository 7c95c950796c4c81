"""Shows where the nodes of a `Home` keep the blocks of their files."""

from waits import until

from pools.home_nodes import know_each_other
from ralnode.api import Health, Held


async def meet(*nodes):
    """Wait until each node has a plan with groups, in which all of them offer room."""

    def has_plan(node):
        plan = node.engine.active_plan
        return plan.demand.has_groups and sum(each.room_bytes > 0 for each in plan.view.nodes) == len(nodes)

    await until(lambda: know_each_other(*nodes) and all(map(has_plan, nodes)))


def has_settled(nodes, copy_bytes):
    """Tell whether the pool is green, and its nodes keep what is planned for them, which adds up to `copy_bytes`."""
    figures = [node.engine.table.figures() for node in nodes]
    if any(each.has_surplus or each.missing_count for each in figures):
        return False
    is_all = sum(each.copy_bytes for each in figures) == copy_bytes
    return is_all and all(node.status().health is Health.HEALTHY for node in nodes)


async def leaves_of(node, path):
    return list((await node.dag.walk((await node.tree.stat(path)).cid)).leaves.keys)


async def nodes_with_copies(nodes, keys):
    """Return the nodes whose stores have a replica of any of these blocks."""
    return [node for node in nodes if Held.COPY in await node.storage.held(keys)]
