"""`Nodes` holds the nodes of a view as arrays for the rendezvous planner: their room, zone and machine, and the inputs
of the weighted hash that gives their distance to a block.

Element n of every array belongs to node n of the view. Nodes without room are included, and get no blocks.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys, View
from ralnode.api.measures import host_numbers
from ralnode.api.mixing import Distances, distances, node_salt, scales

_ROOM_MAX: Final = 1 << 60
"""The most room that is counted for a node, so that sums fit 64 bits."""


@dataclass(frozen=True, slots=True)
class Nodes:
    """The nodes as arrays. A node's weight is its room, so a small change of room moves few blocks."""

    rooms: npt.NDArray[np.int64]
    zones: npt.NDArray[np.int64]
    """The number of each node's zone. A machine without a zone label is a zone of its own."""
    salts: Keys
    scales: Distances
    hosts: npt.NDArray[np.int64]
    """The number of each node's machine."""
    has_shared_hosts: bool

    @classmethod
    def of(cls, view: View) -> Nodes:
        hosts = host_numbers(view.nodes)
        zone_of = {host: node.zone for host, node in zip(hosts, view.nodes, strict=True) if node.zone}
        labels = [zone_of.get(host, f"\0{host}") for host in hosts]
        numbers = {label: at for at, label in enumerate(dict.fromkeys(labels))}
        rooms = [max(0, min(node.room_bytes, _ROOM_MAX)) for node in view.nodes]
        return cls(
            rooms=np.array(rooms, dtype=np.int64),
            zones=np.array([numbers[label] for label in labels], dtype=np.int64),
            salts=np.array([node_salt(node.id) for node in view.nodes], dtype=np.uint64),
            scales=scales(max(1, room) for room in rooms),
            hosts=np.array(hosts, dtype=np.int64),
            has_shared_hosts=len(set(hosts)) < len(hosts),
        )

    def distances(self, keys: Keys, among: npt.NDArray[np.int64] | slice = slice(None)) -> Distances:
        """Return the distance of each block (column) from each node (row), or only from the nodes at the positions
        `among`.
        """
        return distances(keys, self.salts[among], self.scales[among])

    def __len__(self) -> int:
        return len(self.rooms)

    @property
    def usable_count(self) -> int:
        """Count the machines with room. No block gets more replicas than that."""
        return len(np.unique(self.hosts[self.rooms > 0]))

    @property
    def zone_count(self) -> int:
        """Count the zones with room."""
        return len(np.unique(self.zones[self.rooms > 0]))
