"""The table of access times has a fixed size, and never makes a marked file look older."""

import random

import pytest

from ralnode_command_mount.client import access_times
from ralnode_command_mount.client.access_times import AccessTimes

NOW_NS = 18 * 10**17


@pytest.mark.slow
@pytest.mark.release(reason="CI keeps the small table")
def test_with_two_hundred_thousand_marks_the_other_files_still_age():
    times = AccessTimes()
    for number in range(200_000):
        times.mark(f"used/{number}", NOW_NS)
    assert all(times.marked_ns(f"used/{number}") >= NOW_NS for number in range(200_000))
    assert not any(times.marked_ns(f"unused/{number}") for number in range(20_000))


def test_a_table_that_overflows_loses_no_mark(monkeypatch):
    monkeypatch.setattr(access_times, "_BUCKET_COUNT", 2)
    times, latest, rng = AccessTimes(), {}, random.Random(1)
    for _ in range(300):
        path, time_ns = str(rng.randrange(60)), NOW_NS + rng.randrange(10**12)
        times.mark(path, time_ns)
        latest[path] = max(time_ns, latest.get(path, 0))
        assert all(times.marked_ns(each) >= said_ns for each, said_ns in latest.items())
