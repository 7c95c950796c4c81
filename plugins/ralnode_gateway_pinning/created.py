"""Unique `created` times. Clients page by them, so one of two pins with the same time could be skipped."""

from __future__ import annotations

import aiosqlite


class CreatedClock:
    """Hands out times that only grow, also when the machine's clock is set back."""

    def __init__(self, last_ms: int) -> None:
        self._last_ms = last_ms

    @classmethod
    async def load(cls, db: aiosqlite.Connection) -> CreatedClock:
        """Continue after the newest stored pin; first move equal times apart, keeping the order of the listing."""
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
        """Return `now_ms`, or the first millisecond after the last time that was handed out."""
        self._last_ms = max(now_ms, self._last_ms + 1)
        return self._last_ms
