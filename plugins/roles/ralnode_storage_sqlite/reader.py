"""`Reader` reads blocks from segments and linked files. It returns only data that matches its hash, or did so recently
(verified.py), and hands bad blocks to `Losses`.

A block that does not verify may merely have moved during the read, because its segment was compacted or its record
deleted. So the index is asked again before the block is called bad. An OSError counts as damage only if `is_damage`
says so and the rest of the disk answers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from ralnode.api import BlockKey
from ralnode.api.disk_errors import describe, is_damage
from ralnode.api.limits import KIB, MIB
from ralnode.dag import cid
from ralnode_storage_sqlite.changes import BadBlock
from ralnode_storage_sqlite.faults import UnreadableError
from ralnode_storage_sqlite.index import FEW_KEYS, BlockRow, LinkedFile, Place
from ralnode_storage_sqlite.losses import Losses
from ralnode_storage_sqlite.parts import Parts
from ralnode_storage_sqlite.probe import is_deleted, probe_reads
from ralnode_storage_sqlite.segments import segment_path

_JOB_BYTES: Final = 4 * MIB
"""The most that one thread reads at a stretch: long enough to stream, and short enough to share among threads."""
_SPAN_BYTES: Final = MIB
"""The most that one system call reads for neighbouring blocks. A larger block is read alone, which saves a copy."""
_GAP_BYTES: Final = 16 * KIB
"""The largest gap between two blocks that is read through, to save a system call."""
_ATTEMPTS: Final = 4

Piece: TypeAlias = tuple[BlockKey, Place]
Verifier: TypeAlias = "Callable[[Piece, bytes], ReadResult]"


class ReadFailure(NamedTuple):
    """Blocks of one file whose read raised an OSError. `linked` is set for a linked file, and None for a segment."""

    pieces: Sequence[Piece]
    error: OSError
    linked: LinkedFile | None = None
    is_isolated: bool = False
    """Whether only these blocks fail: the rest of their file can be read, or that file alone is missing."""


@dataclass(frozen=True, slots=True)
class ReadJob:
    """Blocks of one file to read, by ascending offset. `linked` is the file's row if it is a linked file."""

    file: int
    pieces: Sequence[Piece]
    linked: LinkedFile | None = None


@dataclass(slots=True)
class ReadResult:
    """The result of reading some blocks: verified data, hash mismatches, changed files and read errors."""

    good: dict[BlockKey, bytes] = field(default_factory=dict)
    bad: list[BadBlock] = field(default_factory=list)
    changed: list[LinkedFile] = field(default_factory=list)
    """The linked files that have been changed or deleted."""
    failed: list[ReadFailure] = field(default_factory=list)

    def add(self, other: ReadResult) -> None:
        self.good |= other.good
        self.bad += other.bad
        self.changed += other.changed
        self.failed += other.failed


