"""Checks the simulator's invariant S6 on the namespaces of all nodes together, for safety.py.

A dot always identifies the same version, only users create live rows or have them follow a moved folder, no row vanishes before its expiry, and no ended
row becomes live again. The checker also knows which contents some version still refers to.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from ralnode.api import NodeId, Root
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row, decode_facts

_RECORD = ".ralnode renames/move"


class Written(NamedTuple):
    """The version that a dot identifies."""

    path: str
    kind: Kind
    root: Root


class NameRules:
    """The history of all rows that any node has had, against which each changed namespace is checked."""

    def __init__(self) -> None:
        self._written: dict[Dot, Written] = {}
        self._by_users: set[Written] = set()
        self._destinations: set[str] = set()
        """The paths to which folders have been moved."""
        self._until: dict[Dot, int] = {}
        """The earliest expiry that any node has given each row."""
        self._expired = 0
        """The latest time up to which any node has expired its trash."""
        self._erased: set[Dot] = set()
        self._tables: dict[tuple[NodeId, int], dict[Dot, Row]] = {}
        """The latest rows of each node, keyed by node id and by the number of times that its disk was lost."""

    def wanted(self, disks: Iterable[tuple[NodeId, int]]) -> set[Root]:
        """Return the contents that a user has or could restore. `disks` holds each node's id and current `life`."""
        return {
            row.content.root
            for disk in disks
            for row in self._tables.get(disk, {}).values()
            if row.content.root and row.id not in self._erased and self._until[row.id] > self._expired
        }

    def changed(
        self, disk: tuple[NodeId, int], table: Mapping[Dot, Row], expired: int, erased: set[Root], *, by_user: bool
    ) -> str:
        """Record a node's changed namespace, and return a new violation in words, or an empty string.

        `erased` holds the contents that users have deleted for good.
        """
        before = self._tables.get(disk, {})
        self._tables[disk] = dict(table)
        self._expired = max(self._expired, expired)
        self._destinations.update(decode_facts(row.facts).meta["to"] for row in table.values() if row.path == _RECORD)
        for row in table.values():
            self._until[row.id] = min(row.until, self._until.get(row.id, NEVER))
            problem = self._row_is_right(row, before.get(row.id), erased, by_user=by_user)
            if problem:
                return problem
        roots = {row.content.root for row in table.values()}
        for row in before.values():
            if row.id in table:
                continue
            if self._until[row.id] > expired:
                return f"has let go of {row.path!r} before its time was up"
            if row.ended == NEVER and row.content.root not in roots | erased:
                return f"had {row.path!r} until now, and it is not even in the trash"
        return ""

    def _has_followed(self, written: Written) -> bool:
        """Tell whether a row is a user's file in a folder that has been moved, or the own row of a folder there or above."""
        for folder in self._destinations:
            is_inside = f"{written.path}/".startswith(f"{folder}/")
            if written.kind is Kind.FOLDER and (is_inside or folder.startswith(f"{written.path}/")):
                return True
            if is_inside and any(each[1:] == written[1:] for each in self._by_users):
                return True
        return False

    def _row_is_right(self, row: Row, before: Row | None, erased: set[Root], *, by_user: bool) -> str:
        written = Written(row.path, row.content.kind, row.content.root)
        known = self._written.get(row.id)
        if known is None:
            if by_user:
                self._by_users.add(written)
            elif row.ended == NEVER and written not in self._by_users and not self._has_followed(written):
                return f"has {row.path!r}, which no user has written"
            self._written[row.id] = known = written
        if known != written:
            if written != known._replace(root=b""):
                return f"uses number {row.id.number} for {known.path!r} and for {row.path!r}"
            if known.root not in erased:
                return f"has lost what {row.path!r} was made of"
            self._erased.add(row.id)
        if before is not None and row.ended > before.ended:
            return f"has {row.path!r} for longer again after its end"
        return ""
