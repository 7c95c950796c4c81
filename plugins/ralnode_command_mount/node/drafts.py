"""Stores what programs write through a mount. A draft is the open `WriteTransaction` of one file, and a commit makes a
new version of it.

The mount remembers which leaves it has staged. So it can commit them to a node that has restarted meanwhile, as long as
that node's cache still has them.
"""

from __future__ import annotations

import asyncio
import errno
import hashlib
import stat
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from ralnode.api import Block, Facts, RalnodeError, Root, UnavailableError
from ralnode.api.policy import QuotaError
from ralnode.blocks.finder import WantedBlocks
from ralnode.dag import cid as cids
from ralnode.dag.build import Built, FileBuilder, Leaf, make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.files.write.commit import content_of
from ralnode.files.write.transaction import WriteTransaction
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.model.rows import Kind, joined, split
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.add_rules import AddTarget
from ralnode_command_mount import messages
from ralnode_command_mount.messages import FILE_BYTES_MAX, LEAF_BYTES, Written
from ralnode_command_mount.node.attributes import facts_with
from ralnode_command_mount.node.history import History
from ralnode_command_mount.node.leaves import assemble
from ralnode_command_mount.node.versions import write_row

_DRAFTS_MAX: Final = 4096
_QUICK_BYTES: Final = 65_536
"""Content up to this size is hashed on the event loop, without a thread."""


@dataclass(eq=False)
class _Draft:
    transaction: WriteTransaction | None = None
    """The transaction, from the first staged leaf until the draft ends."""
    keys: set[bytes] = field(default_factory=set)
    """The keys of all blocks that were staged."""
    error: Exception | None = None
    """The error that has aborted the transaction. The mount may have sent further leaves before it hears of it."""
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class Drafts:
    """The drafts of one mount."""

    def __init__(self, node: NodeAccess, history: History) -> None:
        self._write_row = partial(write_row, history, node.engine.me.name)
        self._node = node
        self._writes = node.writes
        self._drafts: dict[int, _Draft] = {}

    async def stage(self, request: messages.Stage, data: memoryview) -> list[str]:
        if sum(request.sizes) != len(data) or not all(0 < size <= LEAF_BYTES for size in request.sizes):
            raise OSError(errno.EINVAL, "the sizes of the leaves do not match their data")
        if request.draft not in self._drafts and len(self._drafts) >= _DRAFTS_MAX:
            raise OSError(errno.ENFILE, f"more than {_DRAFTS_MAX:,} large files are being written through this mount")
        draft = self._drafts.setdefault(request.draft, _Draft())
        blocks = await asyncio.to_thread(_cut, data, request.sizes)
        async with self._storing(draft, request.path) as transaction:
            draft.keys.update(block.key for block in blocks)
            await transaction.put(blocks)
            await transaction.flush()
        return [block.key.hex() for block in blocks]

    @asynccontextmanager
    async def _storing(self, draft: _Draft, path: str) -> AsyncIterator[WriteTransaction]:
        """Yield a draft's transaction for exclusive use, and begin it if necessary. An error aborts it.

        Later requests for the draft get the same error at once, so that they do not each wait for room in turn.
        """
        async with draft.lock:
            if draft.error is not None:
                raise draft.error
            if draft.transaction is None:
                await self._node.namespace.prepare(path)
                await self._node.namespace.check_write(path)
                draft.transaction = await self._writes.begin(AddTarget(path))
                draft.transaction.expect_unsized_file(0)
            try:
                yield draft.transaction
            except Exception as error:
                transaction, draft.transaction, draft.error = draft.transaction, None, error
                await transaction.__aexit__(None, error, None)
                raise

    async def read(self, request: messages.Read) -> list[bytes]:
        return [
            await self._read_staged(self._drafts.get(request.draft), request.root, request.offset, request.size_bytes)
        ]

    async def _read_staged(self, draft: _Draft | None, cid: bytes, offset: int, size_bytes: int) -> bytes:
        source = draft.transaction if draft is not None and draft.transaction is not None else self._node.storage
        (data,) = await source.get_many([cid])
        if data is None:
            raise UnavailableError("a part of a file was lost before the file was closed. Write it again")
        return data[offset : offset + size_bytes]

    async def _read_base(self, root: Root, offset: int, size_bytes: int) -> bytes:
        async with aclosing(self._node.namespace.reader.content(root, offset, size_bytes)) as pieces:
            return b"".join([piece async for piece in pieces])

    async def commit(self, request: messages.Commit, data: memoryview) -> list[Any]:
        draft = self._drafts.pop(request.draft, None) or _Draft()
        try:
            if not (stat.S_ISREG(request.attributes.mode) and 0 <= request.size_bytes <= FILE_BYTES_MAX):
                raise OSError(errno.EINVAL, "only a regular file of a permitted size can be committed")
            facts_with(request.attributes, Facts(etag="-" * 32))  # raises now what the change must not raise
            if request.size_bytes <= LEAF_BYTES:
                written = await self._commit_small(request, bytes(data))
            else:
                written = await self._commit_large(request, draft)
        finally:
            await self._end(draft, keeps_leaves=_is_cancelled())
        self._writes.trash.release_soon(joined(split(request.path)[0], written.entry.name))
        if written.entry.name != request.path.rpartition("/")[2]:
            text = f"{request.path} was changed elsewhere while it was open here; this edit is kept as {written.entry.name}"
            self._node.log_event("warning", text)
        return written.to_wire()

    async def _commit_small(self, request: messages.Commit, data: bytes) -> Written:
        if len(data) != request.size_bytes:
            raise OSError(errno.EINVAL, "the size of the file does not match its data")
        await self._node.namespace.prepare(request.path)
        await self._node.namespace.check_write(request.path)
        block, md5 = _hash(data) if len(data) <= _QUICK_BYTES else await asyncio.to_thread(_hash, data)
        write = partial(self._writes.write_block, request.path, block, partial(self._write_row, request, md5, None))
        try:
            return await write()
        except QuotaError:  # the versions of the last few fsyncs may only be waiting for their holds to end
            await self._writes.admission.trash.wait_for_release(request.path)
            return await write()

    async def _commit_large(self, request: messages.Commit, draft: _Draft) -> Written:
        async with self._storing(draft, request.path) as transaction:

            async def store(data: bytes) -> Leaf:
                leaf, block = await asyncio.to_thread(make_leaf, V1_2025, data)
                await transaction.put([block])
                return leaf

            def get(keys: Sequence[bytes]) -> Any:
                return self._writes.finder.get(WantedBlocks(None, keys))

            # No row keeps the blocks of an evicted base, so they are read from the caches and stored again.
            is_evicted = request.kept_bytes > 0 and await self._node.namespace.read(partial(_is_evicted, request))
            read_staged = partial(self._read_staged, draft)
            assembly = await assemble(request, None if is_evicted else get, self._read_base, read_staged, store)
            built, interior = await asyncio.to_thread(_build, assembly.leaves)
            await transaction.put(interior)
            await transaction.__aexit__(None, None, None)
            dag = await self._writes.index.walk(built.cid)
            content = content_of(built, dag)
            with suppress(QuotaError):  # this waits for holds that fill the quota; the commit makes the exact check
                await self._writes.admission.check_quotas(transaction.destination, assembly.new_bytes)
            transaction.inherit(cids.short_keys(assembly.inherited))
            change = partial(self._write_row, request, "", assembly, content)
            written = await transaction.commit([(built.cid, dag)], [(request.path, content)], change)
            draft.transaction = None
        if superseded := draft.keys.difference(leaf.cid for leaf in assembly.leaves):
            with suppress(RalnodeError):  # staged blocks go by themselves after a day
                await self._writes.committer.discard(cids.short_keys(list(superseded)))
        return written

    async def abort(self, request: messages.Abort) -> None:
        if (draft := self._drafts.pop(request.draft, None)) is not None:
            await self._end(draft, keeps_leaves=False)

    async def close(self, *, keeps_leaves: bool) -> None:
        """End all drafts. With `keeps_leaves`, their blocks stay in the store."""
        while self._drafts:
            await self._end(self._drafts.popitem()[1], keeps_leaves=keeps_leaves)

    async def _end(self, draft: _Draft, *, keeps_leaves: bool) -> None:
        async with draft.lock:
            transaction, draft.transaction = draft.transaction, None
            draft.error = None  # its traceback refers to the draft, and that cycle would keep the refused leaves
            if transaction is not None:
                with suppress(RalnodeError):
                    await transaction.__aexit__(None, None, None)
                if keeps_leaves:
                    transaction.close()
                else:
                    await transaction.abort()


