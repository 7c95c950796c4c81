"""`LookupCache` answers the lookups that the steps of one transaction repeat, such as the version vector or the row at
a path.

Nothing is kept outside `during_transaction`. Within it, all answers are dropped when SQLite's `total_changes` moves, so no
write has to announce itself. Only a rollback does not move that count, and must be followed by `clear`.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from typing import Any, Final, TypeVar

T = TypeVar("T")
_ANSWERS_MAX: Final = 64
"""The most answers that are kept. A large change may look up a million paths before it writes."""


class LookupCache:
    """The recent answers of one connection."""

    def __init__(self, db: sqlite3.Connection) -> None:
        self._db = db
        self._is_active = False
        self._answers: dict[Hashable, Any] = {}
        self._change_count = 0
        """The connection's `total_changes` at the time of `_answers`."""
        self._meta: dict[str, Any] | None = None
        """The table `meta`. It outlasts the writes to other tables, since only `set_meta` changes it."""

    @contextmanager
    def during_transaction(self) -> Iterator[None]:
        """Keep answers until the exit. No other connection may change what this one sees meanwhile."""
        self._is_active = True
        try:
            yield
        finally:
            self._is_active = False
            self.clear()

    def clear(self) -> None:
        self._answers.clear()
        self._meta = None

    def get(self, look_up: Callable[..., T], *arguments: Hashable) -> T:
        """Return `look_up(*arguments)`, which must read only tables of `names.db` and return an immutable value."""
        if not self._is_active:
            return look_up(*arguments)
        if self._change_count != self._db.total_changes or len(self._answers) >= _ANSWERS_MAX:
            self._answers.clear()
            self._change_count = self._db.total_changes
        key = (look_up, arguments)
        if key not in self._answers:
            self._answers[key] = look_up(*arguments)
        answer: T = self._answers[key]
        return answer

    def meta(self, key: str, otherwise: Any) -> Any:
        """Return a value from the table `meta`, or `otherwise` if it was never set."""
        if not self._is_active:
            found = self._db.execute("SELECT value FROM meta WHERE key = ?", (key,)).fetchone()
            return found[0] if found else otherwise
        if self._meta is None:
            self._meta = dict(self._db.execute("SELECT key, value FROM meta"))
        return self._meta.get(key, otherwise)

    def set_meta(self, key: str, value: Any) -> None:
        update = "UPDATE SET value = excluded.value WHERE value IS NOT excluded.value"
        self._db.execute(f"INSERT INTO meta VALUES(?, ?) ON CONFLICT(key) DO {update}", (key, value))
        if self._meta is not None and type(value) is int:
            self._meta[key] = value
        else:  # SQLite may have converted the value
            self._meta = None
