"""The task that announces the roots of the pool's files and folders in the public DHT.

It announces one root at a time through `kad_client.py`, and repeats this because DHT servers expire their records.
`gateway.py` runs it only if the option `announce` is set.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from hashlib import sha256

from ralnode.api import NodeApi, Root, UnavailableError
from ralnode.dag import cid as cids
from ralnode_gateway_libp2p import peerid
from ralnode_gateway_libp2p.kad import Peer
from ralnode_gateway_libp2p.kad_client import PublicDht
from ralnode_gateway_libp2p.limits import PROVIDE_AGAIN_SECONDS, PROVIDE_PAUSE_SECONDS, PROVIDE_RETRY_SECONDS
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.peerid import PeerId
from ralnode_gateway_libp2p.tcp import now


class Provider:
    """The announcer on one node. Members of a pool share the work: each takes the roots in a different order, and skips
    those that another member has announced.
    """

    def __init__(
        self, dht: PublicDht, node: NodeApi, me: PeerId, addresses: Sequence[Multiaddr], log: logging.Logger
    ) -> None:
        """Create an announcer. The internet can reach this node at `addresses`."""
        self._dht = dht
        self._node = node
        self._own = Peer(me, tuple(addresses))
        self._log = log
        self._provided: dict[Root, float] = {}
        """The time at which each root was last announced."""

    async def run(self, is_open: Callable[[], bool]) -> None:
        """Announce the roots that are due, until cancelled. Nothing is announced while `is_open` returns False."""
        while True:
            for root in await self._due() if is_open() else ():
                try:
                    await self._dht.provide(cids.multihash(root), self._own, self._is_other_member)
                except UnavailableError as error:
                    self._log.info("%s", error)
                    break
                self._provided[root] = now()
                await asyncio.sleep(PROVIDE_PAUSE_SECONDS)
                if not is_open():
                    break
            await asyncio.sleep(PROVIDE_RETRY_SECONDS)

    async def _due(self) -> Sequence[Root]:
        try:
            roots = await self._node.roots()
        except UnavailableError:  # the node is still starting
            return ()
        self._provided = {root: self._provided[root] for root in roots if root in self._provided}
        earliest = now() - PROVIDE_AGAIN_SECONDS
        due = [root for root in roots if self._provided.get(root, earliest) <= earliest]
        return await asyncio.to_thread(sorted, due, key=lambda root: sha256(self._own.id + root).digest())

    def _is_other_member(self, peer: PeerId) -> bool:
        return peer != self._own.id and any(peerid.of_node(node.id) == peer for node in self._node.nodes())
