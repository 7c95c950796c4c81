"""`FlushGate` enforces the rule for deferred commits: until a commit is flushed, only this node's queries see it.

A *deferred* commit is answered before its fsync, so a power cut can undo it. It is *flushed* by the next ordinary
commit, on request, or after `FLUSH_SECONDS`. Rows have two ways out of the table, and the gate closes both:

- The engine announces version vectors and digests, confirms copies and frees blocks. It learns of commits only through
  `pass_on`, which withholds their events until the flush. Meanwhile the node acts like one that is a little behind.
- Deltas for peers are made within `only_flushed`.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from contextvars import Context
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain
from typing import Any, Final

from ralnode.api import RalnodeError, Root
from ralnode.engine.events import NamesChanged
from ralnode.namespace.service.change_feed import PART_CONTENTS_MAX, ChangeFeed
from ralnode.namespace.store import NamespaceStore
from ralnode.vectors.version_vector import VersionVector

FLUSH_SECONDS: Final = 0.8
"""The time after which a deferred commit is flushed. The rest of the promised second is for the fsync."""
_CALLBACKS_MAX: Final = 128
"""The most callbacks that wait for a flush. Each holds a lease, and a node has a limited number of those."""
_LISTING_POLL_SECONDS: Final = 0.05
_LISTING_SECONDS_MAX: Final = 5.0
"""The longest that an erasure waits for the engine to list blocks. Blocks that are unlisted by then become cache."""


@dataclass(eq=False)
class FlushGate:
    """The gate of one `NamespaceDb`. `_lock` serialises its commits, `_in_writer` runs a function in its writer thread,
    and `_shielded` runs a coroutine to its end even if the caller is cancelled.
    """

    _store: NamespaceStore
    _feed: ChangeFeed
    _lock: asyncio.Lock
    _in_writer: Callable[[Callable[[], Any]], Awaitable[Any]]
    _shielded: Callable[[Coroutine[Any, Any, None]], Awaitable[None]]

    def __post_init__(self) -> None:
        self.is_listed: Callable[[], bool] = lambda: True
        """A function that tells whether the engine knows the blocks of all its contents."""
        self._withheld: NamesChanged | None = None
        """One event for all commits that the engine has not heard of."""
        self._callbacks: list[Callable[[], object]] = []
        self._timer: asyncio.Task[None] | None = None
        """The task that flushes. It exists from before a deferred commit until the engine has heard of it."""
        self._only_flushed_count = 0
        """The number of callers within `only_flushed`."""
        self._erased: set[Root] = set()
        """The contents that are erased, although `_withheld` presents them as trash; see `_postpone_erasures`."""
        self._erasers: set[asyncio.Task[None]] = set()

    def close(self) -> None:
        for task in filter(None, (self._timer, *self._erasers)):
            task.cancel()

    # --- commits, whose caller holds the lock -------------------------------------------------------------------------

    def try_deferring(self) -> bool:
        """Return whether the next commit may be deferred, and if so schedule its flush."""
        content_count = len(self._withheld.sources) + len(self._withheld.gone) if self._withheld else 0
        if self._only_flushed_count or len(self._callbacks) >= _CALLBACKS_MAX or content_count >= PART_CONTENTS_MAX:
            return False
        self._timer = self._timer or asyncio.create_task(self._flush_later(), name="flush names", context=Context())
        return True

    async def pass_on(self, changed: NamesChanged) -> None:
        """Send the event of a commit to the engine: now if the commit is flushed, and otherwise after the flush.

        A change of keys or users is flushed at once, because the engine enforces them. So is a large change. Only
        such a flush can raise LocalError.
        """
        if self._withheld is not None:
            changed = _combine(self._withheld, self._postpone_erasures(self._withheld, changed))
        self._withheld = changed
        is_urgent = changed.keys is not None or changed.users is not None or _is_streamed(changed)
        if is_urgent or not self._store.has_unflushed:
            await self._flush_and_emit()

    async def _flush_and_emit(self) -> None:
        if self._store.has_unflushed:
            await self._in_writer(self._store.flush)
        if self._withheld is not None:
            for root in self._erased:  # these must still look like trash
                self._store.postponed.roots.pop(root, None)
            if self._store.postponed.entries and (postponed := await self._feed.describe_postponed()):
                self._withheld = _combine(self._withheld, postponed)
            changed, self._withheld = self._withheld, None
            await self._feed.emit(changed)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        while self._callbacks:
            self._callbacks.pop()()
        if self._erased:
            roots, self._erased = self._erased, set()
            self._erasers.add(task := asyncio.create_task(self._erase_once_listed(roots), context=Context()))
            task.add_done_callback(self._erasers.discard)

    # --- flushes ------------------------------------------------------------------------------------------------------

    @property
    def has_deferred(self) -> bool:
        """Tell whether there may be a deferred commit that the engine has not heard of."""
        return self._timer is not None

    async def flush(self) -> None:
        """Wait until all commits so far are durable, and the engine has them. Raises LocalError."""

        async def run() -> None:
            async with self._lock:
                await self._flush_and_emit()

        if self.has_deferred:
            await self._shielded(run())

    async def try_flushing(self) -> None:
        """Flush, so that the engine agrees with the table. Give up silently if the disk fails or takes long."""
        with suppress(RalnodeError, TimeoutError):
            async with asyncio.timeout(FLUSH_SECONDS):
                await self.flush()

    async def flush_to_reach(self, vector: VersionVector) -> None:
        """Flush if only deferred commits keep this node behind a version vector. After an error it stays behind."""
        has_committed = self._withheld is not None and not vector.ahead_of(self._withheld.version_vector)
        if has_committed and vector.ahead_of(self._store.vector_before_deferring):
            with suppress(RalnodeError):
                await self.flush()

    @asynccontextmanager
    async def only_flushed(self) -> AsyncIterator[None]:
        """Flush, and defer no commit until the exit, so that the table has only durable rows. Raises LocalError."""
        self._only_flushed_count += 1
        try:
            await self.flush()
            yield
        finally:
            self._only_flushed_count -= 1

    def after_flush(self, callback: Callable[[], object]) -> None:
        """Call a function once the engine has all commits so far, which may be at once."""
        if self.has_deferred:
            self._callbacks.append(callback)
        else:
            callback()

    async def _flush_later(self) -> None:
        """Try to flush until a successful flush cancels this task."""
        while True:
            await asyncio.sleep(FLUSH_SECONDS)
            with suppress(RalnodeError):  # the disk monitor puts the failure into the status
                await self.flush()

    # --- contents that come and go between two flushes ----------------------------------------------------------------

    def _postpone_erasures(self, earlier: NamesChanged, later: NamesChanged) -> NamesChanged:
        """Present the contents that were pushed here and then erased as trash for now. The engine would otherwise never
        learn which blocks they have, and those blocks would stay in the cache.
        """
        if not (later.erased and self._callbacks):
            return later
        trash = [replace(each, entries=(), file_count=0) for each in earlier.sources if each.root in later.erased]
        roots = {each.root for each in trash}
        self._erased |= roots
        gone = tuple(root for root in later.gone if root not in roots)
        return replace(later, sources=(*later.sources, *trash), gone=gone, erased=later.erased - roots)

    async def _erase_once_listed(self, roots: set[Root]) -> None:
        deadline = time.monotonic() + _LISTING_SECONDS_MAX
        while not self.is_listed() and time.monotonic() < deadline:  # noqa: ASYNC110 - the engine has no event for it
            await asyncio.sleep(_LISTING_POLL_SECONDS)
        async with self._lock:
            try:
                await self.pass_on(await self._in_writer(partial(self._store.describe_erasure, roots)))
            except RalnodeError:
                self._erased |= roots  # the next commit tries again


def _is_streamed(changed: NamesChanged) -> bool:
    return bool(changed.streamed or changed.streamed_erased)


def _combine(earlier: NamesChanged, later: NamesChanged) -> NamesChanged:
    """Return the event that one commit with both changes would have had.

    The engine must not get the two in a row: it would begin to delete a content that the later one brings back.
    """
    superseded = {*later.gone, *(each.root for each in later.sources)}
    sources = [each for each in earlier.sources if each.root not in superseded]
    gone = [root for root in earlier.gone if root not in superseded]
    erased = earlier.erased.intersection([*gone, *later.gone])
    if _is_streamed(earlier) or _is_streamed(later):  # the feed reads the present state of streamed contents
        streamed = chain(earlier.streamed, later.streamed, gone, [each.root for each in sources])
        streamed_erased = chain(earlier.streamed_erased, later.streamed_erased, erased)
        later = replace(later, streamed=streamed, streamed_erased=streamed_erased)
    else:
        later = replace(later, sources=(*sources, *later.sources), gone=(*gone, *later.gone))
        later = replace(later, erased=erased | later.erased)
    return replace(
        later,
        entries={**earlier.entries, **later.entries},
        keys=earlier.keys if later.keys is None else later.keys,
        users=earlier.users if later.users is None else later.users,
        blocks=earlier.blocks + later.blocks,
        notes=earlier.notes + later.notes,
    )
