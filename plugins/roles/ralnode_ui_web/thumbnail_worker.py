"""The program that makes thumbnails. `decoders.py` runs it as a separate process, because image decoders are C code
that reads untrusted bytes.

The node never imports this file. Standard input is a socket. A request is a 4-byte length, a byte that is 1 for a large
preview and 0 for a tile, and then a picture of that length. The answer is a length followed by a WebP or an error
message. A message begins with "unconfined: " or "no libheif: " if the fault lies with this machine and not with the
picture. The program exits when the socket closes.
"""

from __future__ import annotations

import copy  # noqa: F401  # Pillow imports it while it reads a GIF, when no file can be opened any more
import io
import os
import signal
import sys
import warnings
import zlib
from collections.abc import Callable
from contextlib import suppress
from importlib.util import find_spec, module_from_spec
from typing import Final

from PIL import ExifTags, Image, ImageCms, ImageOps, PngImagePlugin

# Loaded now, because no file can be opened later. Photos of phones are often MPO, and EXIF is read as TIFF.
from PIL import MpoImagePlugin, TiffImagePlugin, WebPImagePlugin  # noqa: F401  # isort: skip

if __name__ == "__main__" and (_package := find_spec("ralnode_ui_web")):
    # Register the package without running its `__init__.py`, which would load the whole page into this process.
    sys.modules[_package.name] = module_from_spec(_package)

from ralnode_ui_web.bounds import THUMBNAIL_BYTES_MAX
from ralnode_ui_web.confinement import SeccompError, confine
from ralnode_ui_web.libheif import Libheif, LibheifMissingError, is_heif

FORMATS: Final = ("JPEG", "PNG", "WEBP", "GIF")
"""The formats that Pillow may decode."""
WIDTH, HEIGHT = 560, 420
"""A tile of the gallery on a phone with three pixels to the point."""
_PREVIEW_EDGE: Final = 2048
"""The longer side of a large preview, which fills a desktop's window or a phone that is held sideways."""
_QUALITY: Final = 80
_SIDEWAYS: Final = (5, 6, 7, 8)
"""Orientations that exchange width and height (Exif 2.32, section 4.6.4)."""
_JPEG_START, _JPEG_END = b"\xff\xd8", b"\xff\xd9"
_SRGB: Final = ImageCms.createProfile("sRGB")


def main(pixels_max: int, memory_bytes_max: int, seconds_max: int) -> None:
    """Confine this process, then answer requests until the socket closes."""
    Image.preinit()
    Image.MAX_IMAGE_PIXELS = None  # `_decoded` has its own limit, which allows for JPEG's scaled decoding
    PngImagePlugin.MAX_TEXT_CHUNK = PngImagePlugin.MAX_TEXT_MEMORY  # editors write megabytes of XMP into one chunk
    warnings.simplefilter("ignore")  # about odd metadata
    libheif: Libheif | LibheifMissingError
    try:
        libheif = Libheif()
    except LibheifMissingError as error:
        libheif = error
    try:
        confine(memory_bytes_max)
    except SeccompError as error:
        refusal = f"unconfined: {error}".encode()
        _serve(lambda _data, _is_large: refusal, seconds_max)
    else:
        _serve(lambda data, is_large: _answer(data, is_large, pixels_max, libheif), seconds_max)


def _serve(answer_to: Callable[[bytes, bool], bytes], seconds_max: int) -> None:
    while len(head := sys.stdin.buffer.read(5)) == 5:
        data = sys.stdin.buffer.read(int.from_bytes(head[:4], "big"))
        signal.setitimer(signal.ITIMER_REAL, seconds_max)  # ends this process, even if the node has died
        answer = answer_to(data, bool(head[4]))
        signal.setitimer(signal.ITIMER_REAL, 0)
        unsent = len(answer).to_bytes(4, "big") + answer
        while unsent:
            unsent = unsent[os.write(sys.stdin.fileno(), unsent) :]


def _answer(data: bytes, is_large: bool, pixels_max: int, libheif: Libheif | LibheifMissingError) -> bytes:
    make, edge = (preview, _PREVIEW_EDGE) if is_large else (thumbnail, WIDTH)
    try:
        if not is_heif(data):
            return make(_decoded_by_pillow(data, pixels_max, edge))
        if isinstance(libheif, LibheifMissingError):
            return f"no libheif: {libheif}".encode(errors="replace")
        return make(libheif.decode(data, pixels_max))
    except Exception as error:  # decoders raise all kinds
        return f"{type(error).__name__}: {error}"[:200].encode(errors="replace")


