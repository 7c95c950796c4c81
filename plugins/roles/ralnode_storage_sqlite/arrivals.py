"""`Arrivals` remembers how far the segments had been written at earlier moments.

Records are only appended, so all blocks that arrived after a given time lie at or after one position in the segments.
They were hashed on arrival, so `SqliteStorage.drop_damaged_blocks` skips them.
"""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Callable
from operator import itemgetter
from typing import Final

from ralnode_storage_sqlite.index import Place

_MARKS_MAX: Final = 4096
"""The most moments that are remembered. Forgetting one only makes a check read some new blocks too."""


class Arrivals:
    """The time and the first place of recent commits. Use it only on the event loop."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._marks: list[tuple[float, Place]] = []

    def note(self, first: Place) -> None:
        """Note that new blocks have just been committed from this place on."""
        if len(self._marks) >= _MARKS_MAX:
            del self._marks[1 : _MARKS_MAX // 2 : 2]
        self._marks.append((self._clock(), first))

    def forget(self) -> None:
        """Treat all blocks as old. Call this when old blocks have been moved behind the new ones."""
        self._marks.clear()

    def first_within(self, seconds: float) -> Place | None:
        """Return the place from which all blocks have arrived within the last `seconds`, or None if none has."""
        at = bisect_left(self._marks, self._clock() - seconds, key=itemgetter(0))
        return self._marks[at][1] if at < len(self._marks) else None
