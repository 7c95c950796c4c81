"""`LinkMoves`: finds the other name of a symbolic link that was moved. A link has no root by which an index could."""

from __future__ import annotations

from functools import cached_property

from ralnode.namespace.model.rows import NEVER, Kind, Row, joined
from ralnode.namespace.model.table import Table


class LinkMoves:
    """For one question to the table. It reads all rows once, when it is first asked about a link."""

    def __init__(self, table: Table) -> None:
        self._table = table

    def moved_to(self, row: Row) -> str:
        """Return the path at which an equal link began when this one ended, or ""."""
        return self._other(row, "born", row.ended)

    def moved_from(self, row: Row) -> str:
        """Return the path at which an equal link ended when this one began, or ""."""
        return self._other(row, "ended", row.born)

    def _other(self, row: Row, event: str, time_ms: int) -> str:
        paths = self._paths.get((row.facts, event, time_ms), ())
        return next((path for path in paths if path != row.path), "")

    @cached_property
    def _paths(self) -> dict[tuple[bytes, str, int], list[str]]:
        found: dict[tuple[bytes, str, int], list[str]] = {}
        query = f"SELECT parent, name, facts, born, ended FROM rows WHERE kind = {Kind.LINK}"
        for parent, name, facts, born, ended in self._table.db.execute(query):
            found.setdefault((facts, "born", born), []).append(path := joined(parent, name))
            if ended != NEVER:
                found.setdefault((facts, "ended", ended), []).append(path)
        return found
