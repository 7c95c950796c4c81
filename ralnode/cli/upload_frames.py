"""Turns a local file or folder into the frames of an upload, for upload.py. Large files are lent to the node, which
reads them itself. Bytes that the node has from an earlier attempt are not sent again.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from io import FileIO
from itertools import batched
from pathlib import Path
from typing import Final, TypeAlias

from ralnode.api import LocalError
from ralnode.api.limits import KIB
from ralnode.localfs.file_identity import is_coarse, with_lineage
from ralnode.localfs.model import DIRECTORY, FILE, SYMLINK, Item
from ralnode.localfs.stamp_trust import expose_mapped_writes
from ralnode.localfs.walk import Selection, brief_reason, has_stamp, scan
from ralnode.localfs.xattrs import read_xattrs, xattr_bytes
from ralnode.protocol.adds import SkippedFile
from ralnode.protocol.frames import FRAME_BYTES_MAX, Frame, Tag, TransferEntry, encode, head
from ralnode.protocol.small_files import SmallFile, encode_small_files

BATCH_ITEMS: Final = 256
"""The number of entries about which the node is asked in one request."""

_COUNT_BATCH_ITEMS: Final = 2048
"""The number of entries that are counted at a time. For new small files, one request covers them all."""

Offsets: TypeAlias = Callable[[Sequence[Item]], Sequence[int]]
"""A function that returns for each file how many of its bytes are already durable on the node."""

Lend: TypeAlias = Callable[[int], str]
"""A function that passes a descriptor to the node and returns its token, or an empty string if the node refuses."""

LENT_BYTES_MIN: Final = 256 * KIB
"""The size below which sending a file is faster than lending it."""

SMALL_BYTES_MAX: Final = 64 * KIB
"""The size below which files are sent together. Each piece of a request has more overhead than such a file has content."""

_ROW_BYTES: Final = 128
"""The usual size of the numbers in a row of a SMALL_FILES frame."""
_TICK_SECONDS: Final = 0.02
_COARSE_TICK_SECONDS: Final = 2.02
"""The kernel dates files in steps of up to 10 ms, and FAT in steps of 2 s."""


@dataclass(frozen=True, slots=True)
class UploadTotals:
    """The totals of an upload, counted before it is sent."""

    content_bytes: int
    here_bytes: int
    """The part of `content_bytes` that the node has from an earlier attempt."""
    entry_count: int


def count_upload(
    top: Path, offsets_of: Offsets, *, hidden: bool | None, selection: Selection | None = None
) -> UploadTotals:
    """Count the tree without reading its files. Raise LocalError or UsageError for an entry that cannot be added."""
    content = here = entries = 0
    items = with_lineage(scan(top, hidden=hidden, selection=selection), needs_births=False)
    for batch in batched(items, _COUNT_BATCH_ITEMS, strict=False):
        files = [item for item in batch if item.kind == FILE]
        content += sum(item.stamp.size_bytes for item in files)
        here += sum(offsets_of(files)) if files else 0
        entries += len(batch)
    return UploadTotals(content, here, entries)


def pack(
    top: Path,
    offsets_of: Offsets,
    lend: Lend,
    *,
    hidden: bool | None,
    lent_bytes_min: int = LENT_BYTES_MIN,
    selection: Selection | None = None,
    joins_small_files: bool = False,
    xattr_bytes_max: int = 0,
) -> Generator[bytes]:
    """Yield the body of the upload. A file that cannot be read whole raises LocalError, unless `selection` can list it.

    `joins_small_files` packs small files into SMALL_FILES frames. An entry's extended attributes are sent if they fit
    into `xattr_bytes_max`.
    """
    small, small_bytes_max = _Gathered(), min(lent_bytes_min, SMALL_BYTES_MAX)
    items = with_lineage(scan(top, hidden=hidden, selection=selection))
    for batch in batched(items, BATCH_ITEMS, strict=False):
        files = [item for item in batch if item.kind == FILE]
        offsets = iter(offsets_of(files) if files else ())
        for item in batch:
            is_begun, is_small = False, item.stamp.size_bytes < small_bytes_max
            offset = next(offsets) if item.kind == FILE else 0
            if small.size_bytes and (not is_small or small.size_bytes >= SMALL_BYTES_MAX):
                yield small.take()
            try:
                if xattr_bytes_max:
                    item.xattrs = _fitting_xattrs(item, xattr_bytes_max)
                if is_small and joins_small_files and item.kind == FILE and not item.xattrs:
                    small.add_file(item, offset, _read_small(item, offset))
                    continue
                for piece in _item(item, offset, lend, lent_bytes_min):
                    is_begun = True
                    if is_small:
                        small.add_frames(piece)
                    else:
                        yield piece
            except LocalError as error:
                if selection is None or not item.path:
                    raise
                selection.left_out.append(SkippedFile(item.pool_path, "failed", brief_reason(error, item.display_name)))
                if is_begun:
                    small.add_frames(encode(Frame(Tag.FILE_END, b"withdrawn")))
        if small.size_bytes:
            yield small.take()
        if selection:
            selection.sent += (item for item in batch if selection.keeps_sent or item.kind == SYMLINK)
    yield from _end(selection)


class _Gathered:
    """The small entries that are waiting to be sent as one piece, in order."""

    def __init__(self) -> None:
        self.size_bytes = 0
        """An estimate of the piece's size. Escapes in paths can make the piece six times as large."""
        self._frames: list[bytes] = []
        self._files: list[tuple[SmallFile, bytes]] = []

    def add_file(self, item: Item, offset: int, content: bytes) -> None:
        size_bytes, mtime_ns, inode, ctime_ns = item.stamp
        file = SmallFile(
            item.wire_path, item.origin, size_bytes, offset, mtime_ns, item.is_executable, item.mode or 0, inode,
            ctime_ns, item.lineage, item.since_ms, item.birth_ns,
        )  # fmt: skip
        self._files.append((file, content))
        self.size_bytes += len(content) + len(file.path) + len(item.local_path) + _ROW_BYTES

    def add_frames(self, piece: bytes) -> None:
        self._close_frame()
        self._frames.append(piece)
        self.size_bytes += len(piece)

    def take(self) -> bytes:
        self._close_frame()
        frames, self._frames, self.size_bytes = self._frames, [], 0
        return b"".join(frames)

    def _close_frame(self) -> None:
        if self._files:
            self._frames.append(encode(encode_small_files(self._files)))
            self._files = []


