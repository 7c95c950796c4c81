"""Decides which holder of a block a read asks first.

Holders in this node's zone come before all others, because the link to another zone is often slow or metered. Within
a zone, a holder that has been much slower than the fastest is asked only now and then, to notice when it recovers.
Equally good holders take turns. A holder that has fallen silent comes last for a while, whatever its zone.
"""

from __future__ import annotations

import math
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from ralnode.api import NodeId, Peer
from ralnode.core.limits import AVOIDED_SECONDS
from ralnode.engine.pool_view import PoolView

_BYTES_PER_REQUEST: Final = 256 * 1024
"""On a LAN, this many bytes take about as long as a request itself. It makes small and large reads comparable."""
_SLOW_FACTOR: Final = 3.0
_SLOW_MARGIN_SECONDS: Final = 0.005
"""A holder is slow if it takes `_SLOW_FACTOR` times as long as the fastest, plus this margin. Less is noise."""
_NEW_WEIGHT: Final = 0.25
"""The weight of a new measurement in a holder's moving average."""
_RETRY_FACTOR: Final = 100.0
"""A slow holder is tried again after this many times the duration of its last read, so that trials cost 1 % of the time."""
_RETRY_SECONDS_MIN: Final = 1.0
_RETRY_SECONDS_MAX: Final = 600.0


@dataclass(slots=True)
class _Holder:
    """What this node has seen of one holder."""

    cost_seconds: float | None = None
    """The moving average of the time for a request, scaled to a small one. It is None before the first read."""
    retry_seconds: float = _RETRY_SECONDS_MIN
    retry_at: float = 0.0
    is_on_trial: bool = False
    """Whether the next measurement replaces the average, which is out of date."""
    silent_until: float = -math.inf
    last_turn: int = 0


class HolderRanking:
    """Orders the holders of a block by zone and by measured speed. Every call takes only microseconds."""

    def __init__(self, pool: PoolView, clock: Callable[[], float] = time.monotonic) -> None:
        self._pool = pool
        self._clock = clock
        self._holders: defaultdict[NodeId | None, _Holder] = defaultdict(_Holder)
        self._turn = 0

    def order(self, peers: Sequence[Peer]) -> list[Peer]:
        """Return the holders with the best first. The first one has thereby had its turn, so the caller should ask it."""
        if len(peers) < 2:
            return list(peers)
        now, zone = self._clock(), self._pool.me.zone
        holders = [self._holders[peer.id] for peer in peers]
        groups = [
            (holder.silent_until > now, self._zone_of(peer) != zone)
            for peer, holder in zip(peers, holders, strict=True)
        ]
        best_group, fastest_seconds = min(groups), math.inf
        for group, holder in zip(groups, holders, strict=True):
            if group == best_group and holder.cost_seconds is not None:
                fastest_seconds = min(fastest_seconds, holder.cost_seconds)
        slow_seconds = fastest_seconds * _SLOW_FACTOR + _SLOW_MARGIN_SECONDS
        ranks = []
        for place, holder in enumerate(holders):
            cost_seconds = holder.cost_seconds or 0.0
            is_passed_over = cost_seconds > slow_seconds and holder.retry_at > now
            ranks.append((groups[place], cost_seconds if is_passed_over else 0.0, holder.last_turn, place))
        ranks.sort()
        first = holders[ranks[0][-1]]
        self._turn = first.last_turn = self._turn + 1
        if (first.cost_seconds or 0.0) > slow_seconds:
            first.is_on_trial, first.retry_at = True, now + first.retry_seconds
        return [peers[rank[-1]] for rank in ranks]

    def record(self, node_id: NodeId | None, seconds: float, size_bytes: int) -> None:
        """Note that a holder took `seconds` from a request to the last of `size_bytes` bytes."""
        holder = self._holders[node_id]
        cost_seconds = seconds / (1 + size_bytes / _BYTES_PER_REQUEST)
        if holder.cost_seconds is not None and not holder.is_on_trial:
            cost_seconds = holder.cost_seconds + _NEW_WEIGHT * (cost_seconds - holder.cost_seconds)
        holder.cost_seconds, holder.is_on_trial = cost_seconds, False
        holder.retry_seconds = min(max(seconds * _RETRY_FACTOR, _RETRY_SECONDS_MIN), _RETRY_SECONDS_MAX)
        holder.retry_at = self._clock() + holder.retry_seconds

    def record_silence(self, node_id: NodeId | None) -> None:
        """Note that a holder has left a request unanswered for too long. It then comes last for `AVOIDED_SECONDS`."""
        self._holders[node_id].silent_until = self._clock() + AVOIDED_SECONDS

    def is_silent(self, node_id: NodeId | None) -> bool:
        """Tell whether a holder has fallen silent within the last `AVOIDED_SECONDS`."""
        return self._holders[node_id].silent_until > self._clock()

    def _zone_of(self, peer: Peer) -> str | None:
        info = self._pool.node(peer.id) if peer.id else None
        return info.zone if info else None
