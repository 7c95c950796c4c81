"""`Step` is one repeatable change to the machine. The install plugin plans and carries out many steps. The watch plugin
carries out one, which data_folder_dropin.py builds.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from ralnode.api.files import atomic_write


@dataclass(frozen=True, slots=True)
class Step:
    """One change to the machine, with the test whether it has already been made."""

    what: str
    """The description for the user. It is printed after "would" or "done:"."""
    do: Callable[[], object]
    is_done: Callable[[], bool] = lambda: False
    """The test whether the change is in place. A step without one runs every time."""
    is_slow: bool = False


def write_step(place: Path, text: str) -> Step:
    """Return the step that writes a text file which all users may read."""

    def write() -> None:
        place.parent.mkdir(parents=True, exist_ok=True)
        atomic_write(place, text.encode(), 0o644)

    return Step(f"write {place}", write, lambda: place.is_file() and place.read_text(encoding="utf-8") == text)
