"""Encodes and decodes the frames in which file trees cross the control socket: the uploads of `add` and the downloads
of `get`. It does no IO.

A frame is one tag byte, a big-endian 32-bit length, and that many bytes. A tree is sent in depth-first order. Each
entry has an ENTRY frame with the JSON of a `TransferEntry`; for a file, any number of DATA frames and one FILE_END
follow. END closes the tree. FAILURE, with the JSON of an error, may replace any frame and ends the stream. A stream
without END or FAILURE was cut off.

In an upload, a FILE_END with a payload withdraws its file. An END with a payload says that the client accepts a partial
result, and lists the paths that the client has left out, each followed by NUL. Paths that do not fit into END come
before it, in LEFT_OUT frames. One SMALL_FILES frame (small_files.py) may replace the frames of several files.

In a folder's download with `keep_going`, UNREADABLE carries the JSON of an `Unreadable` and stands for an entry that
cannot be read. Within a file it replaces FILE_END, and withdraws that file.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from enum import IntEnum
from typing import Final, NamedTuple

import msgspec

from ralnode.api.errors import UsageError
from ralnode.api.limits import MIB, READ_DEPTH_MAX
from ralnode.protocol.wire import error_table

FRAME_BYTES_MAX: Final = MIB
"""The size limit of a payload. It bounds what either side must hold in memory at once."""

PATH_BYTES_MAX: Final = 4096
"""PATH_MAX of Linux."""

_HEAD: Final = struct.Struct(">BI")
MEDIA_TYPE: Final = "application/x-ralnode-frames"


class Tag(IntEnum):
    ENTRY = 1
    DATA = 2
    FILE_END = 3
    END = 4
    FAILURE = 5
    LEFT_OUT = 6
    UNREADABLE = 7
    SMALL_FILES = 8


_TAGS: Final = {tag.value: tag for tag in Tag}
_LAST_TAGS: Final = frozenset((Tag.END, Tag.FAILURE))


class Frame(NamedTuple):
    tag: Tag
    payload: bytes = b""


@dataclass(frozen=True, slots=True)
class TransferEntry:
    """A file, directory or symlink. `path` is relative, `/`-separated, and empty for the top itself."""

    path: str
    kind: str
    """file, directory or symlink."""
    size_bytes: int = 0
    target: str = ""
    """The target of a symlink."""
    mtime_ns: int = 0
    is_executable: bool = False
    cid: str = ""
    """The entry's CID in a download. It is empty in an upload."""
    origin: str = ""
    """The absolute source path in an upload, by which an interrupted upload is resumed."""
    offset: int = 0
    """The position in the file at which an upload's DATA frames begin."""
    token: str = ""
    """The token under which an uploaded file was lent (see control/fd_receiver.py). No DATA frames follow then."""
    mode: int | None = None
    """Permission bits."""
    inode: int = 0
    ctime_ns: int = 0
    lineage: int = 0
    since_ms: int = 0
    birth_ns: int = 0
    """The five fields from `inode` to here identify the uploaded local file, so that the node can tell an edited file
    from a different one with the same name.
    """
    xattrs: dict[str, str] | None = None
    """The extended attributes in an upload, as localfs/xattrs.py reads them."""

    def encode(self) -> Frame:
        table = {name: getattr(self, name) for name in self.__slots__}
        if not self.xattrs:
            del table["xattrs"]
        return Frame(Tag.ENTRY, json.dumps(table).encode())

    @classmethod
    def decode(cls, payload: bytes) -> TransferEntry:
        """Parse an ENTRY payload. Raise UsageError if it is malformed or its path is unsafe (see `check_path`)."""
        try:
            found = msgspec.convert(json.loads(payload), cls)  # msgspec's own parser refuses names that are not UTF-8
        except ValueError as error:
            raise UsageError(f"malformed entry in the stream: {error}") from error
        _check(found)
        return found


