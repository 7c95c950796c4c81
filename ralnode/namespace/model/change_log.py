"""`ChangeLog` remembers the paths whose rows have lately changed, so that a periodic pass can skip all the others."""

from __future__ import annotations

import itertools
import threading
from collections import OrderedDict
from typing import Final, NamedTuple

PATHS_MAX: Final = 1024
"""The most paths that are remembered. A pass that has missed more must look at everything."""
_SERIALS: Final = itertools.count(1)
"""The numbers of commits. All logs share them, so that a serial from before a table was reopened counts as too old."""


class Changes(NamedTuple):
    """The answer of `ChangeLog.since`."""

    paths: frozenset[str] | None
    """The paths whose rows may have been written, altered or deleted. None means that any row may have been."""
    serial: int
    """The argument for the next call of `since`."""


class ChangeLog:
    """The recent changes of one writing connection, in memory. That connection's thread notes them, and any thread may
    call `since`. A change that is rolled back may be listed too.
    """

    def __init__(self) -> None:
        self._uncommitted: set[str] | None = set()
        self._lock = threading.Lock()
        self._serials: OrderedDict[str, int] = OrderedDict()
        """The number of the latest commit that changed each path, oldest first."""
        self._latest_serial = next(_SERIALS)
        self._complete_after = self._latest_serial
        """The serial after which `_serials` lists every change."""

    def note(self, path: str) -> None:
        """Record that the open transaction changes a row of this path."""
        if self._uncommitted is not None:
            self._uncommitted.add(path)
            if len(self._uncommitted) > PATHS_MAX:
                self.note_everything()

    def note_everything(self) -> None:
        """Record that the open transaction changes rows whose paths are not listed."""
        self._uncommitted = None

    def commit(self) -> None:
        """Publish the noted changes. Call this once other connections can read them."""
        paths = self._uncommitted
        if paths is not None and not paths:
            return
        self._uncommitted = set()
        with self._lock:
            self._latest_serial = next(_SERIALS)
            if paths is None:
                self._serials.clear()
                self._complete_after = self._latest_serial
                return
            for path in paths:
                self._serials[path] = self._latest_serial
                self._serials.move_to_end(path)
            while len(self._serials) > PATHS_MAX:
                _, self._complete_after = self._serials.popitem(last=False)

    def since(self, serial: int) -> Changes:
        """Return the changes after an earlier answer's `serial`, which is 0 at first. Call this before reading the rows."""
        with self._lock:
            if serial < self._complete_after:
                return Changes(None, self._latest_serial)
            later = itertools.takewhile(lambda path: self._serials[path] > serial, reversed(self._serials))
            return Changes(frozenset(later), self._latest_serial)
