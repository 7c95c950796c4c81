"""`CatchUp` knows whether this node is behind. Every entrance lets its requests for files wait here."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Set
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import compress
from typing import Final

from ralnode.api import NodeId, RalnodeError, UnavailableError
from ralnode.api.past import PastState
from ralnode.api.problems import LIST_WITHHELD, NAMES_BEHIND, NAMES_IN_DOUBT, Problem
from ralnode.catch_up import states
from ralnode.catch_up.attempt import RETRY_SECONDS, Attempt, NodeParts
from ralnode.catch_up.last_contact import LastContact
from ralnode.catch_up.members import is_on_this_machine, storing_members
from ralnode.catch_up.roll_call import stays_on
from ralnode.catch_up.states import Reason, State
from ralnode.catch_up.summary import Summary
from ralnode.core.clock import clock, seconds_since_boot
from ralnode.util.ticks import next_tick

HTTP_WAIT_SECONDS: Final = 10.0
"""The longest wait of one HTTP request, without the node's own pauses. Its client is then told to try again."""
LOCAL_WAIT_SECONDS: Final = 45.0
"""The time after which a node that is still behind serves mounts and commands. A mount fails a call after 60 s."""
PAUSE_SECONDS: Final = 3.0
"""A gap of this length between two reviews counts as a pause, such as heavy swapping causes."""
SUSPENSION_SECONDS: Final = 30.0
"""A pause of this length counts as an absence, because other machines may have started meanwhile."""
_REUNION_SECONDS: Final = 60.0
"""The time in which a node that was alone finds all running peers again. The engine tries lost peers every 30 s."""
_PULL_SECONDS: Final = 5.0
"""The longest wait of a command for a peer that seems online, and may be frozen."""
_REVIEW_SECONDS: Final = 1.0
_POLL_SECONDS: Final = 0.05


