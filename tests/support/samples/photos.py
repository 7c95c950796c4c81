"""Pictures for tests of thumbnails: four coloured quarters, so that any turn or mirroring shows."""

from __future__ import annotations

import io
from ctypes.util import find_library
from pathlib import Path
from typing import Any

import pytest
from PIL import Image

QUARTERS = ("red", "lime", "blue", "white")
PICTURES = Path(__file__).parent / "pictures"
HEIC = (PICTURES / "quarters.heic").read_bytes()
"""`quarters()`, stored with a quarter turn clockwise both in the container and in EXIF, as phones do."""
needs_libheif = pytest.mark.skipif(not find_library("heif"), reason="libheif is missing (apt-get install libheif1)")


def quarters(size: tuple[int, int] = (1600, 1200)) -> Image.Image:
    image = Image.new("RGB", (2, 2))
    for index, colour in enumerate(QUARTERS):
        image.paste(colour, (index % 2, index // 2, index % 2 + 1, index // 2 + 1))
    return image.resize(size, Image.Resampling.NEAREST)


def encoded(image: Image.Image, kind: str = "JPEG", **options: Any) -> bytes:
    image.save(made := io.BytesIO(), kind, **options)
    return made.getvalue()


def opened(data: bytes) -> Image.Image:
    return Image.open(io.BytesIO(data), formats=["WEBP"])


def colours(data: bytes) -> tuple[str, ...]:
    """Name the colours of a thumbnail's quarters, in reading order."""
    names = {(1, 0, 0): "red", (0, 1, 0): "lime", (0, 0, 1): "blue", (1, 1, 1): "white"}
    small = opened(data).convert("RGB").resize((2, 2), Image.Resampling.NEAREST)
    return tuple(names[tuple(round(each / 255) for each in small.getpixel((x, y)))] for y in (0, 1) for x in (0, 1))
