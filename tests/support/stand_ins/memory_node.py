"""`MemoryNode`, which stands in for a node in the tests of the gateways, and the `Context` that hands it to a gateway."""

import asyncio
import logging
import random
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from ralnode.api import (
    Address,
    BlockKey,
    Context,
    NodeInfo,
    NotFoundError,
    ProgramKey,
    Readers,
    Settings,
    UnavailableError,
)
from ralnode.dag import cid as cids
from ralnode.dag.car import CarReader
from ralnode.testing.fake_identity import FakeIdentity
from ralnode.testing.memory_tree import MemoryTree
from stand_ins.no_users import NoUsers


class MemoryNode:
    """The part of `NodeApi` that gateways call, over attributes that a test sets and reads."""

    def __init__(self, keys: Iterable[ProgramKey] = ()) -> None:
        self.me = NodeInfo(bytes([1]) * 32, "attic", 10**9, addresses=(Address("192.168.1.10", 10090),))
        self.others: list[NodeInfo] = []
        self.shares_with: Readers = "members"
        self.keys = {key.name: key for key in keys}
        self.tree = MemoryTree()
        self.access = NoUsers()
        self.notes: list[str] = []
        self.changed = asyncio.Event()
        """Setting this event makes `changes` yield once."""
        self.gate = asyncio.Event()
        """While this event is clear, `block`, `blocks` and `pull` wait."""
        self.gate.set()

        self.here: dict[BlockKey, bytes] = {}
        """The blocks of this node."""
        self.elsewhere: dict[BlockKey, bytes] = {}
        """The blocks of the other nodes of its pool."""
        self.files: dict[bytes, list[bytes]] = {}
        """For each root, the ids of the nodes that can serve it."""
        self.asked_elsewhere = 0
        """How often a block was requested from the other nodes."""
        self.read_bytes = 0
        """The bytes that `stored` has returned."""

        self.names: dict[str, bytes] = {}
        """The root of each path that `name` or `pull` has made."""
        self.pulled: list[tuple[str, str]] = []
        """The places, joined by commas, and the CID of each pull."""
        self.trouble: Callable[[str], Exception | None] = lambda _places: None
        """A function that returns the error, if any, with which a pull from these places fails."""

    def context(self, folder: Path, listen_host: str = "127.0.0.1", identity: Any = None) -> Context:
        """Return the context of a gateway of this node, with `folder` as the data folder."""
        name = self.me.name
        settings = Settings(name, "home", "", folder, listen_host, 0, 0, 0, 10**9, 0, ())
        return Context(settings, identity or FakeIdentity(name), self, logging.getLogger(name), random.Random(1), 1)  # type: ignore[arg-type]

    def put(self, *blocks: bytes) -> list[bytes]:
        """Store raw blocks on this node, and return their keys."""
        keys = [cids.make(cids.RAW, block) for block in blocks]
        self.here |= dict(zip(keys, blocks, strict=True))
        return keys

    def add_car(self, path: Path) -> list[str]:
        """Store the blocks of a CAR file on this node, and return their CIDs."""
        blocks = list(CarReader().feed(path.read_bytes()))
        self.here.update({cids.to_key(block.key): block.data for block in blocks})
        return [cids.to_text(block.key) for block in blocks]

    # --- the pool

    def nodes(self) -> Sequence[NodeInfo]:
        return [self.me, *self.others]

    def readers(self) -> Readers:
        return self.shares_with

    def program_keys(self) -> Mapping[str, ProgramKey]:
        return self.keys

    def note(self, level: str, text: str) -> None:
        self.notes.append(f"{level}: {text}")

    async def changes(self) -> AsyncIterator[None]:
        while True:
            await self.changed.wait()
            self.changed.clear()
            yield

    # --- blocks

    async def block(self, key: BlockKey, *, local_only: bool = False) -> bytes | None:
        await self.gate.wait()
        found = self.here.get(key)
        if found is None and not local_only:
            self.asked_elsewhere += 1
            found = self.elsewhere.get(key)
        return found

    async def blocks(
        self, keys: Sequence[BlockKey], *, root: bytes | None = None, local_only: bool = False
    ) -> Sequence[bytes]:
        found = [await self.block(key, local_only=local_only) for key in keys]
        if None in found:
            raise UnavailableError("no live node has it")
        return [block for block in found if block is not None]

    async def stored(self, keys: Sequence[BlockKey]) -> Sequence[bytes | None]:
        found = [self.here.get(key) for key in keys]
        self.read_bytes += sum(len(block or b"") for block in found)
        return found

    async def held(self, keys: Sequence[BlockKey]) -> Sequence[bool]:
        return [key in self.here for key in keys]

    def pooled(self, keys: Sequence[BlockKey]) -> Sequence[bool]:
        return [key in self.here or key in self.elsewhere for key in keys]

    async def block_holders(self, key: BlockKey) -> Sequence[NodeInfo]:
        return [*([self.me] if key in self.here else []), *(self.others if key in self.elsewhere else [])]

    # --- contents and their names

    async def roots(self) -> Sequence[bytes]:
        return list(self.here)

    def find(self, root: bytes) -> object | None:
        return self.files.get(root)

    async def holders(self, root: bytes) -> Sequence[NodeInfo] | None:
        ids = self.files.get(root)
        return None if ids is None else [node for node in self.nodes() if node.id in ids]

    async def name(self, root: bytes, path: str) -> bool:
        if root not in self.names.values():
            return False
        self.names[path] = root
        return True

    async def pull(self, places: Sequence[str], cid: bytes, path: str, *, address: str = "") -> Mapping[str, Any]:
        self.pulled.append((joined := ",".join(places), cids.to_text(cid)))
        await self.gate.wait()
        if (trouble := self.trouble(joined)) is not None:
            raise trouble
        self.names[path] = cid
        return {}

    async def command(self, name: str, params: Mapping[str, Any], node: str | None = None) -> Mapping[str, Any]:
        assert name == "rm"
        if self.names.pop(params["path"], None) is None:
            raise NotFoundError("there is no such file")
        return {}