class Reader:
    """Reads and verifies blocks. `read` and `read_at` record and report the losses that they find before they
    return.
    """

    def __init__(self, parts: Parts, losses: Losses) -> None:
        self._index = parts.index
        self._disk = parts.disk
        self._dir = parts.store_dir
        self._threads = parts.threads
        self._losses = losses
        self._verified = parts.verified
        self._cache = parts.account.cache
        self._tampering = parts.segments.tampering

    async def read(self, keys: Collection[BlockKey]) -> dict[BlockKey, bytes]:
        """Return the verified bytes of the blocks that are here. Raises UnreadableError."""
        wanted = self._losses.without_banned(keys)
        if 0 < len(wanted) <= FEW_KEYS:
            entries, first = await self._threads.read(self._look_up_and_read, wanted)
        else:
            entries, first = await self._index.entries(wanted), None
        good, _ = await self.read_at({key: entry.place for key, entry in entries.items()}, first=first)
        self._cache.note_read(key for key, entry in entries.items() if entry.until > 0)
        if len(entries) < len(keys) and (self._losses.quarantined or self._losses.has_banned):
            good |= await self._read_quarantined([key for key in keys if key not in entries])
        return good

    async def _read_quarantined(self, keys: Sequence[BlockKey]) -> dict[BlockKey, bytes]:
        """Try quarantined and banned blocks once more, since the fault may have passed."""
        places = {key: self._losses.quarantined[key] for key in keys if key in self._losses.quarantined}
        places |= await self._index.places(self._losses.banned_of(keys))
        good = (await self._read_places(places, uncached=True, in_background=False)).good
        if good:
            self._losses.retry_due.set()
        return good

    async def read_at(
        self,
        places: Mapping[BlockKey, Place],
        *,
        uncached: bool = False,
        in_background: bool = False,
        first: ReadResult | None = None,
    ) -> tuple[dict[BlockKey, bytes], list[BlockKey]]:
        """Read blocks at known places. Return the verified data, and the keys that turned out to be lost.

        `uncached` bypasses the page cache, and `in_background` reads at idle priority. `first` is the outcome of a
        first attempt, if the caller has made one. Raise UnreadableError if the fault is the disk's as a whole, or may
        pass.
        """
        good: dict[BlockKey, bytes] = {}
        lost: list[BlockKey] = []
        for _ in range(_ATTEMPTS):
            outcome, first = first or await self._read_places(places, uncached, in_background), None
            good |= outcome.good
            for file in outcome.changed:
                lost += await self._losses.drop_file(file)
            if not outcome.bad and not outcome.failed:
                break
            damaged = await self._damage_in(outcome)
            for pieces, error, linked, _ in outcome.failed:
                if linked is not None:
                    lost += self._losses.suspend(linked, [key for key, _ in pieces], error)
            now = await self._index.places([bad.key for bad in damaged])
            lost += await self._losses.quarantine([bad for bad in damaged if now.get(bad.key) == bad.place])
            old = {bad.key: bad.place for bad in damaged}
            places = {key: place for key, place in now.items() if place != old[key]}
        return good, lost

    async def _damage_in(self, outcome: ReadResult) -> list[BadBlock]:
        """Return the blocks to quarantine. Raise UnreadableError if the fault is the disk's as a whole, or may pass."""
        segments = {failure.pieces[0][1].file for failure in outcome.failed if failure.linked is None}
        if reason := await self._threads.read(probe_reads, self._disk, self._dir, uncached=bool(segments)):
            raise UnreadableError(reason, segments=segments)
        damaged = list(outcome.bad)
        for pieces, error, linked, _ in outcome.failed:
            if linked is not None:
                continue
            if not is_damage(error, disk_answers=True):
                name = segment_path(self._dir.segments, pieces[0][1].file).name
                raise UnreadableError(
                    f"{name}: {describe(error)}", "Remove the cause, and try again", segments=segments
                )
            damaged += [BadBlock(*piece, f"cannot be read: {error.strerror}") for piece in pieces]
        return damaged

    async def check(self, places: Mapping[BlockKey, Place]) -> ReadResult:
        """Read blocks a few at a time, and return only what is wrong with them. The caller records the losses."""
        wrong = ReadResult()
        for job in _jobs(places):
            outcome = await self._read_places(dict(job.pieces), uncached=False, in_background=False)
            wrong.add(replace(outcome, good={}))
        return wrong

    async def find_good(self, places: Mapping[BlockKey, Place]) -> list[BlockKey]:
        """Read blocks that were set aside, a few at a time and from the disk itself. Return those that verify."""
        good: list[BlockKey] = []
        unreachable: set[int] = set()
        for job in _jobs(places):
            if job.file in unreachable:
                continue
            outcome = await self._read_places(dict(job.pieces), uncached=True, in_background=False)
            good += outcome.good
            if not all(failure.is_isolated for failure in outcome.failed):
                unreachable.add(job.file)
            for file in outcome.changed:
                await self._losses.drop_file(file)
        return good

    async def _read_places(self, places: Mapping[BlockKey, Place], uncached: bool, in_background: bool) -> ReadResult:
        linked_ids = {-place.file for place in places.values() if place.is_linked}
        linked = await self._index.linked_files(linked_ids) if linked_ids else {}
        jobs = [
            ReadJob(job.file, job.pieces, linked.get(-job.file))
            for job in _jobs(places)
            if job.file > 0 or -job.file in linked  # else: forgotten since the look-up
        ]
        return _combined(await asyncio.gather(*(self._run(job, uncached, in_background) for job in jobs)))

    async def _run(self, job: ReadJob, uncached: bool, in_background: bool) -> ReadResult:
        if job.linked is None:
            read = self._threads.read_in_background if in_background else self._threads.read
            return await read(self._try_job, job, uncached)
        try:
            outcome = await self._threads.read_linked(partial(self._try_job, job, uncached))
            if outcome.failed:  # a single error should not make the pool look for other copies
                outcome = await self._threads.read_linked(partial(self._try_job, job, uncached))
        except TimeoutError as error:
            return ReadResult(failed=[ReadFailure(job.pieces, error, job.linked)])
        return outcome

    # --- in a thread

    def _look_up_and_read(self, keys: Sequence[BlockKey]) -> tuple[dict[BlockKey, BlockRow], ReadResult | None]:
        """Look blocks up, and read them too if they all lie in segments and fit one job. Otherwise the outcome
        is None.
        """
        entries = self._index.few_entries(keys)
        places = {key: entry.place for key, entry in entries.items()}
        size_bytes = sum(place.length for place in places.values())
        if size_bytes > _JOB_BYTES or any(place.is_linked for place in places.values()):
            return entries, None
        return entries, _combined(self._try_job(job, uncached=False) for job in _jobs(places))

    def _try_job(self, job: ReadJob, uncached: bool) -> ReadResult:
        try:
            return self._open_and_read(job, uncached) if job.linked else self._read_segment(job, uncached)
        except OSError as error:
            if job.linked and is_deleted(job.linked, error):
                return ReadResult(changed=[job.linked])
            is_missing = job.linked is None and isinstance(error, FileNotFoundError)
            return ReadResult(failed=[ReadFailure(job.pieces, error, job.linked, is_missing)])

    def _read_segment(self, job: ReadJob, uncached: bool) -> ReadResult:
        """Read blocks of a segment. An error that would count as damage must occur twice, whichever call raises it."""
        try:
            return self._open_and_read(job, uncached)
        except OSError as error:
            if not is_damage(error, disk_answers=True):
                raise
        return self._open_and_read(job, uncached)

    def _open_and_read(self, job: ReadJob, uncached: bool) -> ReadResult:
        path = job.linked.path if job.linked else segment_path(self._dir.segments, job.file)
        descriptor = self._disk.open_to_read(path)
        try:
            if job.linked and self._disk.stamp(descriptor) != job.linked.stamp:
                return ReadResult(changed=[job.linked])
            return self._read_job(descriptor, job, uncached)
        finally:
            self._disk.close(descriptor)

    def _read_job(self, descriptor: int, job: ReadJob, uncached: bool) -> ReadResult:
        pieces = job.pieces
        epoch = None if uncached or job.linked else self._verified.epoch
        if epoch is not None:
            self._tampering.is_tampered(job.file, descriptor)
        start, length = _extent(pieces)
        if uncached:
            self._disk.drop_cache(descriptor, start, length)
        spans = list(_spans(pieces))
        if len(spans) > 1:
            for span in spans:
                self._disk.will_read(descriptor, *_extent(span))
        outcome = ReadResult()
        for span in spans:
            outcome.add(self._read_span(descriptor, span, epoch, job.linked))
        if uncached:
            self._disk.drop_cache(descriptor, start, length)
        return outcome

    def _read_span(
        self, descriptor: int, span: Sequence[Piece], epoch: int | None, linked: LinkedFile | None
    ) -> ReadResult:
        """Read and verify neighbouring blocks with one call, or singly after an error. If `epoch` is None, hash even
        those verified recently.
        """
        start, length = _extent(span)
        try:
            data = self._read_twice(descriptor, length, start)
        except OSError as error:
            if len(span) == 1:
                return ReadResult(failed=[ReadFailure(span, error, linked, self._is_readable_elsewhere(descriptor))])
            return _combined(self._read_span(descriptor, [piece], epoch, linked) for piece in span)
        verify: Verifier = _verify
        if epoch is not None and not self._tampering.is_tampered(span[0][1].file, descriptor):
            verify = partial(self._verify_unless_recent, epoch)
        if len(span) == 1:
            return verify(span[0], data)
        view = memoryview(data)[:length]
        return _combined(verify(piece, _cut(view, piece[1], start)) for piece in span)

    def _read_twice(self, descriptor: int, length: int, offset: int) -> bytes:
        """Read, and once more if that fails, since a single error may come from a reset of the bus."""
        with suppress(OSError):
            return self._disk.read(descriptor, length, offset)
        return self._disk.read(descriptor, length, offset)

    def _is_readable_elsewhere(self, descriptor: int) -> bool:
        """Tell whether the first or the last byte of a file can be read."""
        for offset in (0, max(0, self._disk.stamp(descriptor).size_bytes - 1)):
            with suppress(OSError):
                self._disk.read(descriptor, 1, offset)
                return True
        return False

    def _verify_unless_recent(self, epoch: int, piece: Piece, data: bytes) -> ReadResult:
        key, place = piece
        if len(data) == place.length and self._verified.has(place):
            return ReadResult(good={key: data})
        outcome = _verify(piece, data)
        if outcome.good:
            self._verified.add([place], epoch)
        return outcome


