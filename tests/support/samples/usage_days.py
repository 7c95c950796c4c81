"""Made-up histories of a pool's usage."""

from dataclasses import asdict
from datetime import date, timedelta

from ralnode.monitoring.forecast import forecast
from ralnode.monitoring.recorder import UsageAnswer
from ralnode.monitoring.usage import UsageDay

GB = 10**9
TODAY = date(2026, 6, 30)


def days_of(sizes_gb, capacity_gb=1000, copies=2, today=TODAY):
    """Return one day for each size, ending today. None stands for a day on which the machine was off."""
    sizes = list(sizes_gb)
    return [
        UsageDay(str(today - timedelta(len(sizes) - number)), size * GB, copies * size * GB, capacity_gb * GB)
        for number, size in enumerate(sizes, 1)
        if size is not None
    ]


def usage_answer(days):
    return asdict(UsageAnswer(tuple(days), forecast(days, 2)))
