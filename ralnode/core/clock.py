"""The time, as the engine wants it. The only place of the node that reads both clocks."""

from __future__ import annotations

import time

from ralnode.api import Instant


def clock() -> Instant:
    return Instant(time.monotonic(), time.time_ns() // 1_000_000)
