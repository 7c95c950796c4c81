"""Deletes the file index's entries for an add (previous_adds.py), once all its files have left the pool.

The entries let a later add skip unchanged files and replace edited ones. Neither is possible when the pool has neither
the destination nor any of the contents, not even in the trash. A later add treats a file without an entry as a
newcomer, which replaces nothing, and `add --move` keeps its original. It is thus safe if a pass coincides with a new
add and deletes that add's entries too.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from ralnode.api import RalnodeError
from ralnode.engine.events import ContentsChanged, Event, NamesChanged
from ralnode.engine.pool_view import PoolView
from ralnode.files.ingest.file_index import FileIndex
from ralnode.files.ingest.previous_adds import KEY_PREFIX, destination_of
from ralnode.namespace.integrity.repair_state import has_gaps
from ralnode.namespace.query.published import may_exist
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb

_PAUSE_SECONDS_MIN: Final = 10.0
"""The least time before a pass, so that one pass serves a whole series of removals."""
_PAUSE_SECONDS_MAX: Final = 86_400.0
_PAUSE_FACTOR: Final = 200
"""The pause is at least this many times as long as the last pass, which bounds the cost on a node with many adds."""
_PAGE_ENTRIES: Final = 1024


class DepartedAdds:
    """The passes over one node's previous adds. A pass follows the start, and any change by which contents leave."""

    def __init__(
        self, index: FileIndex, namespace_db: NamespaceDb, engine: PoolView, are_names_reliable: Callable[[], bool]
    ) -> None:
        self._index = index
        self._namespace_db = namespace_db
        self._engine = engine
        self._are_names_reliable = are_names_reliable
        self._is_due = asyncio.Event()
        self._is_due.set()

    def watch(self, events: Sequence[Event]) -> None:
        """Ask for a pass if contents have left in these events, which the engine has handled."""
        for event in events:
            if isinstance(event, NamesChanged | ContentsChanged) and event.gone:
                self._is_due.set()

    async def run(self) -> None:
        """Run the passes until cancelled."""
        pass_seconds = 0.0
        while True:
            await self._is_due.wait()
            pause_seconds = max(_PAUSE_SECONDS_MIN, _PAUSE_FACTOR * pass_seconds)
            await asyncio.sleep(min(pause_seconds, _PAUSE_SECONDS_MAX))
            self._is_due.clear()
            began_at = time.monotonic()
            with suppress(RalnodeError):  # the entries stay until the next pass
                await self.prune()
            pass_seconds = time.monotonic() - began_at

    async def prune(self) -> None:
        """Delete the entries of every departed add, and shrink the index. Raise RalnodeError if a database fails."""
        keys = await asyncio.to_thread(self._index.keys_with_entries, KEY_PREFIX)
        has_deleted = False
        for key in keys:
            if await self._has_departed(key):
                await asyncio.to_thread(self._index.forget_entries, key)
                has_deleted = True
        if has_deleted:
            await asyncio.to_thread(self._index.compact)

    async def _has_departed(self, key: str) -> bool:
        destination = destination_of(key)
        if destination is None:  # `FileIndex.forget_unused` drops these entries in the end
            return False
        lacks_destination = partial(_lacks_path, destination)
        if not self._can_judge() or not await self._namespace_db.read(lacks_destination):
            return False
        if await self._has_content_in_pool(key):
            return False
        # An add or a repair may have begun while the entries were read.
        return await self._namespace_db.read(lacks_destination) and self._can_judge()

    def _can_judge(self) -> bool:
        """Tell whether this node's names and contents are complete. If they may not be, ask for another pass."""
        if self._are_names_reliable() and not self._engine.content_set.is_partial:
            return True
        self._is_due.set()
        return False

    async def _has_content_in_pool(self, key: str) -> bool:
        contents = self._engine.content_set
        single_file = await asyncio.to_thread(self._index.get, key, b"")
        if single_file is not None and single_file.digest in contents:
            return True
        after = b""
        while page := await asyncio.to_thread(self._index.page, key, after, _PAGE_ENTRIES):
            if any(entry.digest in contents for entry in page):
                return True
            after = page[-1].path
        return False


def _lacks_path(path: str, names: ReadTransaction) -> bool:
    return not has_gaps(names.table) and not may_exist(names.table, path)
