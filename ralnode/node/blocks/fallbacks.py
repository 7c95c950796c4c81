"""`Fallbacks`: finds the last whole version of a file that cannot be read, and words how to get it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from functools import partial

from ralnode.api import Root, UnavailableError
from ralnode.api.paths import path_argument
from ralnode.names.looking import ReadTransaction
from ralnode.names.rows import Row
from ralnode.node.blocks.copies import Copies
from ralnode.node.namespace.db import NamespaceDb


class Fallbacks:
    """`path` and `root` name the version that was asked for."""

    def __init__(self, db: NamespaceDb, copies: Copies) -> None:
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
        rows = await self._db.look(partial(_earlier_versions, path=path, root=root))
        whole = await self._copies.whole({row.content.root for row in rows}) if rows else set()
        row = next((row for row in rows if row.content.root in whole), None)
        if row is None:
            return ""
        born = datetime.fromtimestamp(row.born / 1000, UTC)
        reference = f"{row.path}@{born.isoformat(timespec='milliseconds').replace('+00:00', 'Z')}"
        return f"The last whole version is from {born:%Y-%m-%d %H:%M} UTC: ralnode get {path_argument(reference)}"

    async def warning(self, path: str, root: Root) -> str:
        """Warn if this version is not whole and an earlier one is; else return nothing."""
        advice = "" if await self._copies.whole([root]) else await self.advice(path, root)
        return advice and f"Part of this version has no copy on a machine that is online. {advice}"


def _earlier_versions(looking: ReadTransaction, path: str, root: Root) -> list[Row]:
    """List the versions before one, newest first, also under its former names. File managers write empty ones: these are left out."""
    found: list[Row] = []
    row = next((each for each in looking.versions_at(path) if each.content.root == root), None)
    while row is not None:
        found += [each for each in looking.versions_at(row.path) if each.born < row.born]
        moved = "r.root = :root AND r.root != x'' AND r.ended = :born AND r.born < :born LIMIT 1"
        (row,) = list(looking.table.rows(moved, root=root, born=row.born)) or (None,)
    return [each for each in found if each.content.root != root and each.content.size_bytes]
