"""Encodes and decodes the SMALL_FILES frame, which carries many whole files of an upload (frames.py). It does no IO.

The payload is a JSON list with one row for each file, a NUL, and the contents of the files in order.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from ralnode.api.errors import UsageError
from ralnode.protocol.frames import PATH_BYTES_MAX, Frame, Tag, check_path


class SmallFile(NamedTuple):
    """A file's row, with the fields of `TransferEntry`. The frame has the file's content from `offset` on."""

    path: str
    origin: str
    size_bytes: int
    offset: int
    mtime_ns: int
    is_executable: bool
    mode: int
    inode: int
    ctime_ns: int
    lineage: int
    since_ms: int
    birth_ns: int


def encode_small_files(files: Sequence[tuple[SmallFile, bytes]]) -> Frame:
    """Return the frame for files, each of which is given with its content."""
    rows = json.dumps([file for file, _ in files], separators=(",", ":")).encode()
    return Frame(Tag.SMALL_FILES, b"".join([rows, b"\0", *(content for _, content in files)]))


def decode_small_files(payload: bytes) -> Iterator[tuple[SmallFile, bytes]]:
    """Yield each file with its content. Raise UsageError if the payload is malformed or a path is unsafe."""
    rows, _, contents = payload.partition(b"\0")
    try:
        files = msgspec.convert(json.loads(rows), list[SmallFile])
    except (ValueError, RecursionError) as error:
        raise UsageError(f"malformed list of files in the stream: {error}") from error
    for file in files:
        _check(file)
    if sum(file.size_bytes - file.offset for file in files) != len(contents):
        raise UsageError("malformed list of files in the stream: the sizes do not match the content")
    end = 0
    for file in files:
        start, end = end, end + file.size_bytes - file.offset
        yield file, contents[start:end]


def _check(file: SmallFile) -> None:
    if not (0 <= file.offset <= file.size_bytes and 0 <= file.inode < 1 << 64 and abs(file.ctime_ns) < 1 << 64):
        raise UsageError("malformed list of files in the stream: a number is out of range")
    if len(file.origin) > 4 * PATH_BYTES_MAX:
        raise UsageError("malformed list of files in the stream: a path is too long")
    try:
        check_path(file.path)
    except UnicodeEncodeError:
        raise UsageError(f"malformed list of files in the stream: {file.path[:80]!r} is no path") from None
