"""The decoding of HEIC photos with the distribution's libheif, for `thumbnail_worker.py`.

ralnode bundles no HEIC decoder, so that the library gets the distribution's security updates.
"""

from __future__ import annotations

import ctypes
from contextlib import ExitStack
from ctypes import POINTER, byref, c_char_p, c_int, c_size_t, c_uint8, c_void_p
from typing import Final

from PIL import Image

_LIBRARY: Final = "libheif.so.1"
_BRANDS: Final = (b"heic", b"heix", b"heim", b"heis", b"hevc", b"hevx", b"hevm", b"hevs", b"mif1", b"msf1")
# From libheif/heif.h.
_COMPRESSION_HEVC, _COLOURSPACE_RGB, _CHANNEL_INTERLEAVED = 1, 1, 10
_CHROMA_RGB, _CHROMA_RGBA = 10, 11


class LibheifMissingError(Exception):
    """libheif or its HEVC decoder is not installed, or cannot be loaded."""


class _Result(ctypes.Structure):
    """`struct heif_error`, whose code is 0 after a success."""

    _fields_ = (("code", c_int), ("subcode", c_int), ("message", c_char_p))


class _Options(ctypes.Structure):
    """The start of `struct heif_decoding_options`. The library allocates it, because later versions add fields."""

    _fields_ = (
        ("version", c_uint8),
        ("ignore_transformations", c_uint8),
        ("progress_callbacks", c_void_p * 4),
        ("convert_hdr_to_8bit", c_uint8),
    )


_SIGNATURES: Final = {
    "heif_have_decoder_for_format": (c_int, [c_int]),
    "heif_context_alloc": (c_void_p, []),
    "heif_context_free": (None, [c_void_p]),
    "heif_context_read_from_memory_without_copy": (_Result, [c_void_p, c_char_p, c_size_t, c_void_p]),
    "heif_context_get_primary_image_handle": (_Result, [c_void_p, c_void_p]),
    "heif_image_handle_release": (None, [c_void_p]),
    "heif_image_handle_get_width": (c_int, [c_void_p]),
    "heif_image_handle_get_height": (c_int, [c_void_p]),
    "heif_image_handle_has_alpha_channel": (c_int, [c_void_p]),
    "heif_image_handle_is_premultiplied_alpha": (c_int, [c_void_p]),
    "heif_image_handle_get_raw_color_profile_size": (c_size_t, [c_void_p]),
    "heif_image_handle_get_raw_color_profile": (_Result, [c_void_p, c_void_p]),
    "heif_decoding_options_alloc": (POINTER(_Options), []),
    "heif_decoding_options_free": (None, [c_void_p]),
    "heif_decode_image": (_Result, [c_void_p, c_void_p, c_int, c_int, c_void_p]),
    "heif_image_release": (None, [c_void_p]),
    "heif_image_get_width": (c_int, [c_void_p, c_int]),
    "heif_image_get_height": (c_int, [c_void_p, c_int]),
    "heif_image_get_plane_readonly": (c_void_p, [c_void_p, c_int, c_void_p]),
}
"""The result and argument types of the functions that libheif 1.12 and all later versions have."""


def is_heif(data: bytes) -> bool:
    return data[4:8] == b"ftyp" and data[8:12] in _BRANDS


class Libheif:
    """The loaded library. Create it before the process is confined, because its decoders may be separate files.
    Raises LibheifMissingError if it cannot decode HEIC.
    """

    def __init__(self) -> None:
        try:
            self._library = library = ctypes.CDLL(_LIBRARY)
            for name, (result, arguments) in _SIGNATURES.items():
                function = getattr(library, name)
                function.restype, function.argtypes = result, arguments
        except (OSError, AttributeError) as error:
            # The frozen executable wraps the loader's message in one of its own.
            raise LibheifMissingError(f"libheif cannot be loaded ({error.__cause__ or error})") from error
        if hasattr(library, "heif_init"):  # it loads the plugins, and a plugin for another codec may fail
            library.heif_init.restype = _Result
            library.heif_init(None)
        if not library.heif_have_decoder_for_format(_COMPRESSION_HEVC):
            raise LibheifMissingError("libheif has no decoder for HEVC")

    def decode(self, data: bytes, pixels_max: int) -> Image.Image:
        """Return a file's primary image with its ICC profile. Raises ValueError if it is broken or too large.

        The image is upright, because libheif applies the container's rotation. The EXIF orientation only repeats that
        rotation, so it is left out.
        """
        library = self._library
        with ExitStack() as cleanup:
            context, handle = c_void_p(library.heif_context_alloc()), c_void_p()
            cleanup.callback(library.heif_context_free, context)
            if hasattr(library, "heif_context_set_max_decoding_threads"):
                library.heif_context_set_max_decoding_threads(context, 0)  # one tile at a time, to save memory
            _check(library.heif_context_read_from_memory_without_copy(context, data, len(data), None))
            _check(library.heif_context_get_primary_image_handle(context, byref(handle)))
            cleanup.callback(library.heif_image_handle_release, handle)
            width, height = library.heif_image_handle_get_width(handle), library.heif_image_handle_get_height(handle)
            if width * height > pixels_max:
                raise ValueError(f"{width} x {height} pixels are too many")
            image = self._pixels(handle)
            if size_bytes := library.heif_image_handle_get_raw_color_profile_size(handle):
                profile = ctypes.create_string_buffer(size_bytes)
                _check(library.heif_image_handle_get_raw_color_profile(handle, profile))
                image.info["icc_profile"] = profile.raw
            return image

    def _pixels(self, handle: c_void_p) -> Image.Image:
        library = self._library
        has_alpha = library.heif_image_handle_has_alpha_channel(handle)
        mode, chroma = ("RGBA", _CHROMA_RGBA) if has_alpha else ("RGB", _CHROMA_RGB)
        layout = "RGBa" if has_alpha and library.heif_image_handle_is_premultiplied_alpha(handle) else mode
        with ExitStack() as cleanup:
            options, decoded, stride = library.heif_decoding_options_alloc(), c_void_p(), c_int()
            cleanup.callback(library.heif_decoding_options_free, options)
            options.contents.convert_hdr_to_8bit = 1
            _check(library.heif_decode_image(handle, byref(decoded), _COLOURSPACE_RGB, chroma, options))
            cleanup.callback(library.heif_image_release, decoded)
            width = library.heif_image_get_width(decoded, _CHANNEL_INTERLEAVED)
            height = library.heif_image_get_height(decoded, _CHANNEL_INTERLEAVED)
            address = library.heif_image_get_plane_readonly(decoded, _CHANNEL_INTERLEAVED, byref(stride))
            if not address:
                raise ValueError("libheif returned no pixels")
            plane = (c_uint8 * (stride.value * height)).from_address(address)
            return Image.frombytes(mode, (width, height), memoryview(plane), "raw", layout, stride.value)


def _check(result: _Result) -> None:
    if result.code:
        raise ValueError((result.message or b"libheif failed").decode(errors="replace"))
