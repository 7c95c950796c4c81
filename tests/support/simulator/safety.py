"""Checks the safety invariants of a simulated cluster as it runs, and keeps a checksum of its events to compare runs.

Cheap checks follow each event, and a sweep over all nodes runs at intervals. A violation raises `InvariantError`, which
names the rule:

- S1: only blocks that a user has deleted for good are deleted.
- S2: a replica is released only if enough others remain.
- S3: a node stays within its capacity.
- S4: stored bytes match their keys.
- S5: a node claims only replicas that it has.
- S6: versions and records are never lost, resurrected or renumbered (see name_rules.py).
- S7: a live, connected node is not considered dead for long.
- S8: equal views give equal plans.
- S9: a foreign, damaged or replayed packet changes nothing.
- S10: the status does not call files safe that lack replicas.
- L6: no event takes long enough to stall the event loop.
"""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final, Protocol

import numpy as np

from ralnode.api import Address, BlockKey, Health, Held, Instant, Liveness, NodeId, Plan, Root, View
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.cluster.node_records import RECORD
from ralnode.engine.cluster.signed_records import trust
from ralnode.engine.engine import Engine
from ralnode.engine.events import Event
from simulator.name_rules import NameRules
from simulator.simulated_disk import SimulatedDisk
from simulator.world import Machine, World

SWEEP_EVENTS: Final = 500
"""The events between two sweeps in a small cluster. A sweep checks all pairs of nodes, so large ones sweep less
often.
"""
SMALL_NODES: Final = 12
TURN_CALLS_MAX: Final = 50_000
"""The most function calls for one event in a small cluster, about 20 ms. The largest message, with 256 new records,
takes 23,000; the busiest event of the fixed seeds takes 4,000.
"""
PAIR_SECONDS: Final = 90.0
"""The time after the last fault from which S7 applies. SWIM needs 16 s at 1,000 nodes, and a healed partition needs two
rejoin rounds of at most 36 s.
"""


TRUTH_SECONDS: Final = 15.0
"""The greatest age of the facts on which a status may rest (S10)."""
CHECK_SECONDS: Final = 3.0
"""The interval between checks of the nodes' statuses."""


class InvariantError(AssertionError):
    """An invariant does not hold."""


class Watched(Machine, Protocol):
    """The parts of a simulated node that the checks read."""

    disk: SimulatedDisk
    life: int
    lost: set[BlockKey]
    false_claims: set[Root]

    @property
    def is_up(self) -> bool: ...

    @property
    def engine(self) -> Engine:
        """The engine, which exists only while the node is up."""
        ...


