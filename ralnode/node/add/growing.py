"""Adds that this machine has no room for at once. What is stored of them is published in parts: other machines take their copies,
those here that the plan gives to others are let go of, and that makes room for what comes next.

A part is a UnixFS file made of the leaves that have been stored since the last one. When the whole has been published, or the add
has failed, its parts are removed; the blocks of the whole stay, since it has them too.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final

from ralnode.api import Block, RalnodeError, Reservation, Root, Source, Storage, StorageFullError, UnavailableError
from ralnode.api.limits import MIB
from ralnode.api.measures import wanted_bytes
from ralnode.api.quantities import format_size
from ralnode.core.engine import Engine
from ralnode.core.files import HIDDEN
from ralnode.core.room import lacking_bytes
from ralnode.dag.build import FileBuilder, Leaf, make_leaf
from ralnode.dag.profile import Profile
from ralnode.node.add.model import Added, AddOptions
from ralnode.node.add.publishing import added_by_root
from ralnode.node.add.tree import LEAF_BYTES
from ralnode.node.blocks.index import DagIndex
from ralnode.node.clock import clock
from ralnode.node.limits import ROOM_SECONDS

GROUP_BYTES: Final = 2 * MIB
"""Stored at a time: no more than what a full machine keeps free for exchanges."""
_PART_BYTES: Final = 64 * MIB
_PARTS: Final = 256
"""About so many parts at most, unless there is no room before one is full."""
_PART_LEAVES: Final = 16_384
_SPARE_BYTES: Final = 1 * MIB
"""For the interior nodes of the next part: 46 bytes a leaf."""
_PATIENCE_SECONDS: Final = 600.0
"""Without room for so long the add fails: nobody takes what is here."""
_SETTLED_SECONDS: Final = 60.0
"""So long an add waits for machines to come back before it is refused."""
_TEND_SECONDS: Final = 60.0
_ABANDONED_MS: Final = 24 * 3_600_000


@dataclass(slots=True)
class GrowingAdd:
    """One add under way."""

    id: str
    options: AddOptions
    left_bytes: int
    """Still to be stored."""
    part_bytes: int
    leaves: list[Leaf] = field(default_factory=list)
    """Durable, and in no part yet."""
    part_count: int = 0

    @property
    def stored_bytes(self) -> int:
        """Of `leaves`."""
        return sum(leaf.stored_bytes for leaf in self.leaves)

    def is_due(self, share: int = 1) -> bool:
        """Whether there is enough for a part, or for a `share`th of one."""
        return self.stored_bytes >= self.part_bytes // share or len(self.leaves) >= _PART_LEAVES


class GrowingAdds:
    """One per node. `publish` is that of the node; `erase` removes all that is below a name."""

    def __init__(
        self,
        storage: Storage,
        index: DagIndex,
        engine: Engine,
        publish: Callable[[Added], Awaitable[object]],
        erase: Callable[[str], Awaitable[object]],
    ) -> None:
        self._storage = storage
        self._index = index
        self._engine = engine
        self._publish = publish
        self._erase = erase
        self._running: dict[str, GrowingAdd] = {}
        self._wholes: dict[str, float] = {}
        """Adds that are stored completely and not published yet, and until when they wait for that."""
        self._spare: Reservation | None = None
        """While any add is storing. One for all: a dozen of them would leave a small machine no room for a block."""
        self._ended = asyncio.Event()
        self._room = asyncio.Lock()
        """Groups get room in the order in which they came: leaves can only become a part after those before them."""

    def lacking_bytes(self, size_bytes: int, copies: int) -> int | None:
        """How much room the machines together lack for it; None when this one is alone, or does not know the others yet."""
        made = self._engine.made
        if made is None or len(made.view.nodes) < 2:
            return None
        rooms, blocks = [node.room_bytes for node in made.view.nodes], self._engine.table.blocks
        waiting = [(add.left_bytes + add.stored_bytes, add.options.copies) for add in self._running.values()]
        waiting.append((size_bytes, copies))
        block_bytes = int(blocks.sizes.sum()) + sum(size for size, _ in waiting)
        copy_bytes = wanted_bytes(blocks, len(rooms)) + sum(size * min(each, len(rooms)) for size, each in waiting)
        return lacking_bytes(rooms, block_bytes, copy_bytes)

    async def lacks_in_the_end(self, size_bytes: int, copies: int) -> int | None:
        """As `lacking_bytes`, once it is likely to stay so."""
        began = time.monotonic()
        while (lacking := self.lacking_bytes(size_bytes, copies)) != 0 and self._may_grow():
            if time.monotonic() - began > _SETTLED_SECONDS:
                break
            await asyncio.sleep(ROOM_SECONDS)
        return lacking

    def _may_grow(self) -> bool:
        """Whether there may soon be more room: a machine was silent or slow for a moment, or an add that failed is being removed."""
        return bool(self._engine.left_out(clock())) or any(map(self._is_over, self._engine.files.parts()))

    async def begin(self, options: AddOptions, size_bytes: int) -> GrowingAdd:
        """Waits until there is room to begin. Raises StorageFullError when there was none for _PATIENCE_SECONDS."""
        began = time.monotonic()
        while self._spare is None:
            try:
                await self._set_spare(await self._storage.reserve(_SPARE_BYTES))
            except StorageFullError:
                if time.monotonic() - began > _PATIENCE_SECONDS:
                    raise
                await asyncio.sleep(ROOM_SECONDS)
        return self.enter(options, size_bytes)

    def enter(self, options: AddOptions, size_bytes: int = 0) -> GrowingAdd:
        """Instead of `begin` for what is stored completely and waits for its name: it goes to other machines when room is needed here."""
        add = GrowingAdd(secrets.token_hex(8), options, size_bytes, max(_PART_BYTES, size_bytes // _PARTS))
        self._running[add.id] = add
        return add

    async def room_for(self, add: GrowingAdd, blocks: Sequence[Block]) -> Reservation:
        """Waits until there is some. Raises StorageFullError when nothing helps."""
        size_bytes = sum(len(block.data) + LEAF_BYTES for block in blocks)
        async with self._room:
            began = time.monotonic()
            while True:
                try:
                    reservation = await self._storage.reserve(size_bytes)
                except StorageFullError as error:
                    waited = time.monotonic() - began
                    lacking = self.lacking_bytes(0, 0)
                    if waited > _PATIENCE_SECONDS or (lacking and not self._may_grow()):
                        raise StorageFullError(
                            f"cannot add {add.options.name}: the machines have no room for the rest of it"
                            f"{f' ({format_size(lacking)} are missing)' if lacking else ''}. Add a machine or a disk, and add "
                            "it again"
                        ) from error
                    for each in list(self._running.values()):
                        if each.id in self._wholes or each.is_due(8) or waited > 4 * ROOM_SECONDS:
                            with suppress(UnavailableError):  # blocks of that one have gone: it fails by itself
                                await self._publish_part(each)
                    await asyncio.sleep(ROOM_SECONDS)
                else:
                    add.left_bytes = max(0, add.left_bytes - size_bytes)
                    return reservation

    async def stored(self, add: GrowingAdd) -> None:
        """To be called now and then: publishes the next part if there is enough for one."""
        if add.is_due():
            async with self._room:
                await self._publish_part(add)

    def whole(self, add: GrowingAdd, seconds: float = _PATIENCE_SECONDS) -> None:
        """All is stored. Its parts stay until it was published and `published` is called, or for so long."""
        self._wholes[add.id] = time.monotonic() + seconds

    async def end(self, add: GrowingAdd) -> None:
        """To be called once for every add: after `whole`, or when it has failed."""
        add.left_bytes = 0
        if add.id not in self._wholes:
            self._forget(add.id)
        if len(self._running) == len(self._wholes):  # none is storing any more
            await self._set_spare(None)

    def published(self, add: str) -> None:
        """The whole has been, or that failed."""
        if self._wholes.pop(add, None) is not None:
            self._forget(add)

    def _forget(self, add: str) -> None:
        self._running.pop(add, None)
        self._ended.set()

    async def _publish_part(self, add: GrowingAdd) -> None:
        leaves, add.leaves = add.leaves, []
        if not leaves or add.id not in self._running:
            return
        name, add.part_count = f"{HIDDEN}{add.id}/{add.part_count}", add.part_count + 1
        root, blocks = await asyncio.to_thread(_part_file, add.options.profile, name, leaves)
        await self._storage.put(blocks, self._spare, staged=True)
        options = replace(add.options, name=name, to="", origin=add.id)
        await self._publish(added_by_root(root, await self._index.walk(root), options))
        with suppress(StorageFullError):  # what is left of the last one does for some more
            await self._set_spare(await self._storage.reserve(_SPARE_BYTES))

    async def _set_spare(self, spare: Reservation | None) -> None:
        before, self._spare = self._spare, spare
        if before is not None:
            await before.release()

    async def tend(self) -> None:
        """Never returns. Removes the parts of adds that have ended, also of a run that was killed."""
        while True:
            for add, until in list(self._wholes.items()):
                if time.monotonic() > until:  # the client that it was for has gone
                    self.published(add)
            await self._wait_for_agreement()
            for add in {_add_of(part) for part in self._engine.files.parts() if self._is_over(part)}:
                with suppress(RalnodeError):  # a wrong clock, a full disk: it is tried again
                    await self._erase(HIDDEN + add)
            with suppress(TimeoutError):
                async with asyncio.timeout(_TEND_SECONDS):
                    await self._ended.wait()
            self._ended.clear()

    async def _wait_for_agreement(self) -> None:
        """Until the other machines know the whole with its blocks: then none of them moves when its parts go. After a start also
        until the blocks of the parts are known here, or they would stay."""
        deadline = time.monotonic() + _PATIENCE_SECONDS
        while self._engine.files.parts() and time.monotonic() < deadline:
            table, me = self._engine.table, self._engine.me.id
            are_known = all(part.root in table for part in self._engine.files.parts() if part.author == me)
            if are_known and table.is_planned and not self._engine.copies().disagreeing:
                return
            await asyncio.sleep(ROOM_SECONDS)

    def _is_over(self, part: Source) -> bool:
        if _add_of(part) in self._running:
            return False
        is_old = part.added_unix_ms < clock().unix_ms - _ABANDONED_MS
        return part.author == self._engine.me.id or (is_old and part.author not in self._engine.live())


def _add_of(part: Source) -> str:
    return part.name.removeprefix(HIDDEN).partition("/")[0]


def _part_file(profile: Profile, name: str, leaves: Sequence[Leaf]) -> tuple[Root, list[Block]]:
    """Begins with a leaf of its own, so that no part has the CID of another one, or of a user's file."""
    first, block = make_leaf(profile, name.encode())
    builder = FileBuilder(profile)
    blocks = [block, *builder.add(first)]
    for leaf in leaves:
        blocks += builder.add(leaf)
    built, last = builder.finish()
    return built.cid, [*blocks, *last]
