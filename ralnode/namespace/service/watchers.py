"""Tells watchers, such as mounts, which shown paths each change of the namespace has affected.

A watcher hears that a change begins before any reader can see it, and hears its paths before its caller is answered. A
cache that is not used between these two moments is therefore never older than the table.

Temporary triggers collect the paths, so that no kind of write or merge can leave one out. They are installed for the
first watcher.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Awaitable, Callable, Set
from contextlib import suppress
from typing import Final, Protocol, TypeVar

from ralnode.namespace.model.rows import Kind
from ralnode.namespace.model.table import Table
from ralnode.namespace.store import NamespaceStore
from ralnode.util.folders import joined

T = TypeVar("T")
_PATHS_MAX: Final = 256
"""A change that notes this many paths counts as a change of everything, which bounds its cost."""
_EVENTS: Final = (("INSERT", "new"), ("UPDATE", "old"), ("UPDATE", "new"), ("DELETE", "old"))


class Watcher(Protocol):
    """A receiver of notices. Its methods run on the event loop, and must neither wait nor raise."""

    def note_changing(self) -> None:
        """Note that any path may change from now on."""

    def note_changed(self, paths: Set[str] | None) -> None:
        """Note that the table is at rest, and that the rows at these paths have changed. None stands for any path."""


class Watchers:
    """The watchers of one namespace."""

    def __init__(self, store: NamespaceStore) -> None:
        self._store = store
        self._watchers: set[Watcher] = set()
        self._newcomers: set[Watcher] = set()
        """The watchers that were added during the change in progress."""
        self._is_changing = False
        self._watched_table: Table | None = None
        """The connection that has the triggers. A repair replaces the store's connection."""

    def add(self, watcher: Watcher) -> None:
        """Add a watcher. Its first `note_changed` names any path, and comes as soon as the table is at rest."""
        self._watchers.add(watcher)
        if self._is_changing:
            self._newcomers.add(watcher)
        else:
            watcher.note_changed(None)

    def discard(self, watcher: Watcher) -> None:
        self._watchers.discard(watcher)

    async def announcing(self, run_in_writer: Callable[[Callable[[], T]], Awaitable[T]], work: Callable[[], T]) -> T:
        """Run work that may change or reopen the table, between its two notices. Calls must not overlap."""
        paths: set[str] | None = None
        follows_cancelled, self._is_changing = self._is_changing, True

        def watched() -> T:
            nonlocal paths
            with suppress(sqlite3.Error):  # the paths stay unknown, and the work reports a fault of the table
                self._install_triggers()
            result = work()
            with suppress(sqlite3.Error):
                paths = self._take_paths()
            return result

        for watcher in list(self._watchers):
            watcher.note_changing()
        try:
            result = await run_in_writer(watched)
        except Exception:  # cancelled work goes on in its thread, so only the next change can announce its end
            self._announce_end(None)
            raise
        self._announce_end(None if follows_cancelled else paths)
        return result

    def _announce_end(self, paths: Set[str] | None) -> None:
        self._is_changing = False
        for watcher in list(self._watchers):
            watcher.note_changed(None if watcher in self._newcomers else paths)
        self._newcomers.clear()

    def _install_triggers(self) -> None:
        table = self._store.table
        if table is self._watched_table or not self._watchers:
            return
        table.db.execute("CREATE TEMP TABLE IF NOT EXISTS noticed(parent TEXT, shown TEXT, kind INTEGER)")
        for event, row in _EVENTS:
            table.db.execute(
                f"CREATE TEMP TRIGGER IF NOT EXISTS notice_{event}_{row} AFTER {event} ON main.rows "
                f"WHEN {row}.shown IS NOT NULL AND NOT EXISTS (SELECT 1 FROM noticed WHERE rowid = {_PATHS_MAX}) "
                f"BEGIN INSERT INTO noticed VALUES({row}.parent, {row}.shown, {row}.kind); END"
            )
        self._watched_table = table

    def _take_paths(self) -> set[str] | None:
        table = self._store.table
        if table is not self._watched_table:
            return None
        if rows := table.db.execute("SELECT parent, shown, kind FROM noticed").fetchall():
            table.db.execute("DELETE FROM noticed")
        # The row of a folder that was added by its CID stands for unknown paths below it.
        if len(rows) >= _PATHS_MAX or any(kind == Kind.DAG for _, _, kind in rows):
            return None
        return {joined(parent, shown) for parent, shown, _ in rows}
