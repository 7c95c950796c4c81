"""Tracks the uploads of gateways, such as S3 multipart uploads, from their first stored part until they become a file.

ingest/staging.py registers each part. An upload is ended, and its parts are discarded, after a day without activity, at
the owner's request, or when it is idle and another write needs its space (upload_evictor.py).
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from ralnode.api import NotFoundError
from ralnode.files.write.spill import Spill

IDLE_SECONDS: Final = 3600.0
"""An upload that has received nothing for this long gives way to other writes."""
KEPT_SECONDS: Final = 86_400.0
"""An upload that has received nothing for this long is ended in any case."""


class UploadPart(NamedTuple):
    """One stored part of an upload. `abort` ends the transaction that holds its blocks."""

    size_bytes: int
    spill: Spill
    abort: Callable[[], Awaitable[None]]


@dataclass(slots=True, eq=False)
class Upload:
    """An upload that has not become a file yet. `parts` is keyed by the id of each part's transaction."""

    id: str
    path: str
    parts: dict[str, UploadPart] = field(default_factory=dict)
    request_count: int = 0
    """The number of requests that are storing or joining its parts now."""
    is_joining: bool = False
    """Whether its parts are becoming a file. They must not be discarded meanwhile."""
    active_at: float = field(default_factory=time.monotonic)

    @property
    def size_bytes(self) -> int:
        return sum(part.size_bytes for part in self.parts.values())

    @property
    def idle_seconds(self) -> float:
        return 0.0 if self.request_count else time.monotonic() - self.active_at


class UnfinishedUploads:
    """The unfinished uploads of one node. Only the event loop may use this class."""

    def __init__(self) -> None:
        self._uploads: dict[str, Upload] = {}
        self._by_part: dict[str, Upload] = {}
        self._ended_parts: dict[str, float] = {}
        """The parts of ended uploads, and when each was ended."""

    def all(self) -> list[Upload]:
        """Return the uploads that have stored parts, the longest idle first."""
        return sorted((each for each in self._uploads.values() if each.parts), key=lambda each: each.active_at)

    def idle(self) -> list[Upload]:
        """Return the uploads that may give way, the longest idle first."""
        return [each for each in self.all() if not each.request_count and each.idle_seconds >= IDLE_SECONDS]

    @contextmanager
    def receiving(self, upload_id: str, path: str) -> Iterator[Upload]:
        """Count an upload as active while a part of it arrives."""
        with self._active([upload := self._uploads.setdefault(upload_id, Upload(upload_id, path))]):
            yield upload

    @contextmanager
    def joining(self, part_ids: Sequence[str]) -> Iterator[None]:
        """Count the uploads of these parts as active while they become a file. Raise NotFoundError if one of them has
        been ended.
        """
        if any(map(self.was_ended, part_ids)):
            raise NotFoundError(
                "this upload was ended, because it was idle or the pool's owner said so. Nothing was changed. Begin again"
            )
        with self._active(uploads := {self._by_part[each] for each in part_ids if each in self._by_part}):
            for upload in uploads:
                upload.is_joining = True
            try:
                yield
            finally:
                for upload in uploads:
                    upload.is_joining = False

    @contextmanager
    def _active(self, uploads: Iterable[Upload]) -> Iterator[None]:
        for upload in uploads:
            upload.request_count += 1
        try:
            yield
        finally:
            for upload in uploads:
                upload.request_count -= 1
                upload.active_at = time.monotonic()
                self._drop_if_empty(upload)

    def add_part(self, upload: Upload, part_id: str, part: UploadPart) -> None:
        """Record a stored part. Call it within `receiving`."""
        upload.parts[part_id] = part
        self._by_part[part_id] = upload

    def remove_part(self, part_id: str) -> None:
        """Forget a part whose transaction has ended. Other ids are ignored."""
        if (upload := self._by_part.pop(part_id, None)) is not None:
            del upload.parts[part_id]
            self._drop_if_empty(upload)

    def _drop_if_empty(self, upload: Upload) -> None:
        if not (upload.parts or upload.request_count):
            del self._uploads[upload.id]

    def was_ended(self, part_id: str) -> bool:
        """Tell whether `end` has discarded this part."""
        return part_id in self._ended_parts

    async def end(self, uploads: Iterable[Upload]) -> None:
        """Discard the stored parts of these uploads. From the moment of the call, none of them can be completed."""
        parts = {part_id: part for upload in uploads for part_id, part in upload.parts.items()}
        for part_id in parts:
            self._ended_parts[part_id] = time.monotonic()
            self.remove_part(part_id)
        for part in parts.values():
            await part.abort()

    async def expire(self) -> None:
        """End the uploads that have been idle for a day, and forget the parts that were ended more than a day ago."""
        before = time.monotonic() - KEPT_SECONDS
        self._ended_parts = {part_id: at for part_id, at in self._ended_parts.items() if at > before}
        await self.end([each for each in self.all() if each.idle_seconds > KEPT_SECONDS])
