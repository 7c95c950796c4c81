"""Commits writes to paths with the `sync` policy, which succeed only once their replicas exist.

The commit has three steps. It first publishes the content under a hidden name, and waits until peers have replicated
it. It then writes the real rows and erases the hidden ones. Finally it waits until the peers know the new rows.
`WriteTransaction` calls `SyncCommitter` instead of the plain `Committer` for such paths.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, TypeVar

from ralnode.api import RalnodeError, UnavailableError
from ralnode.engine.pool_view import PoolView
from ralnode.files.write.admission import Admission
from ralnode.files.write.commit import Committer, Dags
from ralnode.files.write.copy_check import CopyCheck
from ralnode.files.write.destination import Destination
from ralnode.files.write.replica_acks import FIRST_PAUSE_SECONDS, ReplicaAcks, next_pause
from ralnode.files.write.spill import Spiller
from ralnode.namespace.model.rows import Content
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.write.batch import WriteBatch

T = TypeVar("T")
_TIMEOUT_SECONDS: Final = 60.0
_BYTES_PER_SECOND_MIN: Final = 500_000
"""The slowest expected rate of replication. The time that the content takes at this rate is added to the timeout."""


class SyncCommitter:
    """Runs the synchronous commits of one node."""

    def __init__(
        self,
        engine: PoolView,
        names: NamespaceDb,
        copies: CopyCheck,
        committer: Committer,
        spiller: Spiller,
        admission: Admission,
    ) -> None:
        self._acks = ReplicaAcks(copies, engine.version_vector)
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
        """Apply a change once each of its contents has the `wanted` replicas. Raise UnavailableError if too few
        machines are online, or on a timeout.
        """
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

        try:
            roots = {content.root for content in wanted}
            await self._committer.commit(path, [each for each in dags if each[0] in roots], hide)
            await self._admission.make_room_for_copies(path)
            if not await self._is_confirmed(wanted, partial(self.check_machines, path, most)):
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
        """Wait until the contents have their replicas, and every reachable machine knows all rows written so far. Raise
        UnavailableError on a timeout.
        """
        if not await self._is_confirmed(wanted):
            raise _unconfirmed(path)

    async def _is_confirmed(self, wanted: Mapping[Content, int], check: Callable[[], None] = lambda: None) -> bool:
        """Wait for the rows and replicas, and return whether they were confirmed in time."""
        seconds = _TIMEOUT_SECONDS + sum(content.size_bytes for content in wanted) / _BYTES_PER_SECOND_MIN
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._acks.wait({content.root: copies for content, copies in wanted.items()}, check)
                return True
        return False


async def wait_until_known(path: str, is_known: Callable[[], Awaitable[bool]]) -> None:
    """Poll `is_known` until peers have confirmed a change that wrote only rows. Raise UnavailableError on a timeout."""
    deadline, pause = time.monotonic() + _TIMEOUT_SECONDS, FIRST_PAUSE_SECONDS
    while not await is_known():
        if time.monotonic() > deadline:
            raise _unconfirmed(path)
        await asyncio.sleep(pause)
        pause = next_pause(pause)


def _unconfirmed(path: str) -> UnavailableError:
    return UnavailableError(
        f"{path} was changed on this machine, but the others did not confirm it in time: the outcome is "
        "unknown. Try again, or see: ralnode status"
    )
