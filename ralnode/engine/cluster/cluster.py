"""`Cluster` handles the engine's events about other nodes: gossip, anti-entropy, node records, namespace pulls, clocks
and clones.

It also answers have requests, which arrive as sync messages. When membership or a record changes, it wakes the plan
scheduler and the `Replicator`. Peers' bytes are decoded inside the fault boundary.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from random import Random
from typing import Final

import numpy as np

from ralnode.api import (
    Address,
    Gossip,
    GossipOutput,
    Instant,
    Liveness,
    Member,
    MemberChanged,
    NodeId,
    PeerError,
    SendDatagram,
    VersionHeard,
)
from ralnode.engine import events as ev
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.blockmap.dag_indexer import DagIndexer
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.cluster.anti_entropy import AntiEntropy, SyncResult
from ralnode.engine.cluster.clock_guard import DOCUMENT as CLOCK_DOCUMENT
from ralnode.engine.cluster.clock_guard import ClockGuard
from ralnode.engine.cluster.clone_detector import CloneDetector
from ralnode.engine.cluster.exchange_failures import RETRY_SECONDS, FailureStreaks
from ralnode.engine.cluster.fault_boundary import PeerFaultBoundary
from ralnode.engine.cluster.features import TURNED_AWAY
from ralnode.engine.cluster.local_record import LOOKING_FOR_PEERS, LocalRecord
from ralnode.engine.cluster.membership import LIVE, Membership
from ralnode.engine.cluster.node_records import TOO_FAR_AHEAD, MergeResult, NodeRecords
from ralnode.engine.cluster.reachability import cut_off_nodes
from ralnode.engine.cluster.record_schedule import RecordSchedule
from ralnode.engine.cluster.roster import Roster
from ralnode.engine.cluster.sync_messages import SyncBody, decode_sync
from ralnode.engine.cluster.sync_scheduler import SyncScheduler
from ralnode.engine.event_log import EventLog
from ralnode.engine.events import Effect
from ralnode.engine.health.loss_detector import LossDetector
from ralnode.engine.placement.eligibility import Eligibility
from ralnode.engine.placement.plan_scheduler import PlanScheduler
from ralnode.engine.placement.space_offer import has_failed
from ralnode.engine.replication import have
from ralnode.engine.replication.fetch_scheduler import FetchScheduler
from ralnode.engine.replication.release import ReplicaReleaser
from ralnode.engine.replication.replicator import Replicator

_MAINTAIN_SECONDS: Final = 3600.0
_TOGETHER_SECONDS: Final = 60
"""Machines that start within this time were switched on together, after a power cut for instance."""
_CLONE_LOG_INTERVAL_SECONDS: Final = 3600.0
"""The least time between two log lines about a clone of this node."""
CUT_OFF_WARNING: Final = "no other machine can reach it, so the others store its copies too"


class Cluster:
    def __init__(
        self,
        border: PeerFaultBoundary,
        gossip: Gossip,
        rng: Random,
        node_records: NodeRecords,
        files: ContentSet,
        membership: Membership,
        placement: Eligibility,
        planning: PlanScheduler,
        fetcher: FetchScheduler,
        releaser: ReplicaReleaser,
        interiors: InteriorScheduler,
        indexer: DagIndexer,
        losses: LossDetector,
        failed_syncs: FailureStreaks,
        failed_pulls: FailureStreaks,
        rounds: SyncScheduler,
        exchange: AntiEntropy,
        record_schedule: RecordSchedule,
        clocks: ClockGuard,
        runs: CloneDetector,
        peer_digests: dict[NodeId, bytes],
        documents: dict[bytes, bytes | None],
        log: EventLog,
        roster: Roster,
        replicator: Replicator,
        record: LocalRecord,
    ) -> None:
        self._boundary = border
        self._gossip = gossip
        self._rng = rng
        self._node_records = node_records
        self._files = files
        self._membership = membership
        self._eligibility = placement
        self._planning = planning
        self._fetcher = fetcher
        self._releaser = releaser
        self._interiors = interiors
        self._indexer = indexer
        self._losses = losses
        self._failed_syncs = failed_syncs
        self._failed_pulls = failed_pulls
        self._sync_scheduler = rounds
        self._anti_entropy = exchange
        self._record_schedule = record_schedule
        self._clocks = clocks
        self._runs = runs
        self._peer_digests = peer_digests
        self._documents = documents
        self._log = log
        self._roster = roster
        self._replicator = replicator
        self._record = record
        self.turned_away: dict[NodeId, Member] = {}
        """The outdated nodes that count as dead, with their real state according to gossip."""
        self._pulling: dict[NodeId, bytes] = {}
        """The peers from which a namespace pull is under way, with their vector digests when it began."""
        self._hurried: set[NodeId] = set()
        """The peers whose pull was started by an urgent have request, without an anti-entropy exchange before it."""
        self.disagreeing_since: float | None = None
        self._is_clock_wrong = False
        self.clock_reported_at = float("-inf")
        self.maintain_at = float("inf")
        self._clone_logged_at = self._stale_record_logged_at = float("-inf")

    def datagram_received(self, event: ev.DatagramReceived, now: Instant) -> list[Effect]:
        try:
            with self._boundary.around():
                return self.apply_gossip(self._gossip.datagram_received(event.data, event.sender, now), now)
        except PeerError as error:
            self._log.add(now, "error", f"{event.sender}: {error}")
            return []

    def apply_gossip(self, outputs: Sequence[GossipOutput], now: Instant) -> list[Effect]:
        """Act on the outputs of the gossip plugin, and return the effects that follow."""
        effects: list[Effect] = []
        for output in outputs:
            if isinstance(output, SendDatagram):
                effects.append(output)
            elif isinstance(output, MemberChanged):
                effects += self._admit(output.member, now)
            elif isinstance(output, VersionHeard):
                self._version_heard(output.author, output.version, now)
        return effects

    def _admit(self, member: Member, now: Instant) -> list[Effect]:
        """Apply what gossip says about a member. An outdated member counts as dead, so nothing relies on its
        replicas.
        """
        self.turned_away.pop(member.id, None)
        if member.liveness in LIVE and self._node_records.is_outdated(member.id):
            self.turned_away[member.id] = member
            member = replace(member, liveness=Liveness.DEAD)
        self._member_changed(member, now)
        return [] if member.liveness in LIVE else self._replicator.cancel_requests(member.id, now)

    def _review_admissions(self, now: Instant) -> list[Effect]:
        """Turn away the nodes that have become outdated, and admit those that were upgraded."""
        if not self._node_records.features.active:
            return []
        is_outdated = self._node_records.is_outdated
        changed = [member for member in self.turned_away.values() if not is_outdated(member.id)]
        changed += [member for member in self._membership.all() if member.liveness in LIVE and is_outdated(member.id)]
        return [effect for member in changed for effect in self._admit(member, now)]

    def _member_changed(self, member: Member, now: Instant) -> None:
        before = self._membership.changed(member, now)
        if before is member.liveness:
            return
        self._observe_presence(member.id, now)
        self._roster.cached_machines = None
        if member.liveness not in LIVE:
            self._failed_syncs.clear(member.id)
            self._failed_pulls.clear(member.id)
            self._losses.went_offline(member.id, now)
        elif before not in LIVE:
            self._losses.came_online(member.id, now)
        if member.liveness is Liveness.ALIVE:
            self._sync_scheduler.news_at(member.id, now.seconds)
            if self._roster.me.activity == LOOKING_FOR_PEERS:
                self._record_schedule.record_soon(now, 1.0)
            if before is not Liveness.SUSPECT:
                self._fetcher.look_again()
                self._interiors.look_again()
                self._releaser.soon(now.seconds)
                self._log.add(now, "info", f"{member.name} is online")
        elif member.liveness is not Liveness.SUSPECT:
            word = "left the pool" if member.liveness is Liveness.LEFT else "is offline"
            word = "is turned away until its ralnode is upgraded" if member.id in self.turned_away else word
            self._log.add(now, "warning", f"{member.name} {word}")
        self._review_reachability(now)
        self._planning.again(now)
        self._replicator.is_due = True

    def _observe_presence(self, node: NodeId, now: Instant) -> None:
        """Tell `Eligibility` whether a node is present. A node that is cut off counts as dead."""
        self._eligibility.observe(
            node, Liveness.DEAD if node in self._roster.cut_off else self._membership.liveness(node), now
        )

    def _review_reachability(self, now: Instant) -> None:
        """Publish which peers this node cannot reach, and plan again if that changes which nodes are cut off."""
        if self._record.unreachable() != self._roster.me.unreachable:
            self._record.publish(now)
        before, self._roster.cut_off = (
            self._roster.cut_off,
            cut_off_nodes(self._roster.me, self._membership.live(), self._node_records),
        )
        for node in sorted(before ^ self._roster.cut_off):
            self._observe_presence(node, now)
            if node in self._roster.cut_off:
                self._log.add(now, "warning", f"node {self._roster.name(node)}: {CUT_OFF_WARNING}")
            self._planning.again(now)
            self._releaser.soon(now.seconds)
            self._replicator.is_due = True

    def _version_heard(self, author: NodeId, version: int, now: Instant) -> None:
        if author == self._roster.me.id or version <= self._anti_entropy.version(author):
            return
        self._anti_entropy.heard(author, version, now)
        others = self._membership.live_others()
        if others and not self._membership.is_live(author):
            self._anti_entropy.has_more(self._rng.choice(others), now)

    def peer_hinted(self, event: ev.PeerHinted, now: Instant) -> list[Effect]:
        try:
            event.address.check_host()
        except ValueError as error:
            self._log.add(now, "warning", f"ignored the address of a peer ({event.origin}): {error}")
            return []
        if event.address not in self._roster.me.addresses:
            self._sync_scheduler.hinted(event.address, now.seconds)
        return []

    def sync_requested(self, event: ev.SyncRequested, now: Instant) -> list[Effect]:
        if event.peer == self._roster.me.id:
            reply = ev.ReplySync(event.request, self._anti_entropy.introduction(now))
            return [reply, *self._check_for_clone(event.body, event.seen_at, now)]
        effects: list[Effect] = []
        try:
            with self._boundary.around():
                if have.is_request(event.body):
                    return self._answer_have_request(event, now)
                news = self._anti_entropy.take(event.body, event.peer, event.seen_at, now)
                effects += self.apply_gossip(news.gossip, now) + self._apply_sync_result(news, event.peer, now)
                answer = self._anti_entropy.answer(news.body, now)
        except PeerError as error:
            return [*effects, ev.ReplySync(event.request, b"", refusal=str(error))]
        return [*effects, ev.ReplySync(event.request, answer)]

    def sync_answered(self, event: ev.SyncAnswered, now: Instant) -> list[Effect]:
        if event.question:
            return self._replicator.have_answered(event, now)
        self._sync_scheduler.answered(event.asked, event.peer, now.seconds)
        self._failed_syncs.clear(event.peer)
        self._review_reachability(now)
        if event.peer == self._roster.me.id:
            return self._check_for_clone(event.body, event.seen_at, now)
        effects: list[Effect] = []
        try:
            with self._boundary.around():
                news = self._anti_entropy.take(event.body, event.peer, event.seen_at, now)
                effects += self.apply_gossip(news.gossip, now) + self._apply_sync_result(news, event.peer, now)
                effects += self._anti_entropy.push(news.body, event.asked, event.peer, now)
        except PeerError as error:
            self._log.add(now, "warning", f"{event.seen_at}: {error}")
        return effects

    def sync_failed(self, event: ev.SyncFailed, now: Instant) -> list[Effect]:
        if event.question:
            self._replicator.have_ended(event.question, now)
            return []
        self._anti_entropy.failed(event.asked, now)
        if (peer := event.asked.id) is not None and self._membership.is_live(peer):
            self._failed_syncs.failed(peer, event.reason, now.seconds)
            self._review_reachability(now)
            self._anti_entropy.has_more(peer, now._replace(seconds=now.seconds + RETRY_SECONDS))
        return []

    def _answer_have_request(self, event: ev.SyncRequested, now: Instant) -> list[Effect]:
        """Answer a peer's have request. Raise PeerError if the request is malformed or the peer is outdated."""
        if self._node_records.is_outdated(event.peer):
            raise PeerError(TURNED_AWAY)
        try:
            question = have.decode_request(event.body)
        except ValueError as error:
            raise PeerError(f"the question about blocks is malformed: {error}") from error
        seen = question.seen or {}
        is_behind = any(number > self._files.seen.get(writer, 0) for writer, number in seen.items())
        if is_behind:
            self._anti_entropy.has_more(event.peer, now)
        answer = self._releaser.answer(question, event.peer, is_behind=is_behind)
        if has_failed(self._replicator.usage):
            nothing = np.zeros_like(answer.copies)
            answer = replace(
                answer, copies=nothing, there=nothing if self._replicator.usage.unreadable_reason else answer.there
            )
        if self._indexer.is_checking and question.seen is None:  # it may have more than it knows yet
            answer = replace(answer, is_behind=True)
        reply = ev.ReplySync(event.request, have.encode_response(answer))
        return [reply, *self._hurry(event.peer, now, is_behind=is_behind)] if question.is_urgent else [reply]

    def _hurry(self, peer: NodeId, now: Instant, *, is_behind: bool) -> list[Effect]:
        """Skip the pauses that gather changes, since a write on that peer waits for this node."""
        self._planning.hurry(now)
        if not is_behind or peer in self._pulling or not self._membership.is_live(peer):
            return []
        self._pulling[peer] = self._peer_digests.get(peer, b"")
        self._hurried.add(peer)
        return [ev.PullNames(self._membership.peer(peer))]

    def _check_for_clone(self, message: bytes, seen_at: Address, now: Instant) -> list[Effect]:
        """Handle a message from a sender that uses this node's key: either this very process, or a clone.

        A run that has ended sends nothing, so neither a restart nor a new address is mistaken for a clone. Of two
        clones, the one that started clearly later stops; otherwise both warn. A delayed message understates the
        sender's running time, so it never stops the wrong node.
        """
        try:
            body = decode_sync(message)
        except ValueError:  # of another version of ralnode
            return []
        if body.run == self._anti_entropy.run:
            return []
        what = f"({self._roster.me.name}): one of the two disks is a copy of the other"
        cure = (
            f"Start the machine that is not to be {self._roster.me.name} with a new folder of its own (ralnode run --data FOLDER "
            "--join CODE), and keep its old folder: it may have the only copy of a file"
        )
        if body.run_seconds > self._anti_entropy.run_seconds(now) + _TOGETHER_SECONDS:
            return [
                ev.GiveUp(
                    f"the machine at {seen_at.host} already runs as this same node {what}. This one was started later and "
                    f"stops; nothing was deleted. {cure}"
                )
            ]
        if now.seconds >= self._clone_logged_at + _CLONE_LOG_INTERVAL_SECONDS:
            self._clone_logged_at = now.seconds
            self._log.add(now, "error", f"the machine at {seen_at.host} also runs as this same node {what}. {cure}")
            self._roster.me = replace(self._roster.me, copied_unix_ms=max(0, now.unix_ms))
            self._record.publish(now)
        return []

    def probe_for_clones(self, addresses: Iterable[Address], now: Instant) -> None:
        """Try the addresses that a record of this node names but this node does not use. They are former addresses, or
        a clone listens there.
        """
        for address in sorted(set(addresses) - set(self._roster.me.addresses)):
            self._sync_scheduler.hinted(address, now.seconds)

    def _apply_sync_result(self, news: SyncResult, peer: NodeId, now: Instant) -> list[Effect]:
        self._runs.heard(peer, news.body.run, now.seconds)
        effects = self._records_changed(news.merged, now)
        self._peer_digests[peer] = news.body.names
        if news.body.names == self._files.mark:
            self._failed_pulls.clear(peer)
        return effects + self._pull(peer) + self._clock_compared(peer, news.body, now)

    def _pull(self, peer: NodeId) -> list[Effect]:
        """Pull from a peer whose vector digest differs. The digest does not show which side is behind, so both sides
        pull.
        """
        mark = self._peer_digests.get(peer, b"")
        if peer in self._pulling or not mark or mark == self._files.mark or self._node_records.is_outdated(peer):
            return []
        self._pulling[peer] = mark
        return [ev.PullNames(self._membership.peer(peer))]

    def names_pulled(self, event: ev.NamesPulled, now: Instant) -> list[Effect]:
        """Note the outcome of a namespace pull, and pull again if the peer's digest has changed meanwhile."""
        mark, was_hurried = self._pulling.pop(event.peer, b""), event.peer in self._hurried
        self._hurried.discard(event.peer)
        if event.reason and was_hurried:  # it may have overtaken a record; an ordinary pull reports what lasts
            return self._pull(event.peer) if self._peer_digests.get(event.peer, b"") != mark else []
        if event.reason:
            self._log.warn_about_peer(now, f"{self._roster.name(event.peer)}: {event.reason}")
            if self._membership.is_live(event.peer):
                self._failed_pulls.failed(event.peer, event.reason, now.seconds)
            return []
        self._failed_pulls.clear(event.peer)
        return self._pull(event.peer) if self._peer_digests.get(event.peer) != mark else []

    def _clock_compared(self, peer: NodeId, body: SyncBody, now: Instant) -> list[Effect]:
        """Compare clocks with a peer, and log a wrong clock once. Maintain the node records only while this node's
        clock is known to be right.
        """
        was_warned = self._clocks.warning_of(peer, now)
        self._clocks.heard(peer, body, now)
        self.report_clock(now)
        if not was_warned and (warning := self._clocks.warning_of(peer, now)):
            self._log.add(
                now, "warning", f"node {self._roster.name(peer)}: {warning}, so nothing can be added or removed there"
            )
        is_due = now.seconds >= self.maintain_at or self._node_records.is_ahead(now)
        return self._maintain_records(now) if is_due and self._clocks.is_agreed(now) else []

    def report_clock(self, now: Instant) -> None:
        """Log when this machine's clock begins or ceases to be in doubt."""
        doubt, self.clock_reported_at = self._clocks.fault(now) or self._clocks.describe_jump(now), now.seconds
        if bool(doubt) != self._is_clock_wrong:
            self._is_clock_wrong = bool(doubt)
            self._log.add(now, "warning" if doubt else "info", doubt or "this machine's clock is no longer in doubt")

    def time_confirmed(self, _event: ev.TimeConfirmed, now: Instant) -> list[Effect]:
        self._clocks.confirm(now)
        return self._maintain_records(now)

    def _maintain_records(self, now: Instant) -> list[Effect]:
        self.maintain_at = now.seconds + _MAINTAIN_SECONDS
        return self._records_changed(self._node_records.maintain(now), now)

    def _records_changed(self, merged: MergeResult, now: Instant) -> list[Effect]:
        self._documents.update(merged.documents)
        self._replicator.is_due |= bool(merged.nodes)
        if merged.own_came_back and now.seconds >= self._stale_record_logged_at + _CLONE_LOG_INTERVAL_SECONDS:
            self._stale_record_logged_at = now.seconds
            self._log.add(
                now,
                "warning",
                "other machines know newer records of this node: its disk was lost, or its key is used twice",
            )
        self.probe_for_clones(merged.own_addresses, now)
        for refusal in merged.refused:
            if refusal.reason != TOO_FAR_AHEAD:  # a wrong clock is logged once, by `_clock_compared`
                self._log.warn_about_peer(now, f"refused a record: {refusal}")
        for node in merged.nodes:  # or a node that gossip has never met would stay in the plans for ever
            self._observe_presence(node, now)
            info = self._node_records.node_info(node)
            if info is not None and self._membership.is_live(node):
                self._losses.reported(node, info.report.nowhere_count, now)
        if merged.nodes:
            self._roster.cached_machines = None
            self.compare_plans(now)
            self._releaser.soon(now.seconds)
            self._membership.records_changed()
            self._review_reachability(now)
            self._planning.again(now)
        if merged.own_changed:
            self._record_schedule.announce_soon(now, 0.0)
        return self._review_admissions(now) if merged.nodes or merged.own_changed else []

    def compare_plans(self, now: Instant) -> None:
        """Note since when some live node of the plan has reported a different plan."""
        infos = (
            self._node_records.node_info(node) for node in self._planning.holders if self._membership.is_live(node)
        )
        if all(info is None or info.report.digest == self._planning.digest for info in infos):
            self.disagreeing_since = None
        elif self.disagreeing_since is None:
            self.disagreeing_since = now.seconds

    def node_forgotten(self, event: ev.NodeForgotten, now: Instant) -> list[Effect]:
        if self._membership.is_live(event.node) or event.node == self._roster.me.id:
            return []
        self._log.add(now, "info", f"{self._roster.name(event.node)} was forgotten")
        self._documents.update(self._node_records.forget_node(event.node, now))
        self._roster.cached_machines = None
        self._record_schedule.announce_soon(now, 0.0)
        self._planning.again(now)
        return []

    def readers_chosen(self, event: ev.ReadersChosen, now: Instant) -> list[Effect]:
        self._documents.update(self._node_records.share(now, members_only=event.readers == "members"))
        self._record_schedule.announce_soon(now, 0.0)
        return []

    def feature_activated(self, event: ev.FeatureActivated, now: Instant) -> list[Effect]:
        self._log.add(
            now, "info", f"the pool now uses the feature {event.feature!r}: older releases can no longer join"
        )
        return self._records_changed(
            MergeResult(self._node_records.activate(event.feature, now), own_changed=True), now
        )

    def stopping(self, event: ev.Stopping, now: Instant) -> list[Effect]:
        self._documents[CLOCK_DOCUMENT] = self._clocks.document(now)
        return self.apply_gossip(self._gossip.leave(now), now) if event.for_good else []
