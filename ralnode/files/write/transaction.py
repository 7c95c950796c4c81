"""`WriteTransaction`: the way of all content into the pool. `WritePath` holds what the transactions of a node share.

    async with await writes.begin(place, size) as transaction:  # policy and admission; an exception aborts
        await transaction.put(blocks)                           # room: here, on peers, in old trash
    await transaction.commit(dags, files, change)               # GC guard, quotas, sync

Nobody sees anything before the commit, which may come with a later request.
"""

from __future__ import annotations

import asyncio
import time
from array import array
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Final, TypeVar

import numpy as np

from ralnode.api import Block, BlockKey, Keys, RalnodeError, Reservation, Root, Storage, StorageFullError
from ralnode.api.finding import UnfinishedUpload
from ralnode.api.limits import MIB
from ralnode.blocks.block_listing import count_blocks, in_thread_if_many, states_of
from ralnode.blocks.dag_index import DagIndex, untrusted_bounds
from ralnode.blocks.finder import BlockFinder, WantedBlocks
from ralnode.blocks.gc_guard import GcGuard
from ralnode.blocks.replica_counts import ReplicaCounter
from ralnode.blocks.writer import GroupWriter, MemoryBudget, Notes
from ralnode.core.limits import GROUPS_UNDER_WAY_MAX
from ralnode.dag import cid as cids
from ralnode.dag.drive import drive
from ralnode.dag.walk import Bounds, Dag, enumerate_dag
from ralnode.engine.blockmap.block_rows import ABSENT
from ralnode.engine.blockmap.key_sets import Flags
from ralnode.engine.pool_view import PoolView
from ralnode.files.write.admission import Admission, InterruptedWrite, SpaceRequest, Trash
from ralnode.files.write.commit import Committer, Dags
from ralnode.files.write.copy_check import CopyCheck
from ralnode.files.write.destination import Destination, Destinations
from ralnode.files.write.group_commit import GroupCommit, NeedsTransactionError
from ralnode.files.write.sizes import WriteSize, most_charged_bytes
from ralnode.files.write.spill import Spiller, leaves_among
from ralnode.files.write.spool import Record, Spool
from ralnode.files.write.sync import SyncCommitter
from ralnode.files.write.uncommitted import UncommittedBlocks
from ralnode.files.write.unfinished import UnfinishedUploads, UploadPart
from ralnode.files.write.upload_evictor import UploadEvictor, peers_upload_bytes
from ralnode.namespace.model.rows import Content, Kind, entry_of, is_within
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.write.add_rules import AddTarget
from ralnode.namespace.write.batch import WriteBatch

T = TypeVar("T")
UNCOMMITTED_SECONDS: Final = 86_400.0
"""So long stored content waits for its commit."""
_TEND_SECONDS: Final = 10.0
_SYNCED_ENTRIES_MAX: Final = 16
_RESERVED_GROUP_BYTES: Final = 8 * MIB
"""Stored at a time into room that is reserved. Half as much took a tenth longer."""
_GROUP_BYTES: Final = 2 * MIB
"""Stored at a time otherwise: no more than what a full machine keeps free for exchanges."""
_BUFFER_BYTES: Final = 32 * MIB
_SPOOLED_KEYS: Final = 1 << 17
"""Moved to the spool at a time."""


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """How a producer's blocks are stored. See `GroupWriter` for the last four."""

    reserves: bool = False
    """Reserve the whole size at once. Not for sizes that a remote program announces and may never send."""
    is_resumable: bool = False
    """After an interruption, keep the blocks for another attempt until their room is needed."""
    can_link: bool = False
    """The content is in local files, so a refusal may suggest `add --link`."""
    spool: Spool | None = None
    """Where to keep the keys of the blocks when they are many. `has` and `close` then know only the last of them."""
    notes: Notes | None = None
    beside: Callable[[], Awaitable[None]] | None = None
    budget: MemoryBudget | None = None
    under_way_max: int = GROUPS_UNDER_WAY_MAX


_PLAIN: Final = WriteOptions()


