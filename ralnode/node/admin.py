"""Carries out the administrative changes to a running node, such as a new capacity, draining or forgetting a peer.

The handlers in control/commands/ call these methods as `node.admin`. A change that must survive a restart is saved in
the data folder or in the engine's state. Peers learn of it from the node record, which this module also keeps up to
date with the node's addresses.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from ralnode.api import READERS_SENTENCES, Address, LocalError, NodeId, Readers, RefusedError
from ralnode.api.lan import lan_networks
from ralnode.api.problems import DISK_GONE
from ralnode.blocks.capacity import fitting_capacity
from ralnode.core import limits
from ralnode.core.clock import clock
from ralnode.core.config.addresses import reachable_port
from ralnode.engine.cluster.features import LAPTOPS, PLANNER_CHOICE, SNAPSHOTS
from ralnode.engine.events import (
    FeatureActivated,
    LanChanged,
    NodeChanged,
    NodeForgotten,
    PeerHinted,
    PlannerChosen,
    ReadersChosen,
    TimeConfirmed,
)
from ralnode.util.quantities import format_size

if TYPE_CHECKING:
    from ralnode.node.node import Node


class Admin:
    """The administrative operations of one node. Call them on the event loop."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._data_folder_lock = asyncio.Lock()
        self._planned_end: Callable[[], None] | None = None
        """The stop or the restart that is scheduled."""

    async def set_capacity(self, capacity_bytes: int) -> None:
        """Set the capacity in the store, in the data folder and in the node record.

        Raise StorageFullError if the store cannot take this capacity, or LocalError if it cannot be saved. The old
        capacity then stays.
        """
        before = self._node.storage.usage().capacity_bytes
        await self._node.storage.set_capacity(capacity_bytes)
        try:
            await self.write_data_folder(partial(self._node.data.declare_capacity, capacity_bytes))
        except LocalError:
            await self._node.storage.set_capacity(before)
            raise
        await self._node.inbox.put(NodeChanged(capacity_bytes=capacity_bytes))
        self._node.usage.changed()

    async def regain_capacity(self) -> None:
        """Raise a capacity that was cut to fit the disk, if the disk has free space again.

        Every change causes a new plan, so the capacity grows only by at least a tenth, or to the full size that was
        asked for.
        """
        async with self._data_folder_lock:  # `set_capacity` may be saving a new capacity
            usage, wanted_bytes = self._node.storage.usage(), self._node.data.wanted_capacity(None) or 0
            capacity_bytes = fitting_capacity(usage, wanted_bytes)
            if usage.capacity_bytes < min(wanted_bytes, usage.capacity_bytes * 11 // 10) <= capacity_bytes:
                await self._node.storage.set_capacity(capacity_bytes)
                await self._node.inbox.put(NodeChanged(capacity_bytes=capacity_bytes))
                self._node.log_event(
                    "info", f"the disk has room again: this machine shares {format_size(capacity_bytes)}"
                )

    async def set_draining(self, draining: bool) -> None:
        """Begin or end draining, which moves this node's replicas to its peers. The choice survives a restart."""
        await self.write_data_folder(partial(self._node.data.declare_draining, draining))
        await self._node.inbox.put(NodeChanged(draining=draining))

    async def set_laptop(self, is_laptop: bool, *, one_copy: bool) -> None:
        """Turn this node into a laptop, or into a storing node. Raise RefusedError as `require_feature` does."""
        if is_laptop:
            await self.require_feature(LAPTOPS, "a machine without storage")
        await self.write_data_folder(partial(self._node.data.declare_laptop, is_laptop, one_copy=one_copy))
        self._node.core_loop.turn([NodeChanged(is_laptop=is_laptop, least_copies=self._node.data.least_copies())])

    async def accept_one_copy(self, one_copy: bool) -> None:
        """Set whether this node may release replicas although files are then left on one machine only."""
        await self.write_data_folder(partial(self._node.data.declare_one_copy, one_copy))
        await self._node.inbox.put(NodeChanged(least_copies=self._node.data.least_copies()))

    async def take_over(self, peer: NodeId) -> None:
        """Record that this node replaces `peer`, so that plans give it the share of that peer."""
        await self.write_data_folder(partial(self._node.data.declare_replaced, peer))
        await self._node.inbox.put(NodeChanged(replaces=peer))

    async def forget(self, peer: NodeId) -> None:
        """Take a dead peer out of every plan, until it comes back.

        Raise RefusedError while this machine's clock is wrong. A timestamp in the future would keep the peer out even
        after its return.
        """
        self._node.check_clock()
        await self._node.inbox.put(NodeForgotten(peer))

    async def share(self, readers: Readers) -> None:
        """Set who may read the pool's files. The choice is durable here on return, and each peer applies it when it
        learns of it.

        Raise RefusedError while this machine's clock is wrong.
        """
        self._node.check_clock()
        self._node.core_loop.turn([ReadersChosen(readers)])
        await self._node.saver.flush()

    async def choose_planner(self, name: str) -> None:
        """Set the pool's planner. The choice is durable here on return, and each node follows when it learns of it.

        Raise RefusedError as `require_feature` does, and while this machine's clock is wrong.
        """
        self._node.check_clock()
        await self.require_feature(PLANNER_CHOICE, "choosing the pool's planner")
        self._node.core_loop.turn([PlannerChosen(name)])
        await self._node.saver.flush()

    async def confirm_time(self) -> None:
        """Accept this machine's clock as right, durably, and expire the trash by it."""
        self._node.core_loop.turn([TimeConfirmed()])
        await self._node.saver.flush()
        await self._node.expired_blocks.note_progress()
        await self._node.trash.expire()

    async def require_feature(self, feature: str, purpose: str) -> None:
        """Activate a feature for the whole pool, durably. Raise RefusedError as `check_feature` does."""
        self.check_feature(feature, purpose)
        if feature not in self._node.engine.active_features:
            self._node.core_loop.turn([FeatureActivated(feature)])
        await self._node.saver.flush()

    def check_feature(self, feature: str, purpose: str) -> None:
        """Check that a feature is active or can be activated. `purpose` names the operation that needs it.

        Raise RefusedError if this machine's clock is wrong, or if it has yet to meet its peers.
        """
        if feature in self._node.engine.active_features:
            return
        self._node.check_clock()
        is_joining = self._node.settings.known_peers or self._node.data.hints()
        if is_joining and len(self._node.engine.ever_met()) == 1:
            raise RefusedError(f"{purpose} must wait until this machine has met the others. Nothing was changed")

    async def declare_format(self) -> None:
        """Mark the data folder once the pool uses snapshots. The last release would erase them if it were started here."""
        data = self._node.data
        if SNAPSHOTS in self._node.engine.active_features and not data.has_latest_format():
            with suppress(LocalError):  # the status shows the disk's fault, and the next save tries again
                await self.write_data_folder(data.declare_latest_format)

    async def hint(self, addresses: Sequence[Address]) -> None:
        """Give the engine addresses at which a peer may listen, and save them for the next start."""
        await self.write_data_folder(partial(self._node.data.remember_hints, addresses))
        for address in addresses:
            await self._node.inbox.put(PeerHinted(address, "user"))

    async def stop_soon(self, away_seconds: float | None) -> None:
        """Schedule a clean stop, late enough for the current command to be answered.

        With `away_seconds`, first ask the peers to move no blocks for that long, as for a reboot.
        """
        await self._end_soon(self._node.request_stop, away_seconds)

    async def restart_soon(self, away_seconds: float | None) -> None:
        """Stop as `stop_soon` does, and then open the node again in this process. Raise RefusedError if it cannot."""
        if refusal := self.restart_refusal():
            raise RefusedError(f"{refusal} Nothing was changed")
        await self._end_soon(self._node.lifecycle.request_reopening, away_seconds)

    def restart_refusal(self) -> str:
        """Return a sentence that says why this node cannot restart itself now, or "" if it can."""
        name = self._node.engine.me.name
        if not self._node.lifecycle.can_reopen:
            return f"{name} cannot restart itself, because it runs inside another program."
        if any(problem.kind == DISK_GONE for problem in self._node.problems.current()):
            return f"{name} cannot restart itself, because its disk has gone. Restart it on the machine."
        return f"{name} is already stopping or restarting." if self._planned_end else ""

    async def _end_soon(self, end: Callable[[], None], away_seconds: float | None) -> None:
        """Announce the absence and schedule `end`. A stop that is requested meanwhile replaces a restart."""
        self._node.catch_up.announce_stop()
        self._planned_end, delay = end, limits.STOP_DELAY_SECONDS
        if away_seconds is not None:
            await self._node.inbox.put(NodeChanged(away_until_ms=clock().unix_ms + int(away_seconds * 1000)))
            delay = limits.AWAY_SPREAD_SECONDS
        asyncio.get_running_loop().call_later(delay, self._end)

    def _end(self) -> None:
        if self._planned_end:
            self._planned_end()

    async def write_data_folder(self, write: Callable[[], None]) -> None:
        """Run a blocking write to the data folder in a thread, after all earlier ones have finished."""
        async with self._data_folder_lock:
            await asyncio.to_thread(write)

    async def announce_page_url(self) -> None:
        """Update the web page's URL in the node record. The page moves to the LAN when it gets a password."""
        if self._node.pages and self._node.pages[0].service.url != self._node.engine.me.page_url:
            await self._node.inbox.put(NodeChanged(page_url=self._node.pages[0].service.url))

    async def announce_gateway_port(self) -> None:
        """Update the port in the node record at which other machines can reach a gateway of this node."""
        port = reachable_port(self._node.open_gateways(), self._node.engine.me.addresses)
        if port != self._node.engine.me.gateway_port:
            await self._node.inbox.put(NodeChanged(gateway_port=port))

    async def watch_addresses(self, every_seconds: float) -> None:
        """Keep the addresses, gateway port and page URL in the node record up to date, until cancelled.

        Addresses change with DHCP or a new cable, and a gateway may come up late. This loop also logs each change of
        who may read.
        """
        readers = self._node.readers()
        networks: tuple[str, ...] = ()
        while True:
            with suppress(OSError):  # the last values stay while the process has no free file descriptor
                if (current := await asyncio.to_thread(lan_networks)) != networks:
                    networks = current
                    await self._node.inbox.put(LanChanged(networks))
            await asyncio.sleep(every_seconds)
            if self._node.readers() != readers:
                readers = self._node.readers()
                self._node.log_event("info", READERS_SENTENCES[readers])
            with suppress(OSError):
                found = await asyncio.to_thread(self._node.addresses)
                if found != self._node.engine.me.addresses:
                    self._node.log_event("info", f"this node's address is now {found[0]}")
                    await self._node.inbox.put(NodeChanged(addresses=found))
            await self.announce_gateway_port()
            await self.announce_page_url()
