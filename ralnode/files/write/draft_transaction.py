"""Defines the transaction of a draft, which is a file that a program is writing through a mount.

A draft lasts for many requests, so the mount calls `finish_storing` and `fail` instead of using `async with`.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from itertools import compress
from typing import Final, TypeVar

import numpy as np

from ralnode.api import Block, BlockKey, Keys
from ralnode.blocks.writer import Put
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.files.write.commit import Dags
from ralnode.files.write.destination import Destination
from ralnode.files.write.reserved_room import ReservedRoom
from ralnode.files.write.spill import leaves_among
from ralnode.files.write.transaction import WriteOptions, WriteTransaction
from ralnode.files.write.write_path import WritePath
from ralnode.namespace.model.rows import Content
from ralnode.namespace.write.add_rules import AddTarget
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.quota_reservations import AHEAD_PARTS

T = TypeVar("T")
_RECLAIMED_LEAVES: Final = 8
"""The number of leaves that `reclaim` holds in memory at a time."""


class DraftTransaction(WriteTransaction):
    """The write of a file that may be renamed, or partly overwritten, before its commit.

    The mount reserves quota and room before it accepts bytes from a program. It has then acknowledged those bytes, so the
    transaction does not expire, and it stays open after `fail` or a refused commit. Only `abort` discards its blocks.
    After a restart of the node, a transaction with the same `owner` can `reclaim` them.

    Pass a new transaction to `WritePath.register` before using it.
    """

    def __init__(self, writes: WritePath, destination: Destination, owner: str) -> None:
        super().__init__(writes, destination, WriteOptions(), owner)
        self._request.has_reserved_quota = True
        self.reserved_room = ReservedRoom(writes.queue, self._request, writes.overdraft)
        self._protection = ExitStack()
        """Protects the replicas that `put_last` has stored from garbage collection, until they have their row."""

    async def retarget(self, path: str) -> None:
        """Read the policy again, for a file that may have been renamed while it is open. Raise the errors of
        `WritePath.resolve`.
        """
        await self.move_to(AddTarget(path))

    async def reserve(self, size_bytes: int, ahead_bytes: int, *, may_wait: bool) -> int | None:
        """Hold room for bytes that will be put later, as `ReservedRoom.reserve` describes."""
        earlier_bytes = self._claim.granted_bytes
        new_bytes = self._spill.new_bytes + size_bytes
        if new_bytes > self._claim.open_bytes:
            await self._writes.admission.claim_room(self._request, new_bytes)
        ahead_bytes = await self._claim_ahead(new_bytes, ahead_bytes)
        reserved_bytes = None
        try:
            reserved_bytes = await self.reserved_room.reserve(size_bytes, ahead_bytes, may_wait=may_wait)
        finally:
            if reserved_bytes is None:
                self._claim.granted_bytes = earlier_bytes
        return reserved_bytes

    async def _claim_ahead(self, new_bytes: int, ahead_bytes: int) -> int:
        """Claim up to `ahead_bytes` of the pool's room beyond `new_bytes`, and return how much was claimed.

        Most of the free room is left to other writes, since the program may never use what is claimed ahead.
        """
        room = self._writes.room
        others_bytes = sum(room.claimed(other_than=self._claim).values())
        while ahead_bytes:
            wanted_bytes = new_bytes + others_bytes + AHEAD_PARTS * ahead_bytes
            if await self._writes.evictor.can_fit_copies(self._request, wanted_bytes):
                break
            ahead_bytes //= AHEAD_PARTS
        room.grant(self._claim, new_bytes + ahead_bytes)
        return ahead_bytes

    async def renew_reservation(self, size_bytes: int) -> None:
        """After `reclaim`, hold room again for bytes that the mount has accepted. Even an overfull pool takes them."""
        self._writes.room.grant(self._claim, self._spill.new_bytes + size_bytes)
        await self.reserved_room.reserve(size_bytes, 0, may_wait=False)

    async def reclaim(self, keys: Sequence[BlockKey]) -> list[BlockKey]:
        """Stage the leaves that an earlier transaction of the same owner has left in the cache.

        Return the keys of the leaves that are still here. The others may have spilled to peers.
        """
        if keys:
            self._spill.part_count += 1  # the earlier transaction may have spilled parts, which count as one
        found: list[BlockKey] = []
        for start in range(0, len(keys), _RECLAIMED_LEAVES):
            blocks = await self._read_unpooled(keys[start : start + _RECLAIMED_LEAVES])
            if not blocks:
                continue
            block_keys = [block.key for block in blocks]
            self._track(cids.short_keys(block_keys))
            await self._writes.storage.put(blocks, staged=True)
            self._writes.queue.count_blocks(self._request, blocks)
            self._spill.add(leaves_among(blocks))
            found += block_keys
        return found

    async def _read_unpooled(self, keys: Sequence[BlockKey]) -> list[Block]:
        """Read the blocks that are in this node's store but belong to no content of the pool."""
        are_pooled = self._writes.engine.table.has(cids.short_keys(keys))
        unpooled = list(compress(keys, ~are_pooled))
        stored = await self._writes.storage.get_many(unpooled)
        return [Block(key, data) for key, data in zip(unpooled, stored, strict=True) if data is not None]

    async def discard(self, keys: Keys) -> None:
        """Free durable blocks of this transaction that its content will not have after all."""
        own = np.array(self._keys, np.uint64)
        are_discarded = np.isin(own, keys)
        self._keys = array("Q", own[~are_discarded].tobytes())
        self._writes.committer.uncommitted.remove(own[are_discarded])
        self.preloader.note_replaced(keys)
        self._spill.remove(set(keys.tolist()))
        await self._writes.committer.discard(keys)

    def inherit(self, keys: Keys) -> None:
        """Name the leaves that the new content takes over from an earlier version, so that the commit succeeds while
        their machines are offline. The change must check that a row of that version still exists.
        """
        self._inherited = keys

    async def wait_for_flush(self) -> None:
        """Directly after a `flush` that did not wait, wait for its blocks while another task may put more."""
        if self._writer is not None:
            await self._writer.wait_for_begun()

    async def put_last(self, blocks: Sequence[Block]) -> None:
        """Store the blocks that directly precede `commit`, and return when all blocks are durable.

        If their room is reserved, they become replicas at once, which takes one fsync instead of three. Other blocks are
        staged, since they may have to spill, or to wait for their copies under `sync`.
        """
        await self.flush()
        if self.reserved_room.covers(blocks) and not (self.is_spilling or self.destination.has_sync):
            keys = distinct(cids.short_keys([block.key for block in blocks]))
            self._protection.enter_context(self._writes.guard.relying_on(keys))
            await self._writes.guard.wait_for_removals(keys)
            self._ensure_writer().staged = False
        async with self:
            await self.put(blocks)

    async def commit(self, dags: Dags, files: Iterable[tuple[str, Content]], change: Callable[[WriteBatch], T]) -> T:
        await self.reserved_room.release()
        return await super().commit(dags, files, change)

    def close(self) -> Keys:
        self._protection.close()
        return super().close()

    async def _stop_writer(self, *, has_failed: bool) -> None:
        if has_failed:
            self._protection.close()
        await super()._stop_writer(has_failed=has_failed)

    async def _publish(self, dags: Dags, change: Callable[[WriteBatch], T]) -> T:
        with self._protection:
            return await super()._publish(dags, change)

    async def _close_and_free(self) -> None:
        await super()._close_and_free()
        await self.reserved_room.release()

    async def _with_room(self, blocks: Sequence[Block], put: Put) -> None:
        await self.reserved_room.with_room(blocks, put)

    async def _end_storing(self, error: BaseException | None) -> None:
        """Stop the writer, and stay ready for more blocks even after an error."""
        await self._stop_writer(has_failed=error is not None)
        self.expires_at = float("inf")
        self._writes.queue.resume(self._request)

    async def _check_room_for_copies(self, dags: Dags) -> None:
        """Repeat the check only if `sync` may be unable to make copies that a user has asked for. `reserve` made it
        before the bytes were acknowledged, so they may use the margin for writes.
        """
        policy, room = self.destination.policy, self._writes.room
        is_short = policy.sync and room.overfill({policy.copies: await self._unpooled_bytes(dags)})
        if is_short and room.needs_all_copies(policy):
            await super()._check_room_for_copies(dags)

    async def _after_failed_commit(self) -> None:
        """Keep the blocks, so that the mount can repeat the commit."""
