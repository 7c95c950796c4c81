"""Connects pulls to the node, as the `Importer` to which `NodeApi.pull` delegates."""

from __future__ import annotations

from ralnode.internal.extension import NodeAccess, NodeExtension
from ralnode_import.pull import Puller


class ImportExtension(NodeExtension):
    def __init__(self, node: NodeAccess) -> None:
        super().__init__(node)
        self.pull = Puller(node.writes, [each.service for each in node.gateways]).pull
