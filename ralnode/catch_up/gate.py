"""`CatchUp` knows whether this node is behind. Every entrance lets its requests for files wait here."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from typing import Final

from ralnode.api import NodeId, RalnodeError, UnavailableError
from ralnode.api._missed_changes import TEXT_BEFORE_TIME
from ralnode.api._ticks import next_tick
from ralnode.api.problems import NAMES_BEHIND, NAMES_IN_DOUBT, Problem
from ralnode.catch_up.last_contact import LastContact
from ralnode.catch_up.members import storing_members
from ralnode.catch_up.pull_round import RETRY_SECONDS, PullRound
from ralnode.core.clock import clock, seconds_since_boot
from ralnode.core.loop.tasks import Tasks
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.service.peer_sync import NamespaceSync

HTTP_WAIT_SECONDS: Final = 10.0
"""The longest wait of one HTTP request. Its client is then told to try again."""
LOCAL_WAIT_SECONDS: Final = 45.0
"""The time after which a node that is still behind serves mounts and commands. A mount fails a call after 60 s."""
SUSPENSION_SECONDS: Final = 3.0
"""A pause of this length between two reviews counts as a suspension."""
_REVIEW_SECONDS: Final = 1.0


class CatchUp:
    """The state of catching up on one node. Call `start` once the engine runs, and keep `run` running."""

    def __init__(self, engine: PoolView, sync: NamespaceSync, contact: LastContact, tasks: Tasks) -> None:
        self.contact = contact
        self._engine = engine
        self._sync = sync
        self._tasks = tasks
        self._round: PullRound | None = None
        self._reviewed_at = seconds_since_boot()
        self._live_storing: frozenset[NodeId] = frozenset()
        self._doubt_began_at = 0.0
        self._is_resuming = False
        """Whether the latest round began after a suspension of a node that was not in doubt before."""

    # --- for the entrances --------------------------------------------------------------------------------------------

    def is_behind(self) -> bool:
        """Tell whether requests for files must wait."""
        self._review()  # after a suspension, a request may be handled before any timer
        return self._is_in_round

    async def wait_or_refuse(self) -> None:
        """Hold an HTTP request or a plugin's call until the node has caught up. Raise UnavailableError after `HTTP_WAIT_SECONDS`."""
        if self.is_behind() and not await self._wait(HTTP_WAIT_SECONDS):
            raise UnavailableError("this machine is catching up with its pool; try again in a moment")

    async def wait_or_go_on(self) -> None:
        """Hold a command or a mount's request until the node has caught up, or has been behind for `LOCAL_WAIT_SECONDS`."""
        if self.is_behind() and self._round is not None:
            behind_seconds = time.monotonic() - self._round.began_at
            await self._wait(LOCAL_WAIT_SECONDS - behind_seconds)

    async def _wait(self, seconds: float) -> bool:
        """Wait at most this long, and tell whether the node has caught up."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while self.is_behind() and self._round is not None:
                    await self._round.has_ended.wait()
        return not self._is_in_round

    # --- for the status and the pool's name ---------------------------------------------------------------------------

    async def pull_from_live_peers(self) -> None:
        """Merge the changes that the live peers have now, even if this node is not behind. The caller limits the wait."""
        await asyncio.gather(*map(self._pull_while_live, self._engine.live_others()))

    async def _pull_while_live(self, peer: NodeId) -> None:
        while peer in self._engine.live_others():
            with suppress(RalnodeError, OSError):
                await self._sync.pull(self._engine.peer(peer))
                return
            await asyncio.sleep(RETRY_SECONDS)

    def seconds_in_doubt(self) -> float | None:
        """Return for how long the running node has been in doubt, or None if it is not.

        After a suspension, the doubt counts only once the round of pulls has ended. A short hang thus does not cost the node
        the pool's name.
        """
        if (self.is_behind() and self._is_resuming) or not self.contact.is_in_doubt:
            return None
        return time.monotonic() - self._doubt_began_at

    def problems(self) -> Iterator[Problem]:
        """Yield the problem of a node that is behind, or that has found nobody to catch up with."""
        if self.is_behind():
            yield Problem(NAMES_BEHIND, is_transient=True)
        elif self.contact.is_in_doubt:
            yield Problem(NAMES_IN_DOUBT, text=TEXT_BEFORE_TIME + self._format_last_contact())

    def warning(self) -> str:
        """Name the absent machines whose changes may be missing although the node has caught up with others, or return "".

        This is no problem of the pool's health, because it is also the state after a power cut that has broken one machine.
        """
        if self.is_behind() or self.contact.is_in_doubt:
            return ""
        unheard = self.contact.unheard_peers()
        if not unheard:
            return ""
        names = ", ".join(info.name for info in self._engine.nodes() if info.id in unheard)
        return f"recent changes may be missing: those made on {names} since {self._format_last_contact()}"

    def _format_last_contact(self) -> str:
        moment = datetime.fromtimestamp(self.contact.unix_ms / 1000).astimezone()
        return f"{moment:%Y-%m-%d %H:%M %Z}"

    # --- falling behind -----------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Begin to catch up after the node's start."""
        self._reviewed_at = seconds_since_boot()
        self._note_absence()

    async def run(self) -> None:
        """Notice suspensions and peers that appear, and keep the record of the last contact, until cancelled."""
        while True:
            await next_tick(_REVIEW_SECONDS)
            self.renew_contact()

    def renew_contact(self, *, is_stopping: bool = False) -> None:
        """Record which storing peers are online now, unless the node is behind or in doubt."""
        if not self.is_behind():
            self.contact.renew(max(0, clock().unix_ms), is_stopping=is_stopping)

    @property
    def _is_in_round(self) -> bool:
        return self._round is not None and not self._round.has_ended.is_set()

    def _review(self) -> None:
        """Fall behind after a suspension, and when a node that is new or may lack changes meets a storing peer."""
        now = seconds_since_boot()
        was_suspended = now - self._reviewed_at > SUSPENSION_SECONDS
        self._reviewed_at = now
        live_storing = frozenset(self._engine.live_storing())
        has_met_peer = not live_storing <= self._live_storing
        self._live_storing = live_storing
        if was_suspended:
            self._is_resuming = not self.contact.is_in_doubt or (self._is_resuming and self._is_in_round)
            self._note_absence()
        elif has_met_peer and not self._is_in_round:
            is_new_node = not self._engine.version_vector()
            if is_new_node or self.contact.is_in_doubt or self.contact.unheard_peers():
                self._is_resuming = False
                self._begin_round()

    def _note_absence(self) -> None:
        if not self.contact.is_in_doubt:
            self._doubt_began_at = time.monotonic()
        self.contact.note_absence()
        self._begin_round()

    def _begin_round(self) -> None:
        has_storing_peers = bool(self._live_storing or storing_members(self._engine))
        if self._engine.me.laptop or not has_storing_peers:
            return
        if self._round is not None:
            self._round.abandon()
        self._round = PullRound(self._engine, self._sync, self._tasks, self.contact.note_caught_up)
        self._tasks.spawn("catching up", self._round.run())