class CatchUp:
    """The state of catching up on one node. Call `start` once the engine runs, and keep `run` running."""

    def __init__(self, parts: NodeParts, contact: LastContact) -> None:
        self.contact = contact
        self._parts = parts
        self._engine = parts.engine
        self._attempts: dict[NodeId, Attempt] = {}
        """The unfinished attempt for each peer with which this node has not caught up."""
        self._online: frozenset[NodeId] = frozenset()
        self._reviewed_at = seconds_since_boot()
        self._awake_at = time.monotonic()
        """The monotonic time of the latest review. Unlike `_reviewed_at`, it leaves out the machine's sleep."""
        self._paused_seconds = 0.0
        """The sum of all pauses since the start."""
        self._returned_at = 0.0
        """The monotonic time of the start, or of the end of the latest long suspension."""
        self._alone_at = 0.0
        """The latest monotonic time at which no other storing machine was online."""
        self._doubt_began_at = 0.0
        self._is_resuming = False
        """Whether a pause has caused the doubt, and the pulls after it may still end that doubt soon."""
        self._renewed_at_ms = 0
        """The running time of the latest renewal of the last contact."""
        self._is_stopping = False

    # --- for the entrances --------------------------------------------------------------------------------------------

    def is_behind(self) -> bool:
        """Tell whether requests for files must wait."""
        return bool(self._awaited())

    async def wait_or_refuse(self) -> None:
        """Hold an HTTP request or a plugin's call until the node has caught up. Raise UnavailableError after `HTTP_WAIT_SECONDS`."""
        if not self.is_behind():
            return
        deadline = self._running_seconds() + HTTP_WAIT_SECONDS
        while self.is_behind():
            if self._running_seconds() >= deadline:
                raise UnavailableError("this machine is catching up with its pool; try again in a moment")
            await asyncio.sleep(_POLL_SECONDS)

    async def wait_or_go_on(self) -> None:
        """Hold a command or a mount's request until the node has caught up, or has been behind for `LOCAL_WAIT_SECONDS`."""
        behind_since = time.monotonic()
        while awaited := self._awaited():
            behind_since = min(behind_since, *(attempt.began_at for attempt in awaited))
            if time.monotonic() - behind_since >= LOCAL_WAIT_SECONDS:
                return
            await asyncio.sleep(_POLL_SECONDS)

    def withholds_list(self) -> bool:
        """Tell whether WebDAV and S3 must refuse listings. A peer counts as online only once its changes have arrived."""
        self._review()
        if not self.contact.is_list_old(clock().unix_ms):
            return False
        caught_up = (storing_members(self._engine) & self._online).difference(self._attempts)
        return not any(map(self._is_other_storing_machine, caught_up))

    def accept_list(self) -> None:
        """Serve listings until the next absence. The record is queued for the disk."""
        self.renew_contact()
        self.contact.accept_list(max(0, clock().unix_ms))

    def _awaited(self) -> list[Attempt]:
        self._review()  # after a pause, a request may be handled before any timer
        if self._engine.me.laptop:
            return []
        return [attempt for attempt in self._attempts.values() if attempt.state().holds_requests]

    def _running_seconds(self) -> float:
        """Return the time of the latest review on a clock that stands still during pauses."""
        return self._reviewed_at - self._paused_seconds

    # --- for peers, the status and the pool's name --------------------------------------------------------------------

    def summary(self) -> Summary:
        """Return the answer for a peer that catches up with this node."""
        self._review()
        has_unannounced_changes = self._parts.namespace_db.gate.has_deferred
        digest = b"" if has_unannounced_changes else self._engine.content_set.vector_digest
        contact = self.contact
        return Summary(digest, contact.heard_peers(), contact.unheard_peers(), contact.unix_ms, self._is_stopping)

    async def pull_from_live_peers(self) -> None:
        """Merge the changes that the live peers have now, even if this node is not behind. The caller limits the wait."""
        await asyncio.gather(*map(self.pull_while_live, self._engine.live_others()))

    async def pull_from_members(self) -> list[str]:
        """Spend a few seconds on merging the changes of all other members. Return the names of those that gave none,
        because they are offline or did not answer.
        """
        engine = self._engine
        heard = {engine.me.id}

        async def pull(peer: NodeId) -> None:
            await self.pull_while_live(peer)
            if peer in engine.live_others():
                heard.add(peer)

        with suppress(TimeoutError):
            async with asyncio.timeout(_PULL_SECONDS):
                await asyncio.gather(*map(pull, engine.live_others()))
        return sorted(info.name for info in engine.nodes() if engine.is_member(info) and info.id not in heard)

    async def pull_while_live(self, peer: NodeId) -> None:
        """Merge the changes that one peer has now, unless it goes offline. The caller limits the wait."""
        while peer in self._engine.live_others():
            with suppress(RalnodeError, OSError):
                await self._parts.sync.pull(self._engine.peer(peer))
                return
            await asyncio.sleep(RETRY_SECONDS)

    def seconds_in_doubt(self) -> float | None:
        """Return for how long the running node has been in doubt, or None if it is not.

        After a pause, the doubt counts only once no pull makes progress. A short hang thus does not cost the node the
        pool's name.
        """
        self._review()
        if self._is_resuming or not self.contact.is_in_doubt:
            return None
        return time.monotonic() - self._doubt_began_at

    def problems(self) -> Iterator[Problem]:
        """Yield the problems of a node that is behind, or that has unheard peers."""
        if self.is_behind():
            yield Problem(NAMES_BEHIND, is_transient=True)
        elif unheard := self.contact.unheard_peers():
            absent = unheard - self._online
            names = tuple(sorted(info.name for info in self._engine.nodes() if info.id in absent))
            since = _format_time(self.contact.unix_ms)
            text = f"those made on {', '.join(names) or 'other machines'} since {since}"
            yield Problem(NAMES_IN_DOUBT, text=text, machines=names, since=since)
            if self.withholds_list():
                yield Problem(LIST_WITHHELD)

    def mark_unheard(self, past: PastState) -> PastState:
        """Return the state with `unheard_since`, if this node may lack changes from before its time."""
        complete_until_ms = self.contact.complete_until_ms()
        if complete_until_ms is None or past.time_unix_ms <= complete_until_ms:
            return past
        return replace(past, unheard_since=_format_time(complete_until_ms))

    # --- falling behind -----------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Begin to catch up after the node's start."""
        self._reviewed_at = seconds_since_boot()
        self._renewed_at_ms = round(1000 * self._running_seconds())
        self._doubt_began_at = time.monotonic()
        self._return_from_absence()

    async def run(self) -> None:
        """Notice pauses and peers that come online, and keep the record of the last contact, until cancelled."""
        while True:
            await next_tick(_REVIEW_SECONDS)
            self.renew_contact()

    def renew_contact(self, staying_on: Set[NodeId] | None = None) -> None:
        """Record which storing peers are online now. `LastContact.renew` explains `staying_on`."""
        self._review()
        running_ms = round(1000 * self._running_seconds())
        self.contact.renew(max(0, clock().unix_ms), running_ms - self._renewed_at_ms, staying_on)
        self._renewed_at_ms = running_ms

    def announce_stop(self) -> None:
        """Tell the peers that ask from now on that this node does not stay on."""
        self._is_stopping = True

    async def record_stop(self) -> None:
        """Ask which other machines stay on, and queue the final record of the last contact."""
        self._review()
        peers = list(filter(self._is_other_storing_machine, self._online))
        answers = [True] * len(peers)
        try:
            questions = [stays_on(self._parts.transport, self._engine.peer(peer)) for peer in peers]
            answers = await asyncio.gather(*questions)
        finally:  # the record must be made even if this step runs out of time
            self.renew_contact(set(compress(peers, answers)))

    def _review(self) -> None:
        """Begin the attempts that a pause or a peer's appearance since the previous review calls for."""
        now = seconds_since_boot()
        gap_seconds = now - self._reviewed_at
        self._reviewed_at = now
        if gap_seconds > PAUSE_SECONDS:
            self._resume(gap_seconds)
        self._awake_at = time.monotonic()
        if not any(map(self._is_other_storing_machine, self._online)):
            self._alone_at = time.monotonic()
        online = frozenset(() if self._engine.me.laptop else self._engine.live_others())
        for peer in online - self._online:
            self._meet(peer)
        self._online = online
        if self._is_resuming:
            peer_states = {attempt.state() for attempt in self._attempts.values()}
            self._is_resuming = State.SEARCHING in peer_states or State.PULLING in peer_states

    def _resume(self, paused_seconds: float) -> None:
        """Catch up after a pause. A short pause starts no search, and renews no wait."""
        self._paused_seconds += paused_seconds
        if not self.contact.is_in_doubt:
            self._doubt_began_at = time.monotonic()
            self._is_resuming = True
        if paused_seconds >= SUSPENSION_SECONDS:
            self._return_from_absence()
            return
        self.contact.note_pause()
        for unfinished in self._attempts.values():
            unfinished.note_pause(since=self._awake_at)
        for peer in self._online:
            attempt = self._attempts.get(peer)
            if attempt is None or attempt.reason is Reason.ROUTINE:
                self._begin(peer, Reason.LOST_CONTACT)

    def _return_from_absence(self) -> None:
        self._returned_at = time.monotonic()
        self._alone_at = self._returned_at
        self.contact.note_absence()
        if not self._engine.me.laptop:
            for peer in storing_members(self._engine) | self._online:
                self._begin(peer, Reason.ABSENCE)

    def _meet(self, peer: NodeId) -> None:
        """Catch up with a peer that has come online. A peer that flaps keeps its unfinished attempt, so no wait starts anew."""
        self._parts.sync.end_hanging_request(peer)
        attempt = self._attempts.get(peer)
        if attempt is not None and attempt.has_met_peer and attempt.reason is not Reason.ROUTINE:
            is_flapping = time.monotonic() - attempt.began_at < states.REQUIRED_SECONDS
            if is_flapping:
                attempt.start()
                return
        attempt = self._begin(peer, self._reason_to_catch_up(peer))
        attempt.has_peer_appeared = True

    def _reason_to_catch_up(self, peer: NodeId) -> Reason:
        """Return why this node catches up with a peer that has just come online."""
        now = time.monotonic()
        is_searching = now - self._returned_at <= states.SEARCH_SECONDS
        if self._is_laptop(peer) and not is_searching:
            return Reason.ROUTINE
        is_new_node = not self._engine.version_vector()
        may_lack_changes = is_searching or is_new_node or bool(self.contact.unheard_peers())
        if may_lack_changes and peer not in self.contact.heard_peers():
            return Reason.ABSENCE
        if may_lack_changes or now - self._alone_at < _REUNION_SECONDS:
            return Reason.LOST_CONTACT
        return Reason.ROUTINE

    def _begin(self, peer: NodeId, reason: Reason) -> Attempt:
        """Begin an attempt in place of the peer's earlier one. A stalled laptop is given up even after an absence."""
        if self._is_laptop(peer) and reason is not Reason.ROUTINE:
            reason = Reason.LOST_CONTACT if storing_members(self._engine) else Reason.ROUTINE
        if peer in self._attempts:
            self._attempts[peer].abandon()
        attempt = Attempt(self._parts, peer, reason, self._returned_at, self._note_caught_up)
        attempt.is_peer_unheard = peer in self.contact.unheard_peers()
        self._attempts[peer] = attempt
        attempt.start()
        return attempt

    def _note_caught_up(self, peer: NodeId, summary: Summary) -> None:
        del self._attempts[peer]
        self.contact.note_caught_up(peer, summary, max(0, clock().unix_ms))

    def _is_laptop(self, peer: NodeId) -> bool:
        info = self._engine.node(peer)
        return info is not None and info.laptop is not None

    def _is_other_storing_machine(self, peer: NodeId) -> bool:
        return not self._is_laptop(peer) and not is_on_this_machine(self._engine, peer)


def _format_time(unix_ms: int) -> str:
    return f"{datetime.fromtimestamp(unix_ms / 1000).astimezone():%Y-%m-%d %H:%M %Z}"
