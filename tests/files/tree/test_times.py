"""The times that users write after the `@` of a path are parsed correctly."""

from datetime import datetime
from time import tzset

import pytest

from ralnode.api import NotFoundError
from ralnode.text.times import parse_time

NOW = datetime(2026, 12, 17, 15, 30)


@pytest.mark.parametrize(
    ("text", "time"),
    [
        ("yesterday", datetime(2026, 12, 16, 23, 59, 59, 999_000)),
        (" Yesterday ", datetime(2026, 12, 16, 23, 59, 59, 999_000)),
        ("2026-12-01", datetime(2026, 12, 1, 23, 59, 59, 999_000)),
        ("20261201", datetime(2026, 12, 1, 23, 59, 59, 999_000)),
        ("2026-12-01T14:30", datetime(2026, 12, 1, 14, 30, 59, 999_000)),
        ("2026-12-01 14:30:05", datetime(2026, 12, 1, 14, 30, 5, 999_000)),
        ("2026-12-01 14:30:05.123", datetime(2026, 12, 1, 14, 30, 5, 123_000)),
        ("today", datetime(2026, 12, 17, 23, 59, 59, 999_000)),
        ("14:30", datetime(2026, 12, 17, 14, 30, 59, 999_000)),
        ("6 PM", datetime(2026, 12, 16, 18)),
        ("yesterday 18:00", datetime(2026, 12, 16, 18)),
        ("2026-12-01T00:00", datetime(2026, 12, 1)),
        ("14:00:00", datetime(2026, 12, 17, 14, 0, 0, 999_000)),
        ("last monday", datetime(2026, 12, 14, 23, 59, 59, 999_000)),
        ("2026-12-01 9:30", datetime(2026, 12, 1, 9, 30, 59, 999_000)),
        ("13.12.2026", datetime(2026, 12, 13, 23, 59, 59, 999_000)),
        ("Dec 1, 2026", datetime(2026, 12, 1, 23, 59, 59, 999_000)),
        ("20261201-143005", datetime(2026, 12, 1, 14, 30, 5)),
        ("1w", datetime(2026, 12, 10, 15, 30)),
        ("2 hours ago", datetime(2026, 12, 17, 13, 30)),
        ("2 h 5 min ago", datetime(2026, 12, 17, 13, 25)),
        ("30m", datetime(2026, 12, 17, 15, 0)),
        ("3h", datetime(2026, 12, 17, 12, 30)),
        ("2 days ago", datetime(2026, 12, 15, 15, 30)),
        ("999999d", datetime.fromtimestamp(0)),
    ],
)
def test_times_are_read_by_this_machine_s_zone(text: str, time: datetime) -> None:
    assert parse_time(text, int(NOW.timestamp() * 1000)) == int(time.timestamp() * 1000)


@pytest.mark.parametrize(
    "text", ["1970-01-02 00.15", "1970-01-02 00:15 UTC", "Fri, 02 Jan 1970 00:15:59 GMT", "1970-01-02T00:15:59.999Z"]
)
def test_times_printed_in_utc_are_typed_back_in_any_zone(text: str) -> None:
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "EST5")
            tzset()
            assert parse_time(text, 0) == (86_400 + 16 * 60) * 1000 - 1
    finally:
        tzset()


def test_a_full_hour_in_the_name_of_a_conflict_copy_still_means_the_end_of_its_minute() -> None:
    assert parse_time("1970-01-01 01:00 UTC", 0) == 3_600_000
    assert parse_time("1970-01-01 01.00", 0) == 3_659_999


def test_day_and_month_are_not_guessed() -> None:
    with pytest.raises(NotFoundError, match="2026-01-02 or 2026-02-01"):
        parse_time("01/02/2026 14:30", 0)


def test_a_time_may_name_its_zone() -> None:
    assert parse_time("1970-01-01T01:00:01+01:00", 0) == 1000


@pytest.mark.parametrize(
    "text", ["", "2x.png", "home.txt", "2026-13-01", "h", "-3h", "1.10", "25:00", "13pm", "2026-12-01 20.5"]
)
def test_anything_else_is_part_of_a_name_that_is_not_there(text: str) -> None:
    with pytest.raises(NotFoundError, match="neither part of a name nor a time"):
        parse_time(text, 0)


@pytest.mark.parametrize("text", ["3M", "3M ago", "1y3m"])
def test_an_age_that_could_be_minutes_or_months_is_refused(text):
    with pytest.raises(NotFoundError, match="3min or 3mo"):
        parse_time(text, 0)
