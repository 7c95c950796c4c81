"""The limits of the web page on sign-ins, requests, listings and thumbnails, each with its reason where that is not
obvious.
"""

from __future__ import annotations

from typing import Final

LINK_MISSES_PER_MINUTE: Final = 5
"""The wrong or ended shared links that one address may try before it gets status 429."""

WARN_SECONDS: Final = 5.0
"""The shortest time between two lines about failed sign-ins in the event log."""

SESSIONS_MAX: Final = 16
"""The most sessions of one user or role. A further sign-in ends the least recently used session."""

FLASHES_MAX: Final = 8
"""The most messages that a session queues for its next page."""

SUBMISSIONS_MAX: Final = 500
"""The number of the latest forms whose repetition is recognised."""
ANSWER_SECONDS: Final = 30.0
"""The time for which the answer to a form stays in memory for a second tap. It may hold a secret."""

LINK_SECONDS: Final = 15 * 60
"""The time for which a one-time sign-in link is valid."""
LINKS_MAX: Final = 8
"""The most unused one-time links. A further link replaces the oldest."""

TOKENS_MAX: Final = 64
TOKEN_DAYS: Final = 90
TOKEN_DAYS_MAX: Final = 3650


BODY_BYTES_MAX: Final = 256 * 1024
"""The largest form or JSON body; uploads are exempt. It fits the names of all files that can be ticked on one page."""

BODY_SECONDS_MAX: Final = 15.0
FIELDS_MAX: Final = 256

UPLOAD_STALL_SECONDS: Final = 60.0
"""An upload that sends no data for this long is ended. It can be resumed."""

UPLOADS_MAX: Final = 8
"""The most concurrent uploads. A large one holds about 40 MiB of memory."""

UPLOADS_SHARED_MAX: Final = 4
"""While this many uploads run, only a person who has none running may start another."""

UPLOAD_QUEUE_SECONDS: Final = 50.0
"""An upload that has waited this long for a slot is told to try again, before a reverse proxy gives up on it."""

DRAIN_BYTES_MAX: Final = 16 * 1024 * 1024
DRAIN_SECONDS_MAX: Final = 5.0
"""The limits on reading and discarding a refused upload. Otherwise the browser would show a connection error instead of
the reason.
"""

CONNECTIONS_MAX: Final = 160

CLOSE_SECONDS: Final = 0.5
"""The time for which running responses may continue when the page stops."""

STREAMS_PER_VISITOR_MAX: Final = 8
"""One visitor's share of the `[ui.web] viewers_max` live streams. A browser opens at most 6 connections, however many
tabs it has.
"""

STATUS_ENTRIES: Final = 1000
STATUS_ENTRIES_MAX: Final = 10_000
"""The most files and folders in one answer of /api/v1/status or /api/v1/files."""

QUERY_CHARS_MAX: Final = 200
FOLDER_PAGE: Final = 200
"""The default number of entries in one answer of /api/v1/files."""

CHANGED_ENTRIES_MAX: Final = 5000
"""The most entries that one request deletes, moves or copies. Each is a transaction, and the browser waits for all."""

SHARED_SORTS_MAX: Final = 4
"""The most folders that are sorted at a time for the visitors of links. 100,000 entries take about 12 MB."""

TEXT_BYTES_MAX: Final = 64 * 1024
"""The most bytes of a text file that are shown on its page."""

SMALL_PICTURE_BYTES_MAX: Final = 300 * 1024
"""An SVG or AVIF picture up to this size serves as its own thumbnail."""

PICTURE_BYTES_MAX: Final = 64 * 1024 * 1024
PICTURE_PIXELS_MAX: Final = 64_000_000
"""The most pixels that are decoded. Phones take photos of 50 million, and a large JPEG is decoded at an eighth of its
width.
"""

PICTURE_READ_SECONDS_MAX: Final = 60.0
DECODE_SECONDS_MAX: Final = 30
"""The time limit for one thumbnail. A small ARM board needs many seconds for a large HEIC photo."""

DECODERS_MAX: Final = 2
DECODER_MEMORY_BYTES_MAX: Final = 768 * 1024 * 1024
"""The address space of each decoder process. A HEIC photo of 50 million pixels fits."""

DECODER_IDLE_SECONDS: Final = 15.0
DECODER_RETRY_SECONDS: Final = 30.0
"""The time for which no decoder is started for a format that this machine has failed to decode. Otherwise each view of
a gallery would read every photo and start a process for it.
"""
THUMBNAIL_BYTES_MAX: Final = 512 * 1024

PICTURES_WAITING_MAX: Final = 96
"""The most pictures that wait for or use a decoder; further requests get an icon instead. A browser asks for 6
at once, so this serves 16 of them. A waiting picture has not been read yet.
"""

FAILED_PICTURES_MAX: Final = 10_000
"""The number of undecodable pictures that are remembered, so that they are not tried again. The list takes about
1 MB.
"""

INDEX_DIGITS_MAX: Final = 12
