"""Planner `mirror`: every node keeps as much of everything as it has room for."""

from ralnode.api import BlockSet, Plan, Provider, hookimpl
from ralnode.api.mixing import node_salt
from ralnode.api.planning import my_budget_bytes, take, view_digest


class MirrorPlanner:
    name, version, needs_holdings = "mirror", 1, False

    def plan(self, view):
        everything = {source.root: BlockSet.full(source.leaf_count) for source in view.sources}
        want = take(view.sources, everything, node_salt(view.me), my_budget_bytes(view))
        return Plan(want=want, digest=view_digest("mirror/1", view))


@hookimpl
def provide_planner():
    return Provider("mirror", lambda context, options: MirrorPlanner())
