"""A start that hangs is reported, and one that is only long is not."""

import itertools
import threading

import pytest
from waits import LIMIT_SECONDS, wait_for

from ralnode.identity.disk import stalls
from ralnode.identity.disk.stalls import Activity, StartWatch


@pytest.fixture
def measurements(monkeypatch):
    """Make the process seem to transfer data all the time, and return the list of its measurements."""
    taken, transfers = [], itertools.count()

    def measure():
        taken.append(Activity(0.0, next(transfers)))
        return taken[-1]

    monkeypatch.setattr(stalls, "activity_of_process", measure)
    return taken


def test_activity_counts_as_progress_only_until_the_node_is_open(measurements):
    reported, opened = threading.Event(), threading.Event()
    watch = StartWatch(0.02, reported.set, opened.is_set)
    try:
        wait_for(lambda: len(measurements) > 20)
        assert not reported.is_set()
        opened.set()
        assert reported.wait(LIMIT_SECONDS)
    finally:
        watch.end()


def test_a_start_that_has_ended_is_not_reported():
    reported = threading.Event()
    StartWatch(LIMIT_SECONDS, reported.set, lambda: True).end()
    wait_for(lambda: all(thread.name != "start watch" for thread in threading.enumerate()))
    assert not reported.is_set()
