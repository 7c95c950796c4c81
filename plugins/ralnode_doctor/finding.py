"""The input of the doctor's checks (`Target`) and their results (`Finding`), which command.py collects into a
`Diagnosis`.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from ralnode.api import ClusterStatus
from ralnode.cli.client import NodeClient
from ralnode.control.protocol.answers import ConfigRow
from ralnode.core.config.effective import Config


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
    remedy: str = ""
    """The advice for the user, or an empty string if no action is needed."""


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The complete report of `ralnode doctor`."""

    findings: tuple[Finding, ...]
    config: tuple[ConfigRow, ...]
    """The effective configuration, with where each value came from."""
    is_running: bool

    @property
    def worst(self) -> Level:
        return max((each.level for each in self.findings), key=list(Level).index, default=Level.OK)


@dataclass(frozen=True, slots=True)
class Target:
    """The node that is checked. `status` is None if the node is not running."""

    config: Config
    client: NodeClient
    status: ClusterStatus | None


def ok(about: str, found: str) -> Finding:
    return Finding(Level.OK, about, found)


def warning(about: str, found: str, remedy: str) -> Finding:
    return Finding(Level.WARNING, about, found, remedy)


def bad(about: str, found: str, remedy: str) -> Finding:
    return Finding(Level.BAD, about, found, remedy)
