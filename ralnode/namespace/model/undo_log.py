"""`UndoLog` restores the in-memory state that a change has altered, when that change's transaction is rolled back.

A change runs again if another change of its group commit is refused. It must then find the same state as the first time.
"""

from __future__ import annotations

from collections.abc import Callable


class UndoLog:
    """The steps that undo what the open transaction has changed outside the database. Only the writer thread uses it."""

    def __init__(self) -> None:
        self._steps: list[Callable[[], object]] = []

    def __len__(self) -> int:
        return len(self._steps)

    def add(self, step: Callable[[], object]) -> None:
        """Have `step` called if the open transaction is rolled back. It must not raise."""
        self._steps.append(step)

    def undo(self, kept_count: int = 0) -> None:
        """Call and forget the steps, newest first, except the oldest `kept_count`."""
        while len(self._steps) > kept_count:
            self._steps.pop()()

    def clear(self) -> None:
        """Forget the steps, because the transaction is committed."""
        self._steps.clear()
