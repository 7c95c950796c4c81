"""Times as people write them after an `@`: `yesterday`, `2026-12-01`, `2026-12-01T14:30`, `3h`, `2d`; as programs do, to the millisecond."""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from typing import Final

from ralnode.api import NotFoundError

_AGO: Final = re.compile(r"(\d{1,6})\s*(m|min|h|d|days?)(\s+ago)?")
_MS: Final = {"m": 60_000, "h": 3_600_000, "d": 86_400_000}

_UNITS: Final = {
    len("2026-12-01"): timedelta(days=1, milliseconds=-1),
    len("2026-12-01 14:30"): timedelta(minutes=1, milliseconds=-1),
    len("2026-12-01 14:30:05"): timedelta(seconds=1, milliseconds=-1),
}


def parse_time(text: str, now_ms: int) -> int:
    """Unix milliseconds. A day means its end, by this machine's time zone, and so do a minute and a second. Raises NotFoundError: what
    stands before the `@` is then no name either."""
    word = text.strip().lower()
    if word == "yesterday":
        today = datetime.fromtimestamp(now_ms / 1000).replace(hour=0, minute=0, second=0, microsecond=0)
        return int(today.timestamp() * 1000) - 1
    if found := _AGO.fullmatch(word):
        return max(0, now_ms - int(found[1]) * _MS[found[2][0]])
    try:
        time = datetime.fromisoformat(text.strip())
        time += _UNITS.get(max(len(text.strip()), len("2026-12-01")), timedelta())
        return round(time.timestamp() * 1000)
    except (ValueError, OverflowError):
        raise NotFoundError(
            f"{text[:80]!r} is neither part of a name nor a time. Times are yesterday, 2026-12-01, 2026-12-01T14:30, 3h or 2d"
        ) from None
