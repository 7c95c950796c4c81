"""Defines the colours and words with which commands show health and liveness."""

from __future__ import annotations

from typing import Final

from rich.text import Text

from ralnode.api import ClusterStatus, Health, Liveness
from ralnode.cli.advice import with_sudo
from ralnode.cli.text import clean
from ralnode.status.repair_outlook import announced_health

COLOURS: Final = {
    Health.HEALTHY: "green",
    Health.FULL: "yellow",
    Health.MOVING: "cyan",
    Health.TOO_FEW_MACHINES: "yellow",
    Health.NO_ROOM: "yellow",
    Health.UNCOPIED: "cyan",
    Health.REPAIRING: "yellow",
    Health.CHECKING: "cyan",
    Health.AT_RISK: "bold red",
    Health.UNAVAILABLE: "bold white on red",
}
LIVENESS: Final = {Liveness.ALIVE: "green", Liveness.SUSPECT: "yellow", Liveness.DEAD: "red", Liveness.LEFT: "dim"}


def sentence(status: ClusterStatus) -> Text:
    """Render the pool's health as a coloured label, followed by the headline and, below it, the details."""
    health = announced_health(status, status.health)
    text = Text.assemble((f" {health.value} ", f"{COLOURS[health]} reverse"), " ", with_sudo(clean(status.sentence)))
    if status.details:
        text.append(f"\n{with_sudo(clean(status.details))}")
    return text


def label(health: Health) -> Text:
    """Render a file's health in its colour. The words promise no repair, since that depends on the whole pool."""
    words = "needs new copies" if health is Health.REPAIRING else health.value
    return Text(words, style=COLOURS[health])