class WriteTransaction:
    """One write to one destination. Made by `WritePath.begin`; ends with `commit`, `abort` or `close`."""

    def __init__(self, writes: WritePath, destination: Destination, options: WriteOptions) -> None:
        self.destination = destination
        self.expires_at = float("inf")
        self._writes = writes
        self._options = options
        self._spill = writes.spiller.open(destination.policy.copies, destination.policy.priority)
        self._request = SpaceRequest(destination, self._spill, can_link=options.can_link)
        self._reservation: Reservation | None = None
        self._writer: GroupWriter | None = None
        self._keys = array("Q")
        self._spooled: list[Record] = []
        self._spooled_counts: UncommittedBlocks | None = None
        self._is_sized = False
        self._put_bytes = 0
        self._limit_bytes = 0
        self._staged_bytes = 0
        if options.is_resumable and (earlier := writes.admission.interrupted.pop(destination.path, None)):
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
        """Make all blocks durable and leave the transaction open for its commit; after an exception, abort it."""
        try:
            if error is None:
                await self.flush()
        except BaseException as failure:
            error = failure
            raise
        finally:
            await asyncio.shield(self._end_storing(error))

    async def admit(self, size: WriteSize) -> None:
        """Refuse a write that is sure not to fit. Raises StorageFullError or QuotaError, and nothing is changed.

        It may be called again once more is known about the size.
        """
        admission, claim = self._writes.admission, self._request
        self._spill.unseen_bytes = size.stored_bytes
        claim.most_charged_bytes = most_charged_bytes(size.content_bytes, size.name_count)
        self._is_sized = bool(size.content_bytes)
        fits_policy = await admission.fits_policy(self.destination, size.content_bytes)
        if fits_policy and await self._take_room(size.stored_bytes):
            return
        if size.measure is not None and not (fits_policy and size.is_linked):
            new_bytes, changed_bytes = await size.measure()
            # The files in a CAR can be larger than the CAR itself.
            claim.most_charged_bytes = most_charged_bytes(max(size.content_bytes, changed_bytes), size.name_count)
            await admission.check_quotas(self.destination, changed_bytes)
            await admission.check_copies(self.destination, new_bytes)
            await self._admit_exactly(size.stored_bytes if size.is_linked else new_bytes, may_reserve=size.is_linked)
            return
        if not fits_policy:
            await self._check_least_charge(size.content_bytes)
        if size.is_linked:
            await self._admit_exactly(size.stored_bytes, may_reserve=True)
        elif fits_policy or not await self._take_room(size.stored_bytes):
            await admission.admit_stream(claim)

    async def _check_least_charge(self, size_bytes: int) -> None:
        """Refuse unread content that exceeds a quota even if it repeats what is there. The commit knows exactly."""
        if self.destination.policy.quota_bytes:
            least_bytes = await self._writes.destinations.least_charged_bytes(self.destination.path, size_bytes)
            await self._writes.admission.check_quotas(self.destination, least_bytes)

    async def _take_room(self, size_bytes: int) -> bool:
        """Tell whether this machine has so much room, and reserve it if the producer has asked for that."""
        if not self._options.reserves:
            return await self._writes.admission.fits_here(size_bytes)
        self._reservation = await self._writes.admission.try_reserve(size_bytes)
        if self._reservation is not None:  # other writes see the reservation instead
            self._spill.unseen_bytes = self._spill.left_bytes = 0
        return self._reservation is not None

    async def _admit_exactly(self, size_bytes: int, *, may_reserve: bool) -> None:
        """Admit a write whose new bytes are known.

        A measured write reserves nothing. It also stores blocks that only peers have, which its size does not count.
        """
        admission = self._writes.admission
        self._spill.unseen_bytes, self._spill.left_bytes = 0, size_bytes
        if not await (self._take_room(size_bytes) if may_reserve else admission.fits_here(size_bytes)):
            await admission.admit_oversize(self._request, size_bytes)

    def as_part(self, size_bytes: int) -> UploadPart:
        """Describe this transaction as a stored part. From now on it expires with its upload, not by itself."""
        self.expires_at = float("inf")
        return UploadPart(size_bytes, self._spill, self.abort)

    def expect_unsized_file(self, earlier_bytes: int) -> None:
        """Count the blocks as one file of which so much came earlier, and have `put` stop it once it outgrows its quota."""
        self._put_bytes += earlier_bytes
        self._is_sized = False
        self._limit_bytes = self.destination.policy.quota_bytes

    def expect_whole_file(self, size_bytes: int) -> None:
        """Record the size of the file that this transaction joins from stored parts."""
        self._request.most_charged_bytes, self._is_sized = most_charged_bytes(size_bytes), True

    async def put(self, blocks: Sequence[Block], then: Callable[[], None] | None = None) -> None:
        """Store verified blocks, one call at a time. `then` is called once they and all before them are durable."""
        self._track(cids.short_keys([block.key for block in blocks]))
        if self._options.spool is not None and len(self._keys) >= _SPOOLED_KEYS:
            await self._spool_keys(self._options.spool)
        leaves = leaves_among(blocks) if self._reservation is None else []
        self._put_bytes += sum(leaf.stored_bytes for leaf in leaves)
        if not self._is_sized:
            self._request.most_charged_bytes = most_charged_bytes(self._put_bytes)
        if 0 < self._limit_bytes < self._put_bytes:
            await self._writes.admission.check_quotas(self.destination, self._put_bytes)

        size_bytes = sum(len(block.data) for block in blocks)

        def stored() -> None:
            self._staged_bytes += size_bytes
            self._spill.add(leaves)
            if then is not None:
                then()

        self._writer = self._writer or self._open_writer()
        await self._writer.add(blocks, stored)

    async def flush(self, *, waits: bool = True) -> None:
        """Hand all blocks that were put to the store and, if it `waits`, return once they are durable."""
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
        """Check and list a DAG that a stranger has made. Raises DagError."""
        return await drive(enumerate_dag(root, self._writes.untrusted_bounds(), strict=True), self.get_many)

    def _track(self, keys: Keys) -> None:
        self._writes.committer.uncommitted.add(keys)
        self._keys.frombytes(keys.tobytes())

    async def _spool_keys(self, spool: Spool) -> None:
        keys, counts = np.array(self._keys, np.uint64), self._spooled_counts or UncommittedBlocks()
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

    def _open_writer(self) -> GroupWriter:
        options, is_reserved = self._options, self._reservation is not None
        return GroupWriter(
            self._writes.storage,
            self._reservation,
            notes=options.notes,
            beside=options.beside,
            group_bytes=_RESERVED_GROUP_BYTES if is_reserved else _GROUP_BYTES,
            budget=options.budget or MemoryBudget(_BUFFER_BYTES),
            staged=True,
            with_room=None if is_reserved else partial(self._writes.admission.with_room, self._request),
            under_way_max=options.under_way_max,
        )

    async def _end_storing(self, error: BaseException | None) -> None:
        if error is not None:
            self._writes.admission.withdraw(self._request)
        self.expires_at = time.monotonic() + UNCOMMITTED_SECONDS
        may_resume = self._options.is_resumable and not self.is_spilling and not isinstance(error, StorageFullError)
        writer, self._writer = self._writer, None
        if writer is not None:
            await writer.__aexit__()
        if self._reservation is not None:
            await self._reservation.release()
        await self._writes.spiller.deactivate(self._spill)
        if error is not None and may_resume:
            keys = array("Q")
            with suppress(RalnodeError):  # staged blocks go by themselves after a day
                async for some in self._close_and_list():
                    keys.frombytes(some.tobytes())
            left = InterruptedWrite(time.monotonic(), np.frombuffer(keys, np.uint64), self._staged_bytes)
            self._writes.admission.interrupted[self.destination.path] = left
        elif error is not None:
            await self.abort()

    # --- the end ----------------------------------------------------------------------------------------------------

    async def commit(self, dags: Dags, files: Iterable[tuple[str, Content]], change: Callable[[WriteBatch], T]) -> T:
        """Keep the blocks of `dags` and apply `change`, which gives `files` their paths. Durable on return.

        Raises what `change` raises, StorageFullError and UnavailableError; then the transaction is aborted.
        """
        async with self.committing():
            return await self._commit(dags, files, change)

    @asynccontextmanager
    async def committing(self) -> AsyncIterator[None]:
        """End the transaction after some calls of `commit_part`. An exception aborts what these have not published."""
        self.expires_at = float("inf")
        try:
            yield
        except Exception:  # not when cancelled: then the change may still be applied
            await self.abort()
            raise
        finally:
            self.close()
        with suppress(RalnodeError):  # the write is done, and repair will ask for the room again
            await self._writes.admission.make_room_for_copies(self.destination.path)

    async def commit_part(
        self,
        pages: Iterator[Dags],
        files: Iterable[tuple[str, Content]],
        change: Callable[[WriteBatch], T],
        not_kept: Keys,
    ) -> T:
        """As `commit`, within `committing`. `pages` and `files` are read in threads. See `Committer.commit_kept`."""
        if self.destination.needs_all_copies or self.destination.has_sync:
            return await self._commit(await asyncio.to_thread(lambda: list(chain.from_iterable(pages))), files, change)
        return await self._writes.committer.commit_kept(self.destination.path, pages, change, not_kept)

    async def _commit(self, dags: Dags, files: Iterable[tuple[str, Content]], change: Callable[[WriteBatch], T]) -> T:
        writes, destination = self._writes, self.destination
        if destination.needs_all_copies:
            await writes.admission.check_copies(destination, await self._unpooled_bytes(dags))
        if destination.has_sync:
            wanted = await writes.destinations.under_sync(destination, files)
            charged_bytes = most_charged_bytes(sum(dag.content_bytes for _, dag in dags), len(dags))
            await writes.admission.check_early_copies(destination, await self._unpooled_bytes(dags), charged_bytes)
            return await writes.sync.commit(destination, dags, wanted, change)
        return await writes.committer.commit(destination.path, dags, change)

    async def abort(self) -> None:
        """End the transaction, and free at once the blocks that nothing else needs. Idempotent."""
        with suppress(RalnodeError):  # staged blocks go by themselves after a day
            async for keys in self._close_and_list():
                await self._writes.committer.discard(keys)
        self._writes.admission.note_aborted(self._request)

    def close(self) -> Keys:
        """End the transaction and leave its blocks as they are, since a file has them. Return them. Idempotent."""
        keys, self._keys = np.array(self._keys, np.uint64), array("Q")
        self._writes.committer.uncommitted.remove(keys)
        if self._spooled_counts is not None:
            self._writes.committer.uncommitted.remove_all(self._spooled_counts)
        self._spooled, self._spooled_counts = [], None
        self._writes.spiller.close(self._spill)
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
        return int(self._writes.admission.new_sizes(keys, sizes, self.destination.policy.copies).sum())


