"""Stores what programs write through a mount. A draft is the open `DraftTransaction` of one file, and a commit makes a
new version of it.

The mount remembers which leaves it has staged. A restart of the node turns them into cache after a short grace, so the
mount reclaims them as soon as it has connected again.
"""

from __future__ import annotations

import asyncio
import errno
import secrets
import stat
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import accumulate, compress, pairwise
from typing import Any, Final, Literal, TypeVar

from ralnode.api import Block, Facts, NotFoundError, RalnodeError, Root, UnavailableError
from ralnode.api.policy import QuotaError
from ralnode.blocks.finder import WantedBlocks
from ralnode.dag import cid as cids
from ralnode.dag.build import Leaf
from ralnode.files.write.commit import content_of
from ralnode.files.write.destination import Destination
from ralnode.files.write.draft_transaction import DraftTransaction
from ralnode.files.write.file_dags import build_tree, hash_small_file
from ralnode.internal.extension import NodeAccess
from ralnode.internal.posix_facts import facts_with, xattr_room
from ralnode.namespace.model.rows import Kind, split
from ralnode.namespace.query.published import has_row_with_content
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.retention.mount_history import MountHistory
from ralnode.namespace.write.add_rules import AddTarget
from ralnode.util.folders import joined
from ralnode_command_mount import messages
from ralnode_command_mount.messages import FILE_BYTES_MAX, LEAF_BYTES, Written
from ralnode_command_mount.node.borrowing import BorrowedLeaves
from ralnode_command_mount.node.leaves import (
    RECUT_BYTES_MAX,
    Assembly,
    LostContentError,
    aligned_leaves,
    assemble,
    cut,
    find_holes,
    leaf_bytes_of,
)
from ralnode_command_mount.node.recutting import EditedFile, Recutter
from ralnode_command_mount.node.renames import Change, RenameFollower
from ralnode_command_mount.node.versions import VersionWriter, reserve_quota

T = TypeVar("T")
_LOST: Final = "a part of the file was lost before it could be stored. Write it again"
_DRAFTS_MAX: Final = 16_384
_BACKLOG_WINDOWS: Final = 3
"""A mount may hold this many times what is in flight to a peer. `close` then needs about eight seconds for both."""


@dataclass(eq=False)
class _Draft:
    owner: str
    """The name under which the draft outlasts a restart of the node."""
    transaction: DraftTransaction | None = None
    """The transaction, from the first request that needs one until the draft ends."""
    reservation_key: str = field(default_factory=secrets.token_hex)
    uses: Counter[bytes] = field(default_factory=Counter)
    """The number of places in the file at which each staged block stands, by key."""
    borrowed: BorrowedLeaves = field(default_factory=BorrowedLeaves)
    error: Exception | None = None
    """The error of a failed request, for as long as other requests of the draft wait behind it."""
    request_count: int = 0
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    def note_stored(self, blocks: Sequence[Block]) -> None:
        """Record the blocks that a commit stores. If it is repeated without them, they are then discarded."""
        for block in blocks:
            self.uses.setdefault(block.key, 0)


