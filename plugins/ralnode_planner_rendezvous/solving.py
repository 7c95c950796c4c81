"""Deferred acceptance (Gale and Shapley 1962) with byte quotas, phase by phase.

In a phase every block asks its nearest node; a node that is asked for more than it has room for keeps the nearest blocks
and refuses the rest, which ask their next nearest. What a node keeps in the end does not depend on the order of asking,
so every machine that solves the same view gets the same result, and a node that never ran full refuses nobody: with room
to spare this *is* weighted rendezvous hashing, which moves the least when a node comes or goes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt

from ralnode_planner_rendezvous.choosing import NOBODY, Owners, Step, Terms, choose, exclude, rows_at_once
from ralnode_planner_rendezvous.exchanging import WORK_MAX, Exchange
from ralnode_planner_rendezvous.nodes import Nodes
from ralnode_planner_rendezvous.phases import Phase
from ralnode_planner_rendezvous.points import Points

ROUNDS_MAX: Final = 1000
"""Rounds of asking in one phase. About 40 are usual; blocks still refused after that many stay without this copy."""

_PULLS: Final = 64
"""Steps of pulling; the last makes a node count as 5,000 times nearer."""

_PROBE_POINTS: Final = 1 << 16
"""On how many blocks a pull is tried out."""

Positions: TypeAlias = npt.NDArray[np.int64]


class Solution(NamedTuple):
    """`steps`: on which terms each node takes blocks in each phase. `owners[c]`: who got copy c of each point; this is the
    answer itself when the points are the actual blocks."""

    steps: tuple[Step, ...]
    owners: Owners


def solve(nodes: Nodes, phases: Sequence[Phase], points: Points, owners: Owners | None = None) -> Solution:
    """`owners`: copies that have their places already, outside of `points.rooms`; they stay there."""
    if owners is None:
        owners = np.full((1 + max((phase.copy for phase in phases), default=-1), len(points.keys)), NOBODY, np.int16)
    rooms, steps, work = points.rooms, [], WORK_MAX
    for phase in phases:
        asking = phase.concerns(points.kinds) & (owners[phase.copy] == NOBODY)
        assignment = _settled(Problem(nodes, points, phase, owners, rooms), np.flatnonzero(asking))
        owners[phase.copy] = np.where(asking, assignment.owner_of, owners[phase.copy])
        steps.append(Step(phase, assignment.terms))
        rooms = rooms - assignment.loads
        if points.is_exact and not phase.spread:
            left_over = np.flatnonzero(asking & (assignment.owner_of == NOBODY))
            if left_over.size and work > 0 and rooms.max() >= points.weights[left_over].max():
                work = Exchange(nodes, points.weights, owners, rooms).place(left_over, phase.copy, work)
    return Solution(tuple(steps), owners)


class Problem(NamedTuple):
    """What one phase starts from: who has the other copies, and what is left on each node."""

    nodes: Nodes
    points: Points
    phase: Phase
    owners: Owners
    rooms: npt.NDArray[np.int64]


def _settled(problem: Problem, asking: Positions) -> Assignment:
    """Asks on open terms. Where that ends with blocks that found no node although some node has room (the large one,
    which has their first copy), the nodes with room pull harder, so that others leave the full ones."""
    assignment = Assignment(problem, Terms.open(problem.nodes))
    assignment.place(asking)
    if not problem.phase.copy or not assignment.short(asking):
        return assignment
    roomy = (
        problem.rooms - assignment.loads >= problem.points.weights[asking].max()
    )  # full nodes have holes smaller than that
    if not roomy.any():
        return assignment
    pulled = Assignment(problem, pulling(problem, roomy, asking))
    pulled.place(asking)
    return pulled if pulled.short(asking) < assignment.short(asking) else assignment


def pulling(problem: Problem, roomy: npt.NDArray[np.bool_], asking: Positions) -> Terms:
    """The weakest of _PULLS steps that leaves as few blocks without a node as the strongest; tried out on every n-th."""
    stride = 1 + len(asking) // _PROBE_POINTS
    thinned = problem.points._replace(weights=problem.points.weights * stride)
    problem, asking = problem._replace(points=thinned), asking[::stride]

    def shortage(step: int) -> int:
        assignment = Assignment(problem, _pulled(problem.nodes, roomy, step))
        assignment.place(asking)
        return assignment.short(asking)

    weakest, strongest = 1, _PULLS
    bound = shortage(strongest)
    while weakest < strongest:
        middle = (weakest + strongest) // 2
        weakest, strongest = (weakest, middle) if shortage(middle) <= bound else (middle + 1, strongest)
    return _pulled(problem.nodes, roomy, weakest)


def _pulled(nodes: Nodes, roomy: npt.NDArray[np.bool_], step: int) -> Terms:
    """Each step brings them nearer by an eighth."""
    terms = Terms.open(nodes)
    factor = 1.0
    for _ in range(step):
        factor *= 0.875
    terms.bias[roomy] = factor
    return terms


class Assignment:
    """One phase: which node has which blocks, how full it is, and up to which distance it still takes more."""

    def __init__(self, problem: Problem, terms: Terms) -> None:
        self._problem = problem
        self._points = problem.points
        self._accepted = [np.empty(0, dtype=np.int64) for _ in range(len(problem.nodes))]
        self._distances = np.full(len(problem.points.keys), np.inf)
        self.owner_of: Owners = np.full(len(problem.points.keys), NOBODY, dtype=np.int16)
        self.loads = np.zeros(len(problem.nodes), dtype=np.int64)
        self.terms = terms

    def short(self, asking: Positions) -> int:
        """How many of them have no node."""
        return int((self.owner_of[asking] == NOBODY).sum())

    def has_room(self, asking: Positions) -> npt.NDArray[np.bool_]:
        """Which nodes could take one more of the lightest. With nobody asking, those with any room: on a sample a phase
        that no point needs may still be needed by a few of the actual blocks."""
        lightest = self._points.weights[asking].min() if asking.size else 1
        has_room: npt.NDArray[np.bool_] = self._problem.rooms - self.loads >= lightest
        return has_room

    def place(self, asking: Positions) -> None:
        """`asking` find their nodes, or none."""
        self.terms.limits[~self.has_room(asking)] = 0.0
        for _ in range(ROUNDS_MAX):
            if not asking.size:
                return
            self._ask(asking)
            asking = self._refuse(asking)

    def _ask(self, asking: Positions) -> None:
        """Each goes to the nearest node that has not refused somebody as near."""
        nodes, _, phase, taken, _ = self._problem
        step = rows_at_once(nodes)
        for start in range(0, len(asking), step):
            rows = asking[start : start + step]
            found = nodes.distances(self._points.keys[rows])
            for owners in taken[:, rows]:
                exclude(nodes, found, owners)
            avoided = taken[:, rows] if phase.spread else ()
            self.owner_of[rows], self._distances[rows] = choose(nodes, found, self.terms, avoided)

    def _refuse(self, asking: Positions) -> Positions:
        """Adds the newcomers to their nodes; returns, in no matter which order, whom the overfull ones send away."""
        placed = asking[self.owner_of[asking] != NOBODY]
        order = placed[np.argsort(self.owner_of[placed], kind="stable")]
        ends = np.cumsum(np.bincount(self.owner_of[placed], minlength=len(self.loads)))
        refused = [np.empty(0, dtype=np.int64)]
        for node in np.flatnonzero(np.diff(ends, prepend=0)).tolist():
            newcomers = order[(ends[node - 1] if node else 0) : ends[node]]
            self.loads[node] += self._points.weights[newcomers].sum()
            self._accepted[node] = np.concatenate((self._accepted[node], newcomers))
            if self.loads[node] > self._problem.rooms[node]:
                refused.append(self._cut(node))
        return np.concatenate(refused)

    def _cut(self, node: int) -> Positions:
        """Keeps the nearest accepted up to the first that does not fit; from there on the node takes nobody."""
        accepted = self._accepted[node]
        accepted = accepted[np.argsort(self._distances[accepted], kind="stable")]
        filled = np.cumsum(self._points.weights[accepted])
        kept = int(np.searchsorted(filled, self._problem.rooms[node], side="right"))
        self._accepted[node], refused = accepted[:kept], accepted[kept:]
        self.loads[node] = filled[kept - 1] if kept else 0
        self.terms.limits[node] = min(self.terms.limits[node], self._distances[refused[0]])
        self.owner_of[refused] = NOBODY
        return refused
