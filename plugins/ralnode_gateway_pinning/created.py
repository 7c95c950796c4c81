"""The clock that gives each pin a unique `created` time.

Clients page through pins by that time, so one of two pins with equal times could be skipped. `Book` loads the clock
when it opens.
"""

from __future__ import annotations

import aiosqlite


class CreatedClock:
    """A source of strictly increasing times in milliseconds, even if the machine's clock is set back."""

    def __init__(self, last_ms: int) -> None:
        self._last_ms = last_ms

    @classmethod
    async def load(cls, db: aiosqlite.Connection) -> CreatedClock:
        """Return a clock that continues after the newest stored pin. Equal times in the database are first moved apart,
        keeping the listing's order.
        """
        clock, moved = cls(0), []
        oldest_first = "SELECT request_id, created_ms FROM pins ORDER BY created_ms, request_id DESC"
        for request_id, stored_ms in await db.execute_fetchall(oldest_first):
            if (unique_ms := clock.next_ms(stored_ms)) != stored_ms:
                moved.append((unique_ms, request_id))
        if moved:
            await db.executemany("UPDATE pins SET created_ms = ? WHERE request_id = ?", moved)
            await db.commit()
        return clock

    def next_ms(self, now_ms: int) -> int:
        """Return `now_ms`, or one millisecond after the previous result if that is later."""
        self._last_ms = max(now_ms, self._last_ms + 1)
        return self._last_ms
