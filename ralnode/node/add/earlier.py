"""What was added from the same place before: a file with the same size and date is not read again, if all its blocks are safe."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Final

from ralnode.api import Root
from ralnode.dag.profile import V1_2025
from ralnode.names.looking import ReadTransaction
from ralnode.names.rows import Content, Kind, Row, decode_facts, joined, split
from ralnode.node.add.model import FILE, AddOptions, Item
from ralnode.node.namespace.db import NamespaceDb

_SETTLED_MS: Final = 2000
"""What was written to more recently may be written to again without its date changing."""


class UnchangedFiles:
    """For one add. Remembers the folder that it was asked about last."""

    def __init__(
        self, keeper: NamespaceDb, whole: Callable[[Iterable[Root]], Awaitable[set[Root]]], options: AddOptions
    ) -> None:
        """`whole`: those of which every block is a copy on some machine."""
        self._keeper = keeper
        self._whole = whole
        self._place = options.place
        self._is_known: bool | None = None if options.profile == V1_2025 and options.origin else False
        self._folder: str | None = None
        self._files: Mapping[str, Row] = {}

    async def content(self, item: Item) -> Content | None:
        """None: it has to be read."""
        if item.kind != FILE or not item.stamp.mtime_ns:
            return None
        if self._is_known is None:
            origin = await self._keeper.look(partial(ReadTransaction.origin, path=self._place.path))
            self._is_known = origin == self._place.origin
        if not self._is_known:
            return None
        inner = item.pool_path
        folder, name = split(joined(self._place.path, inner) if inner else self._place.path)
        if folder != self._folder:
            files = await self._keeper.look(partial(ReadTransaction.files_in, folder=folder))
            roots = {row.content.root for row in files.values() if row.content.kind is Kind.FILE}
            whole = await self._whole(roots) if roots else roots
            self._folder, self._files = folder, {key: row for key, row in files.items() if row.content.root in whole}
        row = self._files.get(name)
        mtime_ms = item.stamp.mtime_ns // 1_000_000
        if row is None or row.content.size_bytes != item.stamp.size_bytes:
            return None
        is_settled = mtime_ms < min(time.time_ns() // 1_000_000, row.born) - _SETTLED_MS
        return row.content if is_settled and decode_facts(row.facts).mtime_ms == mtime_ms else None
