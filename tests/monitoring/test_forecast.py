"""The forecast names a date only when the history supports one."""

from dataclasses import replace
from itertools import accumulate

import pytest
from samples.usage_days import GB, days_of

from ralnode.monitoring.forecast import Forecast, Outlook, forecast


def grown(*steps):
    return list(accumulate(steps, initial=100))


def test_steady_growth_gives_the_day_on_which_the_room_runs_out():
    assert forecast(days_of(grown(*[10] * 30)), 2) == Forecast(Outlook.FILLING, 30, 10 * GB, 0, 60, "2026-08-29")


WITHOUT_DATE = {
    "the first day": ([5], Outlook.TOO_LITTLE_HISTORY),
    "thirteen days": (grown(*[10] * 13), Outlook.TOO_LITTLE_HISTORY),
    "two distant days": ([1, *[None] * 40, 500], Outlook.TOO_LITTLE_HISTORY),
    "off for months": ([*range(30), *[None] * 100, 500], Outlook.TOO_LITTLE_HISTORY),
    "level": ([100] * 30, Outlook.NOT_GROWING),
    "shrinking": (grown(*[-1] * 30), Outlook.NOT_GROWING),
    "an import today": (grown(*[0] * 30, 800), Outlook.NOT_GROWING),
    "a first import of four days": (grown(*[200] * 4, *[0] * 10), Outlook.NOT_GROWING),
    "an import while off": ([*[1] * 20, *[None] * 9, *[800] * 9], Outlook.NOT_GROWING),
    "a long import that has ended": (grown(*[40] * 20, *[0] * 35), Outlook.NOT_GROWING),
    "one misdated day": ([*[500] * 20, 3, *[500] * 20], Outlook.NOT_GROWING),
    "slow": (grown(*[0, 1] * 20), Outlook.DISTANT),
    "full": ([1000], Outlook.FULL),
}


@pytest.mark.parametrize(("sizes", "outlook"), WITHOUT_DATE.values(), ids=WITHOUT_DATE)
def test_no_date_is_invented(sizes, outlook):
    found = forecast(days_of(sizes), 2)
    assert (found.outlook, found.days_left, found.full_date) == (outlook, None, None)


GROWING = {
    "beside an import": (grown(*[2] * 20, 302, *[2] * 20), 2, 300),
    "beside a deletion": (grown(*[2] * 20, -98, *[2] * 20), 2, -100),
    "weekly backups": (grown(*[0, 0, 0, 0, 0, 0, 70] * 2), 10, 0),
    "monthly backups": (grown(*[*[0] * 29, 90] * 3), 3, 0),
    "on once a week": ([2 * day if day % 7 == 0 else None for day in range(71)], 2, 0),
    "faster lately, and off two weeks ago": ([*range(70), 100, None, *range(140, 420, 20)], 20, 0),
    "faster lately": (grown(*[1] * 70, *[20] * 14), 20, 0),
}


@pytest.mark.parametrize(("sizes", "rate_gb", "one_off_gb"), GROWING.values(), ids=GROWING)
def test_recurring_growth_counts_and_a_one_off_change_is_named(sizes, rate_gb, one_off_gb):
    found = forecast(days_of(sizes), 2)
    assert found.outlook is Outlook.FILLING
    assert (found.growth_bytes_per_day, found.one_off_bytes) == (rate_gb * GB, one_off_gb * GB)


@pytest.mark.parametrize(("capacity_bytes", "days_left"), [(2000 * GB, 160), (500 * GB, 10), (None, None)])
def test_only_the_present_capacity_counts(capacity_bytes, days_left):
    *earlier, today = days_of(grown(*[10] * 30))
    assert forecast([*earlier, replace(today, capacity_bytes=capacity_bytes)], 2).days_left == days_left


def test_files_with_more_copies_fill_the_pool_sooner():
    assert forecast(days_of(grown(*[10] * 30), copies=3), 2).days_left == 40