class Unwatched:
    """A `Watch` that checks nothing, for a node that is expected to misbehave."""

    def before(self, node: Machine, event: Event) -> None: ...

    def after(self, node: Machine) -> None: ...

    def stopping(self) -> None: ...

    def worked(self, node: Machine, event: Event, calls: int) -> None: ...

    def saved(self, node: Machine, items: Mapping[bytes, bytes | None]) -> None: ...

    def named(self, node: Machine, *, by_user: bool) -> None: ...

    def deleting(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def deleted(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def release_decided(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def releasing(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def planned(self, node: Machine, planner: str, view: View, plan: Plan) -> None: ...


class Safety:
    """The `Watch` that checks the invariants. The `Cluster` sets `world` and fills `nodes`."""

    def __init__(self) -> None:
        self.world: World | None = None
        self.nodes: dict[NodeId, Watched] = {}
        self.event_count = 0
        self.calls_max = 0
        """The most function calls that one event of any node has taken; see work.py."""
        self.trace = 0
        self._sweep_at = SWEEP_EVENTS
        self._check_at = 0.0
        self._missing_since: dict[Root, float] = {}
        """The time since which every check has found a content to lack replicas, by content."""
        self._copy_seen_at: dict[tuple[NodeId, BlockKey], float] = {}
        """The replicas that a status may still count, because they were seen within TRUTH_SECONDS."""
        self._awake_since: dict[NodeId, float] = {}
        """The time when each paused node resumes. Its status is not checked until TRUTH_SECONDS later."""
        self._needed_when_decided: dict[tuple[NodeId, BlockKey], Mapping[Root, int]] = {}
        """The replicas that each content had to keep when a node decided to release a block, for each block being
        released.
        """
        self._names = NameRules()
        self._written: dict[tuple[NodeId, int, int], bytes] = {}
        self._plans: dict[object, tuple[str, bytes]] = {}

    # --- called by the simulation -----------------------------------------------------------------------------------

    def before(self, node: Machine, event: Event) -> None:
        assert self.world is not None
        self.event_count += 1
        line = f"{self.world.clock.seconds:.9f} {node.name} {_describe(event)}"
        self.trace = zlib.crc32(line.encode(), self.trace)

    def worked(self, node: Machine, event: Event, calls: int) -> None:
        """Check L6: no event may stall the event loop, where gossip probes wait for their answers."""
        self.calls_max = max(self.calls_max, calls)
        if calls > TURN_CALLS_MAX * max(1, len(self.nodes) // SMALL_NODES):
            raise self._violation("L6", node, f"took {calls:,} function calls for {_describe(event)}")

    def after(self, machine: Machine) -> None:
        node = self._watched(machine)
        self._quota_is_kept(node)
        if self.event_count >= self._sweep_at:
            self._sweep_at = self.event_count + SWEEP_EVENTS * max(1, len(self.nodes) ** 2 // SMALL_NODES**2)
            self.sweep()
        if self._now >= self._check_at:
            self._check_at = self._now + CHECK_SECONDS
            self._status_is_true()

    def stopping(self) -> None:
        """Check the statuses before a node stops, while the files may still have all their replicas."""
        self._status_is_true()

    def saved(self, machine: Machine, items: Mapping[bytes, bytes | None]) -> None:
        """Check S6 for node records that have just become durable, and so visible to peers."""
        self._numbers_are_used_once(self._watched(machine), items)

    def named(self, machine: Machine, *, by_user: bool) -> None:
        """Check S6 after a change of a node's namespace."""
        assert self.world is not None
        node = self._watched(machine)
        table = node.disk.table
        rows = {row.id: row for row in table.all_rows()}
        disk, erased = (node.id, node.life), self.world.erased
        problem = self._names.changed(disk, rows, table.value("expired"), erased, by_user=by_user)
        if problem:
            raise self._violation("S6", node, problem)

    def deleting(self, machine: Machine, keys: Sequence[BlockKey]) -> None:
        """Check S1 for a decision to delete: the blocks belong to erased content, and to no file that the node
        knows.
        """
        assert self.world is not None
        node, going, contents = self._watched(machine), set(keys), self.world.contents
        for root in self.world.erased:
            going.difference_update(contents.of(root).leaves, contents.of(root).interior)
        if going:
            raise self._violation("S1", node, f"deletes {len(going)} blocks of what no user has deleted for good")
        for kept in node.engine.content_set.all():
            content = contents.of(kept.root)
            if kept.root in node.engine.table and not set(keys).isdisjoint((*content.leaves, *content.interior)):
                raise self._violation("S1", node, f"deletes blocks of {kept.name}, which is there")

    def deleted(self, machine: Machine, keys: Sequence[BlockKey]) -> None:
        """Check S1 at the moment of deletion: no last replica of a wanted block goes."""
        assert self.world is not None
        node, going = self._watched(machine), set(keys)
        others = [other for other in self.nodes.values() if other is not node]
        for root in self._wanted():
            for key in going.intersection(self.world.contents.of(root).leaves):
                if node.disk.held(key) is Held.COPY and not any(
                    other.disk.held(key) is not Held.NO for other in others
                ):
                    raise self._violation("S1", node, f"deletes the last copy of a block of {self._name_of(root)}")

    def release_decided(self, machine: Machine, keys: Sequence[BlockKey]) -> None:
        """Record how many replicas must stay by what the node knows now. It may learn more before its disk acts."""
        node = self._watched(machine)
        needed = {root: self._copies_to_leave(node, root) for root in self._wanted()}
        self._needed_when_decided.update(((node.id, key), needed) for key in keys)

    def releasing(self, machine: Machine, keys: Sequence[BlockKey]) -> None:
        """Check S2: a released block has enough replicas on other disks, whether their machines are on or off.

        The replicas are counted now. A raised replica count applies only if the node knew of it when it decided.
        """
        assert self.world is not None
        node, copies = self._watched(machine), Counter[BlockKey]()
        for other in self.nodes.values():
            if other is not node:
                copies.update(other.disk.copies())
        decided = {key: self._needed_when_decided.pop((node.id, key), None) for key in keys}
        for root in self._wanted():
            needed = self._copies_to_leave(node, root)
            for key in decided.keys() & self.world.contents.of(root).leaves:
                then = decided[key]
                if copies[key] < (needed if then is None else min(needed, then.get(root, 1))):
                    raise self._violation(
                        "S2", node, f"lets go of a block of {self._name_of(root)}, {copies[key]} copies are left"
                    )

    def _copies_to_leave(self, node: Watched, root: Root) -> int:
        """Return how many copies of a file's blocks must stay elsewhere. If the file is new to the node, its author's copy is enough."""
        assert self.world is not None
        known = node.engine.content_set.get(root)
        if known is None or root not in node.engine.table or self.world.has_lost:
            return 1
        return min(2, known.copies, node.engine.least_copies)

    def planned(self, node: Machine, planner: str, view: View, plan: Plan) -> None:
        """Check S8: the same planner gives the same owners for the same view on every node."""
        if plan.owners is None:
            return
        blocks = (view.blocks.keys, view.blocks.sizes, view.blocks.copies, view.blocks.priority, view.blocks.groups)
        facts = (planner, view.nodes, *(zlib.crc32(column.tobytes()) for column in blocks if column is not None))
        other, owners = self._plans.setdefault(facts, (node.name, plan.owners.tobytes()))
        if owners != plan.owners.tobytes():
            raise self._violation("S8", node, f"plans otherwise than {other} with the same view")

    # --- after each event -------------------------------------------------------------------------------------------

    def _quota_is_kept(self, node: Watched) -> None:
        disk = node.disk
        if disk.used_bytes + disk.reserved_bytes > disk.used_bytes_max or disk.reserved_bytes < 0:
            raise self._violation("S3", node, f"uses {disk.usage()}")

    def _numbers_are_used_once(self, node: Watched, items: Mapping[bytes, bytes | None]) -> None:
        """Check S6: a record's number never stands for different bytes, unless the node has lost its disk."""
        prefix = RECORD + node.id
        for name, envelope in items.items():
            if envelope is None or not name.startswith(prefix):
                continue
            signed = trust(envelope)
            if any(self._written.get((node.id, life, signed.number)) == envelope for life in range(node.life)):
                continue  # its own, from before it lost its disk, come back from a peer
            known = self._written.setdefault((node.id, node.life, signed.number), envelope)
            if known != envelope:
                raise self._violation("S6", node, f"uses number {signed.number} twice")

    # --- now and then -----------------------------------------------------------------------------------------------

    def sweep(self) -> None:
        """Check all nodes for their stored bytes (S4), their claimed replicas (S5) and their view of who is dead
        (S7).
        """
        assert self.world is not None
        for node in self.nodes.values():
            for key in node.disk.stored():
                if not node.disk.is_rotten(key) and node.disk.peek(key) != self.world.contents.data_of(key):
                    raise self._violation("S4", node, f"stores wrong bytes under {key.hex()[-8:]}")
            if node.is_up and not node.false_claims:
                self._copies_are_on_disk(node)
        if self.world.clock.seconds - self.world.last_fault_at > PAIR_SECONDS and not self.world.is_stormy:
            self._no_live_node_stays_dead()

    def _copies_are_on_disk(self, node: Watched) -> None:
        """Check S5: every replica in the node's block table is on its disk."""
        assert self.world is not None
        rows = node.engine.table.all_rows()
        for key in self.world.contents.keys_of(rows.keys[rows.held == COPY]):
            if node.disk.held(key) is not Held.COPY and key not in node.lost:
                raise self._violation("S5", node, f"claims a copy of {key.hex()[-8:]} and has {node.disk.held(key)}")

    def _status_is_true(self) -> None:
        """Check S10: no node calls the files safe unless each of their replicas existed within TRUTH_SECONDS.

        The replicas need not have existed at the same time, because a status combines reports of different ages.
        """
        assert self.world is not None
        up = [node for node in self.nodes.values() if node.is_up]
        copies = Counter(key for node in up for key in node.disk.copies())
        lacking = {
            root
            for root in self._wanted()
            if any(copies[key] < min(self._copies_of(root), len(up)) for key in self.world.contents.of(root).leaves)
        }
        for node in up:
            awake_at = self.world.network.ready_at(node.gossip_address, self._now)
            if awake_at > self._now:
                self._awake_since[node.id] = awake_at
        self._missing_since = {root: self._missing_since.get(root, self._now) for root in lacking}
        lacking = {root for root, since in self._missing_since.items() if self._now >= since + TRUTH_SECONDS}
        recent = self._recent_copies(up)
        is_copied = any(other.is_up and self.nodes.get(other.id) is not other for other in self.world.machines.values())
        if not lacking or is_copied or any(node.false_claims for node in self.nodes.values()):
            return
        for node in up:
            if self._now < self._awake_since.get(node.id, 0.0) + TRUTH_SECONDS:
                continue
            status = node.engine.status(self.world.clock.now())
            entries = node.engine.content_set.entries
            unsafe = {
                name
                for root in lacking
                for name in node.engine.content_set.entries_with([root])
                & entries.keys()  # a deleted version may ask for more copies than they do
                if any(recent[key] < min(entries[name].copies, len(up)) for key in self.world.contents.of(root).leaves)
            }
            if status.health in (Health.HEALTHY, Health.FULL) and unsafe:
                raise self._violation("S10", node, f"says {status.sentence!r} while {min(unsafe)} lacks copies")

    def _recent_copies(self, up: Sequence[Watched]) -> Counter[BlockKey]:
        """Record the replicas that exist now, and count for each block those seen within TRUTH_SECONDS."""
        now = self._now
        self._copy_seen_at = {copy: at for copy, at in self._copy_seen_at.items() if now < at + TRUTH_SECONDS}
        self._copy_seen_at.update(((node.id, key), now) for node in up for key in node.disk.copies())
        return Counter(key for _, key in self._copy_seen_at)

    def _no_live_node_stays_dead(self) -> None:
        assert self.world is not None
        for node in self.nodes.values():
            for other in self.nodes.values():
                if node is other or not node.is_up or not self.world.can_talk(node, other):
                    continue
                is_known = node.engine.node(other.id) is not None
                is_admitted = node.engine.active_features <= other.engine.options.features
                if is_known and is_admitted and node.engine.liveness(other.id) is Liveness.DEAD:
                    raise self._violation("S7", node, f"still holds {other.name} for dead")

    def check_inert(self, machine: Machine, data: bytes, sender: Address) -> None:
        """Check S9: deliver a foreign, damaged or replayed packet, after any due timers, and expect no change."""
        assert self.world is not None
        node = self._watched(machine)
        now = self.world.clock.now()
        machine.send_event(ev.Ticked())
        before = _state(node.engine, now)
        machine.send_event(ev.DatagramReceived(data, sender))
        if _state(node.engine, now) != before:
            raise self._violation("S9", node, f"lets a foreign packet change its state ({data[:16].hex()}…)")

    # --- helpers ----------------------------------------------------------------------------------------------------

    @property
    def _now(self) -> float:
        assert self.world is not None
        return self.world.clock.seconds

    def _wanted(self) -> list[Root]:
        """Return the contents that users have or could restore, except those erased on some node and not added
        since.
        """
        assert self.world is not None
        wanted = self._names.wanted((node.id, node.life) for node in self.nodes.values())
        return sorted(wanted - self.world.unsure)

    def _copies_of(self, root: Root) -> int:
        """Return the lowest replica count that a running node wants for a content, or 0 if none knows it."""
        known = [node.engine.content_set.get(root) for node in self.nodes.values() if node.is_up]
        return min((source.copies for source in known if source is not None), default=0)

    def _name_of(self, root: Root) -> str:
        assert self.world is not None
        return self.world.contents.of(root).source.name

    def _watched(self, machine: Machine) -> Watched:
        return self.nodes[machine.id]

    def _violation(self, rule: str, node: Machine, what: str) -> InvariantError:
        assert self.world is not None
        return InvariantError(f"{rule} at {self.world.clock.seconds:.3f} s, seed {self.world.seed}: {node.name} {what}")


def _describe(value: Any) -> str:
    """Return a text for an event or a part of it, with a checksum in place of each array and byte string.

    Printing those would take longer than handling the event.
    """
    if isinstance(value, bytes):
        return f"#{zlib.crc32(value):08x}"
    if isinstance(value, np.ndarray):
        return _describe(value.tobytes())
    if isinstance(value, tuple | list):
        return f"({', '.join(map(_describe, value))})"
    if (field_names := getattr(value, "__dataclass_fields__", None)) is not None:
        return type(value).__name__ + _describe([getattr(value, name) for name in field_names])
    return repr(value)


def _state(engine: Engine, now: Instant) -> object:
    """Return the engine's visible state that a packet could change."""
    held = engine.table.all_rows().held.tobytes()
    return list(engine.members), engine.content_set.turn, engine.nodes(), held, engine.active_plan
