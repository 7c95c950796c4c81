"""Keeps the method `MemoryStorage.owned_blocks`, which made that class a `ListingStorage` in the first release.
`restore` in compat/api attaches the function to the class, which is why its parameter is `self`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from ralnode.api import BlockKey, Storage


async def owned_blocks(self: Storage) -> AsyncIterator[Sequence[tuple[BlockKey, int]]]:
    """Yield the key and size of every copy, in one group."""
    if keys := await self.find(await self.copies()):
        yield [(key, len(data)) for key, data in zip(keys, await self.get_many(keys), strict=True) if data is not None]
