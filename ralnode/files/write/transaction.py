"""Defines `WriteTransaction`, through which all content enters the pool. Every entrance uses it like this:

    async with await writes.begin(place, size) as transaction:  # policy and admission; an exception aborts
        await transaction.put(blocks)                           # finds space: here, on peers, in old trash
    await transaction.commit(dags, files, change)               # blocks to a peer, rows, names to the peer

Nothing is visible before the commit, which may come with a later request. An error ends the transaction. The
mount's open files use the subclasses in draft_transaction.py, one of which stays open after an error.
"""

from __future__ import annotations

import asyncio
import time
from array import array
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final, TypeVar

import numpy as np

from ralnode.api import Block, BlockKey, Keys, RalnodeError, Reservation, Root, StorageFullError
from ralnode.api.limits import MIB
from ralnode.blocks.block_listing import count_blocks, in_thread_if_many, states_of
from ralnode.blocks.finder import WantedBlocks
from ralnode.blocks.writer import Documents, GroupWriter, MemoryBudget, Put
from ralnode.core.limits import GROUPS_UNDER_WAY_MAX
from ralnode.dag import cid as cids
from ralnode.dag.drive import drive
from ralnode.dag.walk import Dag, enumerate_dag
from ralnode.engine.blockmap.block_rows import ABSENT
from ralnode.engine.blockmap.key_sets import NO_KEYS, Flags
from ralnode.files.push.preloader import Preloader
from ralnode.files.push.push import Push
from ralnode.files.push.targets import Placement
from ralnode.files.write.commit import Dags, UncommittedBlocks
from ralnode.files.write.destination import Destination
from ralnode.files.write.local_space import InterruptedWrite
from ralnode.files.write.room_account import Claim
from ralnode.files.write.sizes import WriteSize, most_charged_bytes
from ralnode.files.write.space_request import SpaceRequest
from ralnode.files.write.spill import leaves_among
from ralnode.files.write.spool import Record, Spool
from ralnode.files.write.unfinished import UploadPart
from ralnode.namespace.model.add_target import AddTarget
from ralnode.namespace.model.rows import Content
from ralnode.namespace.write.batch import WriteBatch

if TYPE_CHECKING:
    from ralnode.files.write.write_path import WritePath

T = TypeVar("T")
UNCOMMITTED_SECONDS: Final = 86_400.0
"""The time for which stored content waits for its commit before it is discarded."""
_RESERVED_GROUP_BYTES: Final = 8 * MIB
"""The size of a group of blocks if the write has a reservation. Groups of half this size took a tenth longer."""
GROUP_BYTES: Final = 2 * MIB
"""The size of a group without a reservation. It is no more than a full node keeps free for exchanging blocks."""
_BUFFER_BYTES: Final = 32 * MIB
_SPOOLED_KEYS: Final = 1 << 17
"""The number of keys that are moved to the spool at a time."""


class _NotPushedError(Exception):
    """The peers have not taken all copies of a write with `sync`."""


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """The options for storing the blocks of a write. `GroupWriter` explains the last four."""

    reserves: bool = False
    """Whether to reserve the whole size at once. Do not set this for a size that a remote program announces and may
    never send.
    """
    is_resumable: bool = False
    """Whether to keep the blocks after an interruption, for another attempt, until their space is needed."""
    can_link: bool = False
    """Whether the content is in local files, so that a refusal may suggest `add --link`."""
    has_original: bool = False
    """Whether the content stays in a watched or linked file. Outside `sync`, the write then waits for no second copy."""
    spool: Spool | None = None
    """A spool for the keys of the blocks, if they are many. `has` and `close` then know only the most recent keys."""
    documents: Documents | None = None
    alongside: Callable[[], Awaitable[None]] | None = None
    budget: MemoryBudget | None = None
    under_way_max: int = GROUPS_UNDER_WAY_MAX


