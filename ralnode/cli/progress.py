"""Draws progress bars on standard error, unless that is no terminal or `--json` was given, and reads an add's progress
lines.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any

import typer

from ralnode.api import UnavailableError
from ralnode.cli.context import global_options
from ralnode.cli.output import can_show_progress
from ralnode.cli.text import clean
from ralnode.protocol.adds import AddedAnswer, AddProgress
from ralnode.protocol.jsonable import from_jsonable

if TYPE_CHECKING:
    from rich.progress import Progress


def read_results(lines: Iterable[dict[str, Any]], on_progress: Callable[[AddProgress], None]) -> Iterator[AddedAnswer]:
    """Yield the results among the lines of an add's answer, and pass progress lines to `on_progress`. Raise UnavailableError
    if there is no result.
    """
    count = 0
    for line in lines:
        if "result" in line:
            count += 1
            yield from_jsonable(AddedAnswer, line["result"])
        else:
            on_progress(from_jsonable(AddProgress, line["progress"]))
    if not count:
        raise UnavailableError("the node stopped answering; see its log. Run the same command again to resume")


class Meter:
    """A context manager for one progress bar that counts bytes. Its methods do nothing where no bar is shown."""

    def __init__(self, ctx: typer.Context, what: str, total_bytes: int | None) -> None:
        self._progress: Progress | None = None
        if can_show_progress() and not global_options(ctx).json:
            self._progress = _new_progress()
            self._task = self._progress.add_task(clean(what), total=total_bytes)
            self._progress.advance(self._task, 0)  # or the first speed is that of two reports within a millisecond

    def __enter__(self) -> Meter:
        if self._progress:
            self._progress.start()
        return self

    def __exit__(self, *_error: object) -> None:
        if self._progress:
            self._progress.stop()

    def at(self, done_bytes: int, total_bytes: int | None = None, what: str | None = None) -> None:
        """Set the bytes done, and the total and the description unless they are None."""
        if self._progress:
            self._progress.update(
                self._task, completed=done_bytes, total=total_bytes, description=clean(what) if what else None
            )

    def advance(self, more_bytes: int) -> None:
        if self._progress:
            self._progress.advance(self._task, more_bytes)

    def say(self, text: str) -> None:
        """Print a line above the bar, if the bar is shown."""
        if self._progress:
            self._progress.console.print(clean(text))

    def tell(self, text: str) -> None:
        """Print a line on standard error, also if no bar is shown."""
        if self._progress:
            self.say(text)
        else:
            typer.echo(clean(text), err=True)


def _new_progress() -> Progress:
    from rich import progress as rich

    from ralnode.cli.console import TextConsole

    console = TextConsole(stderr=True)
    return rich.Progress(
        rich.TextColumn("{task.description}", markup=False), rich.BarColumn(), rich.DownloadColumn(),
        rich.TransferSpeedColumn(), rich.TimeRemainingColumn(), console=console, transient=True,
    )  # fmt: skip
