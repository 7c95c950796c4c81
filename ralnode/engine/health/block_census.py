"""Finds the blocks that no node online has, by asking one peer after the other about those not found yet. Pure.

Reports name only a few files, and the plan knows nothing of cache or of copies that are still to be made. Only asking is exact.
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
_STEP_SECONDS: Final = 0.001
"""Between two parts of a large pool: others may use the event loop."""
_REPEAT_SECONDS: Final = 10.0
"""While blocks are lost: somebody may add their files again."""
_REST_FACTOR: Final = 4
"""In a large pool the next survey waits so many times as long as the last one took."""


@dataclass(slots=True)
class _Run:
    began: float
    parts: Iterator[tuple[Keys, bool]]
    """Of the blocks to look for, as `BlockTable.keys_where` gives them."""
    is_last: bool = False
    silent: set[NodeId | None] = field(default_factory=set)
    """Peers that have given no answer: they are not asked about further parts."""
    lost: list[Keys] = field(default_factory=list)
    """Of each part that is done."""
    peers: list[Peer] = field(default_factory=list)
    """Still to be asked about this part; the last one is being asked."""
    open: Keys | None = None
    """What that peer is still to be asked about, ascending. None between two parts."""
    lacking: list[Keys] = field(default_factory=list)
    """What it has said that it lacks."""
    question: HaveRequest | None = None


class BlockCensus:
    def __init__(self) -> None:
        self.lost: Keys = NO_KEYS
        """Ascending; replaced, never changed."""
        self.is_exact = True
        """Whether `lost` is all, as far as anything suggests."""
        self._run: _Run | None = None
        self._due_at = _NEVER
        self._rested_at = 0.0
        self._has_news = False
        """Of a loss since the last survey began."""

    def wake_at(self, now_seconds: float) -> float:
        if self._run is not None:
            return now_seconds + _STEP_SECONDS if self._run.open is None else _NEVER
        return self._due_at if self._due_at > now_seconds else _NEVER

    def again(self, now_seconds: float, *, may_be_worse: bool = False) -> None:
        self._due_at = min(self._due_at, max(now_seconds, self._rested_at))
        if may_be_worse:
            self.is_exact, self._has_news = False, True

    def restart(self, now_seconds: float) -> None:
        """Forget all answers, since a node has come back."""
        if len(self.lost) or self._run is not None:
            self.lost, self._run, self._rested_at = NO_KEYS, None, 0.0
            self.again(now_seconds, may_be_worse=True)

    def answered(self, question: HaveRequest, answer: HaveResponse | None, now_seconds: float) -> None:
        """Take a peer's answer. One that gives none can send nothing either; one that is still starting is waited for."""
        run = self._run
        if run is None or run.open is None or question is not run.question:
            return
        run.question = None
        if answer is None:
            run.lacking += [question.keys, run.open]
            run.open = NO_KEYS
            run.silent.add(run.peers[-1].id)
        elif answer.is_behind:
            self._run, self._due_at = None, now_seconds + _REST_FACTOR * _GAP_SECONDS
        else:
            run.lacking.append(question.keys[~answer.there])

    def schedule(
        self, suspects: Callable[[], Iterator[tuple[Keys, bool]]], live: Sequence[Peer], now_seconds: float
    ) -> list[tuple[Peer, HaveRequest]]:
        """Return the next question. `suspects` gives the blocks to look for, as `BlockTable.keys_where` does."""
        if self._run is None and now_seconds >= self._due_at:
            self._run, self._due_at = _Run(now_seconds, suspects()), _NEVER
            self._has_news = False
        run = self._run
        if run is None or run.question is not None:
            return []
        if run.open is None:
            run.peers = [peer for peer in live if peer.id not in run.silent]
            run.open, run.is_last = next(run.parts)
        while run.peers and (len(run.open) or run.lacking):
            if len(run.open) and any(peer.id == run.peers[-1].id for peer in live):
                run.question, run.open = HaveRequest(run.open[: limits.KEYS_MAX]), run.open[limits.KEYS_MAX :]
                return [(run.peers[-1], run.question)]
            run.open, run.lacking = np.concatenate([*run.lacking, run.open]), []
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
        self.is_exact = not self._has_news
        self._rested_at = now_seconds + max(_GAP_SECONDS, _REST_FACTOR * (now_seconds - run.began))
        if len(self.lost):
            self._due_at = min(self._due_at, now_seconds + _REPEAT_SECONDS)
        self._due_at = max(self._due_at, self._rested_at)
