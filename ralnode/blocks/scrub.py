"""The check of every block on disk against its hash, and of the names: one at a time, begun by a person, or by itself every month."""

from __future__ import annotations

import asyncio
import json
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final

from ralnode.api import BlockKey, CheckStatus, RalnodeError, RefusedError, Storage, VerifyProgress
from ralnode.blocks.disk_retry import retry_while_disk_fails
from ralnode.core.clock import clock
from ralnode.core.limits import CHECK_BYTES_PER_SECOND, CHECK_LOOK_SECONDS, CHECK_SAVE_SECONDS

BAD_SHOWN_MAX: Final = 100
DOCUMENT: Final = b"verify"
"""In the store: where a check stopped, and when the next one is due."""

_DAY_MS: Final = 24 * 3600 * 1000
_INTERVAL_MS: Final = 30 * _DAY_MS
_SPREAD: Final = 0.2
"""Nodes that were set up on one day should not all read their disks on one day."""


@dataclass(frozen=True, slots=True)
class VerifyState:
    state: str = "idle"
    """idle, running, paused, done, stopped or failed."""
    progress: VerifyProgress = field(default_factory=lambda: VerifyProgress(0, 0, 0))
    bad: tuple[BlockKey, ...] = ()
    """The first BAD_SHOWN_MAX."""
    bad_count: int = 0
    reason: str = ""
    ended_unix_ms: int = 0
    """When all blocks had been checked last; 0 is never. A check that found no blocks does not count."""
    due_unix_ms: int = 0
    """When the next check begins by itself, or the one that was cut off goes on."""
    names: str = ""
    """What the check of the names found: good, repaired or incomplete. Empty until it has ended."""

    @property
    def status(self) -> CheckStatus:
        done = self.progress
        return CheckStatus(
            self.state, done.checked_count, done.total_count, self.bad_count, self.ended_unix_ms, self.due_unix_ms
        )


