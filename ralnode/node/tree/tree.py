"""`Tree`: files and folders by name. Commands, the page and gateways read and change them here; contents come in through node/add/."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeVar

from ralnode.api import Instant, RefusedError
from ralnode.core.engine import Engine
from ralnode.core.files import HIDDEN
from ralnode.names.looking import DirEntry, ReadTransaction
from ralnode.names.rows import Row
from ralnode.names.writing import WriteBatch
from ralnode.node.blocks.copies import Copies
from ralnode.node.blocks.finder import BlockFinder
from ralnode.node.blocks.reading import Reader
from ralnode.node.namespace.db import NamespaceDb
from ralnode.node.tree.expander import DagExpander

T = TypeVar("T")


class Tree:
    """Paths are `entry/folder/file`, and "" is the top. What was answered is seen at once.

    Raises NotFoundError, UsageError for names that cannot be, and RefusedError when something else is there or this machine's clock is wrong;
    then nothing was changed. `check_clock` raises RefusedError."""

    def __init__(
        self,
        keeper: NamespaceDb,
        engine: Engine,
        finder: BlockFinder,
        now: Callable[[], Instant],
        check_clock: Callable[[], None],
    ) -> None:
        self._keeper = keeper
        self._engine = engine
        self.check_clock = check_clock
        self.reader = Reader(finder, engine, keeper, now)
        self.opening = DagExpander(finder, keeper)
        self.copies = Copies(engine, finder)

    # --- questions --------------------------------------------------------------------------------------------------

    @property
    def change_count(self) -> int:
        """See `NamespaceDb.change_count`."""
        return self._keeper.change_count

    async def look(self, question: Callable[[ReadTransaction], T]) -> T:
        return await self._keeper.look(question)

    async def stat(self, path: str) -> DirEntry:
        """The error says what there is instead."""
        seen = await self.look(partial(ReadTransaction.stat, path=await self.reader.resolve(path.strip("/"))))
        if seen is None or not seen.path:
            raise await self.reader.unknown(path)
        return seen

    async def below(self, path: str) -> Sequence[Row]:
        """A file, or everything in a folder."""
        return await self.look(lambda looking: [row for _, row in looking.below(path)])

    # --- changes ----------------------------------------------------------------------------------------------------

    async def change(self, work: Callable[[WriteBatch], T]) -> T:
        """Of names alone. Raises what `work` raises."""
        self.check_clock()
        return await self._keeper.change(work)

    async def remove(self, work: Callable[[WriteBatch], T]) -> T:
        """Remove names, also on a full disk. Raises what `work` raises, which may run more than once."""
        self.check_clock()
        return await self._keeper.remove(work)

    async def prepare(self, path: str) -> None:
        """Before something is written there: see `DagExpander.above`."""
        check_not_hidden(path)
        await self.opening.above(path)

    async def delete(self, path: str) -> Sequence[Row]:
        """Move a path to the trash, and return the rows that were shown there."""
        await self.opening.above(path, must_exist=True)
        rows = await self.below((await self.stat(path)).path)
        await self.remove(partial(WriteBatch.delete, path=path))
        return rows


def check_not_hidden(path: str) -> None:
    """Raises RefusedError."""
    if path.startswith(HIDDEN):
        raise RefusedError(
            f"names that begin with {HIDDEN!r} belong to ralnode itself. Nothing was changed. Choose another one"
        )
