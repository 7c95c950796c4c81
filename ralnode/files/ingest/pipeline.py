"""Runs several jobs concurrently and yields their results in the order in which they were started.

Ingest uses this to hash ahead in threads, while DAG assembly receives the parts of each file in sequence.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Awaitable
from contextlib import aclosing
from typing import TypeVar

T = TypeVar("T")


async def in_order(jobs: AsyncGenerator[Awaitable[T], None], ahead_count: int) -> AsyncGenerator[T, None]:
    """Yield the result of each job in order, with at most `ahead_count` jobs started and not yet yielded.

    Use the result with `aclosing`, which cancels the remaining jobs and waits for them.
    """
    waiting: deque[asyncio.Future[T]] = deque()
    try:
        async with aclosing(jobs) as begun:
            async for job in begun:
                waiting.append(asyncio.ensure_future(job))
                if len(waiting) >= ahead_count:
                    yield await waiting.popleft()
            while waiting:
                yield await waiting.popleft()
    finally:
        for left in waiting:
            left.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)
