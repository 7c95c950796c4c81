"""Generates random user actions and faults for a simulated `Cluster` (see simulation.py).

A seed decides the whole schedule. Each action returns a line for the log, so that a failing seed can be understood.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Final

from ralnode.api import Source
from ralnode.api.limits import MIB
from ralnode.namespace.model.rows import DAY_MS
from ralnode.testing.datagrams import Conditions
from simulator.simulated_node import SimulatedNode
from simulator.simulation import Cluster, NodeSpec

NODES_MAX: Final = 12
DOWN_MAX: Final = 2
SKEW_MS_MAX: Final = 150_000
"""The largest clock error. Two nodes then differ by less than the limit at which they refuse each other's changes."""
PARTITION_SECONDS: Final = (1.0, 45.0, 120.0)
DISK_LEFT_BYTES: Final = (0, 5 * MIB, 50 * MIB)
FOLDERS: Final = ("", "", "", "album/", "album/2026/")
CAPACITIES: Final = (64 * MIB, 256 * MIB, 512 * MIB, 1024 * MIB)


class ChaosSchedule:
    """A weighted random choice of actions against one cluster. `log` has a line for each action."""

    def __init__(self, cluster: Cluster, rng: Random) -> None:
        self.cluster = cluster
        self.log: list[str] = []
        self._rng = rng
        self._sources: list[Source] = []
        self._acts: list[tuple[int, Callable[[], str]]] = [
            (6, self._add),
            (2, self._remove),
            (1, self._erase),
            (1, self._bring_back),
            (2, self._move),
            (1, self._add_again),
            (1, self._empty_trash),
            (4, self._crash),
            (5, self._restart),
            (1, self._lose_disk),
            (3, self._partition),
            (3, self._heal),
            (1, self._cut),
            (2, self._change_network),
            (1, self._pause),
            (1, self._skew),
            (2, self._resize),
            (1, self._shrink),
            (1, self._drain),
            (1, self._stay),
            (1, self._rot),
            (2, self._fill_disk),
            (1, self._join),
            (1, self._leave),
            (2, self._inject),
        ]

    def play(self, count: int) -> None:
        """Run `count` random actions with pauses between them.

        Afterwards correct all clocks, and free the disks that other programs filled.
        """
        weights = [weight for weight, _ in self._acts]
        for _ in range(count):
            _, act = self._rng.choices(self._acts, weights)[0]
            self.note(act())
            self.cluster.run(self._rng.choice((0.0, 0.1, 1.0, 3.0, 10.0, 30.0)))
        for node in self.cluster.nodes.values():
            node.skew_ms = 0
            node.disk.foreign_bytes = 0

    def note(self, line: str) -> None:
        self.log.append(f"{self.cluster.clock.seconds:9.3f}  {line}")

    # --- users ------------------------------------------------------------------------------------------------------

    def _add(self) -> str:
        node = self._someone_up()
        if node is None:
            return "no node is up to add anything"
        first_content, paths = None, sorted(node.tree())
        if self._sources and self._rng.random() < 0.15:
            first_content = 3 * self._rng.randrange(4)
        name, is_new = f"{self._rng.choice(FOLDERS)}file {len(self._sources)}", not paths or self._rng.random() < 0.8
        source = self.cluster.add_source(
            node.name,
            self._rng.choice((1, 7, 30, 60)),
            name=name if is_new else self._rng.choice(paths),
            copies=self._rng.choice((1, 2, 2, 3)),
            priority=self._rng.choice((0, 0, 5)),
            linked=self._rng.random() < 0.3,
            first_content=first_content,
            replaces=not is_new,
        )
        if source is None:
            return f"{node.name} has no room for another file"
        self._sources.append(source)
        how = "adds" if is_new else "replaces"
        return f"{node.name} {how} {source.name} ({source.leaf_count} leaves, {source.copies} copies)"

    def _remove(self) -> str:
        node, path = self._somebodys_file()
        return f"{node.name} removes {path}{_outcome(node.remove(path))}" if node else "nothing to remove"

    def _erase(self) -> str:
        node, path = self._somebodys_file()
        return f"{node.name} deletes {path} for good{_outcome(node.erase(path))}" if node else "nothing to delete"

    def _move(self) -> str:
        node, path = self._somebodys_file()
        new = f"{self._rng.choice(FOLDERS)}moved {self._rng.randrange(10)}"
        return f"{node.name} moves {path} to {new}{_outcome(node.move(path, new))}" if node else "nothing to move"

    def _bring_back(self) -> str:
        node = self._someone_up()
        gone = [each.path for each in node.names.names.txn.deleted("", 100)] if node else []
        if node is None or not gone:
            return "nothing to bring back"
        path = self._rng.choice(gone)
        return f"{node.name} brings {path} back{_outcome(node.bring_back(path))}"

    def _empty_trash(self) -> str:
        """Run the trash's expiry as if 0, 2 or 20 days had passed."""
        node, days = self._someone_up(), self._rng.choice((0, 2, 20))
        if node is None:
            return "no node has a trash"
        node.names.expire_trash(node.now.unix_ms + days * DAY_MS)
        return f"{node.name} sets the clock of the trash {days} days ahead"

    def _add_again(self) -> str:
        node = self._someone_up()
        if node is None or not self._sources:
            return "nothing to add again"
        source = self._rng.choice(self._sources)
        is_added = self.cluster.add_again(node.name, source, linked=self._rng.random() < 0.3)
        return f"{node.name} adds {source.name} again{_outcome(is_added)}"

    def _resize(self) -> str:
        node, capacity_bytes = self._someone_up(), self._rng.choice(CAPACITIES)
        if node is None:
            return "nobody is up to be resized"
        node.resize(capacity_bytes)
        return f"{node.name} gets a capacity of {capacity_bytes // MIB} MiB"

    def _shrink(self) -> str:
        node = self._someone_up()
        if node is None or node.disk.used_bytes < 2 * MIB:
            return "nothing to be given back"
        node.resize(node.disk.used_bytes // 2)
        return f"{node.name} is to give back half of what it uses"

    def _drain(self) -> str:
        node, is_one_enough = self._someone_up(), self._rng.random() < 0.3
        if node is None:
            return "nobody is up to be drained"
        node.drain(one_copy=is_one_enough)
        return f"{node.name} drains{', and one copy is enough' if is_one_enough else ''}"

    def _stay(self) -> str:
        draining = [node for node in self.cluster.up() if node.engine.me.draining]
        if not draining:
            return "nobody is draining"
        node = self._rng.choice(draining)
        node.stay()
        return f"{node.name} stays after all"

    def _join(self) -> str:
        if len(self.cluster.nodes) >= NODES_MAX:
            return "no more nodes join"
        return f"{self.cluster.join(NodeSpec(self._rng.choice(CAPACITIES[1:]))).name} joins"

    def _leave(self) -> str:
        node = self._someone_up()
        if node is None or not self._may_lose_one():
            return "no node may leave"
        node.leave()
        return f"{node.name} leaves for good"

    # --- accidents --------------------------------------------------------------------------------------------------

    def _crash(self) -> str:
        node = self._someone_up()
        if node is None or not self._may_lose_one():
            return "enough nodes are down"
        self.cluster.crash(node.name)
        return f"{node.name} crashes"

    def _lose_disk(self) -> str:
        node = self._someone_up()
        if node is None or not self._may_lose_one():
            return "enough nodes are down"
        self.cluster.crash(node.name, lose_disk=True)
        return f"{node.name} crashes and loses its disk"

    def _restart(self) -> str:
        down = [node for node in self.cluster.nodes.values() if not node.is_up]
        if not down:
            return "all nodes are up"
        node = self._rng.choice(down)
        self.cluster.restart(node.name)
        return f"{node.name} starts again"

    def _partition(self) -> str:
        names = list(self.cluster.nodes)
        self._rng.shuffle(names)
        size = self._rng.randrange(1, len(names)) if len(names) > 1 else 0
        seconds = self._rng.choice(PARTITION_SECONDS)
        self.cluster.partition(names[:size], names[size:])
        self.cluster.run(seconds)
        return f"partition of {sorted(names[:size])} from the rest since {seconds:.0f} s"

    def _heal(self) -> str:
        self.cluster.heal()
        return "the network heals"

    def _cut(self) -> str:
        one, other = self._rng.sample(sorted(self.cluster.nodes), 2)
        self.cluster.cut(one, other, both=False)
        return f"nothing gets from {one} to {other} any more"

    def _change_network(self) -> str:
        """Change the network's loss, duplication, delay and rate of failing streams."""
        conditions = Conditions(
            loss=self._rng.choice((0.0, 0.01, 0.1, 0.3)),
            duplicates=self._rng.choice((0.0, 0.05)),
            delay_seconds=self._rng.choice((0.0005, 0.02)),
            jitter_seconds=self._rng.choice((0.0, 0.05)),
        )
        failures = self._rng.choice((0.0, 0.05, 0.3))
        self.cluster.weather(conditions, failures)
        return f"weather: {conditions}, {failures:.0%} of streams fail"

    def _pause(self) -> str:
        node, seconds = self._someone_up(), self._rng.choice((2.0, 20.0))
        if node is None:
            return "no node to pause"
        self.cluster.network.pause(node.gossip_address, seconds)
        self.cluster.world.fault()
        return f"{node.name} stands still for {seconds:.0f} s"

    def _skew(self) -> str:
        node = self._rng.choice(list(self.cluster.nodes.values()))
        node.skew_ms = self._rng.randrange(-SKEW_MS_MAX, SKEW_MS_MAX)
        return f"{node.name}'s clock is {node.skew_ms / 1000:+.0f} s off"

    def _rot(self) -> str:
        node = self._someone_up()
        keys = node.disk.stored() if node else []
        if node is None or not keys:
            return "nothing to rot"
        node.disk.rot(self._rng.choice(keys))
        self.cluster.world.has_lost = True
        return f"a block rots on {node.name}"

    def _fill_disk(self) -> str:
        node, left_bytes = self._rng.choice(list(self.cluster.nodes.values())), self._rng.choice(DISK_LEFT_BYTES)
        if node.disk.foreign_bytes:
            node.disk.foreign_bytes = 0
            return f"others make room on {node.name}'s disk"
        node.disk.fill(left_bytes)
        return f"others fill {node.name}'s disk up to {left_bytes // MIB} MiB"

    def _inject(self) -> str:
        """Deliver a random, corrupted or replayed gossip packet, which must change nothing."""
        node = self._someone_up()
        if node is None or not self.cluster.world.received:
            return "no node to attack"
        data, source, receiver, run = self._rng.choice(self.cluster.world.received)
        how = self._rng.choice(("junk", "damaged", "replayed"))
        if how == "junk":
            data = self._rng.randbytes(self._rng.randrange(1, 1200))
        elif how == "damaged":
            at = self._rng.randrange(len(data))
            data = data[:at] + bytes([data[at] ^ 1 << self._rng.randrange(8)]) + data[at + 1 :]
        elif receiver.is_up and receiver.run == run:
            node = self.cluster[receiver.name]
        else:
            return "who could be sent an old packet again has restarted"
        self.cluster.inject(node.name, data, source)
        return f"a packet ({how}) is slipped to {node.name}"

    # --- helpers ----------------------------------------------------------------------------------------------------

    def _someone_up(self) -> SimulatedNode | None:
        up = self.cluster.up()
        return self._rng.choice(up) if up else None

    def _somebodys_file(self) -> tuple[SimulatedNode | None, str]:
        """Choose a running node and one of its files, or sometimes that file's top-level folder."""
        node = self._someone_up()
        paths = sorted(node.tree()) if node else []
        if not paths:
            return None, ""
        path = self._rng.choice(paths)
        return node, path.partition("/")[0] if self._rng.random() < 0.2 else path

    def _may_lose_one(self) -> bool:
        return len(self.cluster.nodes) - len(self.cluster.up()) < DOWN_MAX and len(self.cluster.up()) > 2


def _outcome(is_done: bool) -> str:
    return "" if is_done else ", which is refused"