def _end(selection: Selection | None) -> Iterator[bytes]:
    """Yield the closing frames, which list the paths that were left out. With a `selection`, the END frame is never
    empty, which tells the node that the client accepts a partial add.
    """
    paths = bytearray(b"\0" if selection else b"")
    for each in selection.left_out if selection else ():
        path = each.path.encode() + b"\0"
        if len(paths) + len(path) > FRAME_BYTES_MAX:
            yield encode(Frame(Tag.LEFT_OUT, bytes(paths)))
            paths.clear()
        paths += path
    yield encode(Frame(Tag.END, bytes(paths)))


def _item(item: Item, offset: int, lend: Lend, lent_bytes_min: int) -> Iterator[bytes]:
    """Yield the frames of one entry. A large file is lent if the node takes it; otherwise its content is sent."""
    if item.kind != FILE:
        yield encode(_entry(item).encode())
        return
    _await_next_tick(item)
    with _opened(item) as file:
        _check_unchanged(file.fileno(), item)
        is_small = item.stamp.size_bytes - offset < lent_bytes_min
        token = "" if is_small else lend(file.fileno())
        yield encode(_entry(item, offset, token).encode())
        if not token:
            yield from _content(file, item, offset)
    yield encode(Frame(Tag.FILE_END))


def _fitting_xattrs(item: Item, bytes_max: int) -> dict[str, str] | None:
    """Return an entry's extended attributes, or None if it has none, or if they are too large or unreadable. In the last
    two cases the content is still stored, and move_originals.py keeps the original and says why.
    """
    try:
        xattrs = read_xattrs(item.local_path)
    except OSError:
        return None
    return xattrs if 0 < xattr_bytes(xattrs) <= bytes_max else None


