"""`PullRound` pulls the names of all peers once, and decides for how long a node that is behind waits for each of them."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from typing import Final

from ralnode.api import NodeId, RalnodeError
from ralnode.catch_up.members import is_on_this_machine, storing_members
from ralnode.core.loop.tasks import Tasks
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.service.peer_sync import NamespaceSync

SEARCH_SECONDS: Final = 3.0
"""The time for which the node looks for a member that is not known to be online."""
STALL_SECONDS: Final = 8.0
"""The time for which a peer that is online may make no progress. A peer that prepares a large delta answers every 5 s."""
_FAILURES_MIN: Final = 3
"""The failed pulls after which a peer is given up although it answers. A single long pull may break off by chance."""
_POLL_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 0.25
_LATE_RETRY_SECONDS: Final = 5.0
"""The pause between two pulls from a peer that is online, once the round has ended without its names."""


class PullRound:
    """One attempt to catch up. It begins pulls of its own, because a pull that began earlier may lack the latest changes.

    `on_caught_up` is called for each peer whose names have been merged, also after the round has ended.
    """

    def __init__(
        self, engine: PoolView, sync: NamespaceSync, tasks: Tasks, on_caught_up: Callable[[NodeId], None]
    ) -> None:
        self.began_at = time.monotonic()
        self.has_ended = asyncio.Event()
        """Set once no peer is awaited any more."""
        self._engine = engine
        self._sync = sync
        self._tasks = tasks
        self._on_caught_up = on_caught_up
        self._is_abandoned = False
        self._pulls: dict[NodeId, asyncio.Task[None]] = {}
        self._failed_at: dict[NodeId, float] = {}
        self._failure_counts: Counter[NodeId] = Counter()

    def abandon(self) -> None:
        """End the round because another one replaces it. Pulls in progress finish, but no longer count."""
        self._is_abandoned = True
        self.has_ended.set()

    async def run(self) -> None:
        """Pull from the members and from the peers that appear meanwhile, until none of them is awaited."""
        while not self.has_ended.is_set():
            self._begin_pulls()
            awaited = [pull for peer, pull in self._pulls.items() if not pull.done() and self._is_worth_waiting(peer)]
            if awaited:
                await asyncio.wait(awaited, timeout=_POLL_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            else:
                self.has_ended.set()

    def _begin_pulls(self) -> None:
        peers = storing_members(self._engine).union(self._engine.live_others())
        for peer in peers - self._pulls.keys():
            pull = self._tasks.spawn("catching up", self._pull_from(peer))
            if pull is not None:
                self._pulls[peer] = pull

    def _is_worth_waiting(self, peer: NodeId) -> bool:
        is_online = peer in self._engine.live_others()
        limit_seconds = STALL_SECONDS if is_online else SEARCH_SECONDS
        if peer in self._failed_at:
            if not is_online and is_on_this_machine(self._engine, peer):  # no other address is left to find
                return False
            keeps_failing = self._failure_counts[peer] >= _FAILURES_MIN
            if keeps_failing and self._failed_at[peer] - self.began_at > limit_seconds:
                return False
        return self._sync.stalled_seconds(peer, self.began_at) <= limit_seconds

    async def _pull_from(self, peer: NodeId) -> None:
        """Pull from a peer until that succeeds. After the round's end, go on only while the peer is online."""
        while not self._is_abandoned:
            if self.has_ended.is_set() and peer not in self._engine.live_others():
                return
            try:
                await self._sync.pull(self._engine.peer(peer))
            except (RalnodeError, OSError, TimeoutError):  # the engine's own pulls report a peer that fails
                self._failed_at[peer] = time.monotonic()
                self._failure_counts[peer] += 1
                await asyncio.sleep(_LATE_RETRY_SECONDS if self.has_ended.is_set() else RETRY_SECONDS)
            else:
                if not self._is_abandoned:
                    self._on_caught_up(peer)
                return
