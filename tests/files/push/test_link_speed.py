"""A link's measured speed decides how far a writer may run ahead of its peer."""

import pytest

from ralnode.api.limits import MIB
from ralnode.files.push.recipients import Link


def test_a_late_call_does_not_count_what_the_link_carried_before_it_as_its_own_speed():
    link = Link()
    calls = [link.begin(4 * MIB, 0.0, 0.0), link.begin(4 * MIB, 0.0, 0.0), link.begin(MIB, 0.0, 7.0)]
    for call in calls:
        link.end(call, 9.0, has_succeeded=True)
    assert link.bytes_per_second(since=0.0) == pytest.approx(MIB)


def test_a_link_that_is_never_idle_is_measured_at_its_full_speed():
    link = Link()
    calls = [link.begin(MIB, 0.0, 0.0), link.begin(MIB, 0.0, 0.0)]
    for now in range(1, 10):
        link.end(calls.pop(0), now, has_succeeded=True)
        calls.append(link.begin(MIB, 0.0, now))
        assert link.bytes_per_second(since=0.0) == pytest.approx(MIB)


def test_a_pause_between_calls_does_not_count():
    link = Link()
    link.begin(100, 0.0, 0.0)  # a small call that hangs
    for began_at in (1.0, 60.0):
        link.end(link.begin(MIB, 0.0, began_at), began_at + 1, has_succeeded=True)
        assert link.bytes_per_second(since=0.0) == pytest.approx(MIB)
