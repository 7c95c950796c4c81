"""The running requests of the page's uploads, by the id that upload.js gives each file.

A browser cannot tell a request that waits for a slot or a disk from one whose machine was switched off, so it asks
whether its request is still known here. A node cannot tell that a browser has given up on a stalled connection, so the
next request for the same file ends the previous one, which frees its slot and its reserved space.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Literal


class Attempt:
    """One request for an upload. It can be ended only while it waits for a slot or for data, never during its commit."""

    def __init__(self, person: str) -> None:
        self.person = person
        self.state: Literal["running", "queued"] = "running"
        self.is_interrupted = False
        """Whether the request's body stalled or was cut off."""
        self.finished = asyncio.Event()
        self._is_superseded = False
        self._timeout: asyncio.Timeout | None = None

    @asynccontextmanager
    async def timeout(self, seconds: float) -> AsyncIterator[None]:
        """Enclose a wait. Raises TimeoutError after `seconds`, or as soon as the attempt is superseded."""
        if self._is_superseded:
            raise TimeoutError
        try:
            async with asyncio.timeout(seconds) as self._timeout:
                yield
        finally:
            self._timeout = None

    def supersede(self) -> None:
        self._is_superseded = True
        if self._timeout is not None and not self._timeout.expired():
            self._timeout.reschedule(0)


class Attempts:
    """The latest attempt of each upload. An id counts only together with its person."""

    def __init__(self) -> None:
        self._latest: dict[tuple[str, str], Attempt] = {}

    def state_of(self, person: str, upload_id: str) -> str:
        attempt = self._latest.get((person, upload_id))
        return attempt.state if attempt else "unknown"

    @asynccontextmanager
    async def begin(self, person: str, upload_id: str) -> AsyncIterator[Attempt]:
        """Enclose a request, after the previous one with this id has finished. An empty id is not tracked."""
        key, attempt = (person, upload_id), Attempt(person)
        while previous := self._latest.get(key):
            previous.supersede()
            await previous.finished.wait()
        if upload_id:
            self._latest[key] = attempt
        try:
            yield attempt
        finally:
            self._latest.pop(key, None)
            attempt.finished.set()
