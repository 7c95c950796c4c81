"""What must hold after every event of a simulated cluster (S1, S3 to S9), and the trace by which two runs are compared.

Cheap checks run after each event for the node concerned, a sweep over all nodes every so many events. A breach raises
`InvariantError`; the message names the rule.
"""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final, Protocol

from ralnode.api import Address, BlockKey, Health, Held, Instant, Liveness, NodeId, Plan, Root, View
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.cluster.node_records import RECORD
from ralnode.engine.cluster.signed_records import trust
from ralnode.engine.engine import Engine
from ralnode.engine.events import Event
from ralnode.testing.name_rules import NameRules
from ralnode.testing.simulated_disk import SimulatedDisk
from ralnode.testing.world import Machine, World

SWEEP_EVENTS: Final = 500
"""Between two sweeps in a small cluster. A sweep looks at every pair of nodes: in a large one they are rarer."""
SMALL_NODES: Final = 12
TURN_CALLS_MAX: Final = 50_000
"""In a small cluster; about 20 ms. 256 new records, the most that one message brings, take 23,000; the busiest turn of the
seeds, 4,000."""
PAIR_SECONDS: Final = 90.0
"""So long after the last fault no node may take a live, connected node for dead (S7): SWIM needs 16 s at 1,000 nodes, a
healed partition two rejoin rounds of 36 s at most."""


TRUTH_SECONDS: Final = 15.0
"""So old may be what a status tells."""
LOOK_SECONDS: Final = 3.0
"""Between two looks at what the nodes say of the files."""


class InvariantError(AssertionError):
    """An invariant does not hold."""


class Watched(Machine, Protocol):
    """What the checks look at."""

    disk: SimulatedDisk
    life: int
    lost: set[BlockKey]
    boasts: set[Root]

    @property
    def is_up(self) -> bool: ...

    @property
    def engine(self) -> Engine:
        """Of a node that is up."""
        ...


