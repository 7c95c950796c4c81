"""`TrashExpiry` decides which changes the passing of time calls for in the namespace, above all the expiry of rule 1 of
this package. It does no IO itself.

The trash date is the date up to which ended rows have expired. All nodes share it and it never goes back, so it
advances only to a day that has certainly passed. A machine without peers cannot get its clock gaps confirmed
(engine/cluster/trusted_time.py). It expires rows by running time instead, and leaves the shared date alone.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

from ralnode.api import Instant
from ralnode.api.limits import CLOCK_AHEAD_MS_MAX
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.cluster.clock_guard import TrustedDates
from ralnode.engine.cluster.peer_clocks import EARLIEST_MS
from ralnode.engine.cluster.trusted_time import Gap
from ralnode.engine.events import NamesChanged
from ralnode.namespace.model.rows import AHEAD_MS_MAX, DAY_MS
from ralnode.namespace.store import NamespaceStore

ExpiryTask: TypeAlias = Callable[[NamespaceStore], NamesChanged]
_AGEING_SECONDS: Final = 3600.0


class TrashExpiry:
    """The expiry schedule of one run of a node. The caller runs the tasks from `due` in order, and then calls
    `done`.
    """

    def __init__(self) -> None:
        self._age_at = float("-inf")
        self._redated: tuple[int, int] | None = None
        """The table's latest date and trash date after the last re-dating, which may have had to leave rows in the
        future.
        """
        self._renewed: Gap | None = None
        self._is_redating = False
        self._waiting_since: float | None = None
        """The monotonic time, in seconds, at which the wait for a lost table was last counted down."""

    def due(self, files: ContentSet, dates: TrustedDates, now: Instant) -> list[ExpiryTask]:
        """Return the tasks that are due: renewing misdated trash, re-dating future rows, expiring trash, and counting
        down the wait for a lost table.
        """
        tasks: list[ExpiryTask] = []
        if dates.misdated != self._renewed:
            tasks.append(lambda store: store.renew_trash(now.unix_ms))
        is_ahead = files.latest_ms > max(now.unix_ms + CLOCK_AHEAD_MS_MAX, dates.shared_until_ms)
        is_ahead |= files.expired_ms > now.unix_ms + AHEAD_MS_MAX + DAY_MS
        self._is_redating = dates.is_confirmed and is_ahead and self._redated != (files.latest_ms, files.expired_ms)
        if self._is_redating:
            tasks.append(lambda store: store.redate(now.unix_ms, dates.shared_until_ms, dates.own_nodes))
        today = dates.certain_date_ms // DAY_MS * DAY_MS
        if today > max(files.expired_ms, EARLIEST_MS):
            tasks.append(lambda store: store.expire_trash(today, now.unix_ms))
        if dates.ages_alone and files.latest_ms and now.seconds >= self._age_at:
            self._age_at = now.seconds + _AGEING_SECONDS
            tasks.append(lambda store: store.age_trash(now.unix_ms))
        if not files.is_all_lost or self._waiting_since is None:
            self._waiting_since = now.seconds if files.is_all_lost else None
        elif (seconds := now.seconds - self._waiting_since) >= _AGEING_SECONDS:
            self._waiting_since = now.seconds
            tasks.append(lambda store: store.count_down_loss_wait(int(seconds * 1000), now.unix_ms))
        return tasks

    def done(self, files: ContentSet, dates: TrustedDates) -> None:
        """Record that the tasks from the last call of `due` have run."""
        self._renewed = dates.misdated
        if self._is_redating:
            self._redated = (files.latest_ms, files.expired_ms)
