"""The usage panel words each forecast, and plots the days where they belong."""

from dataclasses import replace

import pytest
from page.status import status
from samples.usage_days import days_of, usage_answer

from ralnode.api import EventLine
from ralnode_ui_web.repairs import repairs
from ralnode_ui_web.usage import usage_panel


@pytest.mark.parametrize(("days", "words", "is_urgent"), [
    (days_of([0]), "too early", False),
    (days_of([1000]), "no room", True),
    (days_of([*[1] * 20, 501]), "one-off increase of 500 GB", False),
    (days_of(range(20), 5000), "more than three years", False),
    (days_of(range(20), 20), "in about 1 day, around 1 July", True),
    (days_of(range(20), 61), "in about 6 weeks, around 11 August", False),
    ([replace(days_of([0])[0], capacity_bytes=None)], "no forecast", False),
])  # fmt: skip
def test_every_outlook_has_its_words(days, words, is_urgent):
    panel = usage_panel(usage_answer(days))
    assert words in " ".join((panel.sentence, *panel.reasons))
    assert panel.is_urgent == is_urgent


def test_days_without_a_record_keep_their_width_and_are_not_drawn_as_measured():
    chart = usage_panel(usage_answer(days_of([100, 200, *[None] * 7, 400, 500]))).chart
    assert chart.paths["measured"] == "M0 90L10 80h0M90 60L100 50h0"
    assert chart.paths["gap"] == "M10 80L90 60h0"
    assert chart.time_ticks == ((0, "20 Jun"), (30, "23 Jun"), (60, "26 Jun"), (90, "29 Jun"))
    assert chart.size_ticks[-1] == (0, "1 TB")


@pytest.mark.parametrize(("ahead_ms", "is_recent"), [(-1000, True), (10**10, False)])
def test_an_error_that_a_wrong_clock_has_dated_ahead_is_not_recent(ahead_ms, is_recent):
    now = status(3)
    found = repairs(replace(now, events=(EventLine(now.unix_ms + ahead_ms, "error", "it broke"),)))
    assert any("in the last hour" in each.title for each in found) == is_recent