class VerifyJob:
    """Belongs to one node. `storage` is asked for when it is needed, since the store is opened later than this is made."""

    def __init__(
        self,
        storage: Callable[[], Storage],
        unix_ms: Callable[[], int] = lambda: clock().unix_ms,
        rng: random.Random | None = None,
        *,
        check_names: Callable[[], Awaitable[str]] | None = None,
        missed: Callable[[Sequence[BlockKey]], Sequence[BlockKey]] = list,
    ) -> None:
        """`missed` picks the quarantined blocks that the pool still needs from this node. They count as bad."""
        self._missed = missed
        self._check_names = check_names
        self._storage = storage
        self._unix_ms = unix_ms
        self._rng = rng or random.SystemRandom()
        self._task: asyncio.Task[None] | None = None
        self._is_unpaused = asyncio.Event()
        self._changing = asyncio.Lock()
        """Held from before a check is ended until the next one is under way: two would read the whole disk at once."""
        self._is_scheduled = False
        self.state = VerifyState()

    # --- by itself

    async def run(self) -> None:
        """Never returns."""
        await retry_while_disk_fails(self._storage(), self.load)
        while True:
            self.begin_if_due()
            await asyncio.sleep(CHECK_LOOK_SECONDS)

    async def load(self) -> None:
        """What an earlier run of this node has left. Blocks of a new store are first checked after a month."""
        document = (await self._storage().load_state(DOCUMENT)).get(DOCUMENT, b"")
        try:
            position, *numbers = json.loads(document)
            bad_count, ended_unix_ms, due_unix_ms = map(int, numbers)
            progress = VerifyProgress(0, 0, 0, position=bytes.fromhex(position))
        except (ValueError, TypeError):  # there is none, or it is damaged
            self.state = replace(self.state, due_unix_ms=self._next_month())
            await self._save()
            return
        self.state = VerifyState(
            progress=progress, bad_count=bad_count, ended_unix_ms=ended_unix_ms, due_unix_ms=due_unix_ms
        )

    def begin_if_due(self) -> None:
        """Goes on where the last check was cut off."""
        now, due = self._unix_ms(), self.state.due_unix_ms
        is_far = due > now + (1 + _SPREAD) * _INTERVAL_MS  # the clock was wrong when it was set
        if not self._is_running and not self._changing.locked() and (due <= now or is_far):
            self._is_scheduled = True
            position = self.state.progress.position
            self._begin(CHECK_BYTES_PER_SECOND, position, self.state.bad_count if position else 0)

    def _next_month(self) -> int:
        return self._unix_ms() + round(_INTERVAL_MS * self._rng.uniform(1 - _SPREAD, 1 + _SPREAD))

    # --- by a person

    async def start(self, bytes_per_second: int | None = None) -> None:
        """All blocks from the first on, also when the check that runs by itself is under way. Raises RefusedError when one
        that a person began is."""
        async with self._changing:
            if self._is_running and not self._is_scheduled:
                raise RefusedError("a check is already running. To see its progress: ralnode verify --progress")
            await self._end()
            self._is_scheduled = False
            self._begin(bytes_per_second, b"", 0)

    def pause(self) -> None:
        """Reads no further until `resume`, or until the next start of the node. Raises RefusedError when none is running."""
        if self.state.state == "paused":
            raise RefusedError("the check is already paused. To continue: ralnode verify --resume")
        if self.state.state != "running":
            raise RefusedError("no check is running. Nothing was changed")
        self._is_unpaused.clear()
        self.state = replace(self.state, state="paused")

    def resume(self) -> None:
        """Raises RefusedError when none was paused."""
        if self.state.state != "paused":
            raise RefusedError("no check is paused. Nothing was changed")
        self.state = replace(self.state, state="running")
        self._is_unpaused.set()

    async def stop(self) -> None:
        """Ends it if it runs; it goes on by itself a day later. What was found bad stays found."""
        async with self._changing:
            if self._is_running:
                self.state = replace(self.state, due_unix_ms=self._unix_ms() + _DAY_MS)
                await self._end()

    async def close(self) -> None:
        """Ends it if it runs; it resumes at the next start of the node."""
        async with self._changing:
            await self._end()

    async def _end(self) -> None:
        if self._task is None or not self._is_running:
            return
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
        if self.state.state in ("running", "paused"):
            self.state = replace(self.state, state="stopped")
            await self._save()

    # --- one check

    @property
    def _is_running(self) -> bool:
        return self._task is not None and not self._task.done()

    def _begin(self, bytes_per_second: int | None, position: bytes, bad_count: int) -> None:
        self.state = VerifyState(
            "running", VerifyProgress(0, 0, 0, position=position), bad_count=bad_count,
            ended_unix_ms=self.state.ended_unix_ms, due_unix_ms=self._unix_ms(),
        )  # fmt: skip
        self._is_unpaused.set()
        self._task = asyncio.create_task(self._check(bytes_per_second, position), name="verify")

    async def _check(self, bytes_per_second: int | None, position: bytes) -> None:
        loop = asyncio.get_running_loop()
        save_at = loop.time() + CHECK_SAVE_SECONDS
        try:
            if self._check_names is not None:
                names = await self._check_names()
                self.state = replace(self.state, names=names)
            async for progress in self._storage().verify(bytes_per_second=bytes_per_second, after=position):
                self._advance(progress)
                if loop.time() >= save_at:
                    await self._save()
                    save_at = loop.time() + CHECK_SAVE_SECONDS
                await self._is_unpaused.wait()
            has_checked = bool(position) or self.state.progress.checked_count > 0
            ended_unix_ms = self._unix_ms() if has_checked else self.state.ended_unix_ms
            self.state = replace(self.state, state="done", ended_unix_ms=ended_unix_ms, due_unix_ms=self._next_month())
        except RalnodeError as error:
            self.state = replace(self.state, state="failed", reason=str(error), due_unix_ms=self._unix_ms() + _DAY_MS)
        await self._save()

    def _advance(self, progress: VerifyProgress) -> None:
        found = (*progress.bad, *(self._missed(progress.quarantined) if progress.quarantined else ()))
        bad = (*self.state.bad, *found)[:BAD_SHOWN_MAX]
        count = self.state.bad_count + len(found)
        self.state = replace(self.state, progress=progress, bad=bad, bad_count=count)

    async def _save(self) -> None:
        """On a full or read-only disk not: then a part is read twice."""
        state = self.state
        left = [state.progress.position.hex(), state.bad_count, state.ended_unix_ms, state.due_unix_ms]
        with suppress(RalnodeError):
            await self._storage().save_state({DOCUMENT: json.dumps(left).encode()})
