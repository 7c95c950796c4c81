"""Fetches the files of a folder in batches, for every walk that opens one entry after another, such as a ZIP or `get`.

A file of one block costs less to send than to request from the store or from a peer. So a folder's listing in
`reader.py` assigns such files to batches, and opening one of them fetches its whole batch.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from ralnode.api import RalnodeError, Root
from ralnode.api.limits import MIB
from ralnode.dag import cid as cids
from ralnode.dag.drive import Get

WALK_BYTES_MAX: Final = 8 * MIB
"""The most content in the batches of all folders that one walk has open."""
_BATCH_FILES_MAX: Final = 256
"""The most files in a batch. The event loop may do nothing else while they are sent."""

type Batch = list[Root]


class FileBatches:
    """Holds the latest batch of one open folder. A batch takes at most half of `room_bytes`, and subfolders get the rest."""

    def __init__(self, get: Get, room_bytes: int) -> None:
        self._get = get
        self._room_bytes = room_bytes
        self._batch: Batch = []
        self._blocks: dict[Root, bytes | None] = {}

    def for_subfolder(self) -> FileBatches:
        held_bytes = sum(len(block) for block in self._blocks.values() if block)
        return FileBatches(self._get, self._room_bytes - held_bytes)

    def assign(self, entries: Iterable[tuple[Root, int]]) -> list[Batch]:
        """Return the batch of each entry, which is given by its root and size. All but files of one block get an empty one."""
        assigned: list[Batch] = []
        batch: Batch = []
        batch_bytes = 0
        for root, size_bytes in entries:
            if not root or not cids.is_hash(root) or cids.codec_of(root) != cids.RAW:
                assigned.append([])
                continue
            if len(batch) == _BATCH_FILES_MAX or batch_bytes + size_bytes > self._room_bytes // 2:
                batch = []
                batch_bytes = 0
            batch.append(root)
            batch_bytes += size_bytes
            assigned.append(batch)
        return assigned

    async def block_of(self, root: Root, batch: Batch) -> bytes | None:
        """Return a file's verified block, or None if the caller must open that file by itself.

        A batch is tried once. If it fails, each of its files thus gets its own search and its own error.
        """
        if len(batch) < 2:
            return None
        if batch is not self._batch:
            self._batch = batch
            self._blocks = {}
            with suppress(RalnodeError):
                self._blocks = dict(zip(batch, await self._get(batch), strict=True))
        return self._blocks.get(root)
