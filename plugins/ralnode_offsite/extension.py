"""Connects the off-site record to the node: keeps the record fresh, adds it to the status, and offers its command."""

from __future__ import annotations

from ralnode.api import ClusterStatus, NodeCommand
from ralnode.internal.extension import NodeExtension
from ralnode_offsite.handler import OffsiteParams, offsite
from ralnode_offsite.record import record_of, with_offsite


class OffsiteExtension(NodeExtension):
    commands = (NodeCommand("offsite", offsite, OffsiteParams, from_peer=True),)

    async def run(self) -> None:
        await record_of(self.node).follow(self.node.api)

    def amend_status(self, status: ClusterStatus) -> ClusterStatus:
        return with_offsite(status, record_of(self.node).current)
