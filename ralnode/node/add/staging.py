"""Content that comes before its name: uploads of any size, and parts of uploads that become one file. What never gets a name goes after a
day."""

from __future__ import annotations

import asyncio
import hashlib
from array import array
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from ralnode.api import Block, BlockKey, NotFoundError, Reservation, Root, Staged, Storage, StorageFullError
from ralnode.api.limits import MIB
from ralnode.api.workers import Workers
from ralnode.core.engine import Engine
from ralnode.dag import cid as cids
from ralnode.dag.build import Built, FileBuilder, Leaf, leaf_cid, make_leaf
from ralnode.dag.errors import DagError
from ralnode.dag.profile import V1_2025
from ralnode.dag.walk import Dag
from ralnode.node.add.growing import GROUP_BYTES, GrowingAdd, GrowingAdds
from ralnode.node.add.model import AddOptions
from ralnode.node.add.nameless import NAMELESS_SECONDS, Nameless
from ralnode.node.add.tree import LEAF_BYTES
from ralnode.node.blocks.index import DagIndex
from ralnode.node.blocks.publishing import Publishing
from ralnode.node.blocks.writer import Budget, GroupWriter
from ralnode.node.limits import ROOM_SECONDS

_TURNS: Final = 4
"""Chunks that are hashed and written at once. Other uploads wait with one chunk in memory, and read no more from their clients."""
_QUICK_BYTES: Final = 65_536
"""Hashed without a thread."""
_PIECES_MAX: Final = 2048
"""Of one chunk: a client may send byte by byte."""
_GROUPS_MAX: Final = 3
"""Not durable yet, of each upload. Small files beside it wait for the disk behind them."""
_HELD_BYTES_MAX: Final = 16 * MIB
"""Of all uploads together, gathered and not written yet."""
_SPARE_BYTES: Final = 6 * MIB
"""Left when other machines begin to take what is stored: a full one could not even say what that is."""
_ROOM_LOOKS: Final = 60


