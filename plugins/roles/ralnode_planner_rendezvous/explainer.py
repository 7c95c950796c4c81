"""`explanation` tells users why the rendezvous planner put a block where it is (`ralnode plan --why`). It retraces the
choices of a `Scheme`, and names nodes by their peer ids.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import numpy as np

from ralnode.api import View
from ralnode.api.mixing import Distances
from ralnode.dag import cid
from ralnode_planner_rendezvous.groups import HEAVY_PARTS
from ralnode_planner_rendezvous.node_choice import NOBODY, Step
from ralnode_planner_rendezvous.scheme import Scheme

_LISTED_MAX: Final = 12
"""The most nodes listed in one line. In a large cluster the nearest ones suffice."""


def explanation(scheme: Scheme, view: View, block: int) -> list[str]:
    """Return lines that rank the nodes, name each replica's owner and the nodes passed over, and end with the result
    for `view.me`.
    """
    if not 0 <= block < len(view.blocks):
        return [f"The plan has no block {block}: it has {len(view.blocks):,}."]
    return _Explainer(scheme, view, block).lines()


class _Explainer:
    """Builds the explanation for one block."""

    def __init__(self, scheme: Scheme, view: View, block: int) -> None:
        self._scheme, self._view, self._block = scheme, view, block
        self._owners, self._steps = scheme.owners_of_block(block), scheme.steps_of(block)
        self._found: Distances = scheme.nodes.distances(scheme.hashed_key(block))[:, 0]

    def lines(self) -> list[str]:
        return [
            self._headline(),
            *self._group(),
            *self._ranking(),
            *self._without_room(),
            *self._copies(),
            self._for_me(),
        ]

    def _headline(self) -> str:
        blocks, at = self._view.blocks, self._block
        return (
            f"Block {blocks.keys[at]:016x}: {blocks.copies[at]} copies wanted, {blocks.sizes[at]:,} bytes, "
            f"priority {blocks.priority[at]}."
        )

    def _group(self) -> Iterator[str]:
        given, placed = self._view.blocks.groups, self._scheme.groups
        if given is None or placed is None:
            return
        group = given[self._block]
        if placed[self._block] == group:
            yield f"It is in group {group}. The blocks of a group have the same distances, which keeps files together."
        else:
            yield f"Its group {group} is larger than 1/{HEAVY_PARTS} of the pool, so it is spread over all nodes."

    def _ranking(self) -> Iterator[str]:
        order = [at for at in self._nearest_first(np.ones(len(self._found))) if self._scheme.nodes.rooms[at]]
        if order:
            nearest = self._found[order[0]] or 1.0
            listed = [f"{self._name(at)} ({self._found[at] / nearest:.2f})" for at in order[:_LISTED_MAX]]
            rest = len(order) - len(listed)
            yield f"Nearest first (distance by weighted hash, the nearest = 1): {', '.join(listed)}{_more(rest)}."

    def _without_room(self) -> Iterator[str]:
        shut = np.flatnonzero(self._scheme.nodes.rooms == 0).tolist()
        if shut:
            yield f"No room: {', '.join(map(self._name, shut[:_LISTED_MAX]))}{_more(len(shut) - _LISTED_MAX)}."

    def _copies(self) -> Iterator[str]:
        for copy, owner in enumerate(self._owners):
            passed = self._passed_over(copy)
            reasons = [f"{self._name(at)} {why}" for at, why in passed.items()][:_LISTED_MAX]
            rest = _more(len(passed) - len(reasons))
            because = f" Passed over: {'; '.join(reasons)}{rest}." if reasons else ""
            taker = "nobody" if owner == NOBODY else self._name(owner)
            yield f"Copy {copy + 1} goes to {taker}{self._pull(copy, owner)}.{because}"
        if not self._owners:
            yield "No copy is planned: no node has room for blocks, or none is wanted."

    def _for_me(self) -> str:
        me = next((at for at, node in enumerate(self._view.nodes) if node.id == self._view.me), None)
        if me is None:
            return "This node is not among the nodes planned for (drained, left or new), so it keeps none."
        if self._scheme.nodes.rooms[me] == 0:
            return "This node has no room for blocks, so it keeps none."
        if me in self._owners:
            if self._scheme.ranks(me)[self._block]:
                return f"This node keeps it, as copy {self._owners.index(me) + 1}."
            return "It falls to this node, but nearer blocks fill its room, so it leaves this one out."
        reason = self._passed_over(len(self._owners) - 1).get(me) if self._owners else None
        place = self._nearest_first(np.ones(len(self._found))).index(me) + 1
        why = f"it {reason}" if reason else f"it is number {place} by distance and nearer nodes take the copies"
        return f"This node does not keep it: {why}."

    def _passed_over(self, copy: int) -> dict[int, str]:
        """Return the nodes that are nearer than a replica's owner, nearest first, each with the reason why it was
        passed over.
        """
        owner, step = self._owners[copy], self._step(copy)
        zones, earlier = self._scheme.nodes.zones, self._owners[:copy]
        avoided = {zones[at]: at for at in earlier if at != NOBODY} if step.phase.spread else {}
        hosts = self._scheme.nodes.hosts
        taken = [hosts[at] if at != NOBODY else NOBODY for at in earlier]
        passed: dict[int, str] = {}
        for at in self._nearest_first(step.terms.bias):
            if at == owner:
                break
            if at in earlier:
                passed[at] = f"has copy {earlier.index(at) + 1}"
            elif hosts[at] in taken:
                passed[at] = f"is on the same machine as copy {taken.index(hosts[at]) + 1}"
            elif zones[at] in avoided:
                passed[at] = f"is in zone {self._view.nodes[at].zone} like copy {earlier.index(avoided[zones[at]]) + 1}"
            elif self._scheme.nodes.rooms[at]:
                passed[at] = "is full (it takes nearer blocks)"
        return passed

    def _step(self, copy: int) -> Step:
        """Return the step that placed a replica, or its last step if it was not placed."""
        steps = [step for step in self._steps if step.phase.copy == copy]
        zones, owner = self._scheme.nodes.zones, self._owners[copy]
        used = {zones[at] for at in self._owners[:copy] if at != NOBODY}
        return steps[0] if owner != NOBODY and zones[owner] not in used else steps[-1]

    def _pull(self, copy: int, owner: int) -> str:
        pull = 1.0 if owner == NOBODY else self._step(copy).terms.bias[owner]
        return f" (which counts as {1 / pull:.1f} times nearer, since it has room that others lack)" if pull < 1 else ""

    def _nearest_first(self, bias: Distances) -> list[int]:
        return [int(at) for at in np.argsort(self._found * bias, kind="stable")]

    def _name(self, at: int) -> str:
        node_id = self._view.nodes[at].id
        return cid.peer_id(node_id) if len(node_id) == 32 else node_id.hex()


def _more(count: int) -> str:
    return f" and {count} more" if count > 0 else ""
