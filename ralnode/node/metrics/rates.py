"""Samples two things once a second: the transfer rate to and from each peer, and the lag of the event loop.

node/assembly.py runs `Rates.run` as a task. The rates appear in the status, and the lag in /metrics.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, TypeAlias

from ralnode.api import NodeId
from ralnode.util.ticks import seconds_to_tick

Traffic: TypeAlias = Mapping[NodeId, tuple[int, int]]
"""The total bytes (received from, sent to) each peer since the start."""

SAMPLE_SECONDS: Final = 1.0
_SMOOTHING: Final = 0.5
"""The weight of the newest sample in the moving average, which keeps the figures on a page from flickering."""


@dataclass(eq=False)
class Rates:
    """The smoothed transfer rates of one node. `observe_lag` is called every second with the event loop's lag in seconds."""

    me: NodeId
    traffic: Callable[[], Traffic]
    clock: Callable[[], float] = time.monotonic
    observe_lag: Callable[[float], None] = lambda seconds: None

    def __post_init__(self) -> None:
        self.loop_lag_seconds_max = 0.0
        """The longest lag of the event loop since the start."""
        self._before: Traffic = {}
        self._at = self.clock()
        self._rates: dict[NodeId, tuple[float, float]] = {}

    @property
    def per_node(self) -> Mapping[NodeId, tuple[float, float]]:
        """The bytes per second (received, sent) for each peer. The entry for this node's own id holds the totals."""
        received = sum(rate[0] for rate in self._rates.values())
        sent = sum(rate[1] for rate in self._rates.values())
        return {**self._rates, self.me: (received, sent)}

    async def run(self) -> None:
        """Sample the rates and the lag every second, until cancelled."""
        while True:
            pause_seconds = seconds_to_tick(SAMPLE_SECONDS)
            due_at = self.clock() + pause_seconds
            await asyncio.sleep(pause_seconds)
            lag_seconds = max(0.0, self.clock() - due_at)
            self.loop_lag_seconds_max = max(self.loop_lag_seconds_max, lag_seconds)
            self.observe_lag(lag_seconds)
            self.sample()

    def sample(self) -> None:
        """Update each peer's moving average with the traffic since the last sample."""
        now, traffic = self.clock(), dict(self.traffic())
        passed = max(1e-6, now - self._at)
        for node, total in traffic.items():
            before, rate = self._before.get(node, (0, 0)), self._rates.get(node, (0.0, 0.0))
            fresh = [(new - old) / passed for new, old in zip(total, before, strict=True)]
            smooth = [old + _SMOOTHING * (new - old) for new, old in zip(fresh, rate, strict=True)]
            self._rates[node] = (_zero_if_idle(smooth[0]), _zero_if_idle(smooth[1]))
        self._before, self._at = traffic, now


def _zero_if_idle(rate: float) -> float:
    """Round a rate below one byte per second to 0, which the moving average would otherwise never reach."""
    return rate if rate >= 1.0 else 0.0