class WriteTransaction:
    """One write to one destination. `WritePath.begin` creates it, and `commit`, `abort` or `close` ends it.

    `owner` names a write whose spilled parts outlast a restart of the node; see `Spiller.open`.
    """

    def __init__(self, writes: WritePath, destination: Destination, options: WriteOptions, owner: str = "") -> None:
        self.destination = destination
        self.expires_at = float("inf")
        self.began_at = time.monotonic()
        """When the first blocks of this write may have arrived. Under `sync`, older copies are read back."""
        self.preloader = Preloader(writes.pusher)
        """For a part of an upload, replace the preloader with the upload's before `put`."""
        self._writes = writes
        self._options = options
        self._spill = writes.spiller.open(destination.policy.copies, destination.policy.priority, owner)
        self._claim = Claim(destination.policy, self._spill)
        self._request = SpaceRequest(destination, self._spill, self._claim, can_link=options.can_link)
        self._reservation: Reservation | None = None
        self._writer: GroupWriter | None = None
        self._keys = array("Q")
        self._spooled: list[Record] = []
        self._spooled_counts: UncommittedBlocks | None = None
        self._is_sized = False
        self._announced_bytes = 0
        """The size of the file, if this transaction stores exactly one whole file of a known size. Otherwise 0."""
        self._put_bytes = 0
        self._limit_bytes = 0
        self._staged_bytes = 0
        self._inherited = NO_KEYS
        """The leaves that the commit neither checks nor pushes; see `DraftTransaction.inherit`."""
        if options.is_resumable and (earlier := writes.space.interrupted.pop(destination.path, None)):
            self._track(earlier.keys)
            self._staged_bytes = earlier.size_bytes

    @property
    def id(self) -> str:
        return self._spill.name

    @property
    def is_spilling(self) -> bool:
        """Tell whether blocks that were put may have left this machine."""
        return self._spill.is_active or self._spill.part_count > 0

    # --- blocks -----------------------------------------------------------------------------------------------------

    async def __aenter__(self) -> WriteTransaction:
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if error is None:
            await self.finish_storing()
        else:
            await self.fail(error)

    async def finish_storing(self) -> None:
        """Make all blocks durable, and leave the transaction open for its commit.

        If storing fails, this calls `fail` and raises the error.
        """
        try:
            await self.flush()
        except BaseException as error:
            await self.fail(error)
            raise
        await asyncio.shield(self._end_storing(None))

    async def fail(self, error: BaseException) -> None:
        """Stop storing after an error or a cancellation, and end the transaction. Its blocks are discarded unless
        another attempt can resume from them. The cleanup continues if the caller is cancelled.

        A `DraftTransaction` stays open instead.
        """
        await asyncio.shield(self._end_storing(error))

    async def admit(self, size: WriteSize) -> None:
        """Raise StorageFullError or QuotaError if the write is sure not to fit. Otherwise prepare the space for it.

        This may be called again once more is known about the size.
        """
        admission, request = self._writes.admission, self._request
        self._spill.unseen_bytes = size.stored_bytes
        request.most_charged_bytes = most_charged_bytes(size.content_bytes, size.name_count)
        self._is_sized = bool(size.content_bytes)
        self._announced_bytes = size.content_bytes if size.name_count == 1 else 0
        self._claim.needs_own_room = not size.is_linked
        fits_policy = await admission.fits_policy(self.destination, self._claim, size.content_bytes)
        if fits_policy and await self._take_room(size.stored_bytes):
            return
        if size.measure is not None and not (fits_policy and size.is_linked):
            new_bytes, changed_bytes = await size.measure()
            # The files in a CAR can be larger than the CAR itself.
            request.most_charged_bytes = most_charged_bytes(max(size.content_bytes, changed_bytes), size.name_count)
            await admission.check_quotas(self.destination, changed_bytes)
            await admission.check_copies(request, new_bytes)
            await self._admit_exactly(size.stored_bytes if size.is_linked else new_bytes, may_reserve=size.is_linked)
            return
        if not fits_policy:
            await self._check_least_charge(size.content_bytes)
        if size.is_linked:
            await self._admit_exactly(size.stored_bytes, may_reserve=True)
        elif fits_policy or not await self._take_room(size.stored_bytes):
            await admission.admit_stream(request)

    async def _check_least_charge(self, size_bytes: int) -> None:
        """Refuse unread content that would exceed a quota even if it duplicates existing files. The commit makes the
        exact check.
        """
        if self.destination.policy.quota_bytes:
            least_bytes = await self._writes.destinations.least_charged_bytes(self.destination.path, size_bytes)
            await self._writes.admission.check_quotas(self.destination, least_bytes)

    async def _take_room(self, size_bytes: int) -> bool:
        """Tell whether this node has this much free space, and reserve it if the options ask for that."""
        if not self._options.reserves:
            return await self._writes.space.fits_here(size_bytes)
        self._reservation = await self._writes.space.try_reserve(size_bytes)
        if self._reservation is not None:  # other writes see the reservation instead
            self._spill.unseen_bytes = self._spill.left_bytes = 0
        return self._reservation is not None

    async def _admit_exactly(self, size_bytes: int, *, may_reserve: bool) -> None:
        """Admit a write whose new bytes are known.

        A measured write reserves nothing. It also stores blocks that only peers have, which its size does not count.
        """
        self._spill.unseen_bytes, self._spill.left_bytes = 0, size_bytes
        if not await (self._take_room(size_bytes) if may_reserve else self._writes.space.fits_here(size_bytes)):
            await self._writes.admission.admit_oversize(self._request, size_bytes)

    def as_part(self, size_bytes: int) -> UploadPart:
        """Describe this transaction as a part of an upload. From now on it expires with that upload, not by itself."""
        self.expires_at = float("inf")
        return UploadPart(size_bytes, self._spill, self.abort)

    def expect_unsized_file(self, earlier_bytes: int) -> None:
        """Treat the blocks as the continuation of a file of which `earlier_bytes` have arrived. `put` then refuses them
        once the file outgrows its quota.
        """
        self._put_bytes += earlier_bytes
        self._is_sized = False
        self._announced_bytes = 0
        self._limit_bytes = self.destination.policy.quota_bytes

    def expect_whole_file(self, size_bytes: int) -> None:
        """Record the size of the file that this transaction joins from stored parts."""
        self._request.most_charged_bytes = most_charged_bytes(size_bytes)
        self._is_sized = True

    async def put(
        self, blocks: Sequence[Block], then: Callable[[], None] | None = None, file_ends: Sequence[int] = ()
    ) -> None:
        """Store verified blocks. Calls must not overlap. `then` is called once these and all earlier blocks are
        durable. A write of several files names their ends, as `GroupGuess.add` describes.
        """
        keys = cids.short_keys([block.key for block in blocks])
        self._track(keys)
        files = self.preloader.guess.add(blocks, file_ends, self._announced_bytes)
        if self._reservation is None and self._writes.pusher.targets.has_groups:
            self._spill.files.update((key, file) for key, file in zip(keys.tolist(), files, strict=True) if file)
        if self._options.spool is not None and len(self._keys) >= _SPOOLED_KEYS:
            await self._spool_keys(self._options.spool)
        await self._count_against_quota(blocks)
        size_bytes = sum(len(block.data) for block in blocks)

        def stored() -> None:
            self._staged_bytes += size_bytes
            if then is not None:
                then()

        await self._ensure_writer().add(blocks, stored)
        policy = self.destination.policy
        if policy.sync or not self._options.has_original:
            await self.preloader.send(blocks, files, policy)

    async def _count_against_quota(self, blocks: Sequence[Block]) -> None:
        """Count arriving blocks, and raise QuotaError once a file of unknown size has outgrown its quota."""
        if self._reservation is None:
            self._put_bytes += sum(leaf.stored_bytes for leaf in leaves_among(blocks))
        if not self._is_sized:
            self._request.most_charged_bytes = most_charged_bytes(self._put_bytes)
        if 0 < self._limit_bytes < self._put_bytes:
            await self._writes.admission.check_quotas(self.destination, self._put_bytes)

    async def flush(self, *, waits: bool = True) -> None:
        """Hand all blocks that were put to the store. With `waits`, return only once they are durable."""
        if waits:
            self.preloader.flush()  # the peer then stores the last blocks while this machine does
        if self._writer is not None:
            await (self._writer.finish() if waits else self._writer.begin())

    async def has(self, keys: Sequence[BlockKey]) -> Flags:
        """Tell for each block whether it is in the store, or was put here and has spilled to peers."""
        found: Flags = await states_of(self._writes.storage, keys) != ABSENT
        if self.is_spilling and not found.all():
            own = np.array(self._keys, np.uint64)
            found |= await asyncio.to_thread(lambda: np.isin(cids.short_keys(keys), own))
        return found

    async def get_many(self, keys: Sequence[BlockKey]) -> list[bytes | None]:
        """Read blocks from the store, or from the peers that they have spilled to."""
        found = await self._writes.storage.get_many(keys)
        if self.is_spilling and None in found:
            are_pooled = self._writes.engine.table.has(cids.short_keys(keys))
            away = [at for at, data in enumerate(found) if data is None and are_pooled[at]]
            fetched = await self._writes.finder.get(WantedBlocks(None, [keys[at] for at in away])) if away else []
            for at, data in zip(away, fetched, strict=True):
                found[at] = data
        return found

    async def walk_untrusted(self, root: Root) -> Dag:
        """Validate a DAG from outside the pool, and list its blocks. Raise DagError if it is malformed, incomplete or
        too large.
        """
        return await drive(enumerate_dag(root, self._writes.untrusted_bounds(), strict=True), self.get_many)

    def _track(self, keys: Keys) -> None:
        self._writes.committer.uncommitted.add(keys)
        self._keys.frombytes(keys.tobytes())

    async def _spool_keys(self, spool: Spool) -> None:
        keys = np.array(self._keys, np.uint64)
        counts = self._spooled_counts or UncommittedBlocks()
        record = await asyncio.to_thread(lambda: spool.append(np.sort(keys).tobytes()))
        if len(self._keys):  # else it was closed meanwhile
            counts.add(keys)
            self._spooled.append(record)
            self._keys, self._spooled_counts = array("Q"), counts

    async def _close_and_list(self) -> AsyncIterator[Keys]:
        """End the transaction, and yield the keys of all of its blocks."""
        spooled, spool = self._spooled, self._options.spool
        yield self.close()
        for record in spooled:
            assert spool is not None
            yield np.frombuffer(await asyncio.to_thread(spool.read, record), np.uint64)

    def _ensure_writer(self) -> GroupWriter:
        """Return the open writer, or open one. It stays open until `_stop_writer`."""
        if self._writer is not None:
            return self._writer
        options = self._options
        is_reserved = self._reservation is not None
        self._writer = GroupWriter(
            self._writes.storage,
            self._reservation,
            documents=options.documents,
            alongside=options.alongside,
            group_bytes=_RESERVED_GROUP_BYTES if is_reserved else GROUP_BYTES,
            budget=options.budget or MemoryBudget(_BUFFER_BYTES),
            staged=True,
            with_room=None if is_reserved else self._with_room,
            under_way_max=options.under_way_max,
        )
        return self._writer

    async def _with_room(self, blocks: Sequence[Block], put: Put) -> None:
        await self._writes.queue.with_room(self._request, blocks, put)

    async def _end_storing(self, error: BaseException | None) -> None:
        """Stop the writer, and after an error end the transaction."""
        was_spilling = self.is_spilling  # `_stop_writer` deactivates the spill
        await self._stop_writer(has_failed=error is not None)
        if error is None:
            return
        if self._options.is_resumable and not was_spilling and not isinstance(error, StorageFullError):
            await self._close_as_interrupted()
        else:
            await self.abort()

    async def _stop_writer(self, *, has_failed: bool) -> None:
        """Wait for the groups that are being stored, and release the unused room that `admit` has reserved."""
        if has_failed:
            self._writes.queue.withdraw(self._request)
        self.expires_at = time.monotonic() + UNCOMMITTED_SECONDS
        writer = self._writer
        self._writer = None  # a `put` during the following waits opens a new writer
        if writer is not None:
            await writer.close()
        if self._reservation is not None:
            await self._reservation.release()
        await self._writes.spiller.deactivate(self._spill)

    async def _close_as_interrupted(self) -> None:
        """End the transaction, and leave its blocks for the next write to the same path."""
        keys = array("Q")
        with suppress(RalnodeError):  # staged blocks go by themselves after a day
            async for some in self._close_and_list():
                keys.frombytes(some.tobytes())
        interrupted = InterruptedWrite(time.monotonic(), np.frombuffer(keys, np.uint64), self._staged_bytes)
        self._writes.space.interrupted[self.destination.path] = interrupted

    # --- commit and abort ---------------------------------------------------------------------------------------------

    async def move_to(self, target: AddTarget) -> None:
        """Take the policy of another place, because the write's path has moved. Raise the errors of `WritePath.resolve`."""
        self._set_destination(await self._writes.resolve(target))

    def _set_destination(self, destination: Destination) -> None:
        self.destination = self._request.destination = destination
        self._claim.policy = destination.policy

    async def confirm_at(self, target: AddTarget, files: Iterable[tuple[str, Content]]) -> None:
        """Wait for the copies that `sync` demands of committed files, whose folder was moved during their commit."""
        destinations = self._writes.destinations
        self._set_destination(await destinations.resolve(target))
        if self.destination.has_sync:
            listed = await asyncio.to_thread(lambda: [*files])
            synced = await destinations.copies_of(self.destination, listed, only_sync=True)
            await self._writes.sync.confirm(target.path, synced, self.began_at)

    async def commit(self, dags: Dags, files: Iterable[tuple[str, Content]], change: Callable[[WriteBatch], T]) -> T:
        """Turn the blocks of `dags` into replicas and apply `change`, which writes the rows of `files`. The result is
        durable on return, and on a second machine if one can take it.

        Raise any error of `change`, StorageFullError or UnavailableError. The transaction is then aborted, unless it
        is a `DraftTransaction`.
        """
        async with self.committing():
            return await self.commit_part(dags, files, change)

    @asynccontextmanager
    async def committing(self) -> AsyncIterator[None]:
        """Enclose the calls of `commit_part`, and end the transaction on exit. An exception discards the blocks that
        are not published yet.
        """
        self.expires_at = float("inf")
        self._claim.is_committing = True
        try:
            yield
        except Exception:
            self._claim.is_committing = False
            await self._after_failed_commit()
            raise
        except BaseException:
            self.close()  # after a cancellation, the change may still be applied
            raise
        self.close()

    async def _after_failed_commit(self) -> None:
        await self.abort()

    async def commit_part(
        self, dags: Dags, files: Iterable[tuple[str, Content]], change: Callable[[WriteBatch], T]
    ) -> T:
        """Commit one part of a write, inside `committing`, and wait for the copies that each file's policy awaits."""
        await self._check_room_for_copies(dags)
        synced, others = await self._awaited_copies(dags, files)
        publish = partial(self._publish, dags, change)
        if self.destination.has_sync:
            publish = partial(self._commit_synced, dags, synced, change)
        # A laptop always sends the names, so that the pool misses the files if the lid closes at once.
        is_exempt = self._options.has_original and not self._writes.engine.me.laptop
        if not others and (self.destination.has_sync or is_exempt):
            await self._writes.pusher.push_removals()
            return await publish()
        result, _ = await self._publish_between_pushes(others, publish, is_sync=False)
        return result

    async def _publish_between_pushes(
        self, by_copies: Mapping[int, Dags], publish: Callable[[], Awaitable[T]], *, is_sync: bool
    ) -> tuple[T, bool]:
        """Push the blocks, publish, and push the names. Return the result, and whether the peers have both.

        The name follows the copy, so that no survivor of this machine lists a file that it cannot read. With `is_sync`,
        raise _NotPushedError instead of publishing a file that lacks its copies.
        """
        await self.preloader.finish()
        blocks = {}
        for copies, some in by_copies.items():
            dags = [dag for _, dag in some]
            describe = partial(self.preloader.describe, dags, NO_KEYS if is_sync else self._inherited)
            placement = Placement(copies, self.destination.policy.priority)
            blocks[placement] = await in_thread_if_many(count_blocks(dags), describe)
        with closing(Push(self._writes.pusher, is_sync=is_sync)) as push:
            if not await push.store_from_disk(blocks, self.began_at) and is_sync:
                raise _NotPushedError
            result = await publish()
            return result, await push.finish([root for root, _ in chain(*by_copies.values())])

    async def _commit_synced(self, dags: Dags, synced: Mapping[Content, int], change: Callable[[WriteBatch], T]) -> T:
        """Publish once the `synced` contents have all their copies. Replication makes up for a push that fails."""
        sync, destination = self._writes.sync, self.destination
        charged_bytes = most_charged_bytes(sum(dag.content_bytes for _, dag in dags), len(dags))
        await self._writes.evictor.check_early_copies(destination, await self._unpooled_bytes(dags), charged_bytes)
        sync.check_machines(destination.path, max(synced.values(), default=1))
        if await sync.is_sound_here(dags, synced, self.began_at):
            publish = partial(self._publish, dags, change)
            with suppress(_NotPushedError):
                result, is_known = await self._publish_between_pushes(_by_copies(dags, synced), publish, is_sync=True)
                if not (is_known and await sync.is_kept_here(dags, synced)):
                    await sync.confirm(destination.path, synced, self.began_at)
                return result
        return await sync.commit_by_replication(destination, dags, synced, change, self.began_at)

    async def _awaited_copies(
        self, dags: Dags, files: Iterable[tuple[str, Content]]
    ) -> tuple[dict[Content, int], Mapping[int, Dags]]:
        """Return the contents under `sync` with their copies, and the other DAGs that await a second copy, by their copies."""
        destination = self.destination
        may_push = not self._options.has_original and bool(self._writes.pusher.targets.storing_peers())
        if not (destination.has_sync or destination.has_copies_below):
            return {}, {destination.policy.copies: dags} if may_push else {}
        copies_of = partial(self._writes.destinations.copies_of, destination, await asyncio.to_thread(lambda: [*files]))
        synced = await copies_of(only_sync=True) if destination.has_sync else {}
        wanted = await copies_of(only_sync=False) if may_push else {}
        others = {content: copies for content, copies in wanted.items() if synced.get(content, 0) < min(copies, 2)}
        return synced, _by_copies(dags, others)

    async def _check_room_for_copies(self, dags: Dags) -> None:
        """Claim the pool's room for the new blocks, or raise StorageFullError."""
        upper_bound_bytes = sum(dag.leaves.total_bytes for _, dag in dags)
        if not self._writes.room.try_grant(self._claim, upper_bound_bytes):
            await self._writes.admission.claim_room(self._request, await self._unpooled_bytes(dags))

    async def _publish(self, dags: Dags, change: Callable[[WriteBatch], T]) -> T:
        """Make the local replicas, apply the change, and evict old trash if the copies need its room."""
        result = await self._writes.committer.commit(self.destination.path, dags, change, self._inherited)
        with suppress(RalnodeError):  # the write is done, and repair will ask for the room again
            await self._writes.evictor.make_room_for_copies(self.destination.path, self.destination.policy.copies)
        return result

    async def abort(self) -> None:
        """End the transaction, and free at once the blocks that nothing else needs. Idempotent."""
        await self._close_and_free()
        self._writes.admission.note_aborted(self._request)

    async def _close_and_free(self) -> None:
        with suppress(RalnodeError):  # staged blocks go by themselves after a day
            async for keys in self._close_and_list():
                await self._writes.committer.discard(keys)

    def close(self) -> Keys:
        """End the transaction without discarding its blocks, as when a file refers to them, and return their short
        keys. Idempotent.
        """
        keys = np.array(self._keys, np.uint64)
        self._keys = array("Q")
        self._writes.committer.uncommitted.remove(keys)
        if self._spooled_counts is not None:
            self._writes.committer.uncommitted.remove_all(self._spooled_counts)
        self._spooled, self._spooled_counts = [], None
        self._writes.spiller.close(self._spill)
        self._writes.room.release(self._claim)
        self._writes.open.pop(self.id, None)
        self._writes.uploads.remove_part(self.id)
        return keys

    async def _unpooled_bytes(self, dags: Dags) -> int:
        """Return the size of the leaves that no file of the pool has yet, or has with fewer copies."""
        if not dags:
            return 0

        def distinct_leaves() -> tuple[Keys, np.ndarray[tuple[int, ...], np.dtype[np.uint32]]]:
            keys, first = np.unique(
                np.concatenate([dag.leaves.keys.short_keys() for _, dag in dags]), return_index=True
            )
            return keys, np.concatenate([dag.leaves.sizes() for _, dag in dags])[first]

        keys, sizes = await in_thread_if_many(count_blocks([dag for _, dag in dags]), distinct_leaves)
        return int(self._writes.room.new_sizes(keys, sizes, self.destination.policy.copies).sum())


def _by_copies(dags: Dags, wanted: Mapping[Content, int]) -> Mapping[int, Dags]:
    """Return the DAGs of the wanted contents, by their number of copies."""
    by_root = dict(dags)
    found: dict[int, list[tuple[Root, Dag]]] = {}
    for content, copies in wanted.items():
        if content.root in by_root:
            found.setdefault(copies, []).append((content.root, by_root[content.root]))
    return found
