"""`Replicator` makes this node's store match the plan: it fetches missing replicas and releases surplus ones.

It drives `FetchScheduler`, `InteriorScheduler`, `ReplicaReleaser` and both censuses, and routes their have requests.
It records in the block table what the store reports, and updates the space offer from the store's usage. The engine
calls `schedule` at the end of each turn.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set
from typing import Final

from ralnode.api import Instant, NodeId, Peer, PeerError
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED, COPY
from ralnode.engine.blockmap.content_set import name_in_messages
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.engine.events import Effect
from ralnode.engine.health.copy_census import CopyCensus
from ralnode.engine.placement.space_offer import Intake
from ralnode.engine.replication import have
from ralnode.engine.replication.eviction_poll import EvictionPoll
from ralnode.engine.replication.fetch_scheduler import FetchScheduler
from ralnode.engine.replication.release import ReplicaReleaser
from ralnode.engine.state import Change, EngineState
from ralnode.room_balance import RoomBalance, bytes_by_copies
from ralnode.util.phrases import listed

_RECENT_AUTHOR_MS: Final = 600_000
"""Nodes that added a file within this time are asked for blocks first, since others may not have the blocks yet."""
_STALLED_WRITE_SECONDS: Final = 3.0
"""The time for which a write must stall before it ends a grace period. Blocks that are planned for online peers begin to
move sooner, and an SMB client waits for only 20 seconds.
"""


class Replicator:
    def __init__(self, state: EngineState) -> None:
        self._state = state
        self.is_due = False
        """Whether something has changed that `schedule` should act on. The engine sets it for other parts' changes."""
        self.retry_at = float("inf")
        self.settled_at = float("-inf")
        self._may_release_early = False
        self._have_requests: dict[int, tuple[Peer, have.HaveRequest]] = {}
        """The have requests that are under way, by number."""
        self._next_request_number = 1
        self._nowhere_count = 0
        self._evictions = EvictionPoll(self._state.table)
        self.copy_census = CopyCensus(state)

    def schedule(self, now: Instant) -> list[Effect]:
        """Start the fetches, releases and have requests that are possible now. Do nothing unless `is_due` is set or
        `retry_at` has come.
        """
        state = self._state
        if not self.is_due and now.seconds < self.retry_at:
            return []
        self.is_due = False
        live, holders = state.membership.live_peers(), state.planning.holders
        by_id = {peer.id: peer for peer in live if peer.id is not None}
        effects: list[Effect] = list(state.interiors.schedule(state.content_set.at, by_id, now.seconds))
        if (plan := state.planning.active_plan) is not None and not state.indexer.is_checking:
            since = now.unix_ms - _RECENT_AUTHOR_MS
            state.recent_authors = {node: at for node, at in state.recent_authors.items() if at > since}
            was_full, doubtful_count = bool(state.fetcher.full_reason), len(state.fetcher.maybe_elsewhere)
            # A repair that cannot be finished must leave the reserve to the writes that come until the member returns.
            spares_reserve = not plan.has_room_for_all and self._lacks_member()
            fetched, asked = state.fetcher.schedule(
                live,
                holders,
                state.recent_authors,
                now.seconds,
                has_room_for_all=plan.has_room_for_all,
                offer_bytes=state.me.room_bytes if spares_reserve else None,
            )
            effects += [*fetched, *self._send_have_requests(asked)]
            if len(state.fetcher.maybe_elsewhere) != doubtful_count:
                state.record_schedule.record_soon(now)
            if state.fetcher.full_reason and not was_full and state.fetcher.is_disk_short:
                state.log.add(now, "warning", f"this node takes no more copies for now: {state.fetcher.full_reason}")
            self._log_unavailable_blocks(now)
            is_certain = not state.indexer.is_busy and state.interiors.count <= len(state.interiors.nowhere())
            effects += state.releaser.commit(now.seconds, is_certain=is_certain)
            effects += self._send_have_requests(state.releaser.repeat(now.seconds))
            effects += self._begin_release(live, now)
            effects += self._send_have_requests(state.losses.schedule(now))
        self.retry_at = min(
            state.losses.census.wake_at(now.seconds),
            state.fetcher.wake_at(now.seconds),
            state.interiors.wake_at(now.seconds),
            max(state.releaser.wake_at(now.seconds), self._may_release_at),
        )
        if effects:
            state.record_schedule.record_soon(now)
        return effects

    def _lacks_member(self) -> bool:
        """Tell whether a storing member of the pool is missing from the plan."""
        state = self._state
        members = {info.id for info in state.nodes() if info.takes_copies and state.is_member(info)}
        return not members.issubset(state.planning.holders)

    def count_copies(self, now: Instant) -> list[Effect]:
        """Advance the copy census, which does not depend on `is_due`."""
        return self._send_have_requests(self.copy_census.schedule(now.seconds))

    @property
    def _may_release_at(self) -> float:
        """The time when releasing begins. A laptop need not wait for its peers, since no plan will give it a share."""
        return float("-inf") if self._state.me.laptop or self._may_release_early else self.settled_at

    def _begin_release(self, live: Sequence[Peer], now: Instant) -> list[Effect]:
        """Ask the storing peers to confirm a batch of surplus replicas, if this node may release any."""
        state = self._state
        if now.seconds < self._may_release_at or state.usage.read_only_reason or state.me.id in state.cut_off:
            return []
        if state.keeps_all_replicas():
            return []
        laptops, machines, vector = state.node_records.laptops, state.machines(), state.content_set.version_vector
        peers = [peer for peer in live if peer.id not in laptops] if laptops else live
        asked = state.releaser.begin(
            peers, state.planning.holders, vector, now.seconds, machines, accepts_one=state.accepts_one_copy()
        )
        return self._send_have_requests(asked)

    def _log_unavailable_blocks(self, now: Instant) -> None:
        """Tell the loss detector how many missing blocks no reachable node has, and log an error when the first ones
        appear.
        """
        state = self._state
        count, before = len(state.fetcher.nowhere), self._nowhere_count
        self._nowhere_count = count
        state.losses.reported(state.me.id, count, now)
        if not count or before or now.seconds < self.settled_at:
            return
        rows = next(state.table.lookup_in_parts(state.fetcher.nowhere))
        sources = state.content_set.at(distinct(rows.files)[:3])
        names = list(dict.fromkeys(map(name_in_messages, sources)))
        what = f"{listed(names)}: " if names else ""
        blocks = "1 block is" if count == 1 else f"{count:,} blocks are"
        state.log.add(
            now, "error", f"{what}{blocks} on no machine that is online. If you still have the file, add it again"
        )

    def _send_have_requests(self, asked: Iterable[tuple[Peer, have.HaveRequest]]) -> list[Effect]:
        effects: list[Effect] = []
        for peer, request in asked:
            number, self._next_request_number = self._next_request_number, self._next_request_number + 1
            self._have_requests[number] = (peer, request)
            effects.append(ev.SyncWith(peer, request, number))
        return effects

    def have_answered(self, event: ev.SyncAnswered, now: Instant) -> None:
        peer, request = self._have_requests.get(event.have_request, (event.asked, None))
        if request is None or peer.id is None:
            return
        try:
            with self._state.fault_boundary.around():
                answer = have.decode_response(event.body, len(request.keys))
        except (PeerError, ValueError) as error:
            self._state.log.warn_about_peer(now, f"{event.seen_at}: {error}")
            self.have_ended(event.have_request, now)
            return
        self._sender_of(request).answered(peer.id, request, answer)
        self._state.losses.census.answered(request, answer, now.seconds)
        self.copy_census.answered(request, answer, now.seconds)
        self.have_ended(event.have_request, now)
        if answer.is_behind and self._state.burst.is_active(now.seconds):
            self._state.releaser.ask_again(peer, request, now.seconds)

    def have_ended(self, number: int, now: Instant) -> None:
        peer, request = self._have_requests.pop(number, (None, None))
        if peer is not None and peer.id is not None and request is not None:
            self._sender_of(request).unanswered(peer.id, request)
            self._state.losses.census.answered(request, None, now.seconds)
            self.copy_census.answered(request, None, now.seconds)
        self.is_due = True

    def _sender_of(self, request: have.HaveRequest) -> FetchScheduler | ReplicaReleaser:
        """Return the component that may be waiting for the response. Only a release sends a version vector."""
        return self._state.fetcher if request.version_vector is None else self._state.releaser

    def cancel_requests(self, peer: NodeId, now: Instant) -> list[Effect]:
        """Cancel all requests to a dead peer, so that another holder can be asked at once."""
        for number in [number for number, (asked, _) in self._have_requests.items() if asked.id == peer]:
            self.have_ended(number, now)
        return [
            *(ev.CancelFetch(task) for task in self._state.fetcher.tasks_from(peer)),
            *([ev.CancelInterior(peer)] if self._state.interiors.is_asked(peer) else ()),
        ]

    def interior_failed(self, event: ev.InteriorFailed, now: Instant) -> None:
        state = self._state
        if event.peer is None:
            if not state.interiors.is_refused:
                text = "this node cannot store the block lists of new files, and frees no room until it can"
                state.log.add(now, "warning", f"{text}: {event.reason}")
            state.interiors.refused(event.roots, now.seconds)
        else:
            state.interiors.failed(event.roots)
        if event.peer is not None and event.peer_fault:
            state.fetcher.peer_failed(event.peer, now.seconds, peer_fault=True)
            state.log.add(now, "warning", f"node {state.name(event.peer)} sent wrong metadata: {event.reason}")
        self.is_due = True

    def blocks_stored(self, event: ev.BlocksStored, now: Instant) -> None:
        self._state.table.set_held(event.keys, COPY)
        self._state.fetcher.blocks_stored(event.task, event.keys, event.size_bytes)
        holder = self._state.fetcher.holder_of(event.task)
        self.is_due |= holder is not None and not self._state.fetcher.is_occupied(holder)

    def blocks_kept(self, event: ev.BlocksKept, now: Instant) -> None:
        self._state.table.set_held(event.keys, COPY)
        self._state.table.set_held(event.gone, ABSENT)
        self._state.fetcher.kept()
        self._state.releaser.stored(now.seconds)
        self._state.changes |= Change.FIGURES

    def blocks_pushed(self, event: ev.BlocksPushed, now: Instant) -> None:
        self._state.table.set_held(event.keys, COPY)
        self._state.releaser.keeps(event.keys)
        self._state.releaser.stored(now.seconds)
        self._state.changes |= Change.FIGURES

    def room_awaited(self, event: ev.RoomAwaited, now: Instant) -> None:
        """Skip the pauses that gather plans and releases. A node that has met all storing members need not settle."""
        state = self._state
        if not self._lacks_member():
            self._may_release_early = True
        if event.stalled_seconds >= _STALLED_WRITE_SECONDS:
            self._plan_without_offline_nodes(now)
        state.planning.hurry(now)
        state.releaser.hurry(now.seconds)
        self.is_due = True

    def _plan_without_offline_nodes(self, now: Instant) -> None:
        """End the grace period of the planned nodes that are offline, if the others can take this node's blocks."""
        state = self._state
        offline = set(state.planning.holders) - {state.me.id, *state.membership.live_others()}
        if not offline or not self._can_hand_over_without(offline):
            return
        for node in sorted(offline):
            if state.eligibility.drop_for_room(node):
                state.log.add(
                    now, "info", f"a write waits for room, so the copies of {state.name(node)} are replaced now"
                )
                state.changes |= Change.PLAN_INPUTS
                state.record_schedule.record_soon(now, 0.0)

    def _can_hand_over_without(self, offline: Set[NodeId]) -> bool:
        """Tell whether the rest of the plan's nodes have room for all copies, and are enough to confirm a release."""
        state = self._state
        plan = state.planning.active_plan
        content = bytes_by_copies(state.table.demand)
        if plan is None or not content:
            return False
        planned = zip(plan.holders, plan.view.nodes, strict=True)
        offers = {node: each.room_bytes for node, each in planned if node not in offline}
        machines = state.machines()
        confirming_count = machines.count(offers.keys() - {state.me.id})
        if confirming_count < min(state.releaser.least_copies, *content):
            return False
        return not RoomBalance(machines.rooms(offers), content).shortage()

    def blocks_gone(self, event: ev.BlocksGone, now: Instant) -> None:
        """Mark these blocks as absent, and list again the contents that have lost an interior node."""
        self._state.losses.blocks_gone(event.keys, now)
        self._state.table.set_held(event.keys, ABSENT)
        self.copy_census.forget()
        self._state.changes |= Change.AVAILABILITY | Change.FIGURES
        self._state.indexer.ask(self._state.table.files_with_interior(event.keys))

    def blocks_recovered(self, event: ev.BlocksRecovered, now: Instant) -> None:
        """Mark these blocks as held, and list again the files that lack an interior node, which may be among them."""
        state = self._state
        state.table.fill_held(event.keys, event.held)
        state.table.set_held(event.keys[event.held == COPY], COPY)
        state.indexer.ask(state.interiors.wanted.numbers())
        state.losses.census.again(now.seconds)
        state.releaser.stored(now.seconds)
        state.changes |= Change.AVAILABILITY | Change.FIGURES

    def evicted_found(self, event: ev.EvictedFound, now: Instant) -> list[Effect]:
        if len(event.keys):
            self._state.changes |= Change.CACHE
        return [*self._evictions.found(event.keys, now.seconds)]

    def blocks_deleted(self, event: ev.BlocksDeleted, now: Instant) -> None:
        self._state.table.set_held(event.keys, ABSENT)
        self._state.releaser.erased(event.number)
        self._state.changes |= Change.AVAILABILITY

    def release_ended(self, event: ev.BlocksReleased, now: Instant) -> None:
        self._state.table.set_held(event.keys, CACHED)
        self._state.releaser.ended(event.number, len(event.keys), now.seconds)
        self._state.changes |= Change.CACHE | Change.FIGURES

    def fetch_ended(self, event: ev.FetchEnded, now: Instant) -> None:
        holder = self._state.fetcher.holder_of(event.task)
        self._state.fetcher.ended(event, now.seconds)
        self._state.releaser.stored(now.seconds)
        if event.peer_fault and holder is not None:
            self._state.log.add(now, "warning", f"node {self._state.name(holder)} sent wrong blocks: {event.reason}")
        self._state.changes |= Change.FIGURES

    def usage_measured(self, event: ev.UsageMeasured, now: Instant) -> list[Effect]:
        state = self._state
        state.usage = event.usage
        fetcher = state.fetcher
        fetcher.usage_measured(event.usage)
        is_refusing = bool(fetcher.full_reason) or state.interiors.is_refused
        figures = state.table.figures()
        is_listing = state.indexer.is_busy or state.interiors.count > len(state.interiors.nowhere())
        is_filling = not state.indexer.is_checking and (is_listing or figures.missing_count > len(fetcher.nowhere))
        intake = Intake(
            figures.copy_bytes, fetcher.room_bytes, is_refusing, self._can_be_spared, is_filling, figures.planned_bytes
        )
        offered_bytes = state.space_offer.measured(event.usage, state.content_set.interior_bytes, now, intake)
        if offered_bytes != state.me.room_bytes and not state.me.laptop:
            state.changes |= Change.SPACE_OFFER
        if state.record_schedule.is_worth_publishing(state.me, event.usage):
            state.changes |= Change.FIGURES
        self.is_due = True
        return [*self._evictions.measured(event.usage, now.seconds)]

    def _can_be_spared(self) -> bool:
        """Tell whether the other nodes that are online have room for as many copies as the plan has."""
        plan, machines, demand = self._state.planning.active_plan, self._state.machines(), self._state.table.demand
        if plan is None:
            return False
        offers = zip(plan.holders, plan.view.nodes, strict=True)
        is_live = self._state.membership.is_live
        rooms = machines.rooms({node: each.room_bytes if is_live(node) else 0 for node, each in offers})
        return not RoomBalance(rooms, bytes_by_copies(demand)).shortage()
