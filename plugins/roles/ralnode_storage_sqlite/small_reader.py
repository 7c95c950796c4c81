"""`SmallReader` reads small blocks in the caller's thread, which saves the trips to the store's own threads.

It hashes every block, and so needs no lock against compaction: a block that has just moved fails the check. It declines
whatever fails, and leaves it to `Reader` to find the cause. No segment stays open between calls, so a deleted one
frees its space at once.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from ralnode.api import BlockKey
from ralnode.dag import cid
from ralnode_storage_sqlite.index import Place
from ralnode_storage_sqlite.losses import Losses
from ralnode_storage_sqlite.parts import Parts
from ralnode_storage_sqlite.segments import segment_name


class SmallReader:
    """The implementation of `ralnode.internal.entrances.small_reads.ReadsSmallBlocks`, which documents `read`."""

    def __init__(self, parts: Parts, losses: Losses) -> None:
        self._parts = parts
        self._losses = losses
        self._folder = bytes(parts.store_dir.segments) + b"/"

    def read(self, keys: Sequence[BlockKey], size_bytes_max: int) -> dict[BlockKey, bytes | None]:
        account = self._parts.account
        if account.faults.unreadable_reason:
            return dict.fromkeys(keys)
        entries = self._parts.index.few_entries(keys)
        found: dict[BlockKey, bytes | None] = dict.fromkeys(entries)
        segments: dict[int, list[tuple[Place, BlockKey]]] = {}
        for key, (place, _, _) in entries.items():
            if 0 <= place.length <= size_bytes_max and not place.is_linked and not self._losses.is_banned(key):
                segments.setdefault(place.file, []).append((place, key))
        for segment, blocks in segments.items():
            with suppress(OSError):
                self._read_segment(segment, blocks, found)
        if cached := [key for key, entry in entries.items() if entry.until > 0]:
            account.cache.note_read(cached)
        return found

    def _read_segment(
        self, segment: int, blocks: Sequence[tuple[Place, BlockKey]], found: dict[BlockKey, bytes | None]
    ) -> None:
        disk = self._parts.disk
        descriptor = disk.open_to_read(self._folder + segment_name(segment).encode())
        try:
            for place, key in sorted(blocks):
                data = disk.read(descriptor, place.length, place.offset)
                if cid.verify(key, data):
                    found[key] = data
        finally:
            disk.close(descriptor)