class Unwatched:
    """Implements `Watch` for a node that is expected to do wrong."""

    def before(self, node: Machine, event: Event) -> None: ...

    def after(self, node: Machine) -> None: ...

    def stopping(self) -> None: ...

    def worked(self, node: Machine, event: Event, calls: int) -> None: ...

    def saved(self, node: Machine, items: Mapping[bytes, bytes | None]) -> None: ...

    def named(self, node: Machine, *, by_user: bool) -> None: ...

    def deleting(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def deleted(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def decided_to_let_go(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def letting_go(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def planned(self, node: Machine, planner: str, view: View, plan: Plan) -> None: ...


class Safety:
    """Implements `Watch`. `nodes` is filled by the cluster."""

    def __init__(self) -> None:
        self.world: World | None = None
        self.nodes: dict[NodeId, Watched] = {}
        self.event_count = 0
        self.calls_max = 0
        """Of one turn of any node; see testing/work.py."""
        self.trace = 0
        self._sweep_at = SWEEP_EVENTS
        self._look_at = 0.0
        self._lacking_since: dict[Root, float] = {}
        """When a file was first seen without all its copies; it had them all at no look since."""
        self._copy_seen_at: dict[tuple[NodeId, BlockKey], float] = {}
        """The copies that a status may still count: those seen within TRUTH_SECONDS."""
        self._awake_since: dict[NodeId, float] = {}
        """Of nodes that have stood still: nobody can ask them meanwhile."""
        self._needed_when_decided: dict[tuple[NodeId, BlockKey], Mapping[Root, int]] = {}
        """For each block that a node is letting go of, the copies that each file had to keep when the node decided so."""
        self._names = NameRules()
        self._written: dict[tuple[NodeId, int, int], bytes] = {}
        self._plans: dict[object, tuple[str, bytes]] = {}

    # --- called by the simulation -----------------------------------------------------------------------------------

    def before(self, node: Machine, event: Event) -> None:
        assert self.world is not None
        self.event_count += 1
        line = f"{self.world.clock.seconds:.9f} {node.name} {_in_short(event)!r}"
        self.trace = zlib.crc32(line.encode(), self.trace)

    def worked(self, node: Machine, event: Event, calls: int) -> None:
        """L6: no turn holds up the event loop, where probes wait to be answered."""
        self.calls_max = max(self.calls_max, calls)
        if calls > TURN_CALLS_MAX * max(1, len(self.nodes) // SMALL_NODES):
            raise self._violation("L6", node, f"took {calls:,} function calls for {_in_short(event)!r}")

    def after(self, machine: Machine) -> None:
        node = self._watched(machine)
        self._quota_is_kept(node)
        if self.event_count >= self._sweep_at:
            self._sweep_at = self.event_count + SWEEP_EVENTS * max(1, len(self.nodes) ** 2 // SMALL_NODES**2)
            self.sweep()
        if self._now >= self._look_at:
            self._look_at = self._now + LOOK_SECONDS
            self._status_is_true()

    def stopping(self) -> None:
        """Files may have been whole until now."""
        self._status_is_true()

    def saved(self, machine: Machine, items: Mapping[bytes, bytes | None]) -> None:
        """Durable now, and only now shown to others."""
        self._numbers_are_used_once(self._watched(machine), items)

    def named(self, machine: Machine, *, by_user: bool) -> None:
        """S6: what a user has deleted does not come back by itself, nothing vanishes without having been ended, and no number of a
        writer stands for two versions."""
        assert self.world is not None
        node = self._watched(machine)
        table = node.disk.table
        rows = {row.id: row for row in table.rows("1")}
        disk, erased = (node.id, node.life), self.world.erased
        problem = self._names.changed(disk, rows, table.value("expired"), erased, by_user=by_user)
        if problem:
            raise self._violation("S6", node, problem)

    def deleting(self, machine: Machine, keys: Sequence[BlockKey]) -> None:
        """S1: it has decided to delete these. Only what a user has deleted for good goes, and never what a file here still has."""
        assert self.world is not None
        node, going, contents = self._watched(machine), set(keys), self.world.contents
        for root in self.world.erased:
            going.difference_update(contents.of(root).leaves, contents.of(root).interior)
        if going:
            raise self._violation("S1", node, f"deletes {len(going)} blocks of what no user has deleted for good")
        for kept in node.engine.files.all():
            content = contents.of(kept.root)
            if kept.root in node.engine.table and not set(keys).isdisjoint((*content.leaves, *content.interior)):
                raise self._violation("S1", node, f"deletes blocks of {kept.name}, which is there")

    def deleted(self, machine: Machine, keys: Sequence[BlockKey]) -> None:
        """S1: these go now."""
        assert self.world is not None
        node, going = self._watched(machine), set(keys)
        others = [other for other in self.nodes.values() if other is not node]
        for root in self._wanted():
            for key in going.intersection(self.world.contents.of(root).leaves):
                if node.disk.held(key) is Held.COPY and not any(
                    other.disk.held(key) is not Held.NO for other in others
                ):
                    raise self._violation("S1", node, f"deletes the last copy of a block of {self._name_of(root)}")

    def decided_to_let_go(self, machine: Machine, keys: Sequence[BlockKey]) -> None:
        """Note how many copies must stay by what the node knows now. Its disk may be done only after further news."""
        node = self._watched(machine)
        needed = {root: self._copies_to_leave(node, root) for root in self._wanted()}
        self._needed_when_decided.update(((node.id, key), needed) for key in keys)

    def letting_go(self, machine: Machine, keys: Sequence[BlockKey]) -> None:
        """S2: a block that becomes cache here has enough copies on other disks, of machines that are on or off.

        The copies are counted now. A wish for more of them counts only if the node knew of it when it decided.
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
        known = node.engine.files.get(root)
        if known is None or root not in node.engine.table or self.world.has_lost:
            return 1
        return min(2, known.copies, node.engine.least_copies)

    def planned(self, node: Machine, planner: str, view: View, plan: Plan) -> None:
        """S8: equal views and planners, equal owners."""
        if plan.owners is None:
            return
        blocks = (view.blocks.keys, view.blocks.sizes, view.blocks.copies, view.blocks.priority)
        facts = (planner, view.nodes, *(zlib.crc32(column.tobytes()) for column in blocks))
        other, owners = self._plans.setdefault(facts, (node.name, plan.owners.tobytes()))
        if owners != plan.owners.tobytes():
            raise self._violation("S8", node, f"plans otherwise than {other} with the same view")

    # --- after each event -------------------------------------------------------------------------------------------

    def _quota_is_kept(self, node: Watched) -> None:
        usage = node.disk.usage()
        if usage.used_bytes + usage.reserved_bytes > node.disk.used_bytes_max or usage.reserved_bytes < 0:
            raise self._violation("S3", node, f"uses {usage}")

    def _numbers_are_used_once(self, node: Watched, items: Mapping[bytes, bytes | None]) -> None:
        """S6: no number of a node's record stands for different bytes within one life of the disk."""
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
        """Over all nodes: what is stored (S4), what is advertised (S5), who is held for dead (S7)."""
        assert self.world is not None
        for node in self.nodes.values():
            for key in node.disk.stored():
                if not node.disk.is_rotten(key) and node.disk.peek(key) != self.world.contents.data_of(key):
                    raise self._violation("S4", node, f"stores wrong bytes under {key.hex()[-8:]}")
            if node.is_up and not node.boasts:
                self._copies_are_on_disk(node)
        if self.world.clock.seconds - self.world.last_fault_at > PAIR_SECONDS and not self.world.is_stormy:
            self._no_live_node_stays_dead()

    def _copies_are_on_disk(self, node: Watched) -> None:
        """S5: what a node would vouch for is there."""
        assert self.world is not None
        rows = node.engine.table.all_rows()
        for key in self.world.contents.keys_of(rows.keys[rows.held == COPY]):
            if node.disk.held(key) is not Held.COPY and key not in node.lost:
                raise self._violation("S5", node, f"claims a copy of {key.hex()[-8:]} and has {node.disk.held(key)}")

    def _status_is_true(self) -> None:
        """S10: no node calls the files safe unless each of their copies was there within the last seconds.

        The copies need not have been there together: a status is made of reports, and each has its own age.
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
        self._lacking_since = {root: self._lacking_since.get(root, self._now) for root in lacking}
        lacking = {root for root, since in self._lacking_since.items() if self._now >= since + TRUTH_SECONDS}
        recent = self._recent_copies(up)
        is_copied = any(other.is_up and self.nodes.get(other.id) is not other for other in self.world.machines.values())
        if not lacking or is_copied or any(node.boasts for node in self.nodes.values()):
            return
        for node in up:
            if self._now < self._awake_since.get(node.id, 0.0) + TRUTH_SECONDS:
                continue
            status = node.engine.status(self.world.clock.now())
            entries = node.engine.files.entries
            unsafe = {
                name
                for root in lacking
                for name in node.engine.files.entries_with([root])
                & entries.keys()  # a deleted version may ask for more copies than they do
                if any(recent[key] < min(entries[name].copies, len(up)) for key in self.world.contents.of(root).leaves)
            }
            if status.health in (Health.HEALTHY, Health.FULL) and unsafe:
                raise self._violation("S10", node, f"says {status.sentence!r} while {min(unsafe)} lacks copies")

    def _recent_copies(self, up: Sequence[Watched]) -> Counter[BlockKey]:
        """Note the copies that are there now, and count those of each block that were within TRUTH_SECONDS."""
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
        """S9: a packet that is foreign, damaged or repeated changes nothing. Timers that are due run before."""
        assert self.world is not None
        node = self._watched(machine)
        now = self.world.clock.now()
        machine.tell(ev.Ticked())
        before = _state(node.engine, now)
        machine.tell(ev.DatagramReceived(data, sender))
        if _state(node.engine, now) != before:
            raise self._violation("S9", node, f"lets a foreign packet change its state ({data[:16].hex()}…)")

    # --- helpers ----------------------------------------------------------------------------------------------------

    @property
    def _now(self) -> float:
        assert self.world is not None
        return self.world.clock.seconds

    def _wanted(self) -> list[Root]:
        """Contents that users have, or could bring back; but not what was deleted for good here and given another name there."""
        assert self.world is not None
        wanted = self._names.wanted((node.id, node.life) for node in self.nodes.values())
        return sorted(wanted - self.world.unsure)

    def _copies_of(self, root: Root) -> int:
        """How many are wanted, by the nodes that are up and know the file."""
        known = [node.engine.files.get(root) for node in self.nodes.values() if node.is_up]
        return min((source.copies for source in known if source is not None), default=0)

    def _name_of(self, root: Root) -> str:
        assert self.world is not None
        return self.world.contents.of(root).source.name

    def _watched(self, machine: Machine) -> Watched:
        return self.nodes[machine.id]

    def _violation(self, rule: str, node: Machine, what: str) -> InvariantError:
        assert self.world is not None
        return InvariantError(f"{rule} at {self.world.clock.seconds:.3f} s, seed {self.world.seed}: {node.name} {what}")


def _in_short(event: Event) -> object:
    """Long bodies by their checksum: all of an exchange would take longer to print than to handle."""
    if isinstance(event, ev.SyncRequested | ev.SyncAnswered):
        return replace(event, body=zlib.crc32(event.body).to_bytes(4, "big"))
    return event


def _state(engine: Engine, now: Instant) -> object:
    """All that a packet could change, as others can see it."""
    held = engine.table.all_rows().held.tobytes()
    return list(engine.members), engine.files.turn, engine.nodes(), held, engine.made
