"""Files and folders as DAGs in memory, for tests that serve their blocks."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from ralnode.api import Block
from ralnode.dag import car, pb
from ralnode.dag import cid as cids
from ralnode.dag.build import FileBuilder, make_leaf
from ralnode.dag.directory import build_directory
from ralnode.dag.pb import Link
from ralnode.dag.profile import Profile, choose

SMALL = choose("unixfs-v1-2025", chunk_size="4096", max_links=4)
"""Some levels of nodes from little content."""


@dataclass
class MemoryDag:
    """A DAG: its blocks depth first, and the file contents below the root."""

    root: bytes
    blocks: dict[bytes, bytes]
    content: bytes = b""

    def car(self) -> bytes:
        return car.encode_header([self.root]) + b"".join(car.encode_section(k, v) for k, v in self.blocks.items())


def file_of(data: bytes, profile: Profile = SMALL) -> MemoryDag:
    builder, blocks = FileBuilder(profile), dict[bytes, bytes]()

    def keep(made: list[Block]) -> None:
        blocks.update({block.key: block.data for block in made})

    for start in range(0, max(1, len(data)), profile.chunk_bytes):
        leaf, block = make_leaf(profile, data[start : start + profile.chunk_bytes])
        keep([block])
        keep(builder.add(leaf))
    built, rest = builder.finish()
    keep(rest)
    return MemoryDag(built.cid, depth_first(built.cid, blocks), data)


def folder_of(files: dict[str, MemoryDag]) -> MemoryDag:
    blocks = {key: data for made in files.values() for key, data in made.blocks.items()}
    links = [Link(made.root, name.encode(), sum(map(len, made.blocks.values()))) for name, made in files.items()]
    built, own = build_directory(SMALL, links, sum(len(made.content) for made in files.values()))
    blocks.update({cids.to_key(block.key): block.data for block in own})
    return MemoryDag(built.cid, depth_first(built.cid, blocks))


def depth_first(root: bytes, blocks: dict[bytes, bytes]) -> dict[bytes, bytes]:
    found: dict[bytes, bytes] = {}
    waiting = [cids.to_key(root)]
    while waiting:
        key = waiting.pop()
        if key not in found and key in blocks:
            found[key] = blocks[key]
            if cids.codec_of(key) == cids.DAG_PB:
                waiting += [cids.to_key(link.cid) for link in reversed(pb.decode(blocks[key]).links)]
    return found


class MemoryClient:
    """A `BlockClient` over blocks in memory. What it lacks it looks for without end, as a search among IPFS nodes does."""

    def __init__(self, blocks: dict[bytes, bytes], at_once: int = 16) -> None:
        self.at_once = at_once
        self.blocks = blocks
        self.asked: list[bytes] = []
        self.under_way = self.under_way_max = 0

    async def block(self, key: bytes) -> bytes:
        self.asked.append(key)
        self.under_way += 1
        self.under_way_max = max(self.under_way, self.under_way_max)
        try:
            await asyncio.sleep(0.001)
            while key not in self.blocks:
                await asyncio.sleep(0.01)
            return self.blocks[key]
        finally:
            self.under_way -= 1

    def car(self, root: bytes) -> None:
        return None

    async def close(self) -> None:
        assert not self.under_way, "the pull has ended all that it began"


class MemorySource:
    """A gateway that brings blocks."""

    def __init__(self, blocks: dict[bytes, bytes]) -> None:
        self.blocks = blocks
        self.asked: list[tuple[bytes, Sequence[str]]] = []

    def client(self, root: bytes, places: Sequence[str]) -> MemoryClient:
        self.asked.append((root, places))
        return MemoryClient(self.blocks)
