"""Estimates when the pool will be full, by dividing today's free space by the recent growth. The module does no IO.

Growth is taken from the usage alone, so a new or lost disk moves the date at once and is never mistaken for a trend.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from enum import StrEnum
from typing import Final, NamedTuple

from ralnode.monitoring.usage import UsageDay

_SPAN_DAYS_MIN: Final = 14
"""Two weeks show a weekly backup twice, which tells it from a single import."""
_SAMPLES_MIN: Final = 7
_SPAN_DAYS_MAX: Final = 90
"""Growth is averaged over both spans. The faster growth counts, because a late warning is the worse error."""
_DAYS_OFF_MAX: Final = 2
"""The days by which the short span may shrink, because the machine was off at its start."""
_QUIET_DAYS: Final = 35
"""Growth has ended after this long without any. A monthly backup comes sooner."""
_BURST_STEPS_MAX: Final = 5
"""The most recorded days that a one-off change may take. Importing some terabytes takes several."""
_BURST_FACTOR: Final = 3
"""A one-off change is more than this many times as fast as any other change of that length."""
_HORIZON_DAYS: Final = 3 * 365
"""Three months of history say nothing about a date beyond this."""


class Outlook(StrEnum):
    """The kind of a forecast. Only `filling` comes with a date."""

    UNKNOWN = "unknown"
    """The free space cannot be measured now, or this machine's clock is wrong."""
    FULL = "full"
    """There is no room for more."""
    TOO_LITTLE_HISTORY = "too little history"
    """The last 90 days have fewer than 7 measurements, or these span less than 14 days."""
    NOT_GROWING = "not growing"
    """The usage is level or falls, apart from a one-off change."""
    DISTANT = "distant"
    """The room lasts for more than three years."""
    FILLING = "filling"
    """The room runs out within three years."""


@dataclass(frozen=True, slots=True)
class Forecast:
    """An estimate of when the pool will be full."""

    outlook: Outlook
    """The kind of forecast. Only `filling` comes with `days_left` and `full_date`."""
    basis_days: int = 0
    """The length of the period that the estimate rests on."""
    growth_bytes_per_day: int = 0
    """The mean growth. Files with more copies than the default count as larger in proportion."""
    one_off_bytes: int = 0
    """The size of an import that was left out of the growth. It is negative for a deletion."""
    days_left: int | None = None
    """The number of days until the pool is full; None without such a forecast."""
    full_date: str | None = None
    """The day on which the room runs out at this growth, as YYYY-MM-DD."""


class _Point(NamedTuple):
    age_days: int
    size_bytes: int


class _Trend(NamedTuple):
    basis_days: int
    bytes_per_day: int
    one_off_bytes: int = 0


def forecast(days: Sequence[UsageDay], default_copies: int) -> Forecast:
    """Extrapolate from measurements in ascending order, the last of which is the present one. Days may be missing."""
    latest = days[-1]
    if latest.capacity_bytes is None:
        return Forecast(Outlook.UNKNOWN)
    free_bytes, today = latest.capacity_bytes - latest.used_bytes, date.fromisoformat(latest.date)
    if free_bytes <= 0:
        return Forecast(Outlook.FULL)
    points = [
        _Point((today - date.fromisoformat(day.date)).days, max(day.used_bytes, day.copy_bytes // default_copies))
        for day in days
    ]
    recent = [point for point in points if point.age_days <= _SPAN_DAYS_MAX]
    if len(recent) < _SAMPLES_MIN or recent[0].age_days < _SPAN_DAYS_MIN:
        return Forecast(Outlook.TOO_LITTLE_HISTORY, recent[0].age_days)
    trends, latest_weeks = [_trend(recent)], [point for point in recent if point.age_days <= _SPAN_DAYS_MIN]
    if len(latest_weeks) >= _SAMPLES_MIN and latest_weeks[0].age_days >= _SPAN_DAYS_MIN - _DAYS_OFF_MAX:
        trends.append(_trend(latest_weeks))
    trend = max(trends, key=lambda each: each.bytes_per_day)
    if trend.bytes_per_day <= 0:
        return Forecast(Outlook.NOT_GROWING, *trend)
    if _has_levelled_off(points):
        return Forecast(Outlook.NOT_GROWING, _QUIET_DAYS)
    days_left = math.ceil(free_bytes / trend.bytes_per_day)
    if days_left > _HORIZON_DAYS:
        return Forecast(Outlook.DISTANT, *trend)
    return Forecast(Outlook.FILLING, *trend, days_left, (today + timedelta(days_left)).isoformat())


def _has_levelled_off(points: Sequence[_Point]) -> bool:
    """Tell whether the usage is at its lowest since a measurement that is at least `_QUIET_DAYS` old."""
    older_count = sum(point.age_days >= _QUIET_DAYS for point in points)
    return older_count > 0 and all(point.size_bytes >= points[-1].size_bytes for point in points[older_count - 1 :])


def _trend(points: Sequence[_Point]) -> _Trend:
    """Return the mean growth. Exclude the largest change as an outlier if it is much faster than all others."""
    steps = min(_BURST_STEPS_MAX, (len(points) - 1) // 3)
    stretches = [_change(first, last) for first, last in zip(points, points[steps:], strict=False)]
    largest = max(range(len(stretches)), key=lambda index: abs(stretches[index][1]))
    others = [abs(size / days) for index, (days, size) in enumerate(stretches) if abs(index - largest) >= steps]
    total_days, total_bytes = _change(points[0], points[-1])
    burst_days, burst_bytes = stretches[largest]
    # A stretch that covers most of the period, because the machine was off, is the trend and no exception to it.
    if abs(burst_bytes / burst_days) <= _BURST_FACTOR * max(others) or 2 * burst_days > total_days:
        return _Trend(total_days, round(total_bytes / total_days))
    rate = round((total_bytes - burst_bytes) / (total_days - burst_days))
    return _Trend(total_days, rate, burst_bytes - rate * burst_days)


def _change(first: _Point, last: _Point) -> tuple[int, int]:
    """Return the days and the bytes between two points."""
    return first.age_days - last.age_days, last.size_bytes - first.size_bytes
