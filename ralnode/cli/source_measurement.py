"""Hashes a source before it is sent, so that a node which is short of room knows how much of it is new."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import batched, count
from typing import Any

from ralnode.api import LocalError
from ralnode.cli.client import NodeClient
from ralnode.cli.upload_frames import BATCH_ITEMS, Offsets
from ralnode.dag import cid as cids
from ralnode.dag.car import CarReader
from ralnode.dag.profile import V1_2025, choose
from ralnode.localfs.hashing import Hasher, Span
from ralnode.localfs.measurement import MEASURED_BLOCKS_MAX, HashedBlock, Tally
from ralnode.localfs.model import FILE, Item, Stamp


def measure(client: NodeClient, params: Mapping[str, Any], blocks: Iterable[HashedBlock]) -> dict[str, int]:
    """Ask the node about all blocks, and return the parameters that tell it the result along with the upload."""
    tally = Tally()
    for some in batched(blocks, MEASURED_BLOCKS_MAX, strict=False):
        request = {"blocks": [[each.short_key, each.size_bytes] for each in some]}
        tally.add(some, client.post("/v1/add-blocks", params, request)["new_bytes"])
    return tally.measurement._asdict()


def file_blocks(
    items: Iterator[Item], offsets_of: Offsets, params: Mapping[str, Any], advance: Callable[[int], None]
) -> Iterator[HashedBlock]:
    """Yield the leaves of these files, skipping the parts that the node already has. `advance` gets each count of bytes done.

    A file that cannot be read is passed over here; sending it reports that.
    """
    overrides = {name: params.get(name) for name in ("chunk_size", "max_links", "raw_leaves")}
    profile = choose(params.get("profile") or V1_2025.name, **overrides)
    hasher, numbers, large_files = Hasher(profile, link=False), count(), set[Stamp]()
    for batch in batched(items, BATCH_ITEMS, strict=False):
        files = [item for item in batch if item.kind == FILE]
        for item, offset in zip(files, offsets_of(files) if files else (), strict=True):
            number, size_bytes = next(numbers), item.stamp.size_bytes
            start = size_bytes if item.stamp in large_files else offset  # a hard link has the stamp of its file
            if size_bytes > profile.chunk_bytes and item.stamp.inode:
                large_files.add(item.stamp)
            advance(start)
            with suppress(LocalError):
                for at in range(start, size_bytes, profile.chunk_bytes):
                    span = Span(item, at, min(profile.chunk_bytes, size_bytes - at))
                    (leaf,) = hasher.run([span])[0].leaves
                    yield HashedBlock(cids.short_key(leaf.cid), leaf.stored_bytes, number, size_bytes)
                    advance(span.length)


def car_blocks(pieces: Iterable[bytes], advance: Callable[[int], None]) -> Iterator[HashedBlock]:
    """Yield the blocks of a CAR file. Its files are not known yet, so each block stands for itself. Raises DagError."""
    reader, numbers = CarReader(), count()
    for piece in pieces:
        for key, data in reader.feed(piece):
            yield HashedBlock(cids.short_key(key), len(data), next(numbers), len(data))
        advance(len(piece))
