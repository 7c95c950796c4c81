"""Builds the scenes of `ralnode plan simulate`. A *scene* is a set of machines and blocks on which planners are tried.

Further scenes result from losing or adding machines. All randomness comes from a seed, so a description gives the same
scenes everywhere.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from random import Random

import numpy as np
import numpy.typing as npt

from ralnode.api import Blocks, NodeId, PlanNode, View
from ralnode.api.limits import MIB
from ralnode.api.mixing import hash64, mixed
from ralnode.cliapi.planners import file_groups
from ralnode.util.phrases import join_words


@dataclass(frozen=True, slots=True)
class Machine:
    """A node with the name that people know it by."""

    id: NodeId
    name: str
    room_bytes: int
    zone: str = ""
    host: str = ""


@dataclass(frozen=True, slots=True)
class File:
    """A file to place, with its number of replicas."""

    name: str
    size_bytes: int
    copies: int = 2
    priority: int = 0
    block_bytes: int = MIB

    @property
    def block_count(self) -> int:
        return max(1, -(-self.size_bytes // self.block_bytes))


@dataclass(frozen=True, slots=True, eq=False)
class Scene:
    """A pool to plan for. `title` describes it, as in `as it is`, `without attic` or `with 40 nodes`."""

    title: str
    machines: tuple[Machine, ...]
    blocks: Blocks
    file_numbers: npt.NDArray[np.int32]
    """The file to which each block belongs, counted from 0."""

    @property
    def file_count(self) -> int:
        return int(self.file_numbers.max(initial=-1)) + 1

    def view(self) -> View:
        """Return the planners' view of the scene, with an empty `me`."""
        nodes = [PlanNode(each.id, each.room_bytes, each.zone, each.host) for each in self.machines]
        return View(b"", tuple(sorted(nodes, key=lambda node: node.id)), self.blocks)


def invented_machine(seed: int, name: str, room_bytes: int, zone: str = "") -> Machine:
    """Return a machine whose id depends only on the seed and the name."""
    return Machine(hashlib.blake2b(f"{seed} {name}".encode(), digest_size=32).digest(), name, room_bytes, zone)


def first_scene(
    machines: Sequence[Machine], files: Sequence[File], count_max: int, *, with_groups: bool = True
) -> Scene:
    """Return the pool as it is. The files' blocks are made larger if there would be more than about `count_max`.

    Raises ValueError if a block's size would not fit into 32 bits.
    """
    real_count = sum(file.block_count for file in files)
    counts = [max(1, file.block_count * count_max // max(count_max, real_count)) for file in files]
    sizes = [max(1, file.size_bytes // count) for file, count in zip(files, counts, strict=True)]
    if max(sizes, default=0) >= 1 << 32:
        raise ValueError(f"{count_max:,} blocks are too few for so many bytes")
    keys = [
        mixed(np.arange(count, dtype=np.uint64) + np.uint64(hash64(f"{at} {file.name}".encode()) >> 1))
        for at, (file, count) in enumerate(zip(files, counts, strict=True))
    ]
    whole = np.concatenate([np.empty(0, np.uint64), *keys])
    order = np.argsort(whole, kind="stable")
    groups = (file_groups(each, file.block_count) for each, file in zip(keys, files, strict=True))
    blocks = Blocks(
        whole[order],
        np.repeat(np.array(sizes, dtype=np.uint32), counts)[order],
        np.repeat(np.array([file.copies for file in files], dtype=np.uint8), counts)[order],
        np.repeat(np.array([file.priority for file in files], dtype=np.int8), counts)[order],
        np.concatenate([np.empty(0, np.uint16), *groups])[order] if with_groups else None,
    )
    return Scene("as it is", tuple(machines), blocks, np.repeat(np.arange(len(files), dtype=np.int32), counts)[order])


def chosen_to_lose(machines: Sequence[Machine], count: int, seed: int) -> list[str]:
    """Return the names of `count` machines, chosen by the seed."""
    return Random(f"{seed} lose").sample([machine.name for machine in machines], count)


def without(scene: Scene, names: Sequence[str]) -> Scene:
    """Return the scene without the named machines."""
    left = tuple(machine for machine in scene.machines if machine.name not in names)
    return replace(scene, title=f"without {_listed(names)}", machines=left)


def with_more(scene: Scene, added: Sequence[Machine]) -> Scene:
    """Return the scene with these machines added."""
    title = f"with {_listed([machine.name for machine in added])}"
    return replace(scene, title=title, machines=(*scene.machines, *added))


def usual_machines(scene: Scene, count: int, seed: int) -> list[Machine]:
    """Return `count` new machines with the scene's median space and no zone."""
    rooms = sorted(machine.room_bytes for machine in scene.machines)
    names = {machine.name for machine in scene.machines}
    return [
        invented_machine(seed, free_name(f"new-{number}", names), rooms[len(rooms) // 2])
        for number in range(1, count + 1)
    ]


def free_name(wanted: str, taken: set[str]) -> str:
    """Return `wanted`, with apostrophes appended until it is not in `taken`, and add the result to `taken`."""
    while wanted in taken:
        wanted += "'"
    taken.add(wanted)
    return wanted


def _listed(names: Sequence[str]) -> str:
    """Join up to three names, as in `attic and desk`, or count more of them, as in `40 nodes`."""
    if len(names) > 3:
        return f"{len(names)} nodes"
    return join_words(names)
