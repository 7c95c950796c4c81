"""Frees the space of former names after `rm --now` and `rm --trash`.

A former name is an ended row without content, from which a node that was offline learns that a file was erased. Many of
them can fill a quota or a small disk. `History` calls `FormerNames` to drop them early; namespace/write/former_names.py
explains the consequences.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from typing import Final

import numpy as np

from ralnode.api import Liveness, RalnodeError, limits
from ralnode.blocks.finder import BlockFinder
from ralnode.core.limits import ROOM_SECONDS
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.model.name_sizes import ROW_BYTES
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.former_names import drop_former, former_bytes, paths_worth_pruning

_WORTHWHILE_BYTES: Final = 1_000_000
"""Outside quotas, former names that take less space than this are left to expire."""
_HARMFUL_SHARE: Final = 0.1
"""Former names are dropped even while a node is offline if they take this share of a quota, of the smallest node or of
the row limit.
"""
_CONFIRM_TIMEOUT_SECONDS: Final = 15.0


class FormerNames:
    """Drops former names once every node knows that their files were erased, or earlier if they take a harmful share of
    the space.
    """

    def __init__(self, namespace_db: NamespaceDb, engine: PoolView, finder: BlockFinder) -> None:
        self._namespace_db = namespace_db
        self._engine = engine
        self._finder = finder

    async def free(self, path: str, erased_ms: int) -> tuple[int, int]:
        """Drop the former names at and below a path whose trash the owner erased at `erased_ms`.

        Return how many names were dropped, and how many bytes they took.
        """
        capacities = [each.capacity_bytes for each in self._engine.nodes() if each.capacity_bytes]
        harmful_bytes = int(_HARMFUL_SHARE * min([*capacities, ROW_BYTES * limits.NAME_ROWS_MAX]))
        paths = await self._paths_worth_pruning(path, min(_WORTHWHILE_BYTES, harmful_bytes), 0)
        if paths and not await self._is_known_to_all():
            paths = await self._paths_worth_pruning(path, harmful_bytes, _HARMFUL_SHARE)
        if not paths:
            return 0, 0

        def drop(batch: WriteBatch) -> tuple[int, int]:
            before_bytes = former_bytes(batch.table, path)
            count = sum(drop_former(batch, each, erased_ms) for each in paths)
            return count, before_bytes - former_bytes(batch.table, path)

        freed = await self._namespace_db.remove(drop)
        with suppress(RalnodeError):  # the names are gone, and the file shrinks at a later attempt
            await self._namespace_db.compact()
        return freed

    async def _paths_worth_pruning(self, path: str, pool_bytes: int, quota_share: float) -> list[str]:
        return await self._namespace_db.read(lambda txn: paths_worth_pruning(txn.table, path, pool_bytes, quota_share))

    async def _is_known_to_all(self) -> bool:
        """Wait until the members that are online have merged all changes so far, and tell whether every member has."""
        engine, version_vector = self._engine, self._engine.version_vector()
        deadline = time.monotonic() + _CONFIRM_TIMEOUT_SECONDS
        unaware = {each.id for each in engine.nodes() if engine.liveness(each.id) is not Liveness.LEFT} - {engine.me.id}
        while unaware.intersection(engine.live()) and time.monotonic() < deadline:
            answers = await self._finder.who_has(np.zeros(1, np.uint64), version_vector, is_urgent=True)
            unaware -= {node for node, answer in answers.items() if not answer.is_behind}
            await asyncio.sleep(ROOM_SECONDS if unaware else 0)
        return not unaware
