"""`LaptopReporter` works out the report that a laptop publishes in its node record.

A laptop is a member that gets no share of any plan. Every block that it writes is therefore a surplus replica, which it
keeps until the storing nodes have confirmed theirs (replication/release.py). It never confirms a replica itself. The
report tells the other nodes what the laptop took along when it left; health/laptop_status.py judges that.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from ralnode.api import Instant, Liveness
from ralnode.api.laptop import LaptopReport
from ralnode.api.problems import NAMES_DAMAGED, NAMES_MISSING, WATCH_KINDS
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.cluster.problem_records import Problems
from ralnode.engine.state import EngineState

_UNSTORED_KINDS: Final = (*WATCH_KINDS, NAMES_DAMAGED, NAMES_MISSING)
"""The problems which mean that a laptop may have files that the pool lacks."""
_REFRESH_MS: Final = 6 * 3_600_000
"""An idle laptop renews the times in its record this often. Every new record wakes the disks of all machines."""
_START_SECONDS: Final = 5
"""The time that the watchers get after a start to report that they are scanning. Nothing counts as stored before."""


class LaptopReporter:
    """The current report of this node, if it is a laptop. The published one may have older times."""

    def __init__(self, state: EngineState) -> None:
        self._state = state
        self._latest: LaptopReport | None = None
        self._held: tuple[object, int] = (None, 0)
        """The number of held contents, with the state of the block table for which they were counted."""

    def is_starting(self, now: Instant) -> bool:
        return self._state.anti_entropy.run_seconds(now) < _START_SECONDS or self._state.indexer.is_checking

    def current(self, problems: Problems, now: Instant) -> LaptopReport | None:
        """Return the report as of now, given this node's problems. Return None on a storing node."""
        state, content_set = self._state, self._state.content_set
        if state.me.laptop is None:
            return None
        before, now_ms = self._latest or state.me.laptop, max(0, now.unix_ms)
        peers = [node for node in state.membership.live_storing() if state.membership.liveness(node) is Liveness.ALIVE]
        change_count = content_set.number_of(state.me.id)
        is_merged = any(content_set.has_digest(state.peer_digests.get(node)) for node in peers)
        has_unsent = not is_merged and (before.has_unsent_changes or change_count != before.change_count)
        held_count = before.held_count if state.indexer.is_checking else self._count_held()
        is_pending = bool(has_unsent or held_count) or any(each.kind in _UNSTORED_KINDS for each in problems)
        is_stored = not is_pending and not self.is_starting(now)
        return LaptopReport(
            seen_unix_ms=now_ms if peers else before.seen_unix_ms,
            stored_unix_ms=now_ms if peers and is_stored else before.stored_unix_ms,
            is_stored=is_stored,
            held_count=held_count,
            change_count=change_count,
            has_unsent_changes=has_unsent,
        )

    def update(self, now: Instant) -> LaptopReport | None:
        """Return the report for the record.

        At home, reuse the published report if only its times differ, and it is younger than `_REFRESH_MS`.
        """
        published = self._state.me.laptop
        latest = self._latest = self.current(self._state.me.problems, now)
        if published is None or latest is None or self._state.membership.is_away():
            return latest
        is_same = published == replace(
            latest, seen_unix_ms=published.seen_unix_ms, stored_unix_ms=published.stored_unix_ms
        )
        return published if is_same and 0 <= latest.seen_unix_ms - published.seen_unix_ms < _REFRESH_MS else latest

    def _count_held(self) -> int:
        table = self._state.table
        if (stamp := (table.version, table.figures())) != self._held[0]:
            self._held = stamp, len(table.files_with(table.select(held=COPY))) if table.count(COPY) else 0
        return self._held[1]
