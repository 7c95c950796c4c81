"""Chooses the idle uploads that may be ended to make space for a write, and works out how much each would free.

Admission asks for the candidates, and has them ended if that lets the write fit. The uploads themselves are tracked in
unfinished.py.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np

from ralnode.api.quantities import format_size
from ralnode.engine.pool_view import PoolView
from ralnode.files.write.destination import Destinations
from ralnode.files.write.spill import Spiller
from ralnode.files.write.unfinished import UnfinishedUploads, Upload


class IdleUpload(NamedTuple):
    """An idle upload, with the size of the blocks that nothing else needs."""

    upload: Upload
    staged_bytes: int
    """The size of its blocks that are only on this node."""
    spilled_bytes: int
    """The size of its blocks in spilled parts, which the pool replicates like files."""
    copies: int

    def pool_bytes(self, machine_count: int, *, with_staged: bool = True) -> int:
        """Return the space that all replicas of these blocks take, or would take."""
        return (self.spilled_bytes + self.staged_bytes * with_staged) * min(self.copies, machine_count)


class UploadEvictor:
    """Ends idle uploads. An upload gives way only to a write under exactly the same quotas. `log_event` writes a line
    to the event log.
    """

    def __init__(
        self,
        uploads: UnfinishedUploads,
        destinations: Destinations,
        spiller: Spiller,
        engine: PoolView,
        log_event: Callable[[str], None],
    ) -> None:
        self._uploads = uploads
        self._destinations = destinations
        self._spiller = spiller
        self._engine = engine
        self._log_event = log_event

    async def candidates(self, path: str | None) -> list[IdleUpload]:
        """Return the uploads that may give way to a write to `path`, the longest idle first.

        `path` is None if the space is for replicas of existing files. Those may fall under any quota, so in a pool with
        quotas no upload gives way to them.
        """
        if not self._uploads.idle():
            return []
        quotas = await self._destinations.quota_folders()
        own = quotas.every if path is None else quotas.over(path)
        if path is None and own:
            return []
        idle = [each for each in self._uploads.idle() if quotas.over(each.path) == own]
        going = {part.spill.name for upload in idle for part in upload.parts.values()}
        counted = {key for name, spill in self._spiller.spills.items() if name not in going for key in spill.new_sizes}
        return [found for upload in idle if (found := self._candidate(upload, counted)).pool_bytes(1)]

    def _candidate(self, upload: Upload, counted: set[int]) -> IdleUpload:
        """Work out how much an upload would free. Skip the blocks in `counted`, and add the upload's own blocks to that
        set.
        """
        spills = [part.spill for part in upload.parts.values()]
        sizes = {key: size for spill in spills for key, size in spill.new_sizes.items() if key not in counted}
        counted.update(sizes)
        are_pooled = self._engine.table.has(np.fromiter(sizes, np.uint64))
        staged_bytes = int(np.fromiter(sizes.values(), np.int64)[~are_pooled].sum())
        return IdleUpload(upload, staged_bytes, sum(spill.spilled_bytes for spill in spills), spills[0].copies)

    async def end(
        self, candidates: Sequence[IdleUpload], sizes: Sequence[int], needed_bytes: int, purpose: str
    ) -> bool:
        """End the first candidates whose `sizes` add up to `needed_bytes`, or else all. Return whether any was ended."""
        still_idle, chosen = set(self._uploads.idle()), []
        for candidate, size_bytes in zip(candidates, sizes, strict=True):
            if needed_bytes > 0 and size_bytes and candidate.upload in still_idle:
                chosen.append(candidate.upload)
                needed_bytes -= size_bytes
        if chosen:
            more = f" and {len(chosen) - 1:,} more" if len(chosen) > 1 else ""
            size = format_size(sum(each.size_bytes for each in chosen))
            self._log_event(
                f"to make room for {purpose}, {size} of idle uploads were discarded: {chosen[0].path}{more}"
            )
            await self._uploads.end(chosen)
        return bool(chosen)

    def advice(self) -> str:
        """Return the sentence for a refusal that says how much room paused uploads hold; empty if they hold none."""
        size_bytes = sum(each.size_bytes for each in self._uploads.all() if not each.request_count)
        size_bytes += peers_upload_bytes(self._engine)
        ending = "`ralnode du` lists them, and `ralnode rm --uploads` ends them. "
        return f"Unfinished uploads hold {format_size(size_bytes)}; {ending}" if size_bytes else ""


def peers_upload_bytes(engine: PoolView) -> int:
    """Return the size of the unfinished uploads that online peers have announced. A restart ends a node's uploads."""
    return sum(each.upload_bytes for each in engine.nodes() if each.id != engine.me.id and each.id in engine.live())
