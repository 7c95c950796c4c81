"""`Tree`: files and folders by name. Commands, the page and gateways read and change them here; contents come in through node/add/."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeVar

from ralnode.api import Instant, Reading, RefusedError, UsageError
from ralnode.core.engine import Engine
from ralnode.core.files import HIDDEN
from ralnode.names.looking import Deleted, DirEntry, ReadTransaction, Version
from ralnode.names.rows import Row, entry_of, joined, split
from ralnode.names.writing import WriteBatch
from ralnode.node.blocks.copies import Copies
from ralnode.node.blocks.finder import BlockFinder
from ralnode.node.blocks.reading import Reader
from ralnode.node.namespace.db import NamespaceDb
from ralnode.node.namespace.times import parse_time
from ralnode.node.tree.expander import DagExpander

T = TypeVar("T")


class Tree:
    """Paths are `entry/folder/file`, and "" is the top. What was answered is seen at once.

    Raises NotFoundError, UsageError for names that cannot be, and RefusedError when something else is there or this machine's clock is wrong;
    then nothing was changed. `copies`: of what is new. `check_clock` raises RefusedError."""

    def __init__(
        self,
        keeper: NamespaceDb,
        engine: Engine,
        finder: BlockFinder,
        copies: int,
        now: Callable[[], Instant],
        check_clock: Callable[[], None],
    ) -> None:
        self._keeper = keeper
        self._engine = engine
        self._default_copies = copies
        self._now = now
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

    async def open(self, reference: str) -> Reading:
        """See `Reader.open`."""
        return await self.reader.open(reference)

    async def stat(self, path: str) -> DirEntry:
        """The error says what there is instead."""
        seen = await self.look(partial(ReadTransaction.stat, path=path.strip("/")))
        if seen is None or not seen.path:
            raise await self.reader.unknown(path)
        return seen

    async def below(self, path: str) -> Sequence[Row]:
        """A file, or everything in a folder."""
        return await self.look(lambda looking: [row for _, row in looking.below(path)])

    async def versions(self, path: str, limit: int) -> Sequence[Version]:
        """Of a file, or of all that is or was in a folder; the newest first."""
        found = await self.look(partial(ReadTransaction.history, path=path, limit=limit))
        if not found:
            raise await self.reader.unknown(path)
        return found

    async def deleted(self, path: str, limit: int) -> Sequence[Deleted]:
        """What can be brought back, of what was in this folder."""
        return await self.look(partial(ReadTransaction.deleted, folder=path, limit=limit))

    def options_at(self, path: str) -> tuple[int, int]:
        """Copies and priority of the entry that this is in; for a new one, as configured."""
        there = self._engine.files.entries.get(entry_of(path))
        return (there.copies, there.priority) if there else (self._default_copies, 0)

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
        """Into the trash, for 30 days. Returns what people saw there."""
        await self.opening.above(path, must_exist=True)
        rows = await self.below((await self.stat(path)).path)
        await self.remove(partial(WriteBatch.delete, path=path))
        return rows

    async def erase(self, path: str) -> Sequence[Row]:
        """For good, with all versions and what was deleted there before. Returns these."""
        await self.opening.above(path, must_exist=True)
        rows = await self.look(partial(ReadTransaction.versions_below, path=path))
        await self.remove(partial(WriteBatch.erase, path=path))
        return rows

    async def empty_trash(self) -> int:
        """Returns how many versions of files went."""
        return await self.remove(WriteBatch.empty_trash)

    async def bring_back(self, path: str) -> tuple[str, Sequence[Row]]:
        """What was deleted last at this path, or what was there at a time (`NAME@TIME`). Returns the path and what is there again."""
        rows: Sequence[Row] = await self.look(partial(ReadTransaction.deleted_last, path=path))
        if not rows and "@" in path and await self.look(partial(ReadTransaction.stat, path=path)) is None:
            path, _, when = path.rpartition("@")
            rows = await self.look(
                partial(ReadTransaction.at, path=path, time_ms=parse_time(when, self._now().unix_ms))
            )
        if not rows:
            is_there = await self.look(partial(ReadTransaction.stat, path=path)) is not None
            raise RefusedError(
                f"nothing was deleted in {path!r}. Its versions: ralnode log {path}; to bring one back: ralnode undelete {path}@TIME"
                if is_there
                else f"nothing that was called {path!r} is in the trash. What is there: ralnode ls --deleted"
            )
        await self.prepare(path)
        await self.change(lambda writing: writing.bring_back([(row.path, row) for row in rows]))
        await self.copies.confirm([row.content.root for row in rows if row.content.root])
        return path, rows

    async def move(self, old: str, new: str, *, replaces: bool) -> str:
        """Copies no block. Into a folder, if `new` is one, as `mv` does it. Returns the new path."""
        if not old:
            raise UsageError("the pool itself cannot be moved; say which file or folder. Nothing was changed")
        await self.opening.above(old, must_exist=True)
        target = await self.look(partial(ReadTransaction.stat, path=new))
        if target is not None and target.is_folder:
            new = joined(new, split(old)[1])
            target = await self.look(partial(ReadTransaction.stat, path=new))
        if target is not None and not replaces:
            raise RefusedError(f"{new} is there already. Nothing was changed. To replace it: --replace")
        await self.prepare(new)
        await self.change(partial(WriteBatch.move, old=old, new=new))
        return new


def check_not_hidden(path: str) -> None:
    """Raises RefusedError."""
    if path.startswith(HIDDEN):
        raise RefusedError(
            f"names that begin with {HIDDEN!r} belong to ralnode itself. Nothing was changed. Choose another one"
        )
