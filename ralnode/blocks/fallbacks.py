"""`FallbackVersions`: finds the last whole version of a file that cannot be read, and words how to get it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime

from ralnode.api import Root, UnavailableError
from ralnode.api.paths import path_argument
from ralnode.blocks.replica_counts import ReplicaCounter
from ralnode.namespace.model.rows import Row
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb


class FallbackVersions:
    """`path` and `root` name the version that was asked for."""

    def __init__(self, db: NamespaceDb, copies: ReplicaCounter) -> None:
        self._db = db
        self._copies = copies

    @asynccontextmanager
    async def advising(self, path: str, root: Root) -> AsyncIterator[None]:
        """Add the advice to an UnavailableError from reading this version."""
        try:
            yield
        except UnavailableError as error:
            if path and (advice := await self.advice(path, root)):
                raise UnavailableError(f"{error}. {advice}") from error
            raise

    async def advice(self, path: str, root: Root) -> str:
        """Name the latest earlier version that machines online have in full; empty if there is none."""
        row = (await self.last_whole({path: root})).get(path)
        if row is None:
            return ""
        born, reference = datetime.fromtimestamp(row.born / 1000, UTC), path_argument(reference_of(row))
        return f"The last whole version is from {born:%Y-%m-%d %H:%M} UTC: ralnode get {reference}"

    async def last_whole(self, roots: Mapping[str, Root]) -> dict[str, Row]:
        """Find, by path, the latest earlier version that machines online have in full. The others are asked once for all."""
        earlier = await self._db.read(
            lambda txn: {path: _earlier_versions(txn, path, root) for path, root in roots.items()}
        )
        candidates = {row.content.root for rows in earlier.values() for row in rows}
        whole = await self._copies.whole(candidates) if candidates else set()
        return {path: row for path, rows in earlier.items() for row in reversed(rows) if row.content.root in whole}

    async def warning(self, path: str, root: Root) -> str:
        """Warn if this version is not whole and an earlier one is; else return nothing."""
        advice = "" if await self._copies.whole([root]) else await self.advice(path, root)
        return advice and f"Part of this version has no copy on a machine that is online. {advice}"


def reference_of(row: Row) -> str:
    """Return the PATH@TIME under which a version can be read."""
    born = datetime.fromtimestamp(row.born / 1000, UTC)
    return f"{row.path}@{born.isoformat(timespec='milliseconds').replace('+00:00', 'Z')}"


def _earlier_versions(txn: ReadTransaction, path: str, root: Root) -> list[Row]:
    """List the versions before one, newest first, also under its former names. File managers write empty ones: these are left out."""
    found: list[Row] = []
    row = next((each for each in txn.versions_at(path) if each.content.root == root), None)
    while row is not None:
        found += [each for each in txn.versions_at(row.path) if each.born < row.born]
        moved = "r.root = :root AND r.root != x'' AND r.ended = :born AND r.born < :born LIMIT 1"
        (row,) = list(txn.table.rows(moved, root=root, born=row.born)) or (None,)
    return [each for each in found if each.content.root != root and each.content.size_bytes]
