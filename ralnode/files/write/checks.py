"""Checks the conditions that every write must meet, whichever entrance it comes through.

These checks concern the path and the state of the pool, not the size of the write, which is admission's job.
`NamespaceAccess` offers them to the tree and to the write path.
"""

from __future__ import annotations

from collections.abc import Callable

from ralnode.api import RefusedError, limits
from ralnode.engine.blockmap.content_set import HIDDEN
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.model.depth import check_depth, is_too_deep
from ralnode.namespace.model.rows import split
from ralnode.namespace.service.database import NamespaceDb


class WriteChecks:
    """Checks the clock, reserved names, the depth of folders and the limits of the pool before a write begins.

    The write may put further paths below the one that is checked here. `WriteBatch` applies the depth limit to each of them.
    """

    def __init__(self, check_clock: Callable[[], None], names: NamespaceDb, engine: PoolView) -> None:
        self._check_clock = check_clock
        self._names = names
        self._engine = engine

    async def check(self, path: str, *, adds_content: bool = True) -> None:
        """Raise RefusedError or BadNameError if nothing may be written at a path now.

        The limits on rows and blocks apply only to a write that `adds_content`, so that a full pool can still be
        tidied.
        """
        self._check_clock()
        check_not_hidden(path)
        if is_too_deep(folder := split(path)[0]):
            await self._names.read(lambda names: check_depth(names.table, folder))
        if adds_content:
            self._names.check_room()
            self._check_block_count()

    def _check_block_count(self) -> None:
        """Raise RefusedError if the pool has as many blocks as the memory of a node is meant for."""
        if len(self._engine.table) >= limits.POOL_BLOCKS_MAX:
            raise RefusedError(
                f"a pool holds at most {limits.POOL_BLOCKS_MAX:,} blocks, and this one has {len(self._engine.table):,}. "
                "Nothing was changed. Delete files for good (ralnode rm --now, ralnode rm --trash), or start a second pool"
            )


def check_not_hidden(path: str) -> None:
    """Raise RefusedError for a name that is reserved for ralnode."""
    if path.startswith(HIDDEN):
        raise RefusedError(
            f"names that begin with {HIDDEN!r} belong to ralnode itself. Nothing was changed. Choose another one"
        )