@dataclass(frozen=True, slots=True)
class Unreadable:
    """An entry that is missing from a download. `path` is as in `TransferEntry`."""

    path: str
    reason: str
    """The reason for the failure. It also names the last whole version, if there is one."""
    is_folder: bool = False
    """Whether the entry is a folder, in which case an unknown number of files are missing."""

    def encode(self) -> Frame:
        return Frame(Tag.UNREADABLE, json.dumps(asdict(self)).encode())

    @classmethod
    def decode(cls, payload: bytes) -> Unreadable:
        """Parse an UNREADABLE payload. Raise UsageError if it is malformed."""
        try:
            return msgspec.convert(json.loads(payload), cls)
        except ValueError as error:
            raise UsageError(f"malformed entry in the stream: {error}") from error


def encode(frame: Frame) -> bytes:
    """Return the bytes of a frame, whose payload must not exceed FRAME_BYTES_MAX."""
    assert len(frame.payload) <= FRAME_BYTES_MAX
    return head(frame.tag, len(frame.payload)) + frame.payload


def head(tag: Tag, length: int) -> bytes:
    """Return the five bytes that precede a payload, for senders that avoid copying the payload."""
    return _HEAD.pack(tag, length)


def failure(error: Exception) -> Frame:
    """Return a FAILURE frame, from which the client raises the same error."""
    return Frame(Tag.FAILURE, json.dumps(error_table(error)).encode()[:FRAME_BYTES_MAX])


class FrameReader:
    """An incremental parser of frames. It buffers at most one frame and the last piece that it was fed."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self.ended = False
        """Whether END or FAILURE was seen; nothing may follow it."""

    def feed(self, data: bytes) -> Iterator[Frame]:
        """Add `data` and yield every frame that is complete. Raise UsageError if the stream is malformed."""
        self._buffer += data
        at = 0
        try:
            while len(self._buffer) - at >= _HEAD.size:
                tag, length = self._head(at)
                if len(self._buffer) - at < _HEAD.size + length:
                    return
                start = at + _HEAD.size
                at = start + length
                self.ended = tag in _LAST_TAGS
                yield Frame(tag, bytes(memoryview(self._buffer)[start:at]))
        finally:
            del self._buffer[:at]

    def _head(self, at: int) -> tuple[Tag, int]:
        if self.ended:
            raise UsageError("malformed stream: something follows its end")
        number, length = _HEAD.unpack_from(self._buffer, at)
        if number not in _TAGS or length > FRAME_BYTES_MAX:
            raise UsageError(f"malformed stream: frame {number} of {length} bytes")
        return _TAGS[number], length


def check_path(path: str) -> None:
    """Raise UsageError for a path that is too long or could lead out of the folder into which it is unpacked."""
    parts = path.split("/")
    if path and (len(path.encode("utf-8", "surrogateescape")) > PATH_BYTES_MAX or len(parts) > READ_DEPTH_MAX):
        raise UsageError(f"the path {path[:80]!r}… is too long")
    if path and ("\0" in path or not {"", ".", ".."}.isdisjoint(parts)):
        raise UsageError(f"{path!r} is not a plain relative path")


def _check(entry: TransferEntry) -> None:
    texts = (entry.path, entry.kind, entry.target, entry.cid, entry.origin, entry.token)
    for name, value in (entry.xattrs or {}).items():
        if max(name, default="") > "\xff" or not value.isascii():
            raise UsageError("malformed entry in the stream: an attribute needs a name in Latin-1 and a value in ASCII")
    if entry.kind not in ("file", "directory", "symlink") or not 0 <= entry.offset <= entry.size_bytes:
        raise UsageError(f"malformed entry in the stream: {entry.kind!r} of {entry.size_bytes} bytes")
    if max(map(len, texts)) > 4 * PATH_BYTES_MAX:
        raise UsageError("malformed entry in the stream: a path is too long")
    if not (0 <= entry.inode < 1 << 64 and abs(entry.ctime_ns) < 1 << 64):
        raise UsageError("malformed entry in the stream: a number is too large")
    check_path(entry.path)
