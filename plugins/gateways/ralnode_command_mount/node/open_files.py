"""Collects which contents the mounts of a node have open, from the `Pin` request that each sends every three seconds.

A version that left the trash before it could be pinned is only cache. An erasure asks here before it deletes such cache.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from ralnode.api import Root, UnavailableError

_WAIT_SECONDS: Final = 15.0
_RECONNECT_SECONDS: Final = 5.0
"""The time within which a running mount replaces a lost connection."""
_POLL_SECONDS: Final = 0.1


@dataclass(slots=True)
class _Reports:
    pid: int
    roots: Collection[Root] = ()
    latest_at: float = float("-inf")
    previous_at: float = float("-inf")
    """When the report before the latest arrived. The mount has listed `roots` after that time."""


class OpenFiles:
    """The latest report of each connected mount. `running_pids` lists the mounts that must report, connected or not."""

    def __init__(self, running_pids: Callable[[], set[int]] = set) -> None:
        self._running_pids = running_pids
        self._reports: dict[object, _Reports] = {}
        self._disconnected_at = float("-inf")

    def note_connected(self, connection: object, pid: int = 0) -> None:
        self._reports[connection] = _Reports(pid)

    def note_report(self, connection: object, roots: Collection[Root]) -> None:
        previous = self._reports[connection]
        self._reports[connection] = _Reports(previous.pid, roots, time.monotonic(), previous.latest_at)

    def note_disconnected(self, connection: object) -> None:
        if self._reports.pop(connection, None) is not None:
            self._disconnected_at = time.monotonic()

    async def wait_for_reports(self) -> set[Root]:
        """Return the open contents once every mount has listed them anew. Raise UnavailableError if one stays silent."""
        asked_at = time.monotonic()
        while not self._have_all_reported(asked_at):
            if time.monotonic() - asked_at >= _WAIT_SECONDS:
                raise UnavailableError("a mount does not say which files are open")
            await asyncio.sleep(_POLL_SECONDS)
        return {root for reports in self._reports.values() for root in reports.roots}

    def has_every_report(self) -> bool:
        """Tell whether each running mount has reported since it last connected."""
        reporting = {reports.pid for reports in self._reports.values() if reports.latest_at > float("-inf")}
        return reporting >= self._running_pids()

    def _have_all_reported(self, since: float) -> bool:
        if time.monotonic() - self._disconnected_at < _RECONNECT_SECONDS:
            return False
        if self._running_pids() - {reports.pid for reports in self._reports.values()}:
            return False
        return all(reports.previous_at >= since for reports in self._reports.values())