def within_bytes(pieces: Sequence[Piece], limit_bytes: int) -> Sequence[Piece]:
    """Return as many leading pieces as fit the limit, but at least one."""
    size_bytes = 0
    for count, (_, place) in enumerate(pieces):
        size_bytes += place.length
        if count and size_bytes > limit_bytes:
            return pieces[:count]
    return pieces


def _extent(pieces: Sequence[Piece]) -> tuple[int, int]:
    """Return the offset and length of the range that holds these blocks, which are in ascending order in one file."""
    first, last = pieces[0][1], pieces[-1][1]
    return first.offset, last.offset + last.length - first.offset


def _cut(view: memoryview, place: Place, start: int) -> bytes:
    return bytes(view[place.offset - start : place.offset - start + place.length])


def _verify(piece: Piece, data: bytes) -> ReadResult:
    key, place = piece
    if cid.verify(key, data):
        return ReadResult(good={key: data})
    return ReadResult(bad=[BadBlock(key, place, "cut off" if len(data) < place.length else "does not match its CID")])


def _combined(outcomes: Iterable[ReadResult]) -> ReadResult:
    total = ReadResult()
    for outcome in outcomes:
        total.add(outcome)
    return total


def _jobs(places: Mapping[BlockKey, Place]) -> list[ReadJob]:
    """Sort blocks by file and offset, and split them into jobs of about `_JOB_BYTES`."""
    jobs: list[ReadJob] = []
    batch: list[Piece] = []
    size_bytes = 0
    for piece in sorted(places.items(), key=lambda item: item[1]):
        place = piece[1]
        if batch and (place.file != batch[0][1].file or size_bytes + place.length > _JOB_BYTES):
            jobs.append(ReadJob(batch[0][1].file, batch))
            batch, size_bytes = [], 0
        batch.append(piece)
        size_bytes += place.length
    if batch:
        jobs.append(ReadJob(batch[0][1].file, batch))
    return jobs


def _spans(pieces: Sequence[Piece]) -> Iterable[Sequence[Piece]]:
    """Group a job's blocks into runs that are each read with one system call."""
    span: list[Piece] = []
    for piece in pieces:
        place = piece[1]
        if span:
            last, first = span[-1][1], span[0][1]
            gap_bytes = place.offset - last.offset - last.length
            if not 0 <= gap_bytes <= _GAP_BYTES or place.offset + place.length - first.offset > _SPAN_BYTES:
                yield span
                span = []
        span.append(piece)
    if span:
        yield span
