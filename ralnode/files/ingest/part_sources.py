"""Divides the content of an add into hashing jobs, for `Ingest`.

There are three sources: local files, files that a client adds by reference, and a stream that a client uploads. Each
yields jobs in the order of its entries, and each job results in a list of hashed parts (localfs/hashing.py). Content
that is unchanged, or that an interrupted add has stored, becomes a part without being read.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final, TypeAlias

from ralnode.api import LocalError, UsageError
from ralnode.api.filenames import escape_path
from ralnode.dag.build import Leaf
from ralnode.dag.errors import PathError
from ralnode.dag.path import encode_name
from ralnode.dag.profile import Profile
from ralnode.dag.tree import DEPTH_MAX
from ralnode.files.ingest.model import UploadEntry, WithdrawnError
from ralnode.files.ingest.resume import Checkpoints
from ralnode.localfs.dag_assembly import leaves_per_checkpoint
from ralnode.localfs.hashing import JOB_BYTES, JOB_ITEMS, Part, Span
from ralnode.localfs.model import DIRECTORY, FILE, SYMLINK, Item, PassedFile, Stamp
from ralnode.localfs.walk import stamp_of
from ralnode.namespace.model.rows import check_path

Jobs: TypeAlias = AsyncGenerator[Awaitable[list[Part]], None]
Hash: TypeAlias = Callable[[Sequence[Span | Part]], Awaitable[list[Part]]]
"""A function that starts hashing some spans in a thread."""
_RESUMED_LEAVES: Final = 65_536
"""The most leaves from checkpoints that go into one part."""


class _Batch:
    """Gathers spans and parts until there are enough for one job."""

    def __init__(self, profile: Profile, hashing: Hash) -> None:
        self.job_bytes = max(1, JOB_BYTES // profile.chunk_bytes) * profile.chunk_bytes
        self._hashing = hashing
        self._work: list[Span | Part] = []
        self._size_bytes = 0

    def add(self, each: Span | Part) -> Iterator[Awaitable[list[Part]]]:
        """Add a span or part, and yield a job if the batch is now full."""
        self._work.append(each)
        self._size_bytes += each.length if isinstance(each, Span) else 0
        if self._size_bytes >= self.job_bytes or len(self._work) >= JOB_ITEMS:
            yield from self.rest()

    def rest(self) -> Iterator[Awaitable[list[Part]]]:
        """Yield a job for whatever has been gathered, if anything."""
        if self._work:
            work, self._work, self._size_bytes = self._work, [], 0
            yield self._hashing(work)


async def local_jobs(items: Iterator[Item], profile: Profile, checkpoints: Checkpoints | None, hashing: Hash) -> Jobs:
    """Yield the jobs for items on this machine's disks. If `checkpoints` is None, every file is read in full."""
    batch = _Batch(profile, hashing)
    while listed := await asyncio.to_thread(lambda: list(islice(items, JOB_ITEMS))):
        for item in listed:
            async for job in _local(item, checkpoints, batch):
                yield job
    for job in batch.rest():
        yield job


async def linked_jobs(
    entries: AsyncIterator[UploadEntry],
    profile: Profile,
    checkpoints: Checkpoints,
    hashing: Hash,
    *,
    failed: dict[Item, LocalError],
) -> Jobs:
    """Yield the jobs for an add by reference, in which the client names each file and passes a descriptor of it.

    Content is read from the descriptor, not from the path, so the node reads nothing that the client may not read
    itself. `failed` collects the files that the node may not open.
    """
    batch = _Batch(profile, hashing)
    async for entry in entries:
        try:
            item = await asyncio.to_thread(_verified_item, entry)
        except LocalError as error:
            failed[item_of(entry)] = LocalError(str(error))  # without the traceback, which keeps the lent file open
            continue
        async for job in _local(item, checkpoints, batch, entry.lent):
            yield job
        for job in batch.rest():  # descriptors that wait for a full job would keep the client from passing more
            yield job


async def _local(item: Item, checkpoints: Checkpoints | None, batch: _Batch, lent: PassedFile | None = None) -> Jobs:
    known = await _known(item, checkpoints)
    offset = sum(part.content_bytes for part in known)
    for each in (*known, *(() if known and known[-1].is_last else _spans(item, offset, batch.job_bytes, lent))):
        for job in batch.add(each):
            yield job


