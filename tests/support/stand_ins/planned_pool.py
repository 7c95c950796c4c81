"""A real block table and the default planner, filled with invented files, for tests and benchmarks of placement."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations

import numpy as np

from ralnode.api import Keys, PlanNode, View
from ralnode.api.limits import MIB
from ralnode.api.measures import host_numbers, planned
from ralnode.engine.blockmap.block_lists import BlockLists
from ralnode.engine.blockmap.block_rows import NO_ROWS, options_of
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.placement.plan_computation import Outcome, Task, place
from ralnode.testing.planner_views import node_id
from ralnode_planner_rendezvous.planner import RendezvousPlanner


class PlannedPool:
    """`machines` lists the disks of each machine, in MiB. Every block has 1 MiB, and a file is an array of keys."""

    def __init__(
        self, machines: Sequence[Sequence[float]], zones: Sequence[str] = (), *, with_groups: bool = True, seed: int = 0
    ) -> None:
        nodes = [
            PlanNode(node_id(seed << 20 | host << 4 | disk), int(room * MIB), zones[host] if zones else "", f"h{host}")
            for host, disks in enumerate(machines)
            for disk, room in enumerate(disks)
        ]
        self.nodes = tuple(sorted(nodes, key=lambda node: node.id))
        self.table, self.planner, self.with_groups = BlockTable(), RendezvousPlanner(), with_groups
        self.rng = np.random.default_rng(seed)
        self._rule = None

    def new_keys(self, count: int) -> Keys:
        return self.rng.integers(0, 1 << 64, count, np.uint64)

    def add_new(self, leaf_counts: Sequence[int], copies: int = 2, priority: int = 0) -> list[Keys]:
        files = np.split(self.new_keys(int(np.sum(leaf_counts))), np.cumsum(leaf_counts)[:-1])
        self.add(files, copies, priority)
        return files

    def add(self, files: Sequence[Keys], copies: int = 2, priority: int = 0) -> np.ndarray:
        """Add files without repeated leaves, and return their numbers in the table."""
        roots = [key.tobytes() for key in self.new_keys(len(files))]
        keys = np.concatenate([np.sort(each) for each in files])
        counts = np.array([len(each) for each in files], np.uint32)
        lists = BlockLists(roots, counts, np.zeros_like(counts), np.full(len(keys), MIB, np.uint32), keys, keys[:0])
        numbers = np.array(self.table.roots.add_all(roots), np.uint32)
        options = options_of([copies] * len(files), [priority] * len(files))
        self.table.put_all(numbers, lists, options, np.zeros(len(keys), np.uint8))
        return numbers

    def plan(self, *, may_use_rule: bool = True) -> Outcome:
        while not self.table.is_swept:
            self.table.sweep()
        snapshot = self.table.snapshot(with_groups=self.with_groups)
        view = View(self.nodes[0].id, self.nodes, NO_ROWS.blocks)
        outcome = place(self.planner, view, Task(snapshot, may_use_rule, self._rule), planned)
        self.table.take_plan(snapshot.version, outcome.placed, outcome.totals, is_whole=outcome.is_whole)
        self._rule = outcome.rule
        return outcome

    def owners(self, keys: Keys | None = None) -> np.ndarray:
        """Return `Plan.owners` for these blocks, or for all."""
        return (self.table.all_rows() if keys is None else self.table.lookup(keys)[0]).owner_table()

    def loads(self) -> np.ndarray:
        """Count the blocks of each node."""
        return np.bincount(self.owners().ravel() + 1, minlength=len(self.nodes) + 1)[1:]

    def whole_share(self, files: Sequence[Keys]) -> float:
        """Return the mean share of these files that stays whole when any two machines are lost."""
        hosts = host_numbers(self.nodes)
        places = np.array([*hosts, -1], np.int8)[self.owners(np.concatenate(files))]
        starts = np.cumsum([0, *map(len, files)])[:-1]
        losses = (np.isin(places, [*lost, -1]).all(axis=0) for lost in combinations(set(hosts), 2))
        return 1 - float(np.mean([np.logical_or.reduceat(are_lost, starts) for are_lost in losses]))


def moved_count(before: np.ndarray, after: np.ndarray) -> int:
    """Count the copies that some node must fetch when the owners of the same blocks change."""
    return sum(int(((row >= 0) & (before != row).all(axis=0)).sum()) for row in after)