class WritePath:
    """One per node. `run`, `spiller.run` and `group_commit.run` are essential services.

    `say` takes a line for the event log.
    """

    def __init__(
        self,
        *,
        storage: Storage,
        index: DagIndex,
        engine: PoolView,
        names: NamespaceDb,
        finder: BlockFinder,
        guard: GcGuard,
        trash: Trash,
        destinations: Destinations,
        say: Callable[[str], None],
    ) -> None:
        self.storage = storage
        self.names = names
        self.index = index
        self.engine = engine
        self.finder = finder
        self.destinations = destinations
        self.copies = CopyCheck(engine, finder, index)
        self.committer = Committer(storage, guard, names, engine, ReplicaCounter(engine, finder))
        self.spiller = Spiller(storage, index, engine, names, self.committer)
        self.uploads = UnfinishedUploads()
        upload_evictor = UploadEvictor(self.uploads, destinations, self.spiller, engine, say)
        self.admission = Admission(storage, engine, self.spiller, trash, self.committer, upload_evictor)
        self.sync = SyncCommitter(engine, names, self.copies, self.committer, self.spiller, self.admission)
        self.group_commit = GroupCommit(storage, guard, names)
        self.open: dict[str, WriteTransaction] = {}
        """By id."""
        self._synced_entries: deque[str] = deque(maxlen=_SYNCED_ENTRIES_MAX)
        """Top-level names in which a file had `sync`. There it pays to look before a group commit that would be in vain."""

    async def begin(
        self, place: AddTarget, size: WriteSize | None = None, options: WriteOptions = _PLAIN
    ) -> WriteTransaction:
        """Open a transaction. A size that is known only later goes to its `admit`.

        Raises RefusedError for settings that the pool cannot honour, UnavailableError under `sync` with too few
        machines, and what `admit` raises.
        """
        destination = await self.destinations.resolve(place)
        if destination.policy.sync:
            self.sync.check_machines(place.path, destination.policy.copies)
        transaction = WriteTransaction(self, destination, options)
        self.open[transaction.id] = transaction
        try:
            if size is not None:
                await transaction.admit(size)
        except BaseException as error:
            await transaction.__aexit__(None, error, None)
            raise
        return transaction

    async def fits_unmeasured(self, destination: Destination, size: WriteSize) -> bool:
        """Tell whether `admit` would take a write by its upper bound, so that its source need not be hashed first."""
        fits_policy = await self.admission.fits_policy(destination, size.content_bytes)
        return fits_policy and (size.is_linked or await self.admission.fits_here(size.stored_bytes))

    async def write_block(self, path: str, block: Block, name: Callable[[Content, WriteBatch], T]) -> T:
        """Write a file of one raw block. `name` must raise its refusals before it changes anything.

        It is committed in a group with others, unless room must be made for it or its path has `sync`.
        """
        size_bytes, is_overcommitted = len(block.data), self.admission.is_overcommitted()
        content = Content(Kind.FILE, block.key, size_bytes, size_bytes, 1, size_bytes)

        def change(batch: WriteBatch) -> T:
            if batch.policies.along(path):
                policy = batch.policies.at(path)
                if policy.sync or (is_overcommitted and Destination(path, policy).needs_all_copies):
                    raise NeedsTransactionError
            return name(content, batch)

        if not (
            entry_of(path) in self._synced_entries and (await self.destinations.resolve(AddTarget(path))).policy.sync
        ):
            try:
                return await self.group_commit.put(block, change)
            except RalnodeError as error:
                with suppress(RalnodeError):
                    await self.committer.discard(cids.short_keys([block.key]))
                if not isinstance(error, NeedsTransactionError | StorageFullError):
                    raise
        async with await self.begin(AddTarget(path), WriteSize(size_bytes, size_bytes)) as transaction:
            if transaction.destination.policy.sync and entry_of(path) not in self._synced_entries:
                self._synced_entries.append(entry_of(path))
            await transaction.put([block])
        dag = Dag(content_bytes=size_bytes)
        dag.leaves.append(block.key, size_bytes)
        return await transaction.commit([(block.key, dag)], [(path, content)], partial(name, content))

    @asynccontextmanager
    async def syncing(self, path: str) -> AsyncIterator[None]:
        """Apply `sync` around a change that puts content which the pool already has at a path."""
        destination = await self.destinations.resolve(AddTarget(path))
        if destination.policy.sync:
            self.sync.check_machines(path, destination.policy.copies)
        yield
        if destination.has_sync:
            files = await self.names.read(lambda names: [(row.path, row.content) for _, row in names.below(path)])
            destination = await self.destinations.resolve(AddTarget(path))  # a move brings settings along
            await self.sync.confirm(path, await self.destinations.under_sync(destination, files))

    def untrusted_bounds(self) -> Bounds:
        """Return the limits for a stranger's DAG, which may be as large as the pool."""
        rooms = [node.room_bytes for node in self.engine.made.view.nodes] if self.engine.made else []
        return untrusted_bounds(max(self.storage.usage().capacity_bytes, sum(rooms)))

    def unfinished(self, folder: str = "") -> list[UnfinishedUpload]:
        """List the uploads and the interrupted adds at or below a path that hold room on this machine."""
        found = [(each.path, each.size_bytes, each.idle_seconds) for each in self.uploads.all()]
        found += [
            (path, each.size_bytes, time.monotonic() - each.since) for path, each in self.admission.interrupted.items()
        ]
        return [
            UnfinishedUpload(path, size_bytes, int(idle_seconds), self.engine.me.name)
            for path, size_bytes, idle_seconds in found
            if size_bytes and is_within(path, folder)
        ]

    def unfinished_bytes(self) -> int:
        """Return the size of the unfinished uploads here and on the peers that are online."""
        return sum(each.size_bytes for each in self.unfinished()) + peers_upload_bytes(self.engine)

    async def end_unfinished(self, folder: str = "") -> list[UnfinishedUpload]:
        """End what `unfinished` lists, except the uploads that are being completed, and return what was ended."""
        going = [each for each in self.uploads.all() if is_within(each.path, folder) and not each.is_joining]
        staying = {each.path for each in self.uploads.all() if each.is_joining}
        ended = [each for each in self.unfinished(folder) if each.idle_seconds or each.path not in staying]
        await self.uploads.end(going)
        await self.admission.drop_interrupted(folder=folder)
        return ended

    async def run(self, announce: Callable[[int], Awaitable[None]]) -> None:
        """Clean up after abandoned writes until cancelled. They yield to the copies that are planned here.

        `announce` tells the other machines how many bytes wait in uploads whose programs have paused.
        """
        while True:
            await asyncio.sleep(_TEND_SECONDS)
            self.admission.note_offers()
            for transaction in [each for each in self.open.values() if each.expires_at < time.monotonic()]:
                await transaction.abort()
            await self.uploads.expire()
            with suppress(RalnodeError):  # the disk: it is tried again
                await self.names.compact()
            paused_bytes = sum(each.size_bytes for each in self.unfinished() if each.idle_seconds >= _TEND_SECONDS // 2)
            if paused_bytes != self.engine.me.upload_bytes:
                await announce(paused_bytes)
            if self.admission.interrupted:
                with suppress(RalnodeError):  # the disk: it is tried again
                    has_room = await self.admission.fits_here(self.engine.table.figures().missing_bytes + _GROUP_BYTES)
                    await self.admission.drop_interrupted(UNCOMMITTED_SECONDS if has_room else 0)
            if self.uploads.idle() and (missing_bytes := self.engine.table.figures().missing_bytes):
                with suppress(RalnodeError):  # the disk: it is tried again
                    await self.admission.make_room_for_planned(missing_bytes)
