"""Queries by short key (the first 8 bytes of a block's digest), which implement `Storage.find` and
`ListsHeld.held_between`.

The index is sorted by full keys. These begin with a *head*: the CID's version, codec, hash function and digest length.
A short key is therefore looked up as a range behind each head that many blocks share. Blocks with rare heads are
scanned one by one, since outsiders can invent any number of codecs.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api import BlockKey, Keys
from ralnode.dag import cid
from ralnode_storage_sqlite.index import FEW_KEYS, RANGES_PER_QUERY, SHORT_BYTES, Index, prefix_end
from ralnode_storage_sqlite.threads import Threads

_MANY: Final = 200
"""The number of blocks from which a head is queried by range. It is also the page size of the scan."""
_FEW_HEADS: Final = RANGES_PER_QUERY // FEW_KEYS
_KINDS: Final = np.array([1, 2, 3], np.uint8)
"""The codes for a cached block, a linked block and a replica, as `ListsHeld` defines them."""


async def find(index: Index, threads: Threads, keys: Keys) -> dict[BlockKey, int]:
    """Return the full keys and the sizes of the blocks that have any of these short keys."""
    wanted = set(keys.tolist())
    if not wanted:
        return {}
    prefixes = [short.to_bytes(SHORT_BYTES, "big") for short in sorted(wanted)]
    if len(prefixes) <= FEW_KEYS and (few := await threads.read(_find_few, index, prefixes)) is not None:
        return few
    found: dict[BlockKey, int] = {}
    async for head, page in _heads(index):
        if head:
            found.update(await index.find(_edges(head, prefixes)))
        else:
            places = await index.places([key for key in page if cid.short_key(key) in wanted])
            found.update((key, place.length) for key, place in places.items())
    return found


def _find_few(index: Index, prefixes: Sequence[bytes]) -> dict[BlockKey, int] | None:
    """Look up a few short keys behind every head, blocking. Return None if the store has many heads, or one with a
    short digest.
    """
    edges, start = list[bytes](), b""
    for _ in range(_FEW_HEADS + 1):
        if (key := index.first_from(start)) is None:
            return index.find_few(edges) if edges else {}
        head = cid.head(key)
        if len(key) < len(head) + SHORT_BYTES:
            break
        edges += _edges(head, prefixes)
        start = prefix_end(head)
    return None


def _edges(head: bytes, prefixes: Sequence[bytes]) -> list[bytes]:
    """Return the start and end of the range of full keys for each short key behind `head`."""
    return [edge for short in prefixes for edge in (head + short, prefix_end(head + short))]


async def held_between(
    index: Index, first: int, last: int, banned: Sequence[BlockKey]
) -> tuple[Keys, npt.NDArray[np.uint8]]:
    """Return the short keys from `first` to `last`, ascending, and the kind of each. `banned` blocks are left out
    although they are in the index.
    """
    keys, kinds = [np.empty(0, np.uint64)], [np.empty(0, np.uint8)]
    low, high = first.to_bytes(SHORT_BYTES, "big"), last.to_bytes(SHORT_BYTES, "big")
    async for head, page in _heads(index):
        if head:
            groups = await index.short_keys(head, len(page[0]), head + low, prefix_end(head + high))
            gone = cid.short_keys(key for key in banned if key.startswith(head))
            groups = [group[~np.isin(group, gone)] for group in groups] if banned else groups
        else:
            inside = {key for key in page if first <= cid.short_key(key) <= last}.difference(banned)
            entries = (await index.entries(list(inside))).items()
            groups = [cid.short_keys(key for key, entry in entries if entry.kind == kind) for kind in _KINDS]
        keys += groups
        kinds.append(np.repeat(_KINDS, [len(group) for group in groups]))
    return _sorted(np.concatenate(keys), np.concatenate(kinds))


def _sorted(keys: Keys, kinds: npt.NDArray[np.uint8]) -> tuple[Keys, npt.NDArray[np.uint8]]:
    """Sort by short key. Where blocks share one, keep the highest kind."""
    order = np.argsort(keys, kind="stable")  # merges the runs, which are sorted
    keys, kinds = keys[order], kinds[order]
    is_first = np.append(True, keys[1:] != keys[:-1])[: len(keys)]
    if is_first.all():
        return keys, kinds
    return keys[is_first], np.maximum.reduceat(kinds, np.flatnonzero(is_first))


async def _heads(index: Index) -> AsyncIterator[tuple[bytes, list[BlockKey]]]:
    """Yield each common head with a page of its first keys, and all other keys in pages with an empty head."""
    start: BlockKey = b""
    while page := await index.keys_from(start, _MANY):
        head = cid.head(page[0])
        if len(page) == _MANY and page[-1].startswith(head) and len(page[0]) >= len(head) + SHORT_BYTES:
            yield head, page
            start = prefix_end(head)
        else:
            next_head = cid.head(page[-1])
            if len(page) == _MANY and next_head != head:  # it may be one of many
                page = [key for key in page if not key.startswith(next_head)]
            yield b"", page
            start = page[-1] + b"\0"
