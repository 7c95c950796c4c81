"""Builds and reads the problem `NAMES_IN_DOUBT`, whose text names the absent machines and the time of the last contact.

Release 0.5.0 sends the same form without names, and shows any text as it is.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from typing import Final

from ralnode.api.problems import NAMES_IN_DOUBT, Problem

_TEXT: Final = re.compile(r"those made on (?P<machines>.+) since (?P<time>.+)")
_UNNAMED: Final = "other machines"
_SEPARATOR: Final = ", "


def missed_changes_problem(absent_names: Sequence[str], since: str) -> Problem:
    """Return the problem of a node that may lack changes. `absent_names` is empty if all unheard peers are online."""
    machines = _SEPARATOR.join(absent_names) or _UNNAMED
    return Problem(NAMES_IN_DOUBT, text=f"those made on {machines} since {since}")


def describe_missed_changes(problem: Problem) -> str:
    """Return the words that follow the machine's name, or "" if the problem has another kind or names no time."""
    match = _parse(problem)
    return f"may lack changes made since {match['time']}" if match else ""


def absent_machines(problem: Problem) -> list[str]:
    """Return the names of the absent machines whose changes may be missing, if the problem's text lists them."""
    match = _parse(problem)
    if match is None or match["machines"] == _UNNAMED:
        return []
    return match["machines"].split(_SEPARATOR)


def describe_remedy(absent_names: Sequence[str]) -> str:
    """Return the clause that tells the owner what to do about these absent machines."""
    if len(absent_names) == 1:
        return f"switch on {absent_names[0]}, or run `ralnode forget {shlex.quote(absent_names[0])}` if it is gone for good"
    listed = f"{_SEPARATOR.join(absent_names[:-1])} and {absent_names[-1]}"
    return f"switch on {listed}, or run `ralnode forget NAME` for any that is gone for good"


def _parse(problem: Problem) -> re.Match[str] | None:
    return _TEXT.fullmatch(problem.text) if problem.kind == NAMES_IN_DOUBT else None
