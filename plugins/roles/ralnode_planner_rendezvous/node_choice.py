"""The rule by which a block finds its nodes. A *distance* is a weighted hash of a block and a node.

Each replica in turn goes to the nearest node that accepts blocks from that distance, and whose machine has no earlier
replica. In a phase that spreads, the node must also be in a new zone. solver.py uses the rule to find each node's
limit of distance, and lookup.py to apply those limits to all blocks.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys
from ralnode.api.mixing import Distances
from ralnode_planner_rendezvous.nodes import Nodes
from ralnode_planner_rendezvous.phases import Phase

Owners: TypeAlias = npt.NDArray[np.int16]
"""The position in the view of a node, or `NOBODY`, for each block or for each replica (row) and block (column)."""

Positions: TypeAlias = npt.NDArray[np.int64]

NOBODY: Final = -1

PAIRS_AT_ONCE: Final = 1 << 16
"""The number of node-to-block distances computed at once. Three arrays of 0.5 MiB stay in the processor's cache."""


class Terms(NamedTuple):
    """The terms on which each node accepts blocks in one phase. A distance is multiplied by the node's `bias`, and must
    then be below its limit. An infinite limit accepts all blocks, and 0 none.
    """

    limits: Distances
    bias: Distances

    @classmethod
    def open(cls, nodes: Nodes) -> Terms:
        """Return the terms on which every node with room accepts all blocks."""
        return cls(np.where(nodes.rooms > 0, np.inf, 0.0), np.ones(len(nodes)))


class Step(NamedTuple):
    """A phase and its terms."""

    phase: Phase
    terms: Terms


_FEW_NODES: Final = 16
"""The most nodes for which comparing row by row is faster than argmin."""


def rows_at_once(nodes: Nodes) -> int:
    """Return how many blocks to handle at once against all nodes."""
    return max(64, PAIRS_AT_ONCE // len(nodes) & ~7)


def exclude(nodes: Nodes, found: Distances, owners: Owners) -> None:
    """Set each block's distances in `found` to infinity for all nodes on the machine of its owner."""
    if nodes.has_shared_hosts:
        found[nodes.hosts[:, np.newaxis] == np.append(nodes.hosts, NOBODY)[owners]] = np.inf
        return
    blocks = np.flatnonzero(owners != NOBODY)
    found[owners[blocks], blocks] = np.inf


def owners_of(nodes: Nodes, keys: Keys, copies: int, steps: Sequence[Step]) -> npt.NDArray[np.int16]:
    """Place blocks of one kind by these steps, in order. Row c of the result names the owner of each block's
    replica c.
    """
    found = nodes.distances(keys)
    owners = np.full((copies, len(keys)), NOBODY, dtype=np.int16)
    for phase, terms in steps:
        if NOBODY not in owners[phase.copy]:
            continue
        earlier = owners[: phase.copy]
        chosen, _ = choose(nodes, found, terms, earlier if phase.spread else ())
        newly: Owners = np.where(owners[phase.copy] == NOBODY, chosen, np.int16(NOBODY))
        owners[phase.copy] = np.maximum(owners[phase.copy], newly)
        exclude(nodes, found, newly)
    return owners


def choose(nodes: Nodes, found: Distances, terms: Terms, avoided: Iterable[Owners]) -> tuple[Owners, Distances]:
    """Return the nearest accepting node for each block (a column of `found`), and its distance, which is infinite if
    there is none.

    Nodes in the zones of the `avoided` owners are skipped. `found` is not modified.
    """
    if (terms.bias != 1.0).any():
        found = found * terms.bias[:, np.newaxis]
    if not np.isinf(terms.limits).all():
        found = np.where(found < terms.limits[:, np.newaxis], found, np.inf)
    zones = np.append(nodes.zones, NOBODY)
    for owners in avoided:
        found = np.where(nodes.zones[:, np.newaxis] == zones[owners], np.inf, found)
    distance = found.min(axis=0)
    owners = _first_equal(found, distance)
    owners[np.isinf(distance)] = NOBODY
    return owners, distance


def _first_equal(found: Distances, distance: Distances) -> Owners:
    """Return for each column the first row that equals its minimum. NumPy's argmin does that at half the speed for a
    few rows.
    """
    if len(found) > _FEW_NODES:
        return np.asarray(found.argmin(axis=0), dtype=np.int16)
    first = np.zeros(len(distance), dtype=np.int16)
    for node in range(len(found) - 1, -1, -1):
        np.putmask(first, found[node] == distance, node)
    return first