class Drafts:
    """The drafts of one mount."""

    def __init__(self, node: NodeAccess, history: MountHistory, are_mounts_current: Callable[[], bool] = bool) -> None:
        self.is_connected = True
        """Whether the mount still waits for answers. Otherwise it may have sent later commits on a new connection."""
        self.renames = RenameFollower()
        self._node = node
        self._history = history
        self._writes = node.writes
        self._recutter = Recutter(node, are_mounts_current)
        self._drafts: dict[int, _Draft] = {}
        self._reclaiming = asyncio.Lock()
        """Held while drafts take their leaves back. Any other write of the mount could evict those leaves."""

    def _draft(self, number: int) -> _Draft:
        if number not in self._drafts:
            if len(self._drafts) >= _DRAFTS_MAX:
                raise OSError(errno.ENFILE, f"more than {_DRAFTS_MAX:,} files are being written through this mount")
            self._drafts[number] = _Draft(owner=f"{number:x}")
        return self._drafts[number]

    def _begin(self, draft: _Draft, destination: Destination) -> DraftTransaction:
        """Open a transaction for a draft, whether or not the policy of its destination can be met now."""
        transaction = DraftTransaction(self._writes, destination, draft.owner)
        self._writes.register(transaction)
        return transaction

    async def followed[R: Change](self, request: R) -> R:
        """Return a request with the present names of its folders."""
        if not self.renames.may_concern(request):
            return request
        return await self._node.namespace.read(lambda txn: self.renames.follow(txn.table, request))

    async def locate(self, request: messages.Locate) -> list[Any]:
        located = await self._node.namespace.read(lambda txn: self.renames.locate(txn.table, request))
        return located.to_wire()

    async def reclaim(self, opened: Sequence[messages.OpenDraft]) -> None:
        """Protect the leaves of these drafts again, and then renew their room as far as it is free."""
        drafts = [(each, self._draft(each.draft)) for each in opened]
        async with self._reclaiming:
            with self._node.staging_grace.reclaiming():
                for each, draft in drafts:
                    destination = await self._writes.destinations.resolve(AddTarget(each.path))
                    draft.transaction = draft.transaction or self._begin(draft, destination)
                    draft.uses.update(await draft.transaction.reclaim(each.staged))
            for each, draft in drafts:
                if draft.transaction is not None:
                    await draft.transaction.renew_reservation(each.unstaged_bytes)

    async def _wait_for_reclaim(self) -> None:
        async with self._reclaiming:
            pass

    async def reserve(self, request: messages.Reserve) -> int:
        draft, ahead_bytes = self._draft(request.draft), request.ahead_bytes
        async with self._using(draft):
            request = await self.followed(request)
            await self._node.namespace.check_write(request.path)
            transaction = await self._transaction_at(draft, request.path)
            await self._free_superseded(draft, transaction, request.superseded)
            if transaction.destination.policy.quota_bytes:
                change = partial(reserve_quota, request, draft.reservation_key)
                ahead_bytes = await self._within_quota(request.path, partial(self._node.namespace_db.change, change))
            granted = await transaction.reserve(request.unstaged_bytes, ahead_bytes, may_wait=request.may_wait)
        if granted is None:
            raise OSError(errno.EAGAIN, "room must be made first")
        return granted

    async def stage(self, request: messages.Stage, data: memoryview) -> list[str]:
        pieces = _split(data, request.sizes)
        draft = self._draft(request.draft)
        hashing = asyncio.create_task(asyncio.to_thread(cut, pieces, LEAF_BYTES))  # while earlier leaves are stored
        async with self._using(draft):
            transaction = draft.transaction or await self._transaction_at(draft, request.path)
            await self._free_superseded(draft, transaction, request.superseded)
            _, blocks = await hashing
            draft.uses.update(block.key for block in blocks)
            has_room = transaction.reserved_room.covers(blocks)
            await transaction.put(blocks)
            await transaction.flush(waits=not has_room)
        try:
            await transaction.wait_for_flush()  # the next leaves are written while these are synced
        except Exception:
            async with self._using(draft):  # this lets the next request begin afresh
                raise
        return [block.key.hex() for block in blocks]

    async def backlog_limit(self, request: messages.BacklogLimit) -> int | None:
        pusher = self._writes.pusher
        (policy,) = await self._writes.destinations.policies_of([request.path])
        if not (pusher.awaited_machine_count(policy.copies, is_sync=policy.sync) and pusher.ready_peers()):
            return None
        return _BACKLOG_WINDOWS * pusher.recipients.window_bytes()

    async def borrow(self, request: messages.Borrow) -> list[tuple[str, int]]:
        draft = self._draft(request.draft)
        async with self._using(draft):
            transaction = draft.transaction or await self._transaction_at(draft, request.path)
            return await draft.borrowed.borrow(self._node, transaction, request)

    async def _free_superseded(self, draft: _Draft, transaction: DraftTransaction, keys: Sequence[bytes]) -> None:
        draft.uses.subtract(keys)
        if unused := [key for key in set(keys) if draft.uses[key] <= 0]:
            for key in unused:
                del draft.uses[key]
            await transaction.discard(cids.short_keys(unused))

    @asynccontextmanager
    async def _using(self, draft: _Draft) -> AsyncIterator[None]:
        """Use a draft exclusively, after the requests that came earlier.

        If one of those fails, raise its error at once, so that the requests do not each wait for room in turn.
        """
        draft.request_count += 1
        try:
            async with draft.lock:
                await self._wait_for_reclaim()
                if draft.error is not None:
                    raise draft.error
                try:
                    yield
                except Exception as error:
                    draft.error = error
                    if draft.transaction is not None:
                        await draft.transaction.fail(error)
                    raise
        finally:
            draft.request_count -= 1
            if not draft.request_count:
                draft.error = None  # its traceback would also keep the refused leaves in memory

    async def _transaction_at(self, draft: _Draft, path: str) -> DraftTransaction:
        """Return a draft's transaction with the present policy of a path, and begin it if necessary."""
        await self._node.namespace.prepare(path)
        if draft.transaction is not None:
            await draft.transaction.retarget(path)
            return draft.transaction
        destination = await self._writes.resolve(AddTarget(path))
        draft.transaction = self._begin(draft, destination)
        return draft.transaction

    async def _within_quota(self, path: str, attempt: Callable[[], Awaitable[T]]) -> T:
        """Make an attempt. If a quota refuses, wait for the holds on the file's old versions to be released, and repeat it."""
        try:
            return await attempt()
        except QuotaError:
            await self._writes.trash.wait_for_release(path)
            return await attempt()

    async def find_holes(self, request: messages.FindHoles) -> list[tuple[int, int]]:
        return await find_holes(request.root, self._get_blocks)

    async def _get_blocks(self, keys: Sequence[bytes]) -> Sequence[bytes | None]:
        return await self._writes.finder.get(WantedBlocks(None, keys))

    async def read(self, request: messages.Read) -> list[bytes]:
        return [
            await self._read_staged(self._drafts.get(request.draft), request.root, request.offset, request.size_bytes)
        ]

    async def _read_staged(self, draft: _Draft | None, cid: bytes, offset: int, size_bytes: int) -> bytes:
        source = draft.transaction if draft is not None and draft.transaction is not None else self._node.storage
        (data,) = await source.get_many([cid])
        if data is None:
            raise LostContentError(_LOST)
        return data[offset : offset + size_bytes]

    async def _read_base(self, root: Root, offset: int, size_bytes: int) -> bytes:
        async with aclosing(self._node.namespace.reader.content(root, offset, size_bytes)) as pieces:
            return b"".join([piece async for piece in pieces])

    async def commit(self, request: messages.Commit, data: memoryview) -> list[Any]:
        draft = self._drafts.get(request.draft) or _Draft(owner=f"{request.draft:x}")
        may_be_repeated = False
        try:
            async with self._using(draft):
                request = await self.followed(request)
                written = await self._commit(request, draft, data)
        except RalnodeError as error:
            if isinstance(error, LostContentError):
                raise OSError(errno.ESTALE, str(error)) from None
            may_be_repeated = request.draft in self._drafts
            raise
        finally:
            if not may_be_repeated:
                self._drafts.pop(request.draft, None)
                await self._end(draft, keeps_leaves=_is_cancelled())
        folder, name = split(request.path)
        self._writes.trash.release_soon(joined(folder, written.entry.name))
        if written.entry.name != name:
            text = f"{request.path} was changed elsewhere while it was open here; this edit is kept as {written.entry.name}"
            self._node.log_event("warning", text)
        return written.to_wire()

    async def _commit(self, request: messages.Commit, draft: _Draft, data: memoryview) -> Written:
        if not (stat.S_ISREG(request.attributes.mode) and 0 <= request.size_bytes <= FILE_BYTES_MAX):
            raise OSError(errno.EINVAL, "only a regular file of a permitted size can be committed")
        room_bytes = xattr_room(self._node)
        facts_with(request.attributes, Facts(etag="-" * 32), room_bytes)  # raises now what the change must not raise
        version = VersionWriter(
            request,
            self._history,
            self._node.engine.me.name,
            room_bytes,
            draft.reservation_key,
            lambda: self.is_connected,
            self.renames,
        )
        if request.size_bytes <= LEAF_BYTES:
            return await self._commit_small(version, draft, bytes(data))
        async with self._recutter.committing(request) as file:
            return await self._commit_large(version, draft, file, _split_attached(request, data))

    async def _commit_small(self, version: VersionWriter, draft: _Draft, data: bytes) -> Written:
        path = version.request.path
        if len(data) != version.request.size_bytes:
            raise OSError(errno.EINVAL, "the size of the file does not match its data")
        await self._node.namespace.prepare(path)
        block, md5 = await hash_small_file(data)
        begin = partial(self._transaction_at, draft, path)
        write = partial(self._writes.write_block, path, block, partial(version.write, md5, None), begin)
        written = await self._within_quota(path, write)
        await self._discard_unused(draft, [block.key])
        return written

    async def _commit_large(
        self, version: VersionWriter, draft: _Draft, file: EditedFile, attached: Sequence[memoryview]
    ) -> Written:
        """Commit a file of several leaves: list its leaves, store the tree above them, and write its row."""
        request = version.request
        transaction = await self._transaction_at(draft, request.path)
        earlier_keys = [leaf.cid for leaf in request.leaves if leaf.cid not in draft.uses]
        await self._check_earlier_leaves(transaction, earlier_keys)
        async with self._needing_base(request) as is_inheritable:
            base = await aligned_leaves(request.base, self._get_blocks) if is_inheritable else None
            late_blocks: list[Block] = []
            if base:
                base, late_blocks = await self._recutter.adopt(
                    file, request, base, transaction.destination.policy.copies
                )
            assembly, leaf_blocks = await self._assemble(request, draft, transaction, base, attached)

        built, interior_blocks = await asyncio.to_thread(build_tree, assembly.leaves)
        last_blocks = late_blocks + leaf_blocks + interior_blocks
        draft.note_stored(last_blocks)
        await transaction.put_last(last_blocks)

        dag = await self._writes.index.walk(built.cid)
        content = content_of(built, dag)
        late_keys = {block.key for block in late_blocks}
        inherited_keys = [key for key in assembly.inherited if key not in late_keys]
        inherited_keys += draft.borrowed.on_peers(self._node)
        transaction.inherit(cids.short_keys(inherited_keys))
        change = partial(version.write, "", assembly, content)
        written = await transaction.commit([(built.cid, dag)], [(request.path, content)], change)
        self._recutter.note_committed(file, request, built.cid, assembly)

        committed_keys = [leaf.cid for leaf in assembly.leaves]
        committed_keys += [block.key for block in interior_blocks]
        await self._discard_unused(draft, committed_keys)
        return written

    async def _assemble(
        self,
        request: messages.Commit,
        draft: _Draft,
        transaction: DraftTransaction,
        base: list[Leaf] | None,
        attached: Sequence[memoryview],
    ) -> tuple[Assembly, list[Block]]:
        """List the leaves of a commit, and store those that must be cut here. Also return the attached blocks to store."""
        leaf_bytes = leaf_bytes_of(base) if base and request.size_bytes <= RECUT_BYTES_MAX else LEAF_BYTES

        async def store(data: bytes) -> list[Leaf]:
            (piece,), blocks = await asyncio.to_thread(cut, [data], leaf_bytes)
            draft.note_stored(blocks)
            await transaction.put(blocks)
            return piece

        pieces, blocks = await asyncio.to_thread(cut, attached, leaf_bytes)
        by_index = dict(zip(request.attached, pieces, strict=True))
        assembly = await assemble(request, base, by_index, self._read_base, partial(self._read_staged, draft), store)
        if not base or leaf_bytes == LEAF_BYTES:
            return assembly, blocks
        # Most small leaves of a changed piece are unchanged. One that is missing or damaged here is stored.
        unchanged = list({block.key for block in blocks}.intersection(leaf.cid for leaf in base))
        inherited = set(compress(unchanged, await self._writes.finder.stored(unchanged)))
        assembly.inherited.extend(inherited)
        return assembly, [block for block in blocks if block.key not in inherited]

    @asynccontextmanager
    async def _needing_base(self, request: messages.Commit) -> AsyncIterator[bool]:
        """Enclose the reads of a commit's base, and yield whether leaves can be inherited from it. Raise
        LostContentError if the reads fail because it has gone for good.
        """
        base_state = "kept"
        if request.kept_bytes:
            base_state = await self._node.namespace.read(partial(_state_of_base, request))
        try:
            # No row keeps the blocks of an evicted base, so they are read from the caches and stored again.
            yield request.kept_bytes > 0 and base_state != "evicted"
        except NotFoundError, UnavailableError:
            if base_state == "kept":
                raise
            raise LostContentError(f"the version of {request.path} that was open has been {base_state}") from None

    async def _check_earlier_leaves(self, transaction: DraftTransaction, keys: Sequence[bytes]) -> None:
        """Raise LostContentError if leaves that were staged before the connection began are neither here nor in the pool."""
        engine = self._node.engine
        if not keys or not engine.is_listed():
            return
        are_here = await transaction.has(keys)
        are_pooled = engine.table.has(cids.short_keys(keys))
        if not (are_here | are_pooled).all():
            raise LostContentError(_LOST)

    async def _discard_unused(self, draft: _Draft, committed: Sequence[bytes]) -> None:
        if unused := draft.uses.keys() - committed:
            with suppress(RalnodeError):  # staged blocks go by themselves after a day
                await self._writes.committer.discard(cids.short_keys(list(unused)))

    async def abort(self, request: messages.Abort) -> None:
        if (draft := self._drafts.pop(request.draft, None)) is not None:
            await self._end(draft, keeps_leaves=False)

    async def close(self, *, keeps_leaves: bool) -> None:
        """End all drafts. With `keeps_leaves`, which is for a node that stops, their blocks and spilled parts stay."""
        await self._recutter.close()
        while self._drafts:
            await self._end(self._drafts.popitem()[1], keeps_leaves=keeps_leaves)

    async def _end(self, draft: _Draft, *, keeps_leaves: bool) -> None:
        async with draft.lock:
            await self._wait_for_reclaim()
            transaction, draft.transaction = draft.transaction, None
            self._node.namespace_db.store.table.reserved_quota.pop(draft.reservation_key, None)
            if transaction is not None:
                with suppress(RalnodeError):
                    await transaction.finish_storing()
                if not keeps_leaves:
                    await transaction.abort()


