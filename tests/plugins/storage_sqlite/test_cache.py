"""Whose day it is that staged blocks stay for."""

from ralnode_storage_sqlite.cache import Cache


def test_the_day_stands_still_while_an_add_goes_on() -> None:
    now = 0.0
    cache = Cache(lambda: now)
    for _ in range(3 * 24 * 60):  # three days of an add that waits for room now and then
        cache.note_staging()
        now += 60
    assert cache.minute == 1
    now += 24 * 3600
    assert 23 * 60 < cache.minute <= 24 * 60 + 1, "then it goes on"
