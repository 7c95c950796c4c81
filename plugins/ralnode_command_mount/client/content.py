"""`EditedContent` holds the changes to one file's content between two commits.

A leaf that was written to is *dirty* in memory, then *sent* to the node, and *staged* once it is durable there. Nothing
is spooled on the mount's disk, so a file may be larger than that. A leaf may be shorter than its place in the file; zeros
follow it then.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.client.reader import ContentReader
from ralnode_command_mount.messages import LEAF_BYTES, STAGED_LEAVES_MAX, Attributes, StagedLeaf, Written

_SENDS_MAX: Final = 3
"""The most unanswered `Stage` requests of one file. The node hashes one while it stores another."""


class EditedContent:
    """The edits of a version with the root `base`, which is empty for a new file. The caller orders all calls.

    After an error the edits are lost, and every later call raises that error again.
    """

    def __init__(
        self,
        node: NodeConnection,
        reader: ContentReader,
        base: bytes,
        base_bytes: int,
        base_attributes: Attributes | None = None,
    ) -> None:
        self.size_bytes = base_bytes
        self.error: OSError | None = None
        self.is_only_emptied = False
        """Whether the only edit is that the file was opened with O_TRUNC."""
        self._node = node
        self._reader = reader
        self._base = base
        self._base_bytes = base_bytes
        self._base_attributes = base_attributes
        self._kept_bytes = base_bytes
        """The length of the beginning of the base that no truncation has cut off."""
        self._draft = 0
        self._dirty: dict[int, bytearray] = {}
        self._complete: dict[int, None] = {}
        """The dirty leaves that were written up to their end, and will probably not change again."""
        self._sent: dict[int, bytearray] = {}
        self._staged: dict[int, StagedLeaf] = {}
        self._sends: set[asyncio.Task[None]] = set()

    @property
    def is_new(self) -> bool:
        """Tell whether the file has never been committed."""
        return not self._base

    @property
    def held_leaf_count(self) -> int:
        """Return the number of leaves in memory."""
        return len(self._dirty) + len(self._sent)

    def check(self) -> None:
        """Raise the error that has ended these edits, if there is one."""
        if self.error is not None:
            raise OSError(self.error.errno, self.error.strerror)

    async def read(self, offset: int, size_bytes: int) -> list[bytes | memoryview]:
        """Return a range of the edited content."""
        self.check()
        pieces: list[bytes | memoryview] = []
        for index, start, end in _spans(offset, min(offset + size_bytes, self.size_bytes)):
            pieces.append((await self._leaf_range(index, start, end)).ljust(end - start, b"\0"))
        self.check()  # an error meanwhile has dropped the edits, so the later pieces may be those of the base
        return pieces

    async def _leaf_range(self, index: int, start: int, end: int) -> bytes:
        """Return a range of a leaf, without the zeros that may follow its data."""
        if (held := self._dirty.get(index, self._sent.get(index))) is not None:
            return bytes(memoryview(held)[start:end])
        if (staged := self._staged.get(index)) is not None:
            end = min(end, staged.size_bytes)
            return bytes(await self._reader.fetch(staged.cid, start, end - start, self._draft)) if start < end else b""
        offset, end = index * LEAF_BYTES, min(end, self._kept_bytes - index * LEAF_BYTES)
        return b"".join(await self._reader.read(self._base, self._base_bytes, offset + start, end - start))

    async def write(self, offset: int, data: bytes, path: str) -> None:
        """Write a range. This waits while the node is behind. `path` selects the policy for the staged leaves."""
        self.check()
        self.is_only_emptied = False
        rest = memoryview(data)
        for index, start, end in _spans(offset, offset + len(data)):
            is_overwritten = start == 0 and end >= min(LEAF_BYTES, self.size_bytes - index * LEAF_BYTES)
            leaf = await self._dirty_leaf(index, is_overwritten=is_overwritten)
            leaf.extend(bytes(max(0, start - len(leaf))))
            piece, rest = rest[: end - start], rest[end - start :]
            if start == len(leaf):
                leaf += piece  # assigning to a slice would copy it twice
            else:
                leaf[start:end] = piece
            self.size_bytes = max(self.size_bytes, index * LEAF_BYTES + end)
            if end == LEAF_BYTES:
                self._complete[index] = None
        if len(self._complete) >= STAGED_LEAVES_MAX:
            await self._send(list(islice(self._complete, STAGED_LEAVES_MAX)), path)

    async def _dirty_leaf(self, index: int, *, is_overwritten: bool = False) -> bytearray:
        if index not in self._dirty:
            leaf = bytearray(b"" if is_overwritten else await self._leaf_range(index, 0, LEAF_BYTES))
            self.check()
            self._dirty[index] = leaf
        return self._dirty[index]

    async def truncate(self, size_bytes: int) -> None:
        """Cut the content off, or extend it with zeros."""
        await self._wait_for_sends(0)
        self.is_only_emptied = False
        if size_bytes < self.size_bytes:
            last, length = divmod(size_bytes, LEAF_BYTES)
            if length and (last in self._dirty or last in self._staged):
                del (await self._dirty_leaf(last))[length:]
            end = last + bool(length)
            self._dirty = {index: leaf for index, leaf in self._dirty.items() if index < end}
            self._staged = {index: leaf for index, leaf in self._staged.items() if index < last}
            self._complete = {index: None for index in self._complete if index < last}
            self._kept_bytes = min(self._kept_bytes, size_bytes)
        self.size_bytes = size_bytes

    async def release_memory(self, path: str) -> None:
        """Stage the oldest dirty leaves, or else wait for those that were sent."""
        if self._dirty:
            await self._send(list(islice(self._dirty, STAGED_LEAVES_MAX)), path)
        await self._wait_for_sends(0)

    async def _send(self, indexes: Sequence[int], path: str) -> None:
        await self._wait_for_sends(_SENDS_MAX - 1)
        self._draft = self._draft or secrets.randbits(48) + 1
        leaves = {index: self._dirty.pop(index) or bytearray(1) for index in indexes}
        for index in indexes:
            self._complete.pop(index, None)
        self._sent |= leaves
        task = asyncio.create_task(self._stage(leaves, path))
        self._sends.add(task)
        task.add_done_callback(self._sends.discard)

    async def _stage(self, leaves: dict[int, bytearray], path: str) -> None:
        request = messages.Stage(self._draft, path, tuple(map(len, leaves.values())))
        try:
            cids = (await self._node.ask(request, list(leaves.values()))).value
        except OSError as error:
            self._fail(error)
            return
        for (index, leaf), cid in zip(leaves.items(), cids, strict=True):
            if self._sent.get(index) is leaf:  # otherwise a later state of the leaf is on its way
                del self._sent[index]
                self._staged[index] = StagedLeaf(index, bytes.fromhex(cid), len(leaf))

    async def _wait_for_sends(self, count_max: int) -> None:
        while len(self._sends) > count_max:
            self._sends -= (await asyncio.wait(self._sends, return_when=asyncio.FIRST_COMPLETED))[0]
        self.check()

    def _fail(self, error: OSError) -> None:
        # The traceback of the original would keep the refused leaves in memory until a rare full garbage collection.
        self.error = self.error or OSError(error.errno, error.strerror)
        self._dirty, self._complete, self._sent = {}, {}, {}

    async def prepare_commit(self, path: str) -> bytes:
        """Stage all leaves of a large file, and return nothing; or return the whole content of a small one."""
        try:
            if self.size_bytes <= LEAF_BYTES:
                await self._wait_for_sends(0)
                return b"".join(await self.read(0, self.size_bytes))
            while self._dirty:
                await self._send(list(islice(self._dirty, STAGED_LEAVES_MAX)), path)
            await self._wait_for_sends(0)
        except OSError as error:
            self._fail(error)
            raise
        return b""

    async def commit(self, path: str, data: bytes, attributes: Attributes, transient: tuple[str, ...]) -> Written:
        """Write the new version. `data` is the result of `prepare_commit`. These edits are used up afterwards."""
        leaves = tuple(self._staged.values()) if self.size_bytes > LEAF_BYTES else ()
        request = messages.Commit(
            self._draft,
            path,
            attributes,
            self.size_bytes,
            self._base,
            self._kept_bytes,
            leaves,
            transient,
            self._base_attributes,
        )
        try:
            return Written.from_wire((await self._node.ask(request, [data])).value)
        except OSError as error:
            self._fail(error)
            raise

    async def abort(self) -> None:
        """Discard the staged leaves."""
        await asyncio.gather(*self._sends)
        if self._draft:
            draft, self._draft = self._draft, 0
            await self._node.ask(messages.Abort(draft))


def _spans(offset: int, end: int) -> Iterator[tuple[int, int, int]]:
    """Yield the index of each leaf that a range touches, with the start and the end of the range within that leaf."""
    for index in range(offset // LEAF_BYTES, -(-end // LEAF_BYTES) if end > offset else 0):
        start = index * LEAF_BYTES
        yield index, max(0, offset - start), min(LEAF_BYTES, end - start)
