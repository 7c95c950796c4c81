"""`NamespaceDb`: the table of names in a thread of its own. The engine hears of every change in the order in which they became durable."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar, cast

from ralnode.api import Instant, RalnodeError, UnavailableError, UsageError
from ralnode.api.ballast import BALLAST_FILES, Ballast
from ralnode.api.database import database_error
from ralnode.api.workers import Workers
from ralnode.core.events import Event, Listed, NamesChanged
from ralnode.names.looking import ReadTransaction
from ralnode.names.store import Names
from ralnode.names.table import FILE, Table
from ralnode.names.writing import WriteBatch

T = TypeVar("T")
_AT_ONCE_MAX: Final = 256
"""Changes that wait for the disk together."""


class _Work(NamedTuple):
    run: Callable[[WriteBatch], Any]
    blocks: Sequence[Listed]
    done: asyncio.Future[Any]


class NamespaceDb:
    """`run` is an essential service; `tell` hands an event to the engine at once."""

    def __init__(self, names: Names, folder: Path, clock: Callable[[], Instant], tell: Callable[[Event], None]) -> None:
        self.change_count = 0
        """Grows whenever the table may have changed, before that is answered."""
        self._names = names
        with ExitStack() as on_failure:
            on_failure.callback(names.close)
            self._looking = ReadTransaction(on_failure.enter_context(closing(Table(folder / FILE, is_reader=True))))
            self._telling = Table(folder / FILE, is_reader=True)
            on_failure.pop_all()
        self._ballast = Ballast(folder)
        self._clock = clock
        self._tell = tell
        self._writer = Workers("names")
        self._reader = Workers("names read")
        self._teller = Workers("names told")
        self._under_way: set[asyncio.Task[NamesChanged]] = set()
        self._lock = asyncio.Lock()
        self._waiting: list[_Work] = []
        self._news = asyncio.Event()
        self._is_closed = False

    async def close(self) -> None:
        """What was begun ends before."""
        async with self._lock:
            self._is_closed = True
            for thread in (self._writer, self._reader, self._teller):
                thread.stop()
                await asyncio.to_thread(thread.join)
            self._names.close()
            self._looking.table.close()
            self._telling.close()

    async def run(self) -> None:
        """Never returns. Changes that come while the disk is busy become durable together."""
        while True:
            await self._news.wait()
            self._news.clear()
            while self._waiting:
                works, self._waiting = self._waiting[:_AT_ONCE_MAX], self._waiting[_AT_ONCE_MAX:]
                await self._write([work for work in works if not work.done.done()])

    async def _write(self, works: Sequence[_Work]) -> None:
        if not works:
            return
        try:
            async with self._lock:
                write = partial(self._names.write, [work.run for work in works], self._clock().unix_ms)
                results, changed = await self._changing(write)
                good = [work for work, result in zip(works, results, strict=True) if not isinstance(result, Exception)]
                self._tell(replace(changed, blocks=tuple(listed for work in good for listed in work.blocks)))
        except RalnodeError as error:
            results = [error for _ in works]
        resolve_all([work.done for work in works], results)

    async def change(self, work: Callable[[WriteBatch], T], blocks: Sequence[Listed] = ()) -> T:
        """One change, durable on return, and known to the engine. `blocks`: of contents that have come with it. Raises what `work`
        raises, nothing changed, or LocalError."""
        done: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._waiting.append(_Work(work, blocks, done))
        self._news.set()
        with _explained():
            return cast("T", await done)

    async def remove(self, work: Callable[[WriteBatch], T]) -> T:
        """Make a change that removes files, also on a full disk. `work` may run more than once."""
        return await self._ballast.retry_when_full(partial(self.change, work))

    async def merge(self, data: bytes) -> NamesChanged:
        """What another node has said. Raises PeerError, nothing changed."""
        merge = partial(self._carry, partial(self._names.merge, data, self._clock().unix_ms))
        # The news may be a removal that frees this disk. Other news must not use up all of the ballast.
        return await self._ballast.retry_when_full(merge, kept_count=len(BALLAST_FILES) // 2)

    async def tend(self, until_ms: int) -> None:
        """See `Names.tend`."""
        await self._carry(partial(self._names.tend, until_ms, self._clock().unix_ms))

    async def _carry(self, work: Callable[[], NamesChanged]) -> NamesChanged:
        """To its end, also when nobody waits any more: the engine has to hear of what the disk has."""

        async def run() -> NamesChanged:
            async with self._lock:
                changed = await self._changing(work)
                self._tell(changed)
                return changed

        task = asyncio.create_task(run())
        self._under_way.add(task)
        task.add_done_callback(self._ended)
        return await asyncio.shield(task)

    def _ended(self, task: asyncio.Task[NamesChanged]) -> None:
        self._under_way.discard(task)
        if not task.cancelled():
            task.exception()  # whoever waits has it

    async def news_for(self, seen: Mapping[bytes, int]) -> bytes:
        """What a node lacks that has seen this much. Changes go on meanwhile."""
        async with self._lock:
            await self._changing(partial(self._names.compare, seen))
        return await self._in(self._teller, partial(self._names.tell, seen, self._telling))

    async def seen(self) -> Mapping[bytes, int]:
        async with self._lock:
            return await self._in(self._writer, self._names.seen)

    async def look(self, question: Callable[[ReadTransaction], T]) -> T:
        """Beside changes that are under way, and with all that were answered."""
        return await self._in(self._reader, partial(question, self._looking))

    async def _changing(self, work: Callable[[], T]) -> T:
        try:
            return await self._in(self._writer, work)
        finally:
            self.change_count += 1

    async def _in(self, thread: Workers, work: Callable[[], T]) -> T:
        """What has begun runs to its end, also when nobody waits any more."""
        if self._is_closed:
            raise UnavailableError("this node is stopping")
        with _explained():
            return await thread.run(work)


def resolve_all(futures: Sequence[asyncio.Future[T]], results: Sequence[T | Exception]) -> None:
    """Gives each future its result or its error, unless it was cancelled."""
    for future, result in zip(futures, results, strict=True):
        if future.done():
            continue
        if isinstance(result, Exception):
            future.set_exception(result)
        else:
            future.set_result(result)


@contextmanager
def _explained() -> Iterator[None]:
    """What SQLite says of a disk, and of names that nobody can have."""
    try:
        yield
    except sqlite3.Error as error:
        raise database_error("the table of names cannot be read", error) from error
    except UnicodeEncodeError as error:
        raise UsageError(
            f"{error.object[:80]!r} cannot be a name: it is not valid UTF-8. Nothing was changed"
        ) from None
