"""`BlockCensus` finds the blocks that no live node has. It sends have requests to one peer after another, each time for
the blocks not found yet. `LossDetector` decides when a census runs and which blocks it covers.

Only asking is exact: node reports name just a few files, and the plan knows nothing of cached blocks or of replicas
that are still to be made.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

import numpy as np

from ralnode.api import Keys, NodeId, Peer, limits
from ralnode.engine.blockmap.key_sets import NO_KEYS
from ralnode.engine.replication.have import HaveRequest, HaveResponse

_NEVER: Final = float("inf")
_GAP_SECONDS: Final = 0.5
"""The shortest pause between two censuses."""
_STEP_SECONDS: Final = 0.001
"""The pause between two parts of a large pool, which lets other work use the event loop."""
_REPEAT_SECONDS: Final = 10.0
"""The interval between censuses while blocks are lost, since somebody may add their files again."""
_REST_FACTOR: Final = 4
"""The next census waits this many times as long as the last one took, which matters in a large pool."""


@dataclass(slots=True)
class _Run:
    """The state of the census in progress."""

    began: float
    parts: Iterator[tuple[Keys, bool]]
    """The keys to look for, in parts, each with a flag for the last part (as from `BlockTable.keys_where`)."""
    is_last: bool = False
    silent: set[NodeId | None] = field(default_factory=set)
    """The peers that failed to answer. They are not asked about further parts."""
    lost: list[Keys] = field(default_factory=list)
    """The keys that no peer has, for each finished part."""
    peers: list[Peer] = field(default_factory=list)
    """The peers still to be asked about the current part. The last in the list is being asked."""
    open: Keys | None = None
    """The keys still to be sent to the current peer, ascending. None between two parts."""
    not_found: list[Keys] = field(default_factory=list)
    """The keys that the current peer does not have."""
    request: HaveRequest | None = None


class BlockCensus:
    """A state machine that runs one census at a time, with one request in flight."""

    def __init__(self) -> None:
        self.lost: Keys = NO_KEYS
        """The keys that the last census found nowhere, ascending. The array is replaced, never changed in place."""
        self.is_exact = True
        """Whether the census is exact. False while there is reason to think that more blocks are lost than `lost`
        names.
        """
        self._run: _Run | None = None
        self._due_at = _NEVER
        self._rested_at = 0.0
        self._is_outdated = False
        """Whether a possible loss was reported after the last census began."""

    def wake_at(self, now_seconds: float) -> float:
        if self._run is not None:
            return now_seconds + _STEP_SECONDS if self._run.open is None else _NEVER
        return self._due_at if self._due_at > now_seconds else _NEVER

    def again(self, now_seconds: float, *, may_be_worse: bool = False) -> None:
        """Schedule a census. `may_be_worse` marks the present result as inexact until that census ends."""
        self._due_at = min(self._due_at, max(now_seconds, self._rested_at))
        if may_be_worse:
            self.is_exact, self._is_outdated = False, True

    def restart(self, now_seconds: float) -> None:
        """Forget all answers, since a node has come back."""
        if len(self.lost) or self._run is not None:
            self.lost, self._run, self._rested_at = NO_KEYS, None, 0.0
            self.again(now_seconds, may_be_worse=True)

    def answered(self, request: HaveRequest, answer: HaveResponse | None, now_seconds: float) -> None:
        """Take a peer's response. A peer that gave none counts as having no blocks. If the peer is still starting, the
        census begins again later.
        """
        run = self._run
        if run is None or run.open is None or request is not run.request:
            return
        run.request = None
        if answer is None:
            run.not_found += [request.keys, run.open]
            run.open = NO_KEYS
            run.silent.add(run.peers[-1].id)
        elif answer.is_behind:
            self._run, self._due_at = None, now_seconds + _REST_FACTOR * _GAP_SECONDS
        else:
            run.not_found.append(request.keys[~answer.there])

    def schedule(
        self, suspects: Callable[[], Iterator[tuple[Keys, bool]]], live: Sequence[Peer], now_seconds: float
    ) -> list[tuple[Peer, HaveRequest]]:
        """Advance the census, and return the next request if one is due. `suspects` yields the keys to look for, as
        `BlockTable.keys_where` does.
        """
        if self._run is None and now_seconds >= self._due_at:
            self._run, self._due_at = _Run(now_seconds, suspects()), _NEVER
            self._is_outdated = False
        run = self._run
        if run is None or run.request is not None:
            return []
        if run.open is None:
            run.peers = [peer for peer in live if peer.id not in run.silent]
            run.open, run.is_last = next(run.parts)
        while run.peers and (len(run.open) or run.not_found):
            if len(run.open) and any(peer.id == run.peers[-1].id for peer in live):
                run.request, run.open = HaveRequest(run.open[: limits.KEYS_MAX]), run.open[limits.KEYS_MAX :]
                return [(run.peers[-1], run.request)]
            run.open, run.not_found = np.concatenate([*run.not_found, run.open]), []
            run.peers.pop()
        run.lost.append(run.open)
        run.open = None
        if run.is_last:
            self._end(run, now_seconds)
        return []

    def _end(self, run: _Run, now_seconds: float) -> None:
        self._run = None
        if not np.array_equal(self.lost, lost := np.concatenate(run.lost)):
            self.lost = lost
        self.is_exact = not self._is_outdated
        self._rested_at = now_seconds + max(_GAP_SECONDS, _REST_FACTOR * (now_seconds - run.began))
        if len(self.lost):
            self._due_at = min(self._due_at, now_seconds + _REPEAT_SECONDS)
        self._due_at = max(self._due_at, self._rested_at)
