"""The thumbnail service behind `content.py`. It returns a thumbnail from the node's cache, or has `decoders.py` make
one and caches the result.

Thumbnails are keyed by CID. There is no access check here, because the caller has already opened the file.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

from ralnode.api import NodeApi, Reading, UnavailableError
from ralnode.util.bounded import drop_oldest
from ralnode_ui_web import bounds
from ralnode_ui_web.decoders import Decoders, DecoderUnavailableError, PictureError

_OWNER: Final = "thumbnails 1"
"""The name under which thumbnails are cached. Raise its number when their size or format changes, so that old ones are
ignored.
"""
_LOG: Final = logging.getLogger("ralnode.ui web")


class _MachineFault(NamedTuple):
    """The latest picture format that this machine could not decode, and the monotonic time of the next attempt."""

    signature: bytes
    retry_at: float


class Thumbnails:
    """The maker of thumbnails. It decodes only a few pictures at a time, and concurrent requests for the same content
    wait for one result.
    """

    def __init__(self, node: NodeApi) -> None:
        self._node = node
        self.decoders = Decoders()
        self._decoder_slots = asyncio.Semaphore(bounds.DECODERS_MAX)
        self._locks: WeakValueDictionary[bytes, asyncio.Lock] = WeakValueDictionary()
        self._waiting_count = 0
        self._failed: dict[bytes, None] = {}
        """The keys that could not be decoded, oldest first. They are not saved, because the cause may have been a busy
        machine.
        """
        self._logged_remedy = ""
        self._machine_fault: _MachineFault | None = None

    async def get(self, file: Reading, is_abandoned: Callable[[], Awaitable[bool]], *, is_large: bool = False) -> bytes:
        """Return a file's thumbnail as WebP, or empty bytes if none can be made. `is_abandoned` tells whether the
        client has gone. Raises UnavailableError if a later attempt may succeed.

        `is_large` asks for a preview of the whole picture instead of a tile for the gallery.
        """
        if not 0 < file.size_bytes <= bounds.PICTURE_BYTES_MAX:
            return b""
        key = b"large " + file.cid if is_large else file.cid
        async with self._locks.setdefault(key, asyncio.Lock()):
            if key in self._failed:
                return b""
            if cached := await self._node.load_cached(_OWNER, key):
                return cached
            try:
                encoded = await self._make(file, is_abandoned, is_large)
            except DecoderUnavailableError as error:
                self._machine_fault = _MachineFault(
                    await _signature(file), time.monotonic() + bounds.DECODER_RETRY_SECONDS
                )
                if error.remedy != self._logged_remedy:  # once, and not for each photo of a gallery
                    self._logged_remedy = error.remedy
                    _LOG.warning("%s. Remedy: %s.", error, error.remedy)
                raise
            except PictureError as error:
                _LOG.info("no thumbnail for %r: %s", file.name[:200], error)
                self._failed[key] = None
                drop_oldest(self._failed, bounds.FAILED_PICTURES_MAX)
                return b""
            await self._node.save_cached(_OWNER, key, encoded)
            return encoded

    async def _make(self, file: Reading, is_abandoned: Callable[[], Awaitable[bool]], is_large: bool) -> bytes:
        if self._waiting_count >= bounds.PICTURES_WAITING_MAX:
            raise UnavailableError("too many pictures are waiting")
        self._waiting_count += 1
        try:
            async with self._decoder_slots:
                if await is_abandoned():
                    raise UnavailableError("nobody waits for this picture any more")
                fault = self._machine_fault
                if fault and time.monotonic() < fault.retry_at and await _signature(file) == fault.signature:
                    raise UnavailableError("this machine cannot decode such pictures")
                return await self.decoders.thumbnail(file, is_large=is_large)
        finally:
            self._waiting_count -= 1


async def _signature(file: Reading) -> bytes:
    """Return the bytes by which a file names its format, such as `ftypheic`. The file's name may be misleading."""
    return b"".join([piece async for piece in file.read(0, min(12, file.size_bytes))])[4:]