class Staging:
    """`make_room`: see `Trash.make_room`. `read`: the content of a file."""

    def __init__(
        self,
        storage: Storage,
        index: DagIndex,
        growing: GrowingAdds,
        make_room: Callable[[int], Awaitable[bool]],
        read: Callable[[Root, int], AsyncIterator[bytes]],
        engine: Engine,
        publishing: Publishing,
    ) -> None:
        self._storage = storage
        self._index = index
        self._growing = growing
        self._make_room = make_room
        self._read = read
        self._engine = engine
        self._publishing = publishing
        self._nameless = Nameless()
        self._turns = asyncio.Semaphore(_TURNS)
        self._budget = Budget(_HELD_BYTES_MAX)
        self._cutter = Workers("upload cut")
        self._summer = Workers("upload md5")
        """One thread, so in order. It is the slowest step, and has the next chunks waiting."""

    def close(self) -> None:
        """After the last upload has ended or was cancelled."""
        self._cutter.stop()
        self._summer.stop()

    async def stage(self, source: AsyncIterator[bytes], copies: int, *, is_part: bool) -> Staged:
        """See `ralnode.api.Tree.stage`; in bounded memory. Raises what `source` raises, and StorageFullError."""
        chunks = _Chunks(source)
        if not is_part and (content := await chunks.all_if_small()) is not None:
            return _in_memory(content) if len(content) <= _QUICK_BYTES else await asyncio.to_thread(_in_memory, content)
        return await self._store(chunks, copies)

    async def _store(self, chunks: _Chunks, copies: int) -> Staged:
        room = _Room(self._storage, self._growing, self._make_room, copies)
        writer = GroupWriter(
            self._storage,
            reserve=room.reserve,
            group_bytes=GROUP_BYTES,
            budget=self._budget,
            staged=True,
            under_way_max=_GROUPS_MAX,
        )
        stored: list[BlockKey] = []
        needed = array("I")
        builder, md5 = FileBuilder(V1_2025), hashlib.md5(usedforsecurity=False)

        async def write(blocks: Sequence[Block], leaves: Sequence[Leaf]) -> None:
            keys = [block.key for block in blocks]
            self._nameless.add(needed, cids.short_keys(keys))
            stored.extend(keys)
            await writer.add(blocks, then=partial(room.stored, leaves))

        async def store(chunk: bytes) -> None:
            leaf, blocks = await self._cutter.run(partial(_cut, builder, chunk))
            await write(blocks, [leaf])
            await room.publish_part()

        try:
            async with writer:
                chunk = await chunks.next()
                while True:
                    await self._turns.acquire()
                    storing = asyncio.create_task(store(chunk), name="store a chunk")
                    summing = self._summer.run(partial(md5.update, chunk))
                    both = asyncio.gather(storing, summing, return_exceptions=True)
                    both.add_done_callback(lambda _: self._turns.release())
                    chunk = b""  # it goes as soon as it is written
                    try:
                        chunk = await chunks.next()  # comes in while the one before is hashed
                    finally:
                        await storing
                    if not chunk:
                        break
                built, last = builder.finish()
                await write(last, [])
                await writer.finish()
            await summing
            id = room.whole()
            self._nameless.keep(id, needed)
        except BaseException:
            self._nameless.remove(needed)
            await asyncio.shield(self._let_go(stored))
            raise
        finally:
            await asyncio.shield(room.end())
        return Staged(built.cid, built.content_bytes, md5.hexdigest(), id)

    def named(self, staged: Staged) -> None:
        """It has a name now."""
        self._nameless.end(staged.id)
        self._growing.published(staged.id)

    async def forget(self, staged: Staged) -> None:
        """It will never have one."""
        self._nameless.end(staged.id)
        self._growing.published(staged.id)
        with suppress(NotFoundError, DagError):  # it has gone already
            dag = await self._walk(staged.cid, staged.size_bytes)
            await self._let_go([*dag.leaves, *dag.interior])

    async def _let_go(self, keys: Sequence[BlockKey]) -> None:
        """At once: nothing else would make room on a full machine for a day."""
        short = cids.short_keys(keys)
        unused = self._engine.table.of_no_file(short[self._publishing.free(short) & ~self._nameless.need(short)])
        are_files_known = self._engine.is_listed() and not self._engine.files.is_lost
        chosen = set(unused.tolist())
        with self._publishing.removing(unused):
            await self._storage.release(
                [key for key in keys if cids.short_key(key) in chosen], staged_only=not are_files_known
            )

    async def aligned(self, parts: Sequence[Staged], copies: int) -> list[Staged]:
        """The same content in parts of whole chunks, but for the last. From the first one on that is not so, it is staged again; so is
        what is only in memory."""
        full = [part for part in parts if part.size_bytes] or list(parts[:1])
        odd = next((at for at, part in enumerate(full) if part.size_bytes % V1_2025.chunk_bytes), len(full))
        odd = min(odd, len(full) - 1)
        if odd < len(full) - 1 or full[odd].content is not None:
            full[odd:] = [await self.stage(self._contents(full[odd:]), copies, is_part=True)]
        return full

    async def join(self, parts: Sequence[Staged]) -> tuple[Built, Dag]:
        """What `aligned` gave, as one file: only the nodes above the leaves are new."""
        dags = [await self._walk(part.cid, part.size_bytes) for part in parts]
        if len(dags) == 1:
            return _built(parts[0].cid, dags[0]), dags[0]
        built, blocks = await asyncio.to_thread(_join, dags)
        await self._storage.put(blocks, staged=True)
        return built, await self._walk(built.cid, built.content_bytes)

    async def _contents(self, parts: Sequence[Staged]) -> AsyncGenerator[bytes, None]:
        for part in parts:
            if part.content is not None:
                yield part.content
                continue
            async for piece in self._read(part.cid, part.size_bytes):
                yield piece

    async def _walk(self, root: Root, size_bytes: int) -> Dag:
        if cids.codec_of(root) != cids.RAW:
            return await self._index.walk(root)
        dag = Dag(content_bytes=size_bytes)
        dag.leaves.append(root, size_bytes)
        return dag


