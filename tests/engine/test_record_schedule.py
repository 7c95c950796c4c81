"""When a node brings its record up to date and tells how far it has got."""

import pytest

from ralnode.api import Instant, NodeInfo, Usage
from ralnode.engine.burst import BurstDetector
from ralnode.engine.cluster.record_schedule import RecordSchedule
from ralnode.engine.pace import Pace


def schedule_of(node_count, burst=None):
    burst = burst or BurstDetector()
    return RecordSchedule(5.0, 1.0, lambda: node_count, burst, Pace(b"me", burst))


@pytest.mark.parametrize(("node_count", "factor"), [(1, 1.0), (50, 1.0), (200, 4.0), (1000, 20.0)])
def test_in_a_large_cluster_updates_are_rarer(node_count: int, factor: float) -> None:
    announcing = schedule_of(node_count)
    announcing.record_soon(Instant(100.0, 0))
    announcing.announce_soon(Instant(100.0, 0))
    assert announcing.record_at == 100.0 + 5.0 * factor
    assert announcing.wake_at == 100.0 + factor


def test_what_a_user_did_is_published_at_once_however_large_the_cluster_is() -> None:
    announcing = schedule_of(1000)
    announcing.announce_soon(Instant(100.0, 0))
    announcing.announce_soon(Instant(100.0, 0), 0.0)
    assert announcing.is_due(1, Instant(100.0, 0))
    assert not announcing.is_due(2, Instant(101.0, 0))


@pytest.mark.parametrize(("used_bytes", "is_told"), [(2_200_000, False), (48_000_000, True)])
def test_the_bytes_used_are_published_when_they_are_many_more_than_was_published(
    used_bytes: int, is_told: bool
) -> None:
    announcing, published = (
        schedule_of(4),
        NodeInfo(b"n" * 32, "nas", 10**11, 2_100_000),
    )
    assert announcing.is_worth_publishing(published, Usage(10**11, used_bytes)) is is_told


def test_a_burst_of_changes_is_announced_once_a_second_and_at_its_end() -> None:
    schedule, announced = schedule_of(3, burst := BurstDetector()), []
    for version in range(1, 81):
        burst.note_changes(1, version / 32)
        schedule.announce_change(now := Instant(version / 32, 0))
        announced += [version] if schedule.is_due(version, now) else []
    assert announced == [*range(1, 10), 42, 75]
    assert schedule.wake_at == 80 / 32 + 0.25
    assert schedule.is_due(80, Instant(schedule.wake_at, 0))
    schedule.announce_change(later := Instant(10.0, 0))
    assert schedule.is_due(81, later)
