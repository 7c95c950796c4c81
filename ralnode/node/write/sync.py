"""Commits to paths with `sync`: copy the content under a hidden name, publish it, then wait until peers know the name."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final, TypeVar

from ralnode.api import RalnodeError, UnavailableError
from ralnode.core.engine import Engine
from ralnode.names.rows import Content
from ralnode.names.writing import WriteBatch
from ralnode.node.limits import ROOM_SECONDS
from ralnode.node.namespace.db import NamespaceDb
from ralnode.node.write.admission import Admission
from ralnode.node.write.commit import Committer, Dags
from ralnode.node.write.copy_check import CopyCheck
from ralnode.node.write.destination import Destination
from ralnode.node.write.spill import Spiller

T = TypeVar("T")
_TIMEOUT_SECONDS: Final = 60.0
_BYTES_PER_SECOND_MIN: Final = 500_000
"""Copying gets the time that it would take at this rate, on top of the timeout."""
_FIRST_POLL_SECONDS: Final = 0.02


class SyncCommitter:
    """One per node."""

    def __init__(
        self,
        engine: Engine,
        names: NamespaceDb,
        copies: CopyCheck,
        committer: Committer,
        spiller: Spiller,
        admission: Admission,
    ) -> None:
        self._engine = engine
        self._names = names
        self._copies = copies
        self._committer = committer
        self._spiller = spiller
        self._admission = admission

    def check_machines(self, path: str, copies: int) -> None:
        """Raise UnavailableError if too few machines are online to hold this many copies."""
        if (count := self._copies.machine_count()) < copies:
            raise UnavailableError(
                f"{path} is set to sync with {copies} copies, but only {count} of the machines can take one now. Nothing "
                "was changed. Bring a machine online, or change the setting with `ralnode set`"
            )

    async def commit(
        self, destination: Destination, dags: Dags, wanted: Mapping[Content, int], change: Callable[[WriteBatch], T]
    ) -> T:
        """Apply a change once each of its contents has the `wanted` copies. Raises UnavailableError on a timeout."""
        path, most = destination.path, max(wanted.values(), default=1)
        self.check_machines(path, most)
        spills = [self._spiller.open(copies, destination.policy.priority) for copies in set(wanted.values())]

        def hide(batch: WriteBatch) -> None:
            for spill in spills:
                spill.write_parts([content for content, copies in wanted.items() if copies == spill.copies], batch)

        def unhide(batch: WriteBatch) -> None:
            for spill in spills:
                batch.erase(spill.name)

        def publish(batch: WriteBatch) -> T:
            result = change(batch)
            unhide(batch)
            return result

        async def is_copied() -> bool:
            self.check_machines(path, most)
            return await self._are_copied(wanted, seen)

        try:
            roots = {content.root for content in wanted}
            await self._committer.commit(path, [each for each in dags if each[0] in roots], hide)
            seen = dict(self._engine.seen())
            await self._admission.make_room_for_copies(path)
            if not await _poll(is_copied, _copying_seconds(wanted)):
                raise UnavailableError(
                    f"the copies of {path} were not made in time. Nothing was changed. See: ralnode status"
                )
            result = await self._committer.commit(path, dags, publish)
        except BaseException:
            with suppress(RalnodeError):  # else the spiller erases them
                await self._names.remove(unhide)
            raise
        finally:
            for spill in spills:
                self._spiller.close(spill)
        await self.confirm(path, wanted)
        return result

    async def confirm(self, path: str, wanted: Mapping[Content, int]) -> None:
        """Wait until the holders and every other reachable machine know all names written so far."""
        seen = dict(self._engine.seen())

        async def is_known() -> bool:
            return await self._copies.have_all_seen(seen) and await self._are_copied(wanted, seen)

        await wait_until_known(path, is_known, wanted)

    async def _are_copied(self, wanted: Mapping[Content, int], seen: Mapping[bytes, int]) -> bool:
        """Count copies on peers that have `seen` this much. A moving mark would starve beside other writers."""
        return (await self._copies.count({content.root: copies for content, copies in wanted.items()}, seen))[1]


async def wait_until_known(path: str, is_known: Callable[[], Awaitable[bool]], copied: Iterable[Content] = ()) -> None:
    """Wait for the others to confirm a change that was made here. Raises UnavailableError on a timeout."""
    if not await _poll(is_known, _copying_seconds(copied)):
        raise UnavailableError(
            f"{path} was changed on this machine, but the others did not confirm it in time: the outcome is "
            "unknown. Try again, or see: ralnode status"
        )


def _copying_seconds(wanted: Iterable[Content]) -> float:
    return _TIMEOUT_SECONDS + sum(content.size_bytes for content in wanted) / _BYTES_PER_SECOND_MIN


async def _poll(condition: Callable[[], Awaitable[bool]], seconds: float) -> bool:
    """Return whether the condition came true in time."""
    deadline, pause = time.monotonic() + seconds, _FIRST_POLL_SECONDS
    while not await condition():
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(pause)
        pause = min(1.3 * pause, ROOM_SECONDS)
    return True
