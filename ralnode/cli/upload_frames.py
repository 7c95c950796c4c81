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
from itertools import islice
from pathlib import Path
from typing import Final, TypeAlias

from ralnode.api import LocalError
from ralnode.api.limits import KIB
from ralnode.control.protocol.adds import SkippedFile
from ralnode.control.protocol.frames import FRAME_BYTES_MAX, Entry, Frame, Tag, encode, head
from ralnode.localfs.file_identity import is_coarse, with_lineage
from ralnode.localfs.model import DIRECTORY, FILE, SYMLINK, Item
from ralnode.localfs.walk import Selection, brief_reason, scan, stamp_of

BATCH_ITEMS: Final = 256
"""The number of entries about which the node is asked in one request."""

Offsets: TypeAlias = Callable[[Sequence[Item]], Sequence[int]]
"""A function that returns for each file how many of its bytes are already durable on the node."""

Lend: TypeAlias = Callable[[int], str]
"""A function that passes a descriptor to the node and returns its token, or an empty string if the node refuses."""

LENT_BYTES_MIN: Final = 256 * KIB
"""The size below which sending a file is faster than lending it."""

_GATHERED_BYTES: Final = 64 * KIB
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


def count_upload(top: Path, offsets_of: Offsets, *, hidden: bool, selection: Selection | None = None) -> UploadTotals:
    """Count the tree without reading its files. Raise LocalError or UsageError for an entry that cannot be added."""
    content = here = entries = 0
    for batch in batches(with_lineage(scan(top, hidden=hidden, selection=selection))):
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
    hidden: bool,
    lent_bytes_min: int = LENT_BYTES_MIN,
    selection: Selection | None = None,
) -> Generator[bytes, None, None]:
    """Yield the body of the upload. A file that cannot be read whole raises LocalError, unless `selection` can list it."""
    for batch in batches(with_lineage(scan(top, hidden=hidden, selection=selection))):
        files = [item for item in batch if item.kind == FILE]
        offsets = dict(zip([item.path for item in files], offsets_of(files), strict=True)) if files else {}
        small = bytearray()  # sent together: each yielded piece has more overhead than a small file has content
        for item in batch:
            is_begun, is_small = False, item.stamp.size_bytes < min(lent_bytes_min, _GATHERED_BYTES)
            if small and (not is_small or len(small) >= _GATHERED_BYTES):
                yield bytes(small)
                small.clear()
            try:
                for piece in _item(item, offsets.get(item.path, 0), lend, lent_bytes_min):
                    is_begun = True
                    if is_small:
                        small += piece
                    else:
                        yield piece
            except LocalError as error:
                if selection is None or not item.path:
                    raise
                selection.left_out.append(SkippedFile(item.pool_path, "failed", brief_reason(error, item.display_name)))
                if is_begun:
                    small += encode(Frame(Tag.FILE_END, b"withdrawn"))
        if small:
            yield bytes(small)
        if selection:
            selection.sent += (item for item in batch if selection.keeps_sent or item.kind == SYMLINK)
    yield from _end(selection)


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


def batches(items: Iterator[Item]) -> Iterator[list[Item]]:
    """Group items into lists of BATCH_ITEMS, one for each request to the node."""
    remaining = iter(items)
    while batch := list(islice(remaining, BATCH_ITEMS)):
        yield batch


def _item(item: Item, offset: int, lend: Lend, lent_bytes_min: int) -> Iterator[bytes]:
    """Yield the frames of one entry. A large file is lent if the node takes it; otherwise its content is sent."""
    if item.kind != FILE:
        yield encode(_entry(item).encode())
        return
    _await_next_tick(item)
    with _opened(item) as file:
        _check_unchanged(file, item)
        is_small = item.stamp.size_bytes - offset < lent_bytes_min
        token = "" if is_small else lend(file.fileno())
        yield encode(_entry(item, offset, token).encode())
        if not token:
            yield from _content(file, item, offset)
    yield encode(Frame(Tag.FILE_END))


def _await_next_tick(item: Item) -> None:
    """Wait until any further write must change a fresh file's stamp, so that the stamp vouches for what is read."""
    tick_seconds = _COARSE_TICK_SECONDS if is_coarse(item.stamp.ctime_ns) else _TICK_SECONDS
    age_seconds = time.time() - item.stamp.ctime_ns / 1e9
    if abs(age_seconds) < tick_seconds:
        time.sleep(tick_seconds - age_seconds)


def _entry(item: Item, offset: int = 0, token: str = "") -> Entry:
    return Entry(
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
    )


@contextmanager
def _opened(item: Item) -> Iterator[FileIO]:
    """Open a file for reading. Any OSError, also during the reading, is raised as LocalError."""
    try:
        # It may have become a pipe since the scan.
        with FileIO(item.local_path, opener=lambda path, flags: os.open(path, flags | os.O_NONBLOCK)) as file:
            yield file
    except OSError as error:
        raise LocalError(f"cannot read {item.display_name}: {error.strerror or error}. Nothing was added") from error


def _content(file: FileIO, item: Item, offset: int) -> Iterator[bytes]:
    """Yield the DATA frames of a file from `offset` on. Raise LocalError if the file has changed since the scan."""
    file.seek(offset)
    left = item.stamp.size_bytes - offset
    while left and (data := file.read(min(left, FRAME_BYTES_MAX))):
        left -= len(data)
        _check_unchanged(file, item)  # before the last piece goes: an older node knows no withdrawal
        yield head(Tag.DATA, len(data))
        yield data
    if left or file.read(1):
        raise _changed(item)


def _check_unchanged(file: FileIO, item: Item) -> None:
    if stamp_of(os.fstat(file.fileno())) != item.stamp:
        raise _changed(item)


def _changed(item: Item) -> LocalError:
    return LocalError(f"{item.display_name} changed while it was being read. Nothing was added. Try again")
