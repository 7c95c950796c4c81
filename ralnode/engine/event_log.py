"""`EventLog` keeps the recent log lines that the status shows. The engine's parts add lines, and the engine hands each
new line to the shell as a `Report` effect. monitoring/recorder.py keeps the lines across restarts.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Final

from ralnode.api import Entry, EventLine, Instant, limits
from ralnode.engine import events as ev
from ralnode.engine.events import Effect

_LOGGED_NAMES_MAX: Final = 5
"""The most names that one namespace change writes into the log."""
_CHANGE_LOG_INTERVAL_MS: Final = 600_000
"""The least time between two lines that the same name has changed. A program that writes file after file must not push
everything else out of the log.
"""
_PEER_WARNINGS_MAX: Final = 3
_PEER_WARNINGS_SECONDS: Final = 600.0


class EventLog:
    def __init__(self) -> None:
        self.lines: deque[EventLine] = deque(maxlen=limits.EVENT_LOG_MAX)
        self._reports: list[Effect] = []
        self._peer_warning_times: list[float] = []
        """The monotonic times of the latest warnings about peers' input."""

    def add(self, now: Instant, level: str, text: str) -> None:
        self.lines.append(EventLine(now.unix_ms, level, text))
        self._reports.append(ev.Report(level, text))

    def debug(self, text: str) -> None:
        """Write a line only to the process's debug log, and not to the events that the owner sees."""
        self._reports.append(ev.Report("debug", text))

    def warn_about_peer(self, now: Instant, text: str) -> None:
        """Log a warning about a peer's bad input, at most three times in ten minutes, since a peer can send as fast as
        it likes.
        """
        if (
            len(self._peer_warning_times) < _PEER_WARNINGS_MAX
            or now.seconds - self._peer_warning_times[0] >= _PEER_WARNINGS_SECONDS
        ):
            self._peer_warning_times = [*self._peer_warning_times, now.seconds][-_PEER_WARNINGS_MAX:]
            self.add(now, "warning", text)

    def take_reports(self) -> list[Effect]:
        """Return the lines added since the last call, as effects."""
        reports, self._reports = self._reports, []
        return reports

    def add_name_changes(self, before: Mapping[str, Entry], event: ev.NamesChanged, now: Instant) -> None:
        """Log which top-level names were added, removed, renamed or changed. `before` holds their previous entries."""
        if len(event.entries) == 2:
            (old, gone), (new, come) = sorted(event.entries.items(), key=lambda each: each[1] is not None)
            was = before.get(old)
            if (
                gone is None
                and was
                and come
                and new not in before
                and (was.size_bytes, was.file_count) == (come.size_bytes, come.file_count)
            ):
                self.add(now, "info", f"{old} is now called {new}")
                return
        for name, entry in list(event.entries.items())[:_LOGGED_NAMES_MAX]:
            if entry is None:
                if name in before:
                    self.add(now, "info", f"{name} was removed")
            elif name not in before:
                self.add(now, "info", f"{name} was added")
            elif not self._has_recent_line(text := f"{name} has changed", now):
                self.add(now, "info", text)
        if len(event.entries) > _LOGGED_NAMES_MAX:
            self.add(now, "info", f"{len(event.entries) - _LOGGED_NAMES_MAX:,} other files and folders have changed")

    def _has_recent_line(self, text: str, now: Instant) -> bool:
        """Tell whether this text was logged lately. A line that a wrong clock has dated ahead is not recent."""
        return any(
            line.text == text and 0 <= now.unix_ms - line.unix_ms < _CHANGE_LOG_INTERVAL_MS
            for line in reversed(self.lines)
        )