def _read_small(item: Item, offset: int) -> bytes:
    """Return a file's content from `offset` on. Raise LocalError if it cannot be read or has changed since the scan."""
    _await_next_tick(item)
    content, size_bytes = b"", item.stamp.size_bytes - offset
    try:
        descriptor = os.open(item.local_path, os.O_RDONLY | os.O_NONBLOCK)  # it may have become a pipe since the scan
        try:
            _check_unchanged(descriptor, item)
            expose_mapped_writes(descriptor, offset, size_bytes)
            while piece := os.pread(descriptor, size_bytes + 1 - len(content), offset + len(content)):
                content += piece
                if len(content) >= size_bytes:
                    break
            _check_unchanged(descriptor, item)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise _unreadable(item, error) from error
    if len(content) != size_bytes:
        raise _changed(item)
    return content


def _await_next_tick(item: Item) -> None:
    """Wait until any further write must change a fresh file's stamp, so that the stamp vouches for what is read."""
    tick_seconds = _COARSE_TICK_SECONDS if is_coarse(item.stamp.ctime_ns) else _TICK_SECONDS
    age_seconds = time.time() - item.stamp.ctime_ns / 1e9
    if abs(age_seconds) < tick_seconds:
        time.sleep(tick_seconds - age_seconds)


def _entry(item: Item, offset: int = 0, token: str = "") -> TransferEntry:
    return TransferEntry(
        path=item.wire_path,
        kind={FILE: "file", DIRECTORY: "directory", SYMLINK: "symlink"}[item.kind],
        size_bytes=item.stamp.size_bytes,
        target=item.target.decode("utf-8", "surrogateescape"),
        mtime_ns=item.stamp.mtime_ns,
        is_executable=item.is_executable,
        origin=item.origin,
        offset=offset,
        token=token,
        inode=item.stamp.inode,
        ctime_ns=item.stamp.ctime_ns,
        lineage=item.lineage,
        since_ms=item.since_ms,
        birth_ns=item.birth_ns,
        mode=item.mode,
        xattrs=item.xattrs,
    )


@contextmanager
def _opened(item: Item) -> Iterator[FileIO]:
    """Open a file for reading. Any OSError, also during the reading, is raised as LocalError."""
    try:
        # It may have become a pipe since the scan.
        with FileIO(item.local_path, opener=lambda path, flags: os.open(path, flags | os.O_NONBLOCK)) as file:
            yield file
    except OSError as error:
        raise _unreadable(item, error) from error


def _content(file: FileIO, item: Item, offset: int) -> Iterator[bytes]:
    """Yield the DATA frames of a file from `offset` on. Raise LocalError if the file has changed since the scan."""
    file.seek(offset)
    left = item.stamp.size_bytes - offset
    expose_mapped_writes(file.fileno(), offset, left)
    while left and (data := file.read(min(left, FRAME_BYTES_MAX))):
        left -= len(data)
        _check_unchanged(file.fileno(), item)  # before each piece goes, so that no changed file arrives whole
        yield head(Tag.DATA, len(data))
        yield data
    if left or file.read(1):
        raise _changed(item)


def _check_unchanged(descriptor: int, item: Item) -> None:
    if not has_stamp(os.fstat(descriptor), item.stamp):
        raise _changed(item)


def _unreadable(item: Item, error: OSError) -> LocalError:
    return LocalError(f"cannot read {item.display_name}: {error.strerror or error}. Nothing was added")


def _changed(item: Item) -> LocalError:
    return LocalError(f"{item.display_name} changed while it was being read. Nothing was added. Try again")
