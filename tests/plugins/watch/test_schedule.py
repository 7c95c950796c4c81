"""The periodic tasks of a watched folder fall due in time, and take only a small share of it."""

import pytest

from ralnode_watch.backlog import BATCH_FILES, RETRY_SECONDS, SETTLE_SECONDS
from ralnode_watch.schedule import CONFIRMATION_SECONDS, POLL_SECONDS, RESCAN_SECONDS, Schedule

YEAR_SECONDS = 365 * 86_400


def assert_falls_due_at(moment, is_due):
    assert (is_due(moment - 0.01), is_due(moment + 0.01)) == (False, True)


@pytest.mark.parametrize(
    ("has_inotify", "listing_seconds", "interval_seconds"),
    [(True, 0, RESCAN_SECONDS), (False, 0, POLL_SECONDS), (True, 60, 1200), (False, 1, 20)],
)
def test_a_full_scan_is_repeated_and_takes_at_most_a_twentieth_of_the_time(
    has_inotify, listing_seconds, interval_seconds
):
    schedule = Schedule(0)
    schedule.note_listing(500)  # This belongs to the earlier scan.
    schedule.note_full_scan_queued(1000)
    schedule.note_listing(listing_seconds)
    assert_falls_due_at(1000 + interval_seconds, lambda now: schedule.is_full_scan_due(now, has_inotify=has_inotify))


def test_many_unreadable_files_and_a_slow_comparison_are_repeated_less_often():
    schedule = Schedule(0)
    schedule.note_retry(100, 2 * BATCH_FILES)
    assert_falls_due_at(100 + 3 * RETRY_SECONDS, schedule.is_retry_due)
    schedule.note_comparison(100, 102)
    assert_falls_due_at(140, schedule.is_comparison_due)


def test_files_that_leave_just_after_the_start_are_confirmed_only_once_the_peers_were_heard():
    schedule = Schedule(0)
    schedule.note_files_gone(0)
    assert_falls_due_at(RETRY_SECONDS, schedule.is_confirmation_due)


def test_confirmations_go_on_until_all_files_are_confirmed_and_begin_again_when_one_leaves():
    schedule = Schedule(0)
    schedule.note_confirmation(100, unconfirmed_count=100)
    assert_falls_due_at(100 + 2 * CONFIRMATION_SECONDS, schedule.is_confirmation_due)
    schedule.note_confirmation(200, unconfirmed_count=0)
    assert not schedule.is_confirmation_due(YEAR_SECONDS)
    schedule.note_files_gone(300)
    schedule.note_files_gone(301)
    assert_falls_due_at(300 + SETTLE_SECONDS, schedule.is_confirmation_due)


def test_healing_waits_for_the_lists_of_blocks_but_not_for_ever():
    schedule = Schedule(0)
    schedule.note_healing(100, 101)
    due_at = 100 + RESCAN_SECONDS
    assert_falls_due_at(due_at, lambda now: schedule.is_healing_due(now, are_blocks_listed=True))
    assert_falls_due_at(due_at + RESCAN_SECONDS, lambda now: schedule.is_healing_due(now, are_blocks_listed=False))
    schedule.heal_at_once(150)
    assert schedule.is_healing_due(150, are_blocks_listed=True)


def test_the_checks_of_replicas_can_be_postponed():
    schedule = Schedule(0)
    schedule.postpone_checks_of_replicas(1000)
    assert_falls_due_at(1000 + CONFIRMATION_SECONDS, schedule.is_confirmation_due)
    assert_falls_due_at(1000 + CONFIRMATION_SECONDS, lambda now: schedule.is_healing_due(now, are_blocks_listed=True))
