"""The page's check for `ralnode doctor`. It makes the thumbnail of a tiny HEIC photo in a real decoder process."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from ralnode.api import ClusterStatus
from ralnode.api.checks import Finding, Level
from ralnode_ui_web.decoders import Decoder, DecoderUnavailableError, PictureError


class _Sample:
    """A photo of 64 x 64 pixels, which implements `decoders.Picture`."""

    def __init__(self) -> None:
        self._data = Path(__file__).with_name("sample.heic").read_bytes()
        self.size_bytes = len(self._data)

    async def read(self, offset: int, length: int) -> AsyncIterator[bytes]:
        yield self._data[offset : offset + length]


def check_thumbnails(_status: ClusterStatus | None) -> Iterator[Finding]:
    """Report whether this machine can make thumbnails, and if not, why and what to install."""
    try:
        asyncio.run(_decode_sample())
    except DecoderUnavailableError as error:
        yield Finding(Level.WARNING, "thumbnails", str(error), error.remedy)
    except PictureError as error:
        found = f"the decoder failed on a sample HEIC photo: {error}"
        yield Finding(
            Level.WARNING, "thumbnails", found, "reinstall libheif. If the sample still fails, reinstall ralnode"
        )
    else:
        yield Finding(Level.OK, "thumbnails", "the decoder is confined, and reads HEIC photos")


async def _decode_sample() -> None:
    decoder = Decoder()
    try:
        await decoder.thumbnail(_Sample())
    finally:
        await decoder.close()
