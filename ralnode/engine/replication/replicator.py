"""`Replicator` makes this node's store match the plan: it fetches missing replicas and releases surplus ones.

It drives `FetchScheduler`, `InteriorScheduler`, `ReplicaReleaser` and the block census, and routes their have requests.
It records in the block table what the store reports, and updates the space offer from the store's usage. The engine
calls `schedule` at the end of each turn.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import numpy as np

from ralnode.api import (
    Instant,
    Keys,
    NodeId,
    Peer,
    PeerError,
    Root,
    Usage,
)
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED, COPY
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.blockmap.dag_indexer import DagIndexer
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.engine.cluster.fault_boundary import PeerFaultBoundary
from ralnode.engine.cluster.membership import Membership
from ralnode.engine.cluster.record_schedule import RecordSchedule
from ralnode.engine.cluster.roster import Roster
from ralnode.engine.event_log import EventLog
from ralnode.engine.events import Effect
from ralnode.engine.health.headline import listed
from ralnode.engine.health.loss_detector import LossDetector
from ralnode.engine.health.pool_status import has_left
from ralnode.engine.health.unreadable_contents import Damaged
from ralnode.engine.placement.plan_scheduler import PlanScheduler
from ralnode.engine.placement.space_offer import Intake, SpaceOffer, lacking_bytes
from ralnode.engine.replication import have
from ralnode.engine.replication.eviction_poll import EvictionPoll
from ralnode.engine.replication.fetch_scheduler import FetchScheduler
from ralnode.engine.replication.release import ReplicaReleaser

_RECENT_AUTHOR_MS: Final = 600_000
"""Nodes that added a file within this time are asked for blocks first, since others may not have the blocks yet."""


class Replicator:
    def __init__(
        self,
        border: PeerFaultBoundary,
        files: ContentSet,
        table: BlockTable,
        membership: Membership,
        planning: PlanScheduler,
        fetcher: FetchScheduler,
        releaser: ReplicaReleaser,
        room: SpaceOffer,
        interiors: InteriorScheduler,
        indexer: DagIndexer,
        losses: LossDetector,
        record_schedule: RecordSchedule,
        log: EventLog,
        roster: Roster,
    ) -> None:
        self._boundary = border
        self._files = files
        self._table = table
        self._membership = membership
        self._planning = planning
        self._fetcher = fetcher
        self._releaser = releaser
        self._space_offer = room
        self._interiors = interiors
        self._indexer = indexer
        self._losses = losses
        self._record_schedule = record_schedule
        self._log = log
        self._roster = roster
        self.usage = Usage(self._roster.me.capacity_bytes, 0)
        self.is_due = False
        """Whether something has changed that `schedule` should act on. Any part of the engine may set this flag."""
        self.retry_at = float("inf")
        self.settled_at = float("-inf")
        self._have_requests: dict[int, tuple[Peer, have.HaveRequest]] = {}
        """The have requests that are under way, by number."""
        self._next_request_number = 1
        self.recent_authors: dict[NodeId, int] = {}
        """The nodes that have added files in the last minutes, with the wall-clock time in milliseconds."""
        self._nowhere_count = 0
        self._evictions = EvictionPoll(self._table)

    def holders_of(self, keys: Keys) -> list[list[Peer]]:
        """Return, for each block, the live peers to which the plan assigns it."""
        rows, found = self._table.lookup(keys)
        owners = iter(rows.owner_table().T.tolist())
        holders, live = self._planning.holders, set(self._membership.live_others())
        answer: list[list[Peer]] = []
        for is_known in found.tolist():
            named: list[int] = next(owners, []) if is_known else []
            answer.append(
                [self._membership.peer(holders[place]) for place in named if place >= 0 and holders[place] in live]
            )
        return answer

    def names_of_absent(self, keys: Keys) -> list[str]:
        """Name the nodes that are off and have some of these blocks, by the plan or by what they had when they went."""
        holders, places = self._planning.holders, np.unique(self._table.lookup(keys)[0].owner_table())
        named = [holders[place] for place in places.tolist() if place >= 0]
        named += [node for node in self._losses.last_holders(keys) if node not in named and self._roster.node(node)]
        return [
            self._roster.name(node)
            for node in named
            if node != self._roster.me.id and not self._membership.is_live(node)
        ]

    def author_of(self, root: Root) -> Peer | None:
        """Return the node that added a content, if it is live. It has the blocks that others have not fetched yet."""
        source = self._files.get(root)
        return (
            self._membership.peer(source.author)
            if source is not None and self._membership.is_live(source.author)
            else None
        )

    def damage(self, now: Instant) -> Damaged:
        """Return the contents that cannot be read now."""
        return self._losses.damaged(lambda info: not has_left(info, self._membership.liveness(info.id)))

    def schedule(self, now: Instant) -> list[Effect]:
        """Start the fetches, releases and have requests that are possible now. Do nothing unless `is_due` is set or
        `retry_at` has come.
        """
        if not self.is_due and now.seconds < self.retry_at:
            return []
        self.is_due = False
        live, holders = self._membership.live_peers(), self._planning.holders
        by_id = {peer.id: peer for peer in live if peer.id is not None}
        effects: list[Effect] = list(self._interiors.schedule(self._files.at, by_id, now.seconds))
        if self._planning.made is not None and not self._indexer.is_checking:
            since = now.unix_ms - _RECENT_AUTHOR_MS
            self.recent_authors = {node: at for node, at in self.recent_authors.items() if at > since}
            was_full = bool(self._fetcher.full_reason)
            fetched, asked = self._fetcher.schedule(live, holders, self.recent_authors, now.seconds)
            effects += [*fetched, *self._send_have_requests(asked)]
            if self._fetcher.full_reason and not was_full and self._fetcher.is_disk_short:
                self._log.add(now, "warning", f"this node takes no more copies for now: {self._fetcher.full_reason}")
            self._log_unavailable_blocks(now)
            is_certain = not self._indexer.is_busy and self._interiors.count <= len(self._interiors.nowhere())
            effects += self._releaser.commit(now.seconds, is_certain=is_certain)
            if (
                now.seconds >= self.settled_at
                and not self.usage.read_only_reason
                and self._roster.me.id not in self._roster.cut_off
            ):
                effects += self._send_have_requests(
                    self._releaser.begin(live, holders, self._files.seen, now.seconds, self._roster.machines())
                )
            effects += self._send_have_requests(self._losses.schedule(now))
        self.retry_at = min(
            self._losses.census.wake_at(now.seconds),
            self._fetcher.wake_at(now.seconds),
            self._interiors.wake_at(now.seconds),
            max(self._releaser.wake_at(now.seconds), self.settled_at),
        )
        if effects:
            self._record_schedule.record_soon(now)
        return effects

    def _log_unavailable_blocks(self, now: Instant) -> None:
        """Tell the loss detector how many missing blocks no reachable node has, and log an error when the first ones
        appear.
        """
        count, before = len(self._fetcher.nowhere), self._nowhere_count
        self._nowhere_count = count
        self._losses.reported(self._roster.me.id, count, now)
        if not count or before or now.seconds < self.settled_at:
            return
        rows = next(self._table.lookup_in_parts(self._fetcher.nowhere))
        names = [source.name for source in self._files.at(distinct(rows.files)[:3])]
        what = f"{listed(names, 'and')}: " if names else ""
        blocks = "1 block is" if count == 1 else f"{count:,} blocks are"
        self._log.add(
            now, "error", f"{what}{blocks} on no machine that is online. If you still have the file, add it again"
        )

    def _send_have_requests(self, asked: Iterable[tuple[Peer, have.HaveRequest]]) -> list[Effect]:
        effects: list[Effect] = []
        for peer, question in asked:
            number, self._next_request_number = self._next_request_number, self._next_request_number + 1
            self._have_requests[number] = (peer, question)
            effects.append(ev.SyncWith(peer, have.encode_request(question), number))
        return effects

    def have_answered(self, event: ev.SyncAnswered, now: Instant) -> list[Effect]:
        peer, question = self._have_requests.get(event.question, (event.asked, None))
        if question is None or peer.id is None:
            return []
        try:
            with self._boundary.around():
                answer = have.decode_response(event.body, len(question.keys))
        except (PeerError, ValueError) as error:
            self._log.warn_about_peer(now, f"{event.seen_at}: {error}")
        else:
            (self._fetcher if question.seen is None else self._releaser).answered(peer.id, question, answer)
            self._losses.census.answered(question, answer, now.seconds)
        self.have_ended(event.question, now)
        return []

    def have_ended(self, number: int, now: Instant) -> None:
        peer, question = self._have_requests.pop(number, (None, None))
        if peer is not None and peer.id is not None and question is not None:
            (self._fetcher if question.seen is None else self._releaser).unanswered(peer.id, question)
            self._losses.census.answered(question, None, now.seconds)
        self.is_due = True

    def cancel_requests(self, peer: NodeId, now: Instant) -> list[Effect]:
        """Cancel all requests to a dead peer, so that another holder can be asked at once."""
        for number in [number for number, (asked, _) in self._have_requests.items() if asked.id == peer]:
            self.have_ended(number, now)
        return [
            *(ev.CancelFetch(task) for task in self._fetcher.tasks_from(peer)),
            *([ev.CancelInterior(peer)] if self._interiors.is_asked(peer) else ()),
        ]

    def interior_failed(self, event: ev.InteriorFailed, now: Instant) -> list[Effect]:
        if event.peer is None:
            self._interiors.refused(event.roots, now.seconds)
        else:
            self._interiors.failed(event.roots)
        if event.peer is not None and event.peer_fault:
            self._fetcher.peer_failed(event.peer, now.seconds, peer_fault=True)
            self._log.add(now, "warning", f"node {self._roster.name(event.peer)} sent wrong metadata: {event.reason}")
        self.is_due = True
        return []

    def blocks_stored(self, event: ev.BlocksStored, now: Instant) -> list[Effect]:
        self._table.set_held(event.keys, COPY)
        self._fetcher.blocks_stored(event.task, event.keys, event.size_bytes)
        holder = self._fetcher.holder_of(event.task)
        self.is_due |= holder is not None and not self._fetcher.is_occupied(holder)
        unused = self._table.of_no_file(event.keys)
        return [self._releaser.of_no_file(unused)] if len(unused) else []

    def blocks_kept(self, event: ev.BlocksKept, now: Instant) -> list[Effect]:
        self._table.set_held(event.keys, COPY)
        self._table.set_held(event.gone, ABSENT)
        self._fetcher.kept()
        self._releaser.stored(now.seconds)
        self.is_due = True
        self._record_schedule.record_soon(now, self._record_delay_seconds)
        return []

    def blocks_gone(self, event: ev.BlocksGone, now: Instant) -> list[Effect]:
        """Mark these blocks as absent, and list again the contents that have lost an interior node."""
        self._losses.blocks_gone(event.keys, now)
        self._table.set_held(event.keys, ABSENT)
        self._fetcher.look_again()
        self.is_due = True
        self._indexer.ask(self._table.files_with_interior(event.keys))
        return []

    def blocks_recovered(self, event: ev.BlocksRecovered, now: Instant) -> list[Effect]:
        """Mark these blocks as held, and list again the files that lack an interior node, which may be among them."""
        self._table.fill_held(event.keys, event.held)
        self._table.set_held(event.keys[event.held == COPY], COPY)
        self._indexer.ask(self._interiors.wanted.numbers())
        self._losses.census.again(now.seconds)
        self._releaser.stored(now.seconds)
        self._fetcher.look_again()
        self.is_due = True
        self._record_schedule.record_soon(now, self._record_delay_seconds)
        return []

    def evicted_found(self, event: ev.EvictedFound, now: Instant) -> list[Effect]:
        if len(event.keys):
            self._fetcher.look_again(for_nowhere=False)
            self.is_due = True
        return [*self._evictions.found(event.keys, now.seconds)]

    def blocks_deleted(self, event: ev.BlocksDeleted, now: Instant) -> list[Effect]:
        self._table.set_held(event.keys, ABSENT)
        self._releaser.erased(event.number)
        self._fetcher.look_again()
        self.is_due = True
        return []

    def release_ended(self, event: ev.BlocksReleased, now: Instant) -> list[Effect]:
        self._table.set_held(event.keys, CACHED)
        self._releaser.ended(event.number, len(event.keys), now.seconds)
        self._fetcher.look_again(for_nowhere=False)
        self.is_due = True
        self._record_schedule.record_soon(now, self._record_delay_seconds)
        return []

    def fetch_ended(self, event: ev.FetchEnded, now: Instant) -> list[Effect]:
        holder = self._fetcher.holder_of(event.task)
        self._fetcher.ended(event, now.seconds)
        self._releaser.stored(now.seconds)
        if event.peer_fault and holder is not None:
            self._log.add(now, "warning", f"node {self._roster.name(holder)} sent wrong blocks: {event.reason}")
        self.is_due = True
        self._record_schedule.record_soon(now, self._record_delay_seconds)
        return []

    @property
    def _record_delay_seconds(self) -> float | None:
        """The delay of this node's next record: the usual interval (None) while fetches keep changing its figures, else
        one second.
        """
        return None if self._fetcher.is_busy else 1.0

    def usage_measured(self, event: ev.UsageMeasured, now: Instant) -> list[Effect]:
        self.usage = event.usage
        self._fetcher.usage_measured(event.usage)
        fetcher = self._fetcher
        is_refusing = bool(fetcher.full_reason) or self._interiors.is_refused
        intake = Intake(self._table.figures().copy_bytes, fetcher.room_bytes, is_refusing, self._can_be_spared)
        if (
            self._space_offer.measured(event.usage, self._files.interior_bytes, now, intake)
            != self._roster.me.room_bytes
        ):
            self._record_schedule.record_soon(now, 0.0)
            self._planning.again(now)
        if self._record_schedule.is_worth_publishing(self._roster.me, event.usage):
            self._record_schedule.record_soon(now, self._record_delay_seconds)
        self.is_due = True
        return [*self._evictions.measured(event.usage, now.seconds)]

    def _can_be_spared(self) -> bool:
        """Tell whether the other nodes that are online have room for as many copies as the plan has."""
        made, machines, demand = self._planning.made, self._roster.machines(), self._table.demand
        if made is None:
            return False
        offers = zip(made.holders, made.view.nodes, strict=True)
        rooms = machines.rooms({node: each.room_bytes for node, each in offers if self._membership.is_live(node)})
        return not lacking_bytes(rooms, demand.wanted_bytes(1), demand.wanted_bytes(machines.count(made.holders)))
