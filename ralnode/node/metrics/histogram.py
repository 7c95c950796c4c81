"""Provides a Prometheus histogram of durations. Its buckets are fixed, so it takes constant memory and is cheap to
update.

The node uses it for store commits, planning and the lag of the event loop.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from itertools import accumulate
from typing import Final

from ralnode.api import Metric
from ralnode.node.metrics.table import sample

SECONDS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0)
"""The buckets' upper bounds. They range from a commit on an NVMe drive to a disk that has to spin up."""


class Histogram:
    """One histogram with its labels. It is not thread-safe, so use it only on the event loop."""

    def __init__(self, name: str, **labels: str) -> None:
        self._name = name
        self._labels = labels
        self._counts = [0] * (len(SECONDS) + 1)
        self._sum = 0.0

    def observe(self, seconds: float) -> None:
        self._counts[bisect_left(SECONDS, seconds)] += 1
        self._sum += seconds

    def samples(self) -> Iterator[Metric]:
        """Yield the cumulative buckets in ascending order, then the sum and the count."""
        bounds = [*(f"{bound:g}" for bound in SECONDS), "+Inf"]
        for bound, count in zip(bounds, accumulate(self._counts), strict=True):
            yield sample(self._name, count, "_bucket", **self._labels, le=bound)
        yield sample(self._name, self._sum, "_sum", **self._labels)
        yield sample(self._name, sum(self._counts), "_count", **self._labels)
