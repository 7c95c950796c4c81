"""The method that made `MemoryStorage` a `ListingStorage`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from ralnode.api import BlockKey, Storage


async def owned_blocks(self: Storage) -> AsyncIterator[Sequence[tuple[BlockKey, int]]]:
    """Yield the key and size of every copy, in one group."""
    if keys := await self.find(await self.copies()):
        yield [(key, len(data)) for key, data in zip(keys, await self.get_many(keys), strict=True) if data is not None]