def thumbnail(image: Image.Image) -> bytes:
    """Return the middle of a picture as a WebP: upright, in sRGB, without metadata, and never enlarged."""
    orientation, profile = _orientation(image), image.info.get("icc_profile")
    image = _reduced(_plain(image), (HEIGHT, WIDTH) if orientation in _SIDEWAYS else (WIDTH, HEIGHT))
    return _as_webp(image, orientation, profile)


def preview(image: Image.Image) -> bytes:
    """Like `thumbnail`, but return the whole picture, as large as the node's cache allows."""
    orientation, profile = _orientation(image), image.info.get("icc_profile")
    image, edge = _plain(image), _PREVIEW_EDGE
    while True:
        image.thumbnail((edge, edge), Image.Resampling.LANCZOS)
        encoded = _as_webp(image, orientation, profile)
        if len(encoded) <= THUMBNAIL_BYTES_MAX:
            return encoded
        edge = max(image.size) * 3 // 4


def _as_webp(image: Image.Image, orientation: int, profile: bytes | None) -> bytes:
    image = _in_srgb(image, profile)
    image.info = {}
    image.getexif()[ExifTags.Base.Orientation] = orientation
    ImageOps.exif_transpose(image, in_place=True)
    encoded = io.BytesIO()
    image.save(encoded, "WEBP", quality=_QUALITY, method=2, exif=b"")
    return encoded.getvalue()


def _decoded_by_pillow(data: bytes, pixels_max: int, edge: int) -> Image.Image:
    """Decode a picture. A JPEG is scaled down while it is decoded, as long as each side keeps `edge` pixels."""
    try:
        return _decoded(data, pixels_max, edge)
    except OSError:
        if not data.startswith(_JPEG_START):
            raise
        return _decoded_without_end_marker(data, pixels_max, edge)


def _decoded(data: bytes, pixels_max: int, edge: int) -> Image.Image:
    image = Image.open(io.BytesIO(data), formats=FORMATS)
    image.draft(None, (edge, edge))
    if image.width * image.height > pixels_max:
        raise ValueError(f"{image.width} x {image.height} pixels are too many")
    image.load()
    return image


def _decoded_without_end_marker(data: bytes, pixels_max: int, edge: int) -> Image.Image:
    """Decode a JPEG that lacks only its end marker. Raises OSError if pixels are missing too.

    The decoder paints missing pixels grey without an error. So the picture is decoded twice, once with padding before the
    marker. The results differ only if pixels are missing.
    """
    body = data.rstrip(b"\xff")
    padded_checksum = zlib.crc32(_decoded(body + bytes(range(255)) + _JPEG_END, pixels_max, edge).tobytes())
    image = _decoded(body + _JPEG_END, pixels_max, edge)
    if zlib.crc32(image.tobytes()) != padded_checksum:
        raise OSError("the picture is cut off")
    return image


def _orientation(image: Image.Image) -> int:
    try:
        return int(image.getexif().get(ExifTags.Base.Orientation, 1))
    except Exception:  # broken EXIF does not spoil the picture
        return 1


def _plain(image: Image.Image) -> Image.Image:
    """Convert to a mode of 8 bits a channel that can be resampled."""
    if image.mode.startswith("I"):  # `convert` alone would clip 16 bits to white
        return image.point(lambda value: value / 257).convert("L")
    mode = "RGBA" if image.has_transparency_data else image.mode if image.mode in ("L", "CMYK") else "RGB"
    return image if mode == image.mode else image.convert(mode)


def _reduced(image: Image.Image, size: tuple[int, int]) -> Image.Image:
    scale = min(image.width / size[0], image.height / size[1])
    width, height = min(image.width, size[0] * scale), min(image.height, size[1] * scale)
    left, top = (image.width - width) / 2, (image.height - height) / 2
    if scale < 1:
        size = (max(1, round(width)), max(1, round(height)))
    return image.resize(size, Image.Resampling.LANCZOS, (left, top, left + width, top + height), reducing_gap=2)


def _in_srgb(image: Image.Image, profile: bytes | None) -> Image.Image:
    mode = "RGBA" if image.mode == "RGBA" else "RGB"
    if profile:
        with suppress(ImageCms.PyCMSError):  # browsers, too, ignore a broken profile
            return ImageCms.profileToProfile(image, io.BytesIO(profile), _SRGB, outputMode=mode) or image
    return image.convert(mode)


if __name__ == "__main__":
    main(*map(int, sys.argv[-3:]))
