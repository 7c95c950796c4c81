"""Finds the latest readable version of a file whose requested version cannot be read.

`Reader` adds the result to its errors as a `ralnode get` command. File descriptions and the list of damaged files show
it too. A version is *whole* if each of its leaves has a replica on a machine that is online.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime

from ralnode.api import Root, UnavailableError
from ralnode.api.paths import path_argument
from ralnode.blocks.replica_counts import ReplicaCounter
from ralnode.namespace.model.rows import Row
from ralnode.namespace.query import by_content
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb
from ralnode.util.wall_clock import format_instant


class FallbackVersions:
    """Looks up whole earlier versions. In each method, `path` and `root` identify the version that was requested."""

    def __init__(self, db: NamespaceDb, copies: ReplicaCounter) -> None:
        self._db = db
        self._copies = copies

    @asynccontextmanager
    async def advising(self, path: str, root: Root) -> AsyncIterator[None]:
        """Append `advice` to an UnavailableError that is raised while this version is read."""
        try:
            yield
        except UnavailableError as error:
            if path and (advice := await self.advice(path, root)):
                raise UnavailableError(f"{error}. {advice}") from error
            raise

    async def advice(self, path: str, root: Root) -> str:
        """Return a sentence that says how to get the latest whole earlier version, or an empty string if there
        is none.
        """
        row = (await self.last_whole({path: root})).get(path)
        if row is None:
            return ""
        born, reference = datetime.fromtimestamp(row.born / 1000, UTC), path_argument(reference_of(row))
        return f"The last whole version is from {born:%Y-%m-%d %H:%M} UTC: ralnode get {reference}"

    async def last_whole(self, roots: Mapping[str, Root]) -> dict[str, Row]:
        """Return the latest whole earlier version of each path that has one. All paths share one round of requests to
        the peers.
        """
        earlier = await self._db.read(
            lambda txn: {path: _earlier_versions(txn, path, root) for path, root in roots.items()}
        )
        candidates = {row.content.root for rows in earlier.values() for row in rows}
        whole = await self._copies.whole(candidates) if candidates else set()
        return {path: row for path, rows in earlier.items() for row in reversed(rows) if row.content.root in whole}

    async def warning(self, path: str, root: Root) -> str:
        """Return a warning if this version is not whole and an earlier version is. Otherwise return an empty string."""
        advice = "" if await self._copies.whole([root]) else await self.advice(path, root)
        return advice and f"Part of this version has no copy on a machine that is online. {advice}"


def reference_of(row: Row) -> str:
    """Return the PATH@TIME under which a version can be read."""
    return f"{row.path}@{format_instant(row.born)}"


def _earlier_versions(txn: ReadTransaction, path: str, root: Root) -> list[Row]:
    """List the versions before the given one, newest first, following renames. Leave out empty versions, which file
    managers write before the real content.
    """
    found: list[Row] = []
    row = next((each for each in txn.versions_at(path) if each.content.root == root), None)
    while row is not None:
        found += [each for each in txn.versions_at(row.path) if each.born < row.born]
        row = by_content.row_before_move(txn.table, row)
    return [each for each in found if each.content.root != root and each.content.size_bytes]