def _verified_item(entry: UploadEntry) -> Item:
    """Return the item for an entry that is added by reference. Raise UsageError if the passed descriptor is not of the
    named file, and LocalError if the node cannot open that file.
    """
    item = item_of(entry)
    if item.kind != FILE:
        return item
    place = os.fsencode(entry.origin)
    try:
        own = os.open(place, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
        try:
            found = os.fstat(own)
        finally:
            os.close(own)
    except OSError as error:
        raise LocalError(
            f"cannot add {entry.origin} by reference: the node may not read it ({error.strerror}). Nothing was added. Leave "
            "--link out, or let the user that runs the node read it"
        ) from error
    if entry.lent is None or not entry.lent.proves_read_access(found):
        raise UsageError(
            f"cannot add {entry.origin} by reference: the node did not receive the file. Nothing was added; try again"
        )
    return replace(item, stamp=stamp_of(found), local_path=place)


async def uploaded_jobs(
    entries: AsyncIterator[UploadEntry], profile: Profile, checkpoints: Checkpoints, hashing: Hash
) -> Jobs:
    """Yield the jobs for entries that a client uploads. Raise UsageError for an invalid entry, or a file whose length
    differs from the announced one.
    """
    batch = _Batch(profile, hashing)
    async for entry in entries:
        item = item_of(entry)
        known = _up_to(entry, await _known(item, checkpoints), profile) if entry.offset else []
        for part in known:
            for job in batch.add(part):
                yield job
        if known and known[-1].is_last:
            continue
        if entry.lent is not None:
            for span in _spans(item, entry.offset, batch.job_bytes, entry.lent):
                for job in batch.add(span):
                    yield job
            continue
        async for work in _unless_withdrawn(item, _received(item, entry, batch.job_bytes)):
            for job in batch.add(work):
                yield job
    for job in batch.rest():
        yield job


def item_of(entry: UploadEntry) -> Item:
    """Convert an uploaded entry into an item. Raise UsageError for an invalid name, kind or size."""
    try:
        raw = encode_name(entry.path)
        check_path(escape_path(raw) or "x")
        path = tuple(raw.split(b"/")) if raw else ()
        target, _ = encode_name(entry.target), encode_name(entry.origin)
    except (PathError, ValueError) as error:
        raise UsageError(f"cannot add {entry.path[:200]!r}: {error}") from error
    if entry.kind not in (FILE, DIRECTORY, SYMLINK) or entry.size_bytes < 0 or len(path) > DEPTH_MAX:
        raise UsageError(
            f"cannot add {entry.path!r}: kind {entry.kind!r}, {entry.size_bytes} bytes, {len(path)} levels"
        )
    stamp = Stamp(entry.size_bytes if entry.kind == FILE else 0, entry.mtime_ns, entry.inode, entry.ctime_ns)
    return Item(
        path,
        entry.kind,
        stamp,
        entry.origin,
        b"",
        target,
        entry.is_executable,
        entry.mode,
        entry.lineage,
        entry.since_ms,
        entry.birth_ns,
    )


async def _known(item: Item, checkpoints: Checkpoints | None) -> list[Part]:
    """Return parts for the content of a file that need not be read: all of it, its beginning, or nothing."""
    if item.kind != FILE or checkpoints is None:
        return []
    unchanged = await checkpoints.previous_adds.content(item) if checkpoints.previous_adds is not None else None
    if unchanged is not None:
        return [Part(item, unchanged=unchanged)]
    built = await checkpoints.finished(item)
    if built is not None:
        return [Part(item, known=built)]
    return _resumed(item, await checkpoints.leaves(item))


def _resumed(item: Item, leaves: list[Leaf]) -> list[Part]:
    parts = [
        Part(item, is_last=False, leaves=leaves[start : start + _RESUMED_LEAVES], is_resumed=True)
        for start in range(0, len(leaves), _RESUMED_LEAVES)
    ]
    if parts and sum(part.content_bytes for part in parts) == item.stamp.size_bytes:
        parts[-1].is_last = True
    return parts


def _up_to(entry: UploadEntry, known: list[Part], profile: Profile) -> list[Part]:
    """Return the known parts that make up the content before `entry.offset`. Raise UsageError if that content is not
    stored.
    """
    is_whole = bool(known) and (known[0].known is not None or known[0].unchanged is not None)
    if is_whole and entry.offset == entry.size_bytes:
        return known
    leaves = [leaf for part in known for leaf in part.leaves]
    at = count = 0
    while at < entry.offset and count < len(leaves):
        at += leaves[count].content_bytes
        count += 1
    if at != entry.offset or count % leaves_per_checkpoint(profile):
        raise UsageError(
            f"cannot continue {entry.path!r} at byte {entry.offset}: what came before it is not here. Begin at 0."
        )
    return _resumed(known[0].item, leaves[:count])


def _spans(item: Item, offset: int, job_bytes: int, lent: PassedFile | None = None) -> Iterator[Span]:
    size = item.stamp.size_bytes
    if item.kind != FILE or size == 0:
        yield Span(item, lent=lent)
    else:
        for start in range(offset, size, job_bytes):
            length = min(job_bytes, size - start)
            yield Span(item, start, length, start + length == size, lent=lent)


async def _unless_withdrawn(item: Item, spans: AsyncIterator[Span]) -> AsyncIterator[Span | Part]:
    try:
        async for span in spans:
            yield span
    except WithdrawnError:
        if not item.path:
            raise
        yield Part(item, has_failed=True)


async def _received(item: Item, entry: UploadEntry, job_bytes: int) -> AsyncIterator[Span]:
    """Yield the content of an uploaded entry as spans. All but the last consist of whole chunks."""
    if item.kind != FILE:
        yield Span(item)
        return
    offset, gathered = entry.offset, bytearray()
    if entry.chunks is not None:
        async for piece in entry.chunks:
            gathered += piece
            if offset + len(gathered) > entry.size_bytes:
                raise _wrong_size(entry, offset + len(gathered))
            while len(gathered) > job_bytes:
                yield Span(item, offset, job_bytes, is_last=False, data=bytes(gathered[:job_bytes]))
                del gathered[:job_bytes]
                offset += job_bytes
    if offset + len(gathered) != entry.size_bytes:
        raise _wrong_size(entry, offset + len(gathered))
    yield Span(item, offset, len(gathered), data=bytes(gathered))


def _wrong_size(entry: UploadEntry, found: int) -> UsageError:
    return UsageError(
        f"cannot add {entry.path or entry.origin!r}: it was announced with {entry.size_bytes} bytes and {found} came. "
        "Nothing was added. Was it changed meanwhile? Add it again."
    )
