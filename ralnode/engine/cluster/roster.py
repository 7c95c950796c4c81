"""`Roster` lists the nodes of the cluster and their hosts. It joins the peers' stored records with this node's own, for
all other parts of the engine.
"""

from __future__ import annotations

from collections.abc import Sequence

from ralnode.api import (
    NodeId,
    NodeInfo,
)
from ralnode.engine.cluster.hosts import Machines
from ralnode.engine.cluster.membership import Membership
from ralnode.engine.cluster.node_records import NodeRecords
from ralnode.engine.health.pool_status import has_left
from ralnode.engine.options import EngineOptions


class Roster:
    def __init__(self, me: NodeInfo, options: EngineOptions, node_records: NodeRecords, membership: Membership) -> None:
        self._options = options
        self._node_records = node_records
        self._membership = membership
        self.me = me
        self.cut_off: frozenset[NodeId] = frozenset()
        """The live nodes that no other node can reach; see reachability.py. `Cluster` updates the set."""
        self.cached_machines: Machines | None = None

    def nodes(self) -> Sequence[NodeInfo]:
        """Return all nodes that have a record, this node included, sorted by name."""
        infos = {info.id: info for info in self._node_records.node_infos()} | {self.me.id: self.me}
        return sorted(infos.values(), key=lambda info: (info.name, info.id))

    def node(self, node: NodeId) -> NodeInfo | None:
        return self.me if node == self.me.id else self._node_records.node_info(node)

    def machines(self) -> Machines:
        """Return the hosts of all members, online or not. `Cluster` clears the cached answer when a record or a node's
        liveness changes.
        """
        if self.cached_machines is None:
            self.cached_machines = Machines(
                [info for info in self.nodes() if not has_left(info, self._membership.liveness(info.id))]
            )
        return self.cached_machines

    def name(self, node: NodeId) -> str:
        """Return a node's name from its record or from gossip, or else its formatted id."""
        info = self.node(node)
        return info.name if info else self._membership.name(node) or self._options.node_text(node)
