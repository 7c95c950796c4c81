"""The offsite plugin's part of a running node. It reloads the off-site record (record.py) regularly, adds the record to
the status, and offers the control command `offsite` (handler.py).
"""

from __future__ import annotations

from ralnode.api import ClusterStatus, NodeCommand
from ralnode.internal.extension import NodeExtension
from ralnode_offsite.handler import OffsiteParams, offsite
from ralnode_offsite.record import record_of, with_offsite


class OffsiteExtension(NodeExtension):
    """The extension that every node loads through the entry point group `ralnode.extensions`."""

    commands = (NodeCommand("offsite", offsite, OffsiteParams, from_peer=True),)

    async def run(self) -> None:
        await record_of(self.node).follow(self.node.api)

    def amend_status(self, status: ClusterStatus) -> ClusterStatus:
        return with_offsite(status, record_of(self.node).current)
