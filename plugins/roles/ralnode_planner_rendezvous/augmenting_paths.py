"""`Exchange` places the last blocks of a nearly full cluster, which found no node although some node has room. It
searches for an augmenting path: the block displaces a second block, that one a third, and so on up to a node with room.

solver.py calls it only for exact solutions. With room to spare no block is left over, so nothing is exchanged.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys
from ralnode_planner_rendezvous.node_choice import NOBODY, Positions
from ralnode_planner_rendezvous.nodes import Nodes

WORK_MAX: Final = 1 << 26
"""The work that one plan may spend here, counted in blocks examined for a move. It amounts to a few tenths of a
second.
"""

_FAILURES_MAX: Final = 16
"""The number of blocks without a chain after which only blocks of half the weight are tried. For heavier ones the pool
is full.
"""


class Move(NamedTuple):
    """A move of `block` from node `source` to node `target`. The source is `NOBODY` for the block that was left
    over.
    """

    block: int
    source: int
    target: int


class Exchange:
    """The assignment of blocks while they are moved about. It changes `owners` and `rooms` in place."""

    def __init__(
        self,
        nodes: Nodes,
        weights: npt.NDArray[np.int64],
        owners: npt.NDArray[np.int16],
        rooms: npt.NDArray[np.int64],
        groups: Keys | None = None,
    ) -> None:
        """Take `owners` with a row for each replica and a column for each block, the blocks' `weights`, and each node's
        remaining room. `groups` has the key of each block's group, if there are groups.
        """
        self._groups = groups
        self._zones, self._hosts, self._has_shared_hosts = nodes.zones, nodes.hosts, nodes.has_shared_hosts
        self._weights, self._owners, self._rooms = weights, owners, rooms
        self._has = np.stack([(owners == node).any(axis=0) for node in range(len(nodes))])
        zone_count = int(nodes.zones.max()) + 1
        self._in_zone = np.zeros((zone_count if zone_count < len(nodes) else 0, len(weights)), dtype=np.int16)
        """The number of replicas of each block in each zone. It is empty when every node is a zone of its own."""
        for node, zone in enumerate(nodes.zones if len(self._in_zone) else ()):
            self._in_zone[zone] += self._has[node]
        self.work_left = 0

    def place(self, left_over: npt.NDArray[np.int64], copy: int, work: int) -> int:
        """Find a node for replica `copy` of as many `left_over` blocks as possible, and return the unused `work`. The
        heaviest go first, so that lighter ones fill the gaps.
        """
        failures, self.work_left = 0, work
        weights = self._weights[left_over]
        order = np.argsort(-weights, kind="stable")
        worth_trying = largest_room = int(self._rooms.max())
        for block, weight in zip(left_over[order].tolist(), weights[order].tolist(), strict=True):
            if weight > min(worth_trying, largest_room) or self._owners[copy, block] != NOBODY:
                continue
            if self.work_left < 0:
                break
            chain = self._chain(block)
            for move in reversed(chain):
                self._apply(np.array([move.block]), move, copy)
            if chain and self._groups is not None:
                self._repeat(chain, left_over, copy, self._groups)
            largest_room = int(self._rooms.max())
            failures += not chain
            if failures == _FAILURES_MAX:
                failures, worth_trying = 0, weight // 2
        return self.work_left

    def _repeat(self, chain: list[Move], left_over: Positions, copy: int, groups: Keys) -> None:
        """Send as many further blocks along a chain as it can carry. Groups are left over as a whole, and a search for
        each of their blocks would exhaust `work_left`.
        """

        def candidates(move: Move) -> Positions:
            if move.source != NOBODY:
                return self._movable(self._has[move.source], move.source, move.target)
            self.work_left -= len(groups)
            waiting: Positions = left_over[self._owners[copy, left_over] == NOBODY]
            is_on_host = self._has[self._hosts == self._hosts[move.target]].any(axis=0)
            return waiting.compress(~is_on_host[waiting])

        carried_bytes = min(self._weights[candidates(move)].sum() for move in chain)
        for move in reversed(chain):
            blocks = candidates(move)  # the moves so far may have ruled some out
            blocks = blocks[self._weights[blocks] <= self._rooms[move.target]]
            blocks = blocks[np.argsort(groups[blocks], kind="stable")]
            fits = self._weights[blocks].cumsum() <= min(carried_bytes, self._rooms[move.target])
            self._apply(blocks[fits], move, copy)

    def _chain(self, block: int) -> list[Move]:
        """Search breadth first for the shortest chain of moves that ends on a node with room. Return an empty list if
        none is found.
        """
        open_nodes = [int(node) for node in np.flatnonzero(~np.isin(self._hosts, self._hosts[self._has[:, block]]))]
        reached = {node: [Move(block, NOBODY, node)] for node in open_nodes}
        waiting = list(open_nodes)
        for node in waiting:
            chain = reached[node]
            needed_bytes = self._weights[chain[-1].block] - self._rooms[node]
            if needed_bytes <= 0:
                return chain
            if self.work_left < 0:
                break
            for onward, moved in self._possible_moves(node, needed_bytes):
                # Two moves of one block could end on two nodes of one machine.
                is_repeated = self._has_shared_hosts and any(move.block == moved for move in chain)
                if onward not in reached and not is_repeated:
                    reached[onward] = [*chain, Move(moved, node, onward)]
                    waiting.append(onward)
        return []

    def _possible_moves(self, node: int, needed_bytes: int) -> Iterator[tuple[int, int]]:
        """Yield each other node with a block that could move there from `node` and would free `needed_bytes` bytes."""
        heavy = self._has[node] & (self._weights >= needed_bytes)
        for onward in range(len(self._has)):
            movable = self._movable(heavy, node, onward)
            if movable.size:
                yield onward, self._preferred(movable, onward)

    def _movable(self, among: npt.NDArray[np.bool_], node: int, onward: int) -> Positions:
        self.work_left -= len(among)
        return np.flatnonzero(among & ~self._is_taken(node, onward) & ~self._crowds(node, onward))

    def _preferred(self, movable: Positions, onward: int) -> int:
        """Choose the lightest block. With groups, use up one group after another, so that few files are divided."""
        weights = self._weights[movable]
        if self._groups is None:
            return int(movable[weights.argmin()])
        fitting = movable[weights <= max(self._rooms[onward], weights.min())]
        return int(fitting[self._groups[fitting].argmin()])

    def _is_taken(self, node: int, onward: int) -> npt.NDArray[np.bool_]:
        """Flag the blocks that cannot move from `node` to `onward`, because that node or its machine has another
        replica.
        """
        taken: npt.NDArray[np.bool_] = self._has[onward]
        if self._has_shared_hosts and self._hosts[node] != self._hosts[onward]:
            taken = np.logical_or.reduce(self._has[self._hosts == self._hosts[onward]])
        return taken

    def _crowds(self, node: int, onward: int) -> npt.NDArray[np.bool_] | np.bool_:
        """Flag the blocks that would be in fewer zones after a move from `node` to `onward`."""
        left, entered = self._zones[node], self._zones[onward]
        if left == entered or not len(self._in_zone):
            return np.False_
        crowds: npt.NDArray[np.bool_] = (self._in_zone[entered] > 0) & (self._in_zone[left] == 1)
        return crowds

    def _apply(self, blocks: Positions, move: Move, copy: int) -> None:
        """Move these blocks between the nodes of `move`."""
        _, source, target = move
        copies = copy if source == NOBODY else (self._owners[:, blocks] == source).argmax(axis=0)
        self._owners[copies, blocks] = target
        self._shift(blocks, target, 1)
        if source != NOBODY:
            self._shift(blocks, source, -1)

    def _shift(self, blocks: Positions, node: int, by: int) -> None:
        """Add blocks to a node (`by` is 1) or take them away (-1)."""
        self._has[node, blocks] = by > 0
        self._rooms[node] -= by * self._weights[blocks].sum()
        if len(self._in_zone):
            self._in_zone[self._zones[node], blocks] += by
