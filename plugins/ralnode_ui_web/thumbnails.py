"""Thumbnails by content: from the node's cache, or made once, a few at a time. The caller has opened the file, so it may read it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final
from weakref import WeakValueDictionary

from ralnode.api import NodeApi, Reading, UnavailableError
from ralnode_ui_web import bounds
from ralnode_ui_web.decoders import Decoders, PictureError

_OWNER: Final = "thumbnails 1"
"""A new number leaves the cached ones behind, for when their size or format changes."""
_LOG: Final = logging.getLogger("ralnode.ui web")


class Thumbnails:
    def __init__(self, node: NodeApi) -> None:
        self._node = node
        self._decoders = Decoders()
        self._turns = asyncio.Semaphore(bounds.DECODERS_MAX)
        self._locks: WeakValueDictionary[bytes, asyncio.Lock] = WeakValueDictionary()
        self._waiting_count = 0
        self._failed: dict[bytes, None] = {}
        """Oldest first. Not saved: the cause may have been a busy machine."""

    def start(self) -> None:
        self._decoders.start()

    async def stop(self) -> None:
        await self._decoders.stop()

    async def get(self, file: Reading, is_abandoned: Callable[[], Awaitable[bool]]) -> bytes:
        """Return a WebP, or nothing if this content has none. Raises UnavailableError if it may have one later."""
        if not 0 < file.size_bytes <= bounds.PICTURE_BYTES_MAX:
            return b""
        async with self._locks.setdefault(file.cid, asyncio.Lock()):
            if file.cid in self._failed:
                return b""
            if cached := await self._node.load_cached(_OWNER, file.cid):
                return cached
            try:
                made = await self._make(file, is_abandoned)
            except PictureError as error:
                _LOG.info("no thumbnail for %r: %s", file.name[:200], error)
                self._failed[file.cid] = None
                if len(self._failed) > bounds.FAILED_PICTURES_MAX:
                    del self._failed[next(iter(self._failed))]
                return b""
            await self._node.save_cached(_OWNER, file.cid, made)
            return made

    async def _make(self, file: Reading, is_abandoned: Callable[[], Awaitable[bool]]) -> bytes:
        if self._waiting_count >= bounds.PICTURES_WAITING_MAX:
            raise UnavailableError("too many pictures are waiting")
        self._waiting_count += 1
        try:
            async with self._turns:
                if await is_abandoned():
                    raise UnavailableError("nobody waits for this picture any more")
                return await self._decoders.thumbnail(file)
        finally:
            self._waiting_count -= 1
