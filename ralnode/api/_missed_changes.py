"""Builds the message for `NAMES_IN_DOUBT`, which reads better as one clause than as a count followed by a text."""

from __future__ import annotations

from typing import Final

from ralnode.api.problems import NAMES_IN_DOUBT, Problem

TEXT_BEFORE_TIME: Final = "those made on other machines since "
"""The beginning of the problem's text. Release 0.5.0 sends these words too, and shows them as they are."""


def describe_missed_changes(problem: Problem) -> str:
    """Return the words that follow the machine's name, or "" if the problem has another kind or names no time."""
    if problem.kind != NAMES_IN_DOUBT:
        return ""
    since = problem.text.partition(TEXT_BEFORE_TIME)[2]
    return f"may lack changes made since {since}" if since else ""
