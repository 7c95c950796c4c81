"""One node of the simulator: the real engine, gossip and planner, in a shell that carries out effects in virtual time.

The node's disk and key outlive a crash. Parts of the shell are in simulated_exchanges.py (anti-entropy),
simulated_fetches.py (blocks) and simulated_names.py (namespace). `Cluster` in simulation.py creates the nodes.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from random import Random
from typing import Any, cast

import numpy as np

from ralnode.api import (
    Address,
    BlockKey,
    Context,
    Held,
    Instant,
    NodeApi,
    NodeInfo,
    Plan,
    Planner,
    RalnodeError,
    Root,
    SendDatagram,
    Settings,
    Source,
    StorageFullError,
    View,
)
from ralnode.api.laptop import LaptopReport
from ralnode.dag import cid
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED, COPY, LINKED
from ralnode.engine.engine import Engine
from ralnode.engine.events import Effect, Event
from ralnode.engine.options import EngineOptions
from ralnode.engine.placement.plan_computation import place
from ralnode.namespace.model.folders import is_implied
from ralnode.namespace.model.rows import Content as Version
from ralnode.namespace.model.rows import Kind
from ralnode.namespace.write.add_rules import AddTarget, NewFile, add
from ralnode.namespace.write.batch import WriteBatch
from ralnode.testing.fake_identity import FakeIdentity
from simulator.contents import Content
from simulator.simulated_disk import SimulatedDisk
from simulator.simulated_exchanges import SimulatedExchanges
from simulator.simulated_fetches import SimulatedFetches
from simulator.simulated_names import SimulatedNames
from simulator.world import World

GOSSIP_PORT = 9090
TRANSPORT_PORT = 10090
COUNTED_TURNS = 4
"""The work of one in this many events is counted. Slow events recur, so a sample finds them."""
_STATES = {Held.NO: ABSENT, Held.CACHED: CACHED, Held.LINKED: LINKED, Held.COPY: COPY}
_LOG = logging.getLogger("ralnode.simulator")
_LOG.setLevel(logging.CRITICAL)


class Lie(StrEnum):
    """A way in which a node misbehaves when it serves blocks."""

    NONE = "none"
    WRONG_BYTES = "wrong bytes"
    """The node serves corrupt bytes."""
    WITHHOLDS = "withholds"
    """The node serves none of its blocks."""


class SimulatedNode:
    """A node that a test can start, crash and use as its owner would. It has an engine only while it is up."""

    def __init__(
        self,
        world: World,
        name: str,
        number: int,
        capacity_bytes: int,
        *,
        zone: str = "",
        host: str = "",
        is_laptop: bool = False,
        options: EngineOptions,
        known: Sequence[Address] = (),
        planner: Callable[[Context], Planner] | None = None,
    ) -> None:
        self.world = world
        self.name = name
        self.zone = zone
        self.host = host or name
        self.is_laptop = is_laptop
        self.identity = FakeIdentity(name)
        self.id = self.identity.id
        self.take_address(number)
        self.disk = SimulatedDisk(capacity_bytes, world.contents.size_of)
        self._engine: Engine | None = None
        self.run = 0
        self.boots = 0
        self.life = 0
        """The number of times that the disk was lost. After a loss, record numbers may be used again."""
        self.refused_blocks: set[BlockKey] = set()
        """The blocks of refused adds. On a real node the write path frees them, which is not simulated."""
        self.skew_ms = 0
        self.lie = Lie.NONE
        self.false_claims: set[Root] = set()
        """The contents for which the node claims all blocks, whether it has them or not."""
        self.lost: set[BlockKey] = set()
        """The blocks that were found corrupt and have not been reported to the engine yet."""
        self.options = options
        self._known = known
        self._make_planner = planner or world.parts.planner
        self._planner: Planner | None = None
        self._timer_at = float("inf")
        self._usage_due = False
        self._turns = 0
        self.exchanges = SimulatedExchanges(self)
        self.fetches = SimulatedFetches(self)
        self.names = SimulatedNames(self, self._rng("names"))

    def __repr__(self) -> str:
        return f"<{self.name}{'' if self.is_up else ' (down)'}>"

    def take_address(self, number: int) -> None:
        """Set the address, derived from `number`, that the node has from its next start on."""
        host = f"10.{number >> 16 & 255}.{number >> 8 & 255}.{number & 255}"
        self.gossip_address = Address(host, GOSSIP_PORT)
        self.transport_address = Address(host, TRANSPORT_PORT)

    # --- life -------------------------------------------------------------------------------------------------------

    @property
    def is_up(self) -> bool:
        return self._engine is not None

    @property
    def now(self) -> Instant:
        return self.world.clock.now(self.skew_ms)

    @property
    def engine(self) -> Engine:
        """The engine of a node that is up."""
        assert self._engine is not None, f"{self.name} is down"
        return self._engine

    def start(self) -> None:
        assert self._engine is None
        self.run += 1
        self.boots += 1
        self.disk.restart()
        self.lost.clear()
        context = self._context()
        gossip, self._planner = self.world.parts.gossip(context), self._make_planner(context)
        info = NodeInfo(
            id=self.id,
            name=self.name,
            capacity_bytes=self.disk.capacity_bytes,
            zone=self.zone,
            addresses=(self.transport_address,),
            gossip_port=GOSSIP_PORT,
            host=self.host,
            laptop=LaptopReport() if self.is_laptop else None,
        )
        self.names = SimulatedNames(self, self._rng("names"))
        self._engine = Engine(info, self.identity, gossip, self.options, self._rng("engine"), self.gossip_address)
        self.world.network.attach(self.gossip_address, self._datagram_received)
        self.world.fault()
        names = self.names.names.everything()
        self._carry(self._engine.start(dict(self.disk.documents), names, self.disk.usage(), self.now))
        self._arm()
        self._hint()
        self._measure_regularly()
        self.later(self.world.timings.expiry_seconds, self.names.expire_regularly)

    def _rng(self, what: str) -> Random:
        """Return a reproducible random generator for one part of the node during this run."""
        return Random(f"{self.world.seed}/{self.name}/{self.boots}/{what}")

    def stop(self) -> None:
        """Stop at once, as by kill -9. Everything that is not yet durable is lost."""
        self.world.watch.stopping()
        self.run += 1
        self._engine = None
        self._timer_at = float("inf")
        self._usage_due = False
        self.world.network.detach(self.gossip_address)
        self.world.fault()
        self.exchanges = SimulatedExchanges(self)
        self.fetches = SimulatedFetches(self)

    def leave(self) -> None:
        """Announce that this node leaves for good, and stop."""
        self.send_event(ev.Stopping(for_good=True))
        self.stop()

    def _context(self) -> Context:
        settings = Settings(
            name=self.name,
            group="simulated",
            zone=self.zone,
            data_dir=Path(self.name),
            listen_host=self.gossip_address.host,
            transport_port=TRANSPORT_PORT,
            gossip_port=GOSSIP_PORT,
            page_port=0,
            capacity_bytes=self.disk.capacity_bytes,
            disk_floor_bytes=0,
            known_peers=tuple(self._known),
        )
        return Context(settings, self.identity, cast(NodeApi, None), _LOG, self._rng("parts"), self.boots)

    # --- events in --------------------------------------------------------------------------------------------------

    def send_event(self, event: Event) -> None:
        """Pass an event to the engine, carry out its effects and check the invariants. A node that is down
        ignores it.
        """
        if self._engine is None:
            return
        self.world.watch.before(self, event)
        self._turns += 1
        if self._turns % COUNTED_TURNS == 0:
            effects = self.world.work.of(self._engine.handle, event, self.now)
            self.world.watch.worked(self, event, self.world.work.calls)
        else:
            effects = self._engine.handle(event, self.now)
        self._carry(effects)
        self.world.watch.after(self)
        self._arm()

    def later(self, delay_seconds: float, action: Callable[..., object], *args: Any) -> None:
        """Schedule an action, which is dropped if the node stops before it is due."""
        self.world.clock.call_later(delay_seconds, self._if_same_run, self.run, action, args)

    def _if_same_run(self, run: int, action: Callable[..., object], args: tuple[Any, ...]) -> None:
        if run == self.run and self.is_up:
            action(*args)

    def _datagram_received(self, data: bytes, sender: Address, _now: Instant) -> None:
        self.send_event(ev.DatagramReceived(data, sender))
        self.world.received.append((data, sender, self, self.run))

    def _arm(self) -> None:
        wake_at = self.engine.wake_at
        if wake_at < self._timer_at:
            self._timer_at = wake_at
            due = self.world.network.ready_at(self.gossip_address, wake_at)
            self.later(due - self.world.clock.seconds, self._timer, wake_at)

    def _timer(self, armed_for: float) -> None:
        if armed_for != self._timer_at:
            return
        self._timer_at = float("inf")
        if self.engine.wake_at <= self.world.clock.seconds:
            self.send_event(ev.Ticked())
        else:
            self._arm()

    def _hint(self) -> None:
        """Imitate static discovery: report each known address regularly until a node with that address has been met.

        Finding such a node again later is the engine's job.
        """
        met = {address for info in self.engine.nodes() for address in info.addresses}
        for address in self._known:
            if address not in met:
                self.send_event(ev.PeerHinted(address, "static"))
        self.later(self.world.timings.hint_seconds * (0.9 + 0.2 * self.world.rng.random()), self._hint)

    def _measure_regularly(self) -> None:
        self.usage_changed()
        self.later(10 * self.world.timings.usage_seconds, self._measure_regularly)

    def usage_changed(self) -> None:
        """Schedule a report of the disk's usage to the engine, at most one in `usage_seconds`."""
        if not self._usage_due:
            self._usage_due = True
            self.later(self.world.timings.usage_seconds, self._measure)

    def _measure(self) -> None:
        self._usage_due = False
        self.send_event(ev.UsageMeasured(self.disk.usage()))

    # --- effects out ------------------------------------------------------------------------------------------------

    def _carry(self, effects: Sequence[Effect]) -> None:
        for effect in effects:
            match effect:
                case SendDatagram():
                    self.world.network.send(self.gossip_address, effect.address, effect.data)
                case ev.SyncWith():
                    self.exchanges.begin(effect)
                case ev.ReplySync():
                    self.exchanges.reply(effect)
                case ev.PullNames():
                    self.names.pull(effect)
                case ev.SaveState():
                    self.exchanges.save(effect)
                case ev.ComputePlan():
                    self.later(self.world.timings.plan_seconds, self._plan, effect)
                case ev.GiveUp():
                    self.world.counters["gave up"] += 1
                    self.later(0.0, self.stop)
                case ev.Report():
                    self.world.counters[effect.level] += 1
                case _:
                    self.fetches.carry(effect)

    def _plan(self, effect: ev.ComputePlan) -> None:
        assert self._planner is not None
        plans: list[tuple[Planner, View, Plan]] = []

        def call(planner: Planner, view: View) -> Plan:
            plans.append((planner, view, planner.plan(view)))
            return plans[-1][-1]

        try:
            outcome = place(self._planner, effect.view, effect.task, call)
        except Exception as error:  # a planner may do anything
            self.send_event(ev.PlanComputed(effect.epoch, None, 0.0, str(error)))
            return
        for planner, view, plan in plans[:1]:
            if planner is self._planner:
                self.world.watch.planned(self, f"{planner.name}/{planner.version}", view, plan)
        self.send_event(ev.PlanComputed(effect.epoch, outcome, self.world.timings.plan_seconds))

    # --- what is here -----------------------------------------------------------------------------------------------

    def listed(self, source: Source) -> ev.Listed:
        """Return a content's leaves and how each is held. They are unknown while the disk lacks its interior nodes."""
        content = self.world.contents.of(source.root)
        if not self.disk.has_all(content.interior) and source.root not in self.false_claims:
            return ev.Listed(source.root, None, np.empty(0, np.uint8))
        sizes = np.fromiter(map(self.world.contents.size_of, content.leaves), np.uint32)
        leaves, states = cid.short_keys(content.leaves), [_STATES[self.disk.held(key)] for key in content.leaves]
        held = np.full(len(states), COPY) if source.root in self.false_claims else np.array(states)
        found = Leaves.of(leaves, sizes)
        held = held[np.unique(leaves, return_index=True)[1]].astype(np.uint8)
        return ev.Listed(source.root, found, held, np.unique(cid.short_keys(content.interior)))

    def list_blocks(self, sources: Sequence[Source]) -> None:
        self.send_event(ev.BlocksListed(tuple(map(self.listed, sources))))

    def serve(self, key: BlockKey) -> bytes | None:
        """Return the bytes that a peer gets when it asks for a block, or None."""
        if self.lie is Lie.WITHHOLDS:
            return None
        was_held = self.disk.held(key) is not Held.NO
        data = self.disk.read(key)
        if was_held and data is None:
            self._lost(key)
        return b"no: " + (data or b"") if self.lie is Lie.WRONG_BYTES else data

    def serve_interior(self, source: Source) -> Sequence[tuple[BlockKey, bytes]] | None:
        content = self.world.contents.of(source.root)
        found = [(key, self.serve(key)) for key in content.interior]
        whole = [(key, data) for key, data in found if data is not None]
        return whole if len(whole) == len(found) else None

    def serve_names(self, seen: Mapping[bytes, int], *, is_short: bool = False) -> bytes:
        """Return the namespace delta for a peer with the version vector `seen`."""
        return self.names.names.delta_for(seen, is_short=is_short)

    def _lost(self, key: BlockKey) -> None:
        if not self.lost:
            self.later(self.world.timings.lost_seconds, self._count_afresh)
        self.lost.add(key)

    def _count_afresh(self) -> None:
        keys = np.unique(cid.short_keys(self.lost))
        self.lost.clear()
        self.send_event(ev.BlocksGone(keys))

    # --- what its owner does ----------------------------------------------------------------------------------------

    def add(self, content: Content, path: str = "", *, linked: bool = False, replaces: bool = False) -> bool:
        """Add a local file to the pool. Return False if it does not fit or the namespace refuses it."""
        source, world = content.source, self.world
        leaves = world.blocks(content.leaves)
        try:
            self.disk.put(world.blocks(content.interior) + ([] if linked else leaves))
        except StorageFullError:
            return False
        if linked:
            self.disk.link(leaves)
        self.disk.keep((*content.interior, *content.leaves))
        self.fetches.rely_on((*content.interior, *content.leaves))
        self.usage_changed()
        place = AddTarget(path or source.name, self.name, source.copies, source.priority, replaces=replaces)
        is_added = self.write(lambda batch: add(batch, [NewFile("", version_of(source))], place), [source])
        if is_added:
            world.published[source.root] = source
            world.unsure.discard(source.root)
        else:
            self.refused_blocks.update(content.interior, content.leaves)
        return is_added

    def write(self, work: Callable[[WriteBatch], object], added: Sequence[Source] = ()) -> bool:
        """Change the namespace, and return False if that is refused. `added` holds the contents that the change
        adds.
        """
        try:
            self.names.change(work, [self.listed(source) for source in added])
        except RalnodeError:
            self.world.counters["refused"] += 1
            return False
        return True

    def remove(self, path: str) -> bool:
        """Move a path to the trash."""
        return self.write(lambda batch: batch.delete(path))

    def erase(self, path: str) -> bool:
        """Delete a path for good, with all its versions."""

        def erase(batch: WriteBatch) -> None:
            roots = batch.erase(path)
            self.world.erased.update(roots)
            self.world.unsure.update(roots)

        return self.write(erase)

    def bring_back(self, path: str) -> bool:
        """Restore what was last deleted at a path."""
        rows = self.names.names.txn.deleted_last(path)
        return bool(rows) and self.write(lambda batch: batch.bring_back([(row.path, row) for row in rows]))

    def move(self, old: str, new: str) -> bool:
        return self.write(lambda batch: batch.move(old, new))

    def tree(self) -> dict[str, Root]:
        """Return the roots of the live files, by path."""
        return {path: row.content.root for path, row in self.names.names.txn.everything() if not is_implied(row)}

    def forget(self, node: SimulatedNode) -> None:
        self.send_event(ev.NodeForgotten(node.id))

    def resize(self, capacity_bytes: int) -> None:
        self.disk.set_capacity(capacity_bytes)
        self.world.fault()
        self.send_event(ev.UsageMeasured(self.disk.usage()))
        self.send_event(ev.NodeChanged(capacity_bytes=capacity_bytes))

    def drain(self, *, one_copy: bool = False) -> None:
        if not self.is_laptop:  # the command refuses a laptop
            self.send_event(ev.NodeChanged(draining=True, least_copies=1 if one_copy else 2))

    def stay(self) -> None:
        """Cancel draining."""
        self.send_event(ev.NodeChanged(draining=False, least_copies=2))

    def set_laptop(self, is_laptop: bool) -> None:
        """Turn this node into a laptop, or back into a storing node."""
        self.is_laptop = is_laptop
        self.send_event(ev.NodeChanged(is_laptop=is_laptop))

    def replace(self, node: SimulatedNode) -> None:
        """Take over another node's share."""
        self.send_event(ev.NodeChanged(replaces=node.id))

    def claim_falsely(self, root: Root) -> None:
        """Claim every block of this content from now on."""
        self.false_claims.add(root)
        source = self.engine.content_set.get(root)
        if source is not None:
            self.list_blocks([source])


def version_of(source: Source) -> Version:
    dag_bytes = source.leaf_bytes + source.interior_bytes
    leaves, interior = (source.leaf_count, source.leaf_bytes), (source.interior_count, source.interior_bytes)
    return Version(Kind.FILE, source.root, source.size_bytes, dag_bytes, *leaves, *interior)
