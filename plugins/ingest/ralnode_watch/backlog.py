"""This module holds the queue of a watched folder's entries that are not in the pool yet. The watch session feeds it
scan results and takes from it the batches to publish. It does no IO.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from ralnode.api.limits import MIB
from ralnode.files.ingest.file_index import split_local
from ralnode.localfs.model import DIRECTORY
from ralnode_watch.model import Candidate, LeftOut, Reason
from ralnode_watch.scanner import ScanResult, is_within_any

SETTLE_SECONDS: Final = 2.0
"""A file is read once it has been still for this long, which also outlasts FAT's coarse dates."""
BUSY_SECONDS: Final = 10.0
"""A file that keeps changing for this long is listed as left out."""
RETRY_SECONDS: Final = 10.0
RETRY_SECONDS_MAX: Final = 300.0
_RETRY_BYTES_PER_SECOND: Final = 10 * MIB
"""The read rate by which a failed file's size lengthens its longest pause between attempts. A large file that fails at
its end must not keep its disk busy.
"""
BATCH_FILES: Final = 4096
"""The most entries in one batch."""
_BATCH_BYTES: Final = 256 * MIB


@dataclass(slots=True)
class _QueuedEntry:
    """A queued entry, with the time when it began to wait, the time of its next attempt, and its last failure."""

    candidate: Candidate
    since: float
    due: float
    left_out: LeftOut | None = None


class Backlog:
    """The entries that wait to be stored, and the entries that the scanner has skipped. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._waiting: dict[bytes, _QueuedEntry] = {}
        self._skipped: dict[bytes, dict[bytes, LeftOut]] = {}
        """The entries that the scanner has left out, by directory and then by path."""
        self._skipped_counts = Counter[Reason]()

    def __contains__(self, path: bytes) -> bool:
        return path in self._waiting

    def covers(self, path: bytes) -> bool:
        """Tell whether a path waits here, or is left out by itself or with a directory above it."""
        if path in self._waiting:
            return True
        while path and path not in self._skipped.get(parent := split_local(path)[0], ()):
            path = parent
        return bool(path)

    def accounts_for_writes(self, path: bytes) -> bool:
        """Tell whether the counts stay true after a write to this file: it already counts as unstored, or is another user's."""
        if entry := self._waiting.get(path):
            return entry.left_out is None or entry.left_out.reason.is_problem
        skipped = self._skipped_at(path)
        return skipped is not None and skipped.reason is Reason.OTHER_USER

    def has_waiting_entries(self) -> bool:
        """Tell whether a file or a directory is queued without being left out."""
        return any(each.left_out is None for each in self._waiting.values())

    def update(self, found: ScanResult, now: float, wall_ns: int) -> None:
        """Apply a scan's result, which replaces all that was known about the scanned paths."""
        stale = [path for path in found.examined if path in self._waiting]
        if found.dropped:
            stale += [path for path in self._waiting if is_within_any(path, found.dropped)]
        before = {path: self._waiting.pop(path) for path in set(stale)}
        for candidate in found.candidates:
            old = before.get(candidate.path) or self._waiting.get(candidate.path)
            self._waiting[candidate.path] = _schedule(candidate, old, now, wall_ns)
        dropped = [each for each in self._skipped if is_within_any(each, found.dropped)] if found.dropped else []
        skipped = filter(None, map(self._skipped_at, found.deferred))
        still_failing = [each for each in skipped if each.reason.is_problem]
        for directory in (*found.listed, *dropped):
            self._skipped_counts.subtract(each.reason for each in self._skipped.pop(directory, {}).values())
        for path in found.examined:
            self._unskip(path)
        for each in (*still_failing, *found.left_out):
            self._waiting.pop(each.path, None)
            self._unskip(each.path)
            self._skipped.setdefault(split_local(each.path)[0], {})[each.path] = each
            self._skipped_counts[each.reason] += 1

    def _skipped_at(self, path: bytes) -> LeftOut | None:
        return self._skipped.get(split_local(path)[0], {}).get(path)

    def _unskip(self, path: bytes) -> None:
        if old := self._skipped.get(split_local(path)[0], {}).pop(path, None):
            self._skipped_counts[old.reason] -= 1

    def due(self, now: float) -> list[Candidate]:
        """Return the next batch to publish."""
        batch, size_bytes = list[Candidate](), 0
        for each in self._waiting.values():
            if each.due <= now:
                size_bytes += each.candidate.item.stamp.size_bytes
                if len(batch) == BATCH_FILES or (batch and size_bytes > _BATCH_BYTES):
                    break
                batch.append(each.candidate)
        return batch

    def paths(self) -> list[bytes]:
        return list(self._waiting)

    def next_due(self) -> float:
        return min((each.due for each in self._waiting.values()), default=float("inf"))

    def finish(self, path: bytes) -> None:
        """Remove a published entry from the queue."""
        del self._waiting[path]

    def postpone(self, failure: LeftOut, now: float) -> None:
        """Put a file that has failed at the end of the queue. The longer it has been failing, the longer it waits."""
        each = self._waiting[failure.path] = self._waiting.pop(failure.path)
        if failure.reason is Reason.BUSY and now - each.since < BUSY_SECONDS:
            each.due = now + SETTLE_SECONDS
            return
        read_bytes = 0 if failure.reason is Reason.REFUSED else each.candidate.item.stamp.size_bytes
        pause_seconds = min((now - each.since) / 2, RETRY_SECONDS_MAX + read_bytes / _RETRY_BYTES_PER_SECOND)
        each.due, each.left_out = now + max(RETRY_SECONDS, pause_seconds), failure

    def counts(self) -> tuple[int, Counter[Reason]]:
        """Return how many files merely wait, and how many entries are left out for each reason."""
        waiting, counts = 0, +self._skipped_counts
        for each in self._waiting.values():
            if each.left_out is not None:
                counts[each.left_out.reason] += 1
            elif each.candidate.item.kind != DIRECTORY:
                waiting += 1
        return waiting, counts

    def left_out(self) -> Iterator[LeftOut]:
        yield from (each.left_out for each in self._waiting.values() if each.left_out is not None)
        for skipped in self._skipped.values():
            yield from skipped.values()


def _schedule(candidate: Candidate, old: _QueuedEntry | None, now: float, wall_ns: int) -> _QueuedEntry:
    """Decide when a candidate is due. A change restarts its settling time, and `old` is its earlier place in the
    queue.
    """
    stamp = candidate.item.stamp
    if old is None:
        age_seconds = (wall_ns - max(stamp.mtime_ns, stamp.ctime_ns)) / 1e9
        return _QueuedEntry(candidate, now, now + SETTLE_SECONDS - min(max(age_seconds, 0), SETTLE_SECONDS))
    if old.candidate == candidate or candidate.item.kind == DIRECTORY:
        return _QueuedEntry(candidate, old.since, old.due, old.left_out)
    if old.left_out is not None and not old.left_out.reason.is_problem:  # it may no longer be a private key
        return _QueuedEntry(candidate, now, now + SETTLE_SECONDS)
    if old.left_out is not None and old.left_out.reason is not Reason.BUSY:
        return _QueuedEntry(candidate, now, now + SETTLE_SECONDS, old.left_out)
    busy = LeftOut(candidate.path, Reason.BUSY, "it keeps changing; it is stored when the writing pauses")
    return _QueuedEntry(candidate, old.since, now + SETTLE_SECONDS, busy if now - old.since > BUSY_SECONDS else None)
