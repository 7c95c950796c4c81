"""Admission control for the IPFS gateway: the limit on concurrent requests, and the queue of those that wait.

`app.py` passes each request through it. One client may use at most half of the slots and half of the queue.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final
from weakref import WeakValueDictionary

WAIT_SECONDS_MAX: Final = 10.0
"""The longest wait in the queue. Kubo waits no longer than this for a response's headers."""


class _Quota:
    """The allowance of one client, or of all together: slots for running requests, and free places in the queue."""

    def __init__(self, answers: int, queue_slots: int) -> None:
        self.answers = asyncio.Semaphore(answers)
        self.queue_slots = queue_slots


class RequestLimiter:
    """The limiter of concurrent requests. Requests queue before they are refused, because a page with a hundred
    pictures asks for many at once.
    """

    def __init__(self, answers_max: int, waiting_max: int) -> None:
        self._all = _Quota(answers_max, waiting_max)
        self._half = ((answers_max + 1) // 2, (waiting_max + 1) // 2)
        self._quotas: WeakValueDictionary[str, _Quota] = WeakValueDictionary()

    @contextlib.asynccontextmanager
    async def admit(self, client: str) -> AsyncIterator[bool]:
        """Hold a slot for the duration of the context. Yield False if the queue is full or the wait times out. `client`
        comes from `client_of`; an empty value is exempt from the limit for one client.
        """
        quotas = [self._all]
        if client:
            quotas.insert(0, self._quotas.setdefault(client, _Quota(*self._half)))
        async with contextlib.AsyncExitStack() as stack:
            yield await self._acquire(quotas, stack)

    async def _acquire(self, quotas: list[_Quota], stack: contextlib.AsyncExitStack) -> bool:
        if any(quota.answers.locked() for quota in quotas) and any(quota.queue_slots <= 0 for quota in quotas):
            return False
        for quota in quotas:
            quota.queue_slots -= 1
        try:
            async with asyncio.timeout(WAIT_SECONDS_MAX):
                for quota in quotas:
                    await stack.enter_async_context(quota.answers)
        except TimeoutError:
            await stack.aclose()
            return False
        finally:
            for quota in quotas:
                quota.queue_slots += 1
        return True
