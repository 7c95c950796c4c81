"""A planner for the interface of 5bd0c8b: a file called `not-N…` is kept, whole, by all nodes but the N-th."""

from ralnode.api import BlockSet, Plan, Provider, hookimpl


class ByName:
    name, version, needs_holdings = "byname", 1, False

    def plan(self, view):
        others = f"not-{sum(node.id < view.me for node in view.nodes)}"
        return Plan({each.root: BlockSet.full(each.leaf_count) for each in view.sources if others not in each.name})


@hookimpl
def provide_planner():
    return Provider("byname", lambda context, options: ByName())
