"""Admission control for the IPFS gateway: the limit on concurrent requests, and the queue of those that wait.

`app.py` takes a turn for each request. One client may use at most half of the slots and half of the queue.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final
from weakref import WeakValueDictionary

WAIT_SECONDS_MAX: Final = 10.0
"""The longest wait in the queue. Kubo waits no longer than this for a response's headers."""


class _Share:
    """The allowance of one client, or of all together: slots for running requests, and free places in the queue."""

    def __init__(self, answers: int, places: int) -> None:
        self.answers = asyncio.Semaphore(answers)
        self.places = places


class Turns:
    """The limiter of concurrent requests. Requests queue before they are refused, because a page with a hundred
    pictures asks for many at once.
    """

    def __init__(self, answers_max: int, waiting_max: int) -> None:
        self._all = _Share(answers_max, waiting_max)
        self._half = ((answers_max + 1) // 2, (waiting_max + 1) // 2)
        self._shares: WeakValueDictionary[str, _Share] = WeakValueDictionary()

    @contextlib.asynccontextmanager
    async def turn(self, client: str) -> AsyncIterator[bool]:
        """Hold a slot for the duration of the context. Yield False if the queue is full or the wait times out. `client`
        comes from `client_of`; an empty value is exempt from the limit for one client.
        """
        shares = [self._all]
        if client:
            shares.insert(0, self._shares.setdefault(client, _Share(*self._half)))
        async with contextlib.AsyncExitStack() as stack:
            yield await self._took(shares, stack)

    async def _took(self, shares: list[_Share], stack: contextlib.AsyncExitStack) -> bool:
        if any(share.answers.locked() for share in shares) and any(share.places <= 0 for share in shares):
            return False
        for share in shares:
            share.places -= 1
        try:
            async with asyncio.timeout(WAIT_SECONDS_MAX):
                for share in shares:
                    await stack.enter_async_context(share.answers)
        except TimeoutError:
            await stack.aclose()
            return False
        finally:
            for share in shares:
                share.places += 1
        return True