def _is_cancelled() -> bool:
    """Tell whether the current task is being cancelled, as when the node stops. Its change may still be applied."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0


def _is_evicted(request: messages.Commit, txn: ReadTransaction) -> bool:
    """Tell whether the base of a commit was thinned out or evicted before a pin could keep it, and not erased."""
    if list(txn.table.rows("r.root = :root AND r.root != x'' LIMIT 1", root=request.base)):
        return False
    blank = [row for row in txn.table.ever_at(request.path) if row.content.kind is Kind.FILE and not row.content.root]
    return bool(blank) and max(blank, key=lambda row: row.ended).was_evicted


def _cut(data: memoryview, sizes: Sequence[int]) -> list[Block]:
    blocks = []
    for size_bytes in sizes:
        blocks.append(make_leaf(V1_2025, bytes(data[:size_bytes]))[1])
        data = data[size_bytes:]
    return blocks


def _hash(data: bytes) -> tuple[Block, str]:
    """Return the block of a small file, and the MD5 sum that S3 shows as its ETag."""
    return make_leaf(V1_2025, data)[1], hashlib.md5(data, usedforsecurity=False).hexdigest()


def _build(leaves: Sequence[Leaf]) -> tuple[Built, list[Block]]:
    """Build the DAG above these leaves, and return its root and its distinct interior nodes."""
    builder = FileBuilder(V1_2025)
    blocks = {block.key: block for leaf in leaves for block in builder.add(leaf)}
    built, last = builder.finish()
    return built, [*blocks.values(), *last]
