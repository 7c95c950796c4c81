"""The results of the checks that `ralnode doctor` runs. A plugin adds its own checks with the hook `provide_checks`."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Level(StrEnum):
    """The severity of a finding. BAD means that the node does not work or data is in danger. WARNING means that
    something will not work as users expect.
    """

    OK = "ok"
    WARNING = "warning"
    BAD = "bad"


@dataclass(frozen=True, slots=True)
class Finding:
    """One result of a check."""

    level: Level
    about: str
    """The topic, in a word or two."""
    found: str
    """The observation, as the user reads it."""
    remedy: str = ""
    """The advice for the user, or an empty string if no action is needed."""
