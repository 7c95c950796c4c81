"""Decides when a node takes a census, and how long a request waits for it.

Counting a large or busy pool can take minutes, so a count runs in the background and outlasts the request that began it.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from ralnode.api import NodeId, UnavailableError
from ralnode.compat.node.census import SMALL_POOL_BLOCKS_MAX, Census, count_replicas
from ralnode.compat.node.outdated_census import correct_outdated
from ralnode.engine.blockmap.block_rows import ABSENT
from ralnode.engine.pool_view import PoolView

if TYPE_CHECKING:
    from ralnode.compat.node.adapter import CompatAccess

WAIT_SECONDS_MAX: Final = 2.0
"""The longest time for which `take_promptly` waits for a newer count. It is well below the time-outs of monitors."""
_RETRY_SECONDS: Final = 10.0
_PAUSE_FACTOR: Final = 100
"""A larger pool is counted again only after this multiple of the last count's duration, so counting takes 1 % of the
time.
"""
_LOG: Final = logging.getLogger("ralnode")


@dataclass(frozen=True, slots=True)
class _Count:
    """A finished census, and the circumstances in which it began."""

    census: Census
    number: int
    """The position of this count among all that the node has begun, from 1."""
    state: object
    """The result of `_state_of`, or None if a peer did not answer."""
    live: frozenset[NodeId]
    began_seconds: float
    due_seconds: float
    """The time before which a large pool is not counted again."""


class CensusTaker:
    """The source of one node's censuses. It takes one at a time, and reuses the last while nothing has changed."""

    def __init__(self) -> None:
        self._last: _Count | None = None
        self._begun_count = 0
        self._running: asyncio.Task[None] | None = None
        self._error: Exception | None = None
        """The reason why the latest count failed."""

    async def take(self, node: CompatAccess, *, names: Sequence[str] = (), fresh: bool = False) -> Census:
        """Return a census that covers the entries `names`, as far as they exist, however long counting takes. Unless
        `fresh` is set, the census of a large pool may be out of date.
        """
        next_number = self._begun_count + 1
        return await self._take_since(node, next_number, names, fresh=fresh)

    async def take_promptly(self, node: CompatAccess, *, names: Sequence[str] = ()) -> Census:
        """Return a census like `take`, but wait at most `WAIT_SECONDS_MAX` for any count after the node's first.

        After that time, the last census is returned with the corrections of `correct_outdated`. Call this once for each
        request, so that the waits do not add up. Never use the result to decide whether something may be destroyed.
        """
        next_number = self._begun_count + 1
        while self._last is None:
            await self._await_count(node)
        try:
            async with asyncio.timeout(WAIT_SECONDS_MAX):
                return await self._take_since(node, next_number, names, fresh=False)
        except Exception as error:
            if error is not self._error and not isinstance(error, TimeoutError):
                raise
        return _outdated_census(node, self._last)

    async def _take_since(self, node: CompatAccess, next_number: int, names: Sequence[str], *, fresh: bool) -> Census:
        """Wait for a usable census. Counts from `next_number` on began after the request, so they are always usable."""
        while True:
            last = self._last
            if last is not None and last.number >= next_number:
                return last.census
            if last is not None and not fresh and last.live == set(node.engine.live()):
                if last.state == _state_of(node.engine):
                    return last.census
                if _may_lag(node.engine, last, names):
                    return _outdated_census(node, last)
            await self._await_count(node)

    async def _await_count(self, node: CompatAccess) -> None:
        """Begin a count unless one is running, and wait for its end. Cancelling the wait does not stop the count."""
        if self._running is None or self._running.done():
            self._begun_count += 1
            self._running = node.tasks.spawn("census", self._count(node, self._begun_count))
        running = self._running
        if running is not None:
            await asyncio.wait([running])
        if running is None or running.cancelled():
            raise UnavailableError("this node is stopping, and no longer counts copies")
        if self._error is not None:
            raise self._error

    async def _count(self, node: CompatAccess, number: int) -> None:
        began_seconds = time.monotonic()
        live = frozenset(node.engine.live())
        try:
            state = _state_of(node.engine)
            census, has_all_answered = await count_replicas(
                node.engine, node.finder, sorted(live - {node.engine.me.id})
            )
        except Exception as error:  # the waiting requests fail, but the node must go on
            _LOG.exception("cannot count the copies of all blocks")
            self._error = error
            return
        ended_seconds = time.monotonic()
        due_seconds = began_seconds + (ended_seconds - began_seconds) * _PAUSE_FACTOR
        if not has_all_answered:  # the time went into waiting for a peer, whose copies are not counted
            state = None
            due_seconds = min(due_seconds, ended_seconds + _RETRY_SECONDS)
        self._error = None
        self._last = _Count(census, number, state, live, began_seconds, due_seconds)


def _state_of(engine: PoolView) -> object:
    """Summarise everything that changes when files or copies do."""
    table, reports = engine.table, [(each.report, each.copy_bytes, each.used_bytes) for each in engine.nodes()]
    return engine.content_set.turn, table.files_sum, table.figures(), table.count(ABSENT), reports


def _may_lag(engine: PoolView, last: _Count, names: Sequence[str]) -> bool:
    """Tell whether the last count may be reused: the pool is large, no new count is due, and `names` were counted."""
    if len(engine.table) <= SMALL_POOL_BLOCKS_MAX or time.monotonic() >= last.due_seconds:
        return False
    return all(name in last.census.positions for name in names)


def _outdated_census(node: CompatAccess, last: _Count) -> Census:
    census = correct_outdated(last.census, node.engine, node.status().entries)
    census.age_seconds = time.monotonic() - last.began_seconds
    return census
