"""Waits until peers acknowledge the rows and replicas of synchronous writes.

All waiting writes share one polling task, so the number of have requests does not grow with the number of writes.
`SyncCommitter` (sync.py) calls `ReplicaAcks.wait`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import Context
from dataclasses import dataclass
from typing import Final

from ralnode.api import RalnodeError, Root
from ralnode.core.limits import ROOM_SECONDS
from ralnode.files.write.copy_check import CopyCheck

FIRST_PAUSE_SECONDS: Final = 0.01
"""The first pause between polls. A peer needs about this long to merge a change, and asking sooner only slows it
down.
"""


def next_pause(seconds: float) -> float:
    """Return the pause that follows this one. Pauses grow up to ROOM_SECONDS."""
    return min(1.3 * seconds, ROOM_SECONDS)


@dataclass(frozen=True, slots=True, eq=False)
class _Waiter:
    wanted: Mapping[Root, int]
    check: Callable[[], None]
    done: asyncio.Future[None]


class ReplicaAcks:
    """Polls the peers for all waiting writes of one node. `seen` returns this node's version vector."""

    def __init__(self, copies: CopyCheck, seen: Callable[[], Mapping[bytes, int]]) -> None:
        self._copies = copies
        self._seen = seen
        self._reached: Mapping[bytes, int] | None = None
        """The version vector that all peers have confirmed since the last waiter arrived."""
        self._waiters: set[_Waiter] = set()
        self._has_new_waiter = asyncio.Event()
        self._asking: asyncio.Task[None] | None = None

    async def wait(self, wanted: Mapping[Root, int], check: Callable[[], None] = lambda: None) -> None:
        """Return once every reachable machine has merged all rows written so far, and each content has its `wanted`
        replicas.

        `check` is called between polls, and its error ends the wait.
        """
        loop = asyncio.get_running_loop()
        self._waiters.add(waiter := _Waiter(wanted, check, loop.create_future()))
        self._has_new_waiter.set()
        self._asking = self._asking or loop.create_task(self._ask(), name="confirm writes", context=Context())
        try:
            await waiter.done
        finally:
            self._waiters.remove(waiter)
            if not self._waiters and self._asking is not None:
                self._asking.cancel()
                self._asking = None

    async def _ask(self) -> None:
        pause = FIRST_PAUSE_SECONDS
        while True:
            if self._has_new_waiter.is_set():
                pause, self._reached = FIRST_PAUSE_SECONDS, None
            self._has_new_waiter.clear()
            group = _checked(list(self._waiters))
            try:
                await self._ask_for(group, dict(self._seen()))
            except Exception as error:
                for waiter in group:
                    if not waiter.done.done():
                        waiter.done.set_exception(error)
            with suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._has_new_waiter.wait()
            pause = next_pause(pause)

    async def _ask_for(self, group: list[_Waiter], seen: Mapping[bytes, int]) -> None:
        """Wait until all peers have reached `seen`, then wake the waiters whose replicas are confirmed. The target
        stays fixed, because peers would never catch up with a moving one while other writes go on.
        """
        pause = FIRST_PAUSE_SECONDS
        while (group := _checked(group)) and seen != self._reached:
            if await self._copies.have_all_seen(seen):
                self._reached = seen
            else:
                await asyncio.sleep(pause)
                pause = next_pause(pause)
        most: dict[Root, int] = {}
        for waiter in group:
            most.update({root: max(copies, most.get(root, 0)) for root, copies in waiter.wanted.items()})
        confirmed = await self._copies.confirmed(most, seen)
        for waiter in group:
            if not waiter.done.done() and confirmed.issuperset(waiter.wanted):
                waiter.done.set_result(None)


def _checked(group: list[_Waiter]) -> list[_Waiter]:
    """Fail the waiters whose check raises, and return those that are still waiting."""
    for waiter in group:
        try:
            if not waiter.done.done():
                waiter.check()
        except RalnodeError as error:
            waiter.done.set_exception(error)
    return [waiter for waiter in group if not waiter.done.done()]
