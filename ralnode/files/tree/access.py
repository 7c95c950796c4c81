"""Gives the parts of `NodeTree` their shared access to the namespace and to the content of files.

`NamespaceAccess` wraps the transactions of `NamespaceDb` with the rules that every change by a user must obey. It also
builds the helpers that several parts need, such as the `Reader` and the `DagExpander`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TypeVar

from ralnode.api import Instant
from ralnode.blocks.finder import BlockFinder
from ralnode.blocks.reader import Reader
from ralnode.blocks.replica_counts import ReplicaCounter
from ralnode.engine.pool_view import PoolView
from ralnode.files.tree.damaged import DamageIndex
from ralnode.files.tree.expander import DagExpander
from ralnode.files.tree.former_names import FormerNames
from ralnode.files.tree.replacement_guard import ReplacementGuard
from ralnode.files.write.checks import WriteChecks
from ralnode.files.write.sync import wait_until_known
from ralnode.namespace.model.rows import Row
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.sync_paths import synced_path

T = TypeVar("T")


class NamespaceAccess:
    """Reads and changes the namespace on behalf of users.

    Every change first calls `check_clock`, which raises RefusedError if this machine's clock is wrong. A change at a
    path with `sync` returns only once every reachable machine knows it.
    """

    def __init__(
        self,
        namespace_db: NamespaceDb,
        engine: PoolView,
        finder: BlockFinder,
        now: Callable[[], Instant],
        check_clock: Callable[[], None],
    ) -> None:
        self._namespace_db = namespace_db
        self._engine = engine
        self.check_clock = check_clock
        self.check_write = WriteChecks(check_clock, namespace_db, engine).check
        self.reader = Reader(finder, engine, namespace_db, now)
        self.damaged = DamageIndex(namespace_db, engine, self.reader, now)
        self.expander = DagExpander(finder, namespace_db)
        self.copies = ReplicaCounter(engine, finder)
        self.former_names = FormerNames(namespace_db, engine, finder)
        self.replacements = ReplacementGuard(namespace_db, self.reader, self.copies)

    # --- reads --------------------------------------------------------------------------------------------------------

    @property
    def change_count(self) -> int:
        """Return a counter that grows whenever the namespace changes, for invalidating caches."""
        return self._namespace_db.change_count

    async def read(self, question: Callable[[ReadTransaction], T]) -> T:
        return await self._namespace_db.read(question)

    async def stat(self, path: str) -> DirEntry:
        """Return the entry at a path that a user has typed. If there is none, raise a NotFoundError that suggests a
        similar name.
        """
        seen = await self.read(partial(ReadTransaction.stat, path=await self.reader.resolve(path.strip("/"))))
        if seen is None or not seen.path:
            raise await self.reader.not_found_error(path)
        return seen

    async def below(self, path: str) -> Sequence[Row]:
        """List the row of a file, or all rows in a folder."""
        return await self.read(lambda txn: [row for _, row in txn.below(path)])

    # --- changes ----------------------------------------------------------------------------------------------------

    async def change(self, work: Callable[[WriteBatch], T]) -> T:
        """Run `work` in a transaction that writes no blocks, and return its result or raise its error."""
        return await self._apply(self._namespace_db.change, work)

    async def remove(self, work: Callable[[WriteBatch], T]) -> T:
        """Run `work` like `change`, for a removal that must succeed even on a full disk. `work` may run more
        than once.
        """
        return await self._apply(self._namespace_db.remove, work)

    async def _apply(
        self,
        commit: Callable[[Callable[[WriteBatch], tuple[T, str | None]]], Awaitable[tuple[T, str | None]]],
        work: Callable[[WriteBatch], T],
    ) -> T:
        self.check_clock()
        result, path = await commit(lambda batch: (work(batch), synced_path(batch)))
        if path is not None:
            await self.wait_for_peers(path)
        return result

    async def wait_for_peers(self, path: str) -> None:
        """Wait until every reachable machine knows all changes so far. On a timeout, raise an UnavailableError that
        names `path`.
        """
        await wait_until_known(path, partial(self.copies.have_all_seen, dict(self._engine.seen())))

    async def prepare(self, path: str) -> None:
        """Make a path writable, by expanding any folder above it that was added by its CID. Raise the errors of
        `WriteChecks.check`.
        """
        await self.check_write(path, adds_content=False)
        await self.expander.expand_above(path)
