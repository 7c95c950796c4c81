"""One thing that an installation consists of, and carrying a list of them out, or only saying what would be done."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import typer

from ralnode.api import RalnodeError
from ralnode.api.files import atomic_write


@dataclass(frozen=True, slots=True)
class Step:
    what: str
    """Completes "would …" and "done: …"."""
    is_done: Callable[[], bool]
    do: Callable[[], None]
    is_slow: bool = False


@dataclass(slots=True)
class Plan:
    """What must happen to existing nodes."""

    steps: list[Step] = field(default_factory=list)
    moved: list[str] = field(default_factory=list)
    """Units whose node the steps move."""
    faults: dict[str, RalnodeError] = field(default_factory=dict)
    """Units whose node cannot be found or moved. Their drop-ins stay as they are, while an upgrade goes on."""
    notes: list[str] = field(default_factory=list)
    """For the user, at the end."""


@dataclass(frozen=True, slots=True)
class StepReport:
    what: str
    state: str
    """`done`, `kept` (nothing to do), or `would`."""


def carry_out(steps: Iterable[Step], *, dry_run: bool) -> Iterator[StepReport]:
    """One report per step, after it. What fails ends it with its own error; running it again goes on from there."""
    for step in steps:
        if step.is_done():
            yield StepReport(step.what, "kept")
        elif dry_run:
            yield StepReport(step.what, "would")
        else:
            if step.is_slow:
                typer.echo(f"next: {step.what}; between disks that takes a while", err=True)
            step.do()
            yield StepReport(step.what, "done")


def never() -> bool:
    """For what is done each time."""
    return False


def write_step(place: Path, text: str) -> Step:
    """A file that all users may read."""

    def write() -> None:
        place.parent.mkdir(parents=True, exist_ok=True)
        atomic_write(place, text.encode(), 0o644)

    return Step(
        f"write {place}",
        lambda: place.is_file() and place.read_text(encoding="utf-8") == text,
        write,
    )
