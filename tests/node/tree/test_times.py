"""What people write after an `@`."""

from datetime import datetime

import pytest

from ralnode.api import NotFoundError
from ralnode.node.namespace.times import parse_time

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
        ("30m", datetime(2026, 12, 17, 15, 0)),
        ("3h", datetime(2026, 12, 17, 12, 30)),
        ("2 days ago", datetime(2026, 12, 15, 15, 30)),
        ("999999d", datetime.fromtimestamp(0)),
    ],
)
def test_times_are_read_by_this_machine_s_zone(text: str, time: datetime) -> None:
    assert parse_time(text, int(NOW.timestamp() * 1000)) == int(time.timestamp() * 1000)


def test_a_time_may_name_its_zone() -> None:
    assert parse_time("1970-01-01T01:00:01+01:00", 0) == 1000


@pytest.mark.parametrize("text", ["", "2x.png", "home.txt", "2026-13-01", "h", "-3h", "3 weeks", "1234567d"])
def test_anything_else_is_part_of_a_name_that_is_not_there(text: str) -> None:
    with pytest.raises(NotFoundError, match="neither part of a name nor a time"):
        parse_time(text, 0)
