"""All limits of the page, with their units and reasons."""

from __future__ import annotations

from typing import Final

SIGN_INS_PER_MINUTE: Final = 5
"""Per address (an IPv6 network of 64 bits counts as one)."""

SIGN_INS_PER_MINUTE_ALL: Final = 30
"""From all addresses together: each takes a third of a second of scrypt."""

WARN_SECONDS: Final = 5.0
"""Between two lines of the event log about failed sign-ins."""

SESSIONS_MAX: Final = 16
"""The one used longest ago ends when another begins."""

FLASHES_MAX: Final = 8

LINK_SECONDS: Final = 15 * 60
LINKS_MAX: Final = 8
"""Unused one-time links; a new one replaces the oldest."""

TOKENS_MAX: Final = 64
TOKEN_DAYS: Final = 90
TOKEN_DAYS_MAX: Final = 3650

PASSWORD_CHARS_MIN: Final = 8
PASSWORD_BYTES_MAX: Final = 1024

BODY_BYTES_MAX: Final = 256 * 1024
"""For forms and JSON, not for uploads: the names of all that can be ticked on a page."""

BODY_SECONDS_MAX: Final = 15.0
FIELDS_MAX: Final = 256

UPLOAD_STALL_SECONDS: Final = 60.0
"""An upload without data for this long is ended; it can be resumed."""

UPLOADS_MAX: Final = 4
"""At once; each holds about 40 MiB."""

DRAIN_BYTES_MAX: Final = 16 * 1024 * 1024
DRAIN_SECONDS_MAX: Final = 5.0
"""How much of a refused upload is read and discarded. Otherwise the browser would show a connection error instead of the reason."""

SEND_SECONDS_MAX: Final = 60.0
"""A client that reads nothing for this long is disconnected; downloads can be resumed."""

CONNECTIONS_MAX: Final = 160

CLOSE_SECONDS: Final = 0.5
"""For running responses when the page stops."""

STREAMS_PER_VISITOR_MAX: Final = 8
"""Of [ui.web] viewers_max: a browser opens 6 connections, however many tabs it has."""

STATUS_ENTRIES: Final = 1000
STATUS_ENTRIES_MAX: Final = 10_000
"""Files and folders in one answer of /api/v1/status."""

QUERY_CHARS_MAX: Final = 200
FOLDER_PAGE: Final = 200
"""Files and folders on one page of a folder."""

FOLDER_SORTED_MAX: Final = 2000
"""Of a larger folder one part after the other is sorted: so many names hold up the event loop for less than 50 ms."""

FOUND_MAX: Final = 1000

TEXT_BYTES_MAX: Final = 64 * 1024
"""Shown of a text on the page of its file."""

SMALL_PICTURE_BYTES_MAX: Final = 300 * 1024
"""Up to this size an SVG or AVIF picture stands for itself in a list."""

PICTURE_BYTES_MAX: Final = 64 * 1024 * 1024
PICTURE_PIXELS_MAX: Final = 64_000_000
"""As decoded: phones take 50 million, and a large JPEG is decoded at an eighth of its width."""

PICTURE_READ_SECONDS_MAX: Final = 60.0
DECODE_SECONDS_MAX: Final = 30
"""A small ARM board needs many seconds for a large HEIC photo."""

DECODERS_MAX: Final = 2
DECODER_MEMORY_BYTES_MAX: Final = 768 * 1024 * 1024
"""Address space of each: a HEIC photo of 50 million pixels fits."""

DECODER_IDLE_SECONDS: Final = 15.0
THUMBNAIL_BYTES_MAX: Final = 512 * 1024

PICTURES_WAITING_MAX: Final = 32
"""For a decoder; further ones get the icon for now. A browser asks for 6 at once."""

FAILED_PICTURES_MAX: Final = 10_000
"""Remembered, so that they are not decoded again: about 1 MB."""

INDEX_DIGITS_MAX: Final = 12