def _is_cancelled() -> bool:
    """Tell whether the current task is being cancelled, as when the node stops. Its change may still be applied."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0


def _state_of_base(request: messages.Commit, txn: ReadTransaction) -> Literal["kept", "evicted", "erased"]:
    """Tell whether a row still has the base of a commit. It may have been evicted before a pin could keep it."""
    if has_row_with_content(txn.table, request.base):
        return "kept"
    blank = [row for row in txn.table.ever_at(request.path) if row.content.kind is Kind.FILE and not row.content.root]
    return "evicted" if blank and max(blank, key=lambda row: row.ended).was_evicted else "erased"


def _split(data: memoryview, sizes: Sequence[int]) -> list[memoryview]:
    if sum(sizes) != len(data) or not all(0 < size <= LEAF_BYTES for size in sizes):
        raise OSError(errno.EINVAL, "the sizes of the leaves do not match their data")
    return [data[start:end] for start, end in pairwise(accumulate(sizes, initial=0))]


def _split_attached(request: messages.Commit, data: memoryview) -> list[memoryview]:
    """Return the leaves that came with a commit."""
    indexes = request.attached
    if min(indexes, default=0) < 0 or len(set(indexes)) != len(indexes):
        raise OSError(errno.EINVAL, "the index of a leaf is negative or repeated")
    return _split(data, [min(LEAF_BYTES, request.size_bytes - index * LEAF_BYTES) for index in indexes])