class _Room:
    """Where the blocks of one upload go, whose size nobody knows: onto this machine while it has room, then to the others, as with every
    `GrowingAdd`."""

    def __init__(
        self, storage: Storage, growing: GrowingAdds, make_room: Callable[[int], Awaitable[bool]], copies: int
    ) -> None:
        self._storage = storage
        self._growing = growing
        self._make_room = make_room
        self._options = AddOptions("the upload", copies=copies)
        self._add: GrowingAdd | None = None
        self._leaves: list[Leaf] = []
        """Durable, while there is no `_add`."""

    async def reserve(self, blocks: Sequence[Block]) -> Reservation:
        """Raises StorageFullError."""
        size_bytes = sum(len(block.data) + LEAF_BYTES for block in blocks)
        if self._add is None:
            try:
                with_spare = await self._storage.reserve(size_bytes + _SPARE_BYTES)
                await with_spare.release()  # all uploads share what is spare
                return await self._storage.reserve(size_bytes)
            except StorageFullError:
                if await self._growing.lacks_in_the_end(size_bytes, self._options.copies) != 0:
                    return await self._reserve_last(size_bytes)
            add = await self._growing.begin(self._options, size_bytes)
            if self._add is None:
                add.leaves, self._add = self._leaves, add
            else:  # another group was quicker
                await self._growing.end(add)
        return await self._growing.room_for(self._add, blocks)

    async def _reserve_last(self, size_bytes: int) -> Reservation:
        """Of this machine alone; old deleted files go for it."""
        with suppress(StorageFullError):
            return await self._storage.reserve(size_bytes)
        if await self._make_room(size_bytes):
            for _ in range(_ROOM_LOOKS):  # what was let go becomes free within seconds
                try:
                    return await self._storage.reserve(size_bytes)
                except StorageFullError:
                    await asyncio.sleep(ROOM_SECONDS)
        raise StorageFullError(
            "there is no room for the rest of this upload. Nothing was changed. Add a machine or a disk, raise a capacity (ralnode "
            "capacity), or delete other files for good (ralnode rm --now)"
        )

    def stored(self, leaves: Sequence[Leaf]) -> None:
        """They have become durable."""
        (self._leaves if self._add is None else self._add.leaves).extend(leaves)

    async def publish_part(self) -> None:
        if self._add is not None:
            await self._growing.stored(self._add)

    def whole(self) -> str:
        """All is stored. Returns the id of the add."""
        if self._add is None:
            self._add = self._growing.enter(self._options)
            self._add.leaves = self._leaves
        self._growing.whole(self._add, NAMELESS_SECONDS)
        return self._add.id

    async def end(self) -> None:
        if self._add is not None:
            await self._growing.end(self._add)


class _Chunks:
    """Cuts pieces of any size into chunks, and copies each byte once."""

    def __init__(self, source: AsyncIterator[bytes]) -> None:
        self._source = source
        self._pieces: list[bytes | memoryview] = []
        self._held_bytes = 0

    async def all_if_small(self) -> bytes | None:
        """Before `next`. None, and nothing is taken, if there is a whole chunk."""
        await self._fill()
        return self._take() if self._held_bytes < V1_2025.chunk_bytes else None

    async def next(self) -> bytes:
        """Shorter than a chunk at the end, and empty from then on."""
        await self._fill()
        return self._take()

    async def _fill(self) -> None:
        while self._held_bytes < V1_2025.chunk_bytes and (piece := await anext(self._source, None)) is not None:
            self._pieces.append(piece)
            self._held_bytes += len(piece)
            if len(self._pieces) > _PIECES_MAX:
                self._pieces = [b"".join(self._pieces)]

    def _take(self) -> bytes:
        taken, self._pieces = self._pieces, []
        self._held_bytes = over = max(0, self._held_bytes - V1_2025.chunk_bytes)
        if over:
            last = memoryview(taken[-1])
            taken[-1], self._pieces = last[:-over], [last[-over:]]
        return b"".join(taken)


def _in_memory(content: bytes) -> Staged:
    md5 = hashlib.md5(content, usedforsecurity=False).hexdigest()
    return Staged(leaf_cid(V1_2025, content), len(content), md5, content=content)


def _cut(builder: FileBuilder, chunk: bytes) -> tuple[Leaf, list[Block]]:
    leaf, block = make_leaf(V1_2025, chunk)
    return leaf, [block, *builder.add(leaf)]


def _join(dags: Sequence[Dag]) -> tuple[Built, list[Block]]:
    builder, blocks = FileBuilder(V1_2025), list[Block]()
    for dag in dags:
        for key, size in zip(dag.leaves, dag.leaves.sizes().tolist(), strict=True):
            blocks += builder.add(Leaf(key, size, size))
    built, last = builder.finish()
    return built, blocks + last


def _built(root: Root, dag: Dag) -> Built:
    return Built(root, dag.leaves.total_bytes + dag.interior_bytes, dag.content_bytes)
