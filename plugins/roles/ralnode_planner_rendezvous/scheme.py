"""`Scheme` says which nodes keep each block of a view. Every node computes the same scheme, and `plan_for` extracts one
node's plan from it.

Replicas are placed in *phases* (phases.py). Rendezvous hashing gives each block a *distance* to each node, and a replica
goes to the nearest node that accepts it. The *terms* of a phase say up to which distance each node accepts blocks, and a
*step* is a phase with its terms (node_choice.py). solver.py finds terms under which no node is overfull.

There are three ways to compute a scheme:

- Few blocks are placed by plain hashing. Only if that overfills a node does the solver place them.
- For many blocks, the solver finds the terms on a sample. These terms are applied to all blocks (lookup.py), and the
  errors of the sample are then corrected.
- Blocks with groups are placed by plain hashing of their groups. If that overfills a node, the solver places them. It
  needs no sample, since many blocks can be merged into *bundles* (groups.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api import Blocks, Keys, Plan, View
from ralnode.api.mixing import draws
from ralnode.api.planning import BATCH_BLOCKS, lowest
from ralnode_planner_rendezvous.groups import GROUP_KEYS, Bundles, Groups, groups_of, sums_by
from ralnode_planner_rendezvous.lookup import owners_everywhere, ranks_in, ranks_of
from ralnode_planner_rendezvous.node_choice import NOBODY, Owners, Step, Terms, owners_of
from ralnode_planner_rendezvous.nodes import Nodes
from ralnode_planner_rendezvous.phases import Kinds, Phase, kinds_of, phases_of
from ralnode_planner_rendezvous.points import Points, chosen, points_max, sample
from ralnode_planner_rendezvous.solver import solve

MANY_NODES: Final = 24
"""With at least this many nodes, a scheme that comes from a sample has no table of owners. Each node then looks up only
its own blocks.
"""
_ALL_BLOCKS: Final = slice(None)
_BUNDLE_COUNT: Final = 1 << 16
"""Above this many blocks, they are merged into about this many bundles. A full node wastes about one bundle of room."""


@dataclass(frozen=True, slots=True)
class Scheme:
    """The placement of all blocks. Nodes and blocks are identified by their positions in `nodes` and `blocks`."""

    nodes: Nodes
    blocks: Blocks
    kinds: Kinds
    steps: tuple[Step, ...]
    owners: Owners | None
    """`owners[copy, block]` is the node that keeps this replica of the block, or `NOBODY`. There is no such table when
    there are many nodes and many blocks without groups.
    """
    groups: Groups | None = None
    """The group by which each block is placed, or None if blocks are placed by their keys."""

    @classmethod
    def of(cls, view: View) -> Scheme:
        """Compute the scheme of a view."""
        nodes = Nodes.of(view)
        blocks = view.blocks
        kinds = kinds_of(blocks, nodes)
        phases = phases_of(kinds, nodes)
        groups = groups_of(blocks, nodes)
        if groups is not None:
            return cls._of_groups(nodes, blocks, kinds, phases, groups)
        if len(blocks) <= points_max(len(nodes)):
            return cls._of_few_blocks(nodes, blocks, kinds, phases)
        return cls._of_sample(nodes, blocks, kinds, phases)

    @classmethod
    def _of_few_blocks(cls, nodes: Nodes, blocks: Blocks, kinds: Kinds, phases: Sequence[Phase]) -> Scheme:
        """Place the blocks by plain hashing if they fit that way, and otherwise solve for every block."""
        hashed = cls._try_plain_hashing(nodes, blocks, kinds, phases, groups=None)
        if hashed is not None:
            return hashed
        points = chosen(blocks, kinds, _ALL_BLOCKS, nodes.rooms)
        solution = solve(nodes, phases, points)
        return cls(nodes, blocks, kinds, solution.steps, solution.owners)

    @classmethod
    def _of_sample(cls, nodes: Nodes, blocks: Blocks, kinds: Kinds, phases: Sequence[Phase]) -> Scheme:
        """Solve for a sample of the blocks, and place all blocks on the same terms."""
        steps = solve(nodes, phases, sample(blocks, kinds, nodes)).steps
        if len(nodes) >= MANY_NODES:
            return cls(nodes, blocks, kinds, steps, owners=None)
        owners = owners_everywhere(nodes, blocks, kinds, steps)
        scheme = cls(nodes, blocks, kinds, steps, owners)
        scheme._unload_overfull_nodes()
        scheme._place_missing_replicas(phases)
        return scheme

    @classmethod
    def _of_groups(cls, nodes: Nodes, blocks: Blocks, kinds: Kinds, phases: Sequence[Phase], groups: Groups) -> Scheme:
        """Place whole groups if they fit. Otherwise a full node takes a part of the farthest group that it accepts."""
        hashed = cls._try_plain_hashing(nodes, blocks, kinds, phases, groups)
        if hashed is not None:
            return hashed
        if len(blocks) <= _BUNDLE_COUNT:
            points = chosen(blocks, kinds, _ALL_BLOCKS, nodes.rooms)
            points = points._replace(keys=GROUP_KEYS[groups], has_groups=True)
            solution = solve(nodes, phases, points)
            return cls(nodes, blocks, kinds, solution.steps, solution.owners, groups)
        bundles = Bundles.of(groups, kinds).split(blocks.keys, _BUNDLE_COUNT)
        bundle_sizes = sums_by(bundles.of_block, len(bundles.keys), blocks.sizes)
        points = Points(bundles.keys, bundle_sizes, bundles.kinds, nodes.rooms, is_exact=True, has_groups=True)
        solution = solve(nodes, phases, points)
        return cls(nodes, blocks, kinds, solution.steps, bundles.for_blocks(solution.owners), groups)

    @classmethod
    def _try_plain_hashing(
        cls, nodes: Nodes, blocks: Blocks, kinds: Kinds, phases: Sequence[Phase], groups: Groups | None
    ) -> Scheme | None:
        """Return the scheme in which every node with room accepts all blocks, or None if that overfills a node."""
        steps = tuple(Step(phase, Terms.open(nodes)) for phase in phases)
        owners = owners_everywhere(nodes, blocks, kinds, steps, groups)
        scheme = cls(nodes, blocks, kinds, steps, owners, groups)
        if (scheme._rooms_left() < 0).any():
            return None
        return scheme

    def hashed_key(self, block: int) -> Keys:
        """Return the key that is hashed to place a block: its own, or its group's. The array has one element."""
        only_block = slice(block, block + 1)
        if self.groups is None:
            return self.blocks.keys[only_block]
        return GROUP_KEYS[self.groups[only_block]]

    def plan_for(self, view: View) -> Plan:
        """Return the plan of the node `view.me`. A node that is not in the view keeps nothing."""
        for position, node in enumerate(view.nodes):
            if node.id == view.me:
                return Plan(self.ranks(position), self.owners)
        return Plan(np.zeros(len(self.blocks), dtype=np.uint8), self.owners)

    def ranks(self, me: int) -> npt.NDArray[np.uint8]:
        """Return `Plan.mine` for the node at position `me`: which replica of each block it keeps (from 1), or 0."""
        if self.owners is not None:
            return ranks_in(self.owners, me)
        ranks = ranks_of(self.nodes, me, self.blocks, self.kinds, self.steps)
        ranks[self._excess_blocks(ranks, me)] = 0
        return ranks

    def owners_of_block(self, block: int) -> list[int]:
        """Return the owner, or `NOBODY`, of each planned replica of one block."""
        copies = int(self.kinds[block]) & 255  # the low byte of a kind is its number of replicas
        if self.owners is not None:
            owners = self.owners[:copies, block]
        else:
            owners = owners_of(self.nodes, self.hashed_key(block), copies, self.steps_of(block))[:, 0]
        return [int(owner) for owner in owners]

    def steps_of(self, block: int) -> list[Step]:
        """Return the steps that place replicas of this block."""
        kind = self.kinds[block : block + 1]
        return [step for step in self.steps if step.phase.concerns(kind)[0]]

    def _unload_overfull_nodes(self) -> None:
        """Change `owners` so that the replicas which do not fit on their nodes have no owner."""
        owners = self.owners
        assert owners is not None
        overfull_nodes = np.flatnonzero(self._rooms_left() < 0).tolist()
        for node in overfull_nodes:
            excess = self._excess_blocks(ranks_in(owners, node), node)
            excess_owners = owners[:, excess]
            owners[:, excess] = np.where(excess_owners == node, NOBODY, excess_owners)

    def _place_missing_replicas(self, phases: Sequence[Phase]) -> None:
        """Change `owners` so that replicas without an owner use the room that is left."""
        owners = self.owners
        assert owners is not None
        rooms = self._rooms_left()
        mean_block_bytes = int(self.blocks.sizes.sum(dtype=np.int64)) // len(self.blocks) + 1
        # The solver gets at most twice as many blocks as are likely to fit.
        count_max = min(points_max(len(self.nodes)), 2 * int(rooms.sum()) // mean_block_bytes)
        incomplete = _incomplete_blocks(owners, self.kinds, phases, count_max)
        points = chosen(self.blocks, self.kinds, incomplete, rooms)
        solution = solve(self.nodes, phases, points, owners[:, incomplete])
        owners[:, incomplete] = solution.owners

    def _excess_blocks(self, ranks: npt.NDArray[np.uint8], node: int) -> npt.NDArray[np.int64]:
        """Return the positions of the blocks that `ranks` assigns to a node, but that do not fit on it.

        The node's room goes to the earlier phases first, and within a phase to the nearest blocks.
        """
        left_bytes = int(self.nodes.rooms[node])
        excess = [np.empty(0, dtype=np.int64)]
        # Two phases that differ only in `spread` place the same replicas, so they count as one.
        phases = dict.fromkeys(step.phase._replace(spread=False) for step in self.steps)
        for phase in phases:
            assigned = np.flatnonzero((ranks == phase.copy + 1) & phase.concerns(self.kinds))
            sizes = self.blocks.sizes[assigned]
            if sizes.sum(dtype=np.int64) > left_bytes:
                fits = lowest(draws(self.blocks.keys[assigned], self.nodes.salts[node]), sizes, left_bytes)
                excess.append(assigned[~fits])
                sizes = sizes[fits]
            left_bytes -= int(sizes.sum(dtype=np.int64))
        return np.concatenate(excess)

    def _rooms_left(self) -> npt.NDArray[np.int64]:
        """Return each node's room less its share, in bytes. The result is negative for an overfull node."""
        assert self.owners is not None
        # Slot 0 is for `NOBODY`, which is -1. `bincount` sums floats, which are exact for whole numbers below 2^53.
        loads = np.zeros(len(self.nodes) + 1)
        for start in range(0, len(self.blocks), BATCH_BLOCKS):
            batch = slice(start, start + BATCH_BLOCKS)
            sizes = self.blocks.sizes[batch]
            for replica_owners in self.owners[:, batch]:
                loads += np.bincount(replica_owners + 1, weights=sizes, minlength=len(loads))
        return self.nodes.rooms - loads[1:].astype(np.int64)


def _incomplete_blocks(owners: Owners, kinds: Kinds, phases: Sequence[Phase], count_max: int) -> npt.NDArray[np.int64]:
    """Return the positions of up to `count_max` blocks that lack a replica, preferring those of the earliest phases."""
    incomplete = np.empty(0, dtype=np.int64)
    for phase in phases:
        left_count = count_max - len(incomplete)
        if left_count > 0 and not phase.spread:
            unplaced = np.flatnonzero(phase.concerns(kinds) & (owners[phase.copy] == NOBODY))
            incomplete = np.union1d(incomplete, unplaced[:left_count])
    return incomplete
