"""`Cluster` handles the engine's events about other nodes: gossip, anti-entropy, node records, namespace pulls, clocks
and clones.

It also answers have requests, which arrive as sync messages. When membership or a record changes, it notes a
`Change` for the plan and for replication. Peers' bytes are decoded inside the fault boundary.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ralnode.api import (
    Address,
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
from ralnode.engine.cluster.anti_entropy import SyncResult
from ralnode.engine.cluster.clock_guard import DOCUMENT as CLOCK_DOCUMENT
from ralnode.engine.cluster.clone_detector import CloneDetector
from ralnode.engine.cluster.exchange_failures import RETRY_SECONDS
from ralnode.engine.cluster.features import LAPTOPS, TURNED_AWAY
from ralnode.engine.cluster.local_record import LOOKING_FOR_PEERS, LocalRecord
from ralnode.engine.cluster.node_records import TOO_FAR_AHEAD, MergeResult
from ralnode.engine.cluster.own_clone import LOG_INTERVAL_SECONDS, OwnClone, clone_remedy
from ralnode.engine.cluster.pull_schedule import PullSchedule
from ralnode.engine.cluster.reachability import cut_off_nodes
from ralnode.engine.cluster.sync_messages import SyncBody, decode_sync
from ralnode.engine.events import Effect
from ralnode.engine.placement.space_offer import has_failed
from ralnode.engine.replication import have
from ralnode.engine.replication.replicator import Replicator
from ralnode.engine.state import Change, EngineState
from ralnode.vectors.version_vector import VersionVector

_MAINTAIN_SECONDS: Final = 3600.0
_STALE_RECORD: Final = (
    "other machines know newer records of this node. That is harmless after its disk was lost or restored. "
    "Otherwise this machine is a copy of another, or has one"
)
CUT_OFF_WARNING: Final = "no other machine can reach it, so the others store its copies too"


class Cluster:
    def __init__(self, state: EngineState, replicator: Replicator, record: LocalRecord) -> None:
        self._state = state
        self._replicator = replicator
        self._record = record
        self.clones = CloneDetector()
        self.own_clone = OwnClone(state, record)
        self.pulls = PullSchedule(state.burst)
        self.turned_away: dict[NodeId, Member] = {}
        """The outdated nodes that count as dead, with their real state according to gossip."""
        self._pulling: dict[NodeId, bytes] = {}
        """The peers from which a namespace pull is under way, with their vector digests when it began."""
        self.empty_digests: dict[NodeId, bytes] = {}
        """For each peer, the latest of its vector digests that is known to stand for an empty namespace. Such digests
        differ from each other, because they include the trash date.
        """
        self._hurried: set[NodeId] = set()
        """The peers whose pull was started by an urgent have request, without an anti-entropy exchange before it."""
        self.disagreeing_since: float | None = None
        self._is_clock_wrong = False
        self.clock_reported_at = float("-inf")
        self.maintain_at = float("inf")
        self._stale_record_logged_at = float("-inf")

    def datagram_received(self, event: ev.DatagramReceived, now: Instant) -> list[Effect]:
        try:
            with self._state.fault_boundary.around():
                return self.apply_gossip(self._state.gossip.datagram_received(event.data, event.sender, now), now)
        except PeerError as error:
            self._state.log.add(now, "error", f"{event.sender}: {error}")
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
        if member.liveness.is_live and self._state.node_records.is_outdated(member.id):
            self.turned_away[member.id] = member
            member = replace(member, liveness=Liveness.DEAD)
        self._member_changed(member, now)
        return [] if member.liveness.is_live else self._replicator.cancel_requests(member.id, now)

    def _review_admissions(self, now: Instant) -> list[Effect]:
        """Turn away the nodes that have become outdated, and admit those that were upgraded."""
        state = self._state
        is_outdated = state.node_records.is_outdated
        changed = [member for member in self.turned_away.values() if not is_outdated(member.id)]
        changed += [member for member in state.membership.all() if member.liveness.is_live and is_outdated(member.id)]
        return [effect for member in changed for effect in self._admit(member, now)]

    def _member_changed(self, member: Member, now: Instant) -> None:
        state = self._state
        before = state.membership.changed(member, now)
        if before is member.liveness:
            return
        self._observe_presence(member.id, now)
        self._adopt_drops()
        if member.id.startswith(state.me.dropped_for_room):  # an old record must not end the node's next grace period
            state.record_schedule.record_soon(now, 0.0)
        state.cached_machines = None
        if not member.liveness.is_live:
            state.failed_syncs.clear(member.id)
            state.failed_delta_pulls.clear(member.id)
            state.losses.went_offline(member.id, now)
        elif before is None or not before.is_live:
            state.losses.came_online(member.id, now)
        if member.liveness is Liveness.ALIVE:
            state.sync_scheduler.schedule_exchange(member.id, now.seconds)
            if state.me.activity == LOOKING_FOR_PEERS:
                state.record_schedule.record_soon(now, 1.0)
            if before is not Liveness.SUSPECT:
                state.changes |= Change.AVAILABILITY
                state.interiors.retry_now()
                state.wake_releaser(now)
                state.log.add(now, "info", f"{member.name} is online")
        elif member.liveness is Liveness.DEAD and member.id in state.node_records.laptops - self.turned_away.keys():
            state.log.add(now, "info", f"{member.name} is away")
        elif member.liveness is not Liveness.SUSPECT:
            outcome = "left the pool" if member.liveness is Liveness.LEFT else "is offline"
            outcome = "is turned away until its ralnode is upgraded" if member.id in self.turned_away else outcome
            state.log.add(now, "warning", f"{member.name} {outcome}")
        self._review_reachability(now)
        state.changes |= Change.PLAN_INPUTS | Change.REPLICATION

    def _observe_presence(self, node: NodeId, now: Instant) -> None:
        """Tell `Eligibility` whether a node is present. A node that is cut off counts as dead."""
        liveness = Liveness.DEAD if node in self._state.cut_off else self._state.membership.liveness(node)
        self._state.eligibility.observe(node, liveness, now)

    def _adopt_drops(self) -> None:
        """Tell `Eligibility` which absent nodes the live peers plan without."""
        state = self._state
        for info in map(state.node_records.node_info, state.membership.live_others()):
            if info is not None and info.dropped:
                state.eligibility.adopt_drops(info.dropped, info.dropped_for_room)

    def _review_reachability(self, now: Instant) -> None:
        """Publish which peers this node cannot reach, and plan again if that changes which nodes are cut off."""
        state = self._state
        if self._record.unreachable() != state.me.unreachable:
            self._record.publish(now)
        before = state.cut_off
        state.cut_off = cut_off_nodes(state.me, state.membership.live(), state.node_records)
        for node in sorted(before ^ state.cut_off):
            self._observe_presence(node, now)
            if node in state.cut_off:
                state.log.add(now, "warning", f"node {state.name(node)}: {CUT_OFF_WARNING}")
            state.wake_releaser(now)
            state.changes |= Change.PLAN_INPUTS

    def _version_heard(self, author: NodeId, version: int, now: Instant) -> None:
        state = self._state
        if author == state.me.id or version <= state.anti_entropy.version(author):
            return
        state.anti_entropy.heard(author, version, now)
        others = state.membership.live_others()
        if others and not state.membership.is_live(author):
            state.anti_entropy.has_more(state.rng.choice(others), now)

    def peer_hinted(self, event: ev.PeerHinted, now: Instant) -> None:
        try:
            event.address.check_host()
        except ValueError as error:
            self._state.log.add(now, "warning", f"ignored the address of a peer ({event.origin}): {error}")
            return
        if event.address not in self._state.me.addresses:
            self._state.sync_scheduler.hinted(event.address, now.seconds)

    def sync_requested(self, event: ev.SyncRequested, now: Instant) -> list[Effect]:
        if event.peer == self._state.me.id:
            reply = ev.ReplySync(event.request, self._state.anti_entropy.introduction(now))
            clone = self._read_clone_message(event.body)
            return [reply, *self.own_clone.met(clone, event.seen_at, now)] if clone else [reply]
        effects: list[Effect] = []
        try:
            with self._state.fault_boundary.around():
                if have.is_request(event.body):
                    return self._answer_have_request(event, now)
                result = self._state.anti_entropy.take(event.body, event.peer, event.seen_at, now)
                effects += self.apply_gossip(result.gossip, now) + self._apply_sync_result(result, event.peer, now)
                answer = self._state.anti_entropy.answer(result.body, now)
        except PeerError as error:
            return [*effects, ev.ReplySync(event.request, b"", refusal=str(error))]
        self._probe_lan_addresses(event.peer, now)
        return [*effects, ev.ReplySync(event.request, answer)]

    def sync_answered(self, event: ev.SyncAnswered, now: Instant) -> list[Effect]:
        state = self._state
        if event.have_request:
            self._replicator.have_answered(event, now)
            return []
        clone = self._read_clone_message(event.body) if event.peer == state.me.id else None
        state.sync_scheduler.answered(event.asked, event.peer, now.seconds, is_clone=clone is not None)
        state.failed_syncs.clear(event.peer)
        self._review_reachability(now)
        if clone and not state.anti_entropy.meets_clone(now):  # the first request lacked this node's version vector
            for address in event.asked.addresses:
                state.sync_scheduler.probe(address, now.seconds)
        if event.peer == state.me.id:
            return self.own_clone.met(clone, event.seen_at, now) if clone else []
        effects: list[Effect] = []
        try:
            with state.fault_boundary.around():
                result = state.anti_entropy.take(event.body, event.peer, event.seen_at, now)
                effects += self.apply_gossip(result.gossip, now) + self._apply_sync_result(result, event.peer, now)
                effects += state.anti_entropy.push(result.body, event.asked, event.peer, now)
        except PeerError as error:
            state.log.add(now, "warning", f"{event.seen_at}: {error}")
        state.membership.answered(event.peer, event.asked, event.seen_at)
        self._probe_lan_addresses(event.peer, now)
        return effects

    def lan_changed(self, event: ev.LanChanged, now: Instant) -> None:
        self._state.membership.near.networks = event.networks
        for peer in self._state.membership.live_others():
            self._probe_lan_addresses(peer, now)

    def _probe_lan_addresses(self, peer: NodeId, now: Instant) -> None:
        """Try the LAN addresses of a peer that would be better than the one in use, unless they were tried lately."""
        state = self._state
        info = state.node_records.node_info(peer)
        for address in state.membership.near.due_probes(peer, info.addresses if info else (), now.seconds):
            if address not in state.me.addresses:
                state.sync_scheduler.probe(address, now.seconds)

    def sync_failed(self, event: ev.SyncFailed, now: Instant) -> None:
        if event.have_request:
            self._replicator.have_ended(event.have_request, now)
            return
        self._state.anti_entropy.failed(event.asked, now)
        if (peer := event.asked.id) is not None and self._state.membership.is_live(peer):
            self._state.failed_syncs.failed(peer, event.reason, now.seconds)
            self._review_reachability(now)
            self._state.anti_entropy.has_more(peer, now._replace(seconds=now.seconds + RETRY_SECONDS))

    def _answer_have_request(self, event: ev.SyncRequested, now: Instant) -> list[Effect]:
        """Answer a peer's have request. Raise PeerError if the request is malformed or the peer is outdated."""
        state = self._state
        if state.node_records.is_outdated(event.peer):
            raise PeerError(TURNED_AWAY)
        try:
            request = event.decoded or have.decode_request(event.body)
        except ValueError as error:
            raise PeerError(f"the question about blocks is malformed: {error}") from error
        peer_vector = VersionVector.of(request.version_vector or {})
        is_behind = bool(peer_vector.ahead_of(state.content_set.version_vector))
        if is_behind:
            self.pulls.admit_next(event.peer)
            state.anti_entropy.has_more(event.peer, now)
        answer = state.releaser.answer(request, event.peer, is_behind=is_behind)
        if has_failed(state.usage) or state.me.laptop:
            nothing = np.zeros_like(answer.copies)
            answer = replace(answer, copies=nothing, there=nothing if state.usage.unreadable_reason else answer.there)
        if state.indexer.is_checking and request.version_vector is None:  # it may have more than it knows yet
            answer = replace(answer, is_behind=True)
        reply = ev.ReplySync(event.request, have.encode_response(answer))
        return [reply, *self._hurry(event.peer, now, is_behind=is_behind)] if request.is_urgent else [reply]

    def _hurry(self, peer: NodeId, now: Instant, *, is_behind: bool) -> list[Effect]:
        """Skip the pauses that gather changes, since a write on that peer waits for this node."""
        self._state.planning.hurry(now)
        if not is_behind or peer in self._pulling or not self._state.membership.is_live(peer):
            return []
        self._pulling[peer] = self._state.peer_digests.get(peer, b"")
        self._hurried.add(peer)
        return [ev.PullNames(self._state.membership.peer(peer))]

    def _read_clone_message(self, message: bytes) -> SyncBody | None:
        """Decode a message from a sender that uses this node's key. Return None if it is unreadable or this process's own."""
        try:
            body = decode_sync(message)
        except ValueError:  # of another version of ralnode
            return None
        return None if body.run == self._state.anti_entropy.run else body

    def probe_for_clones(self, addresses: Iterable[Address], now: Instant) -> None:
        """Try the addresses that a record of this node names but this node does not use. They are former addresses, or
        a clone listens there.
        """
        for address in sorted(set(addresses) - set(self._state.me.addresses)):
            self._state.sync_scheduler.hinted(address, now.seconds)

    def _apply_sync_result(self, result: SyncResult, peer: NodeId, now: Instant) -> list[Effect]:
        self.clones.heard(peer, result.body.run, now.seconds)
        effects = self._records_changed(result.merged, now)
        self._state.peer_digests[peer] = result.body.names
        if self._state.content_set.has_digest(result.body.names):
            self._note_merged(peer, result.body.names)
        if self._state.me.laptop:  # the peer may have its changes now
            self._state.record_schedule.record_soon(now, 1.0)
        effects += self._activate_laptops(result.body, now)
        effects += (
            []
            if self._awaits_first_record(peer, result.body) or self._is_activating_laptops(peer, result.body)
            else self._pull(peer, now)
        )
        return effects + self._clock_compared(peer, result.body, now)

    def _awaits_first_record(self, peer: NodeId, body: SyncBody) -> bool:
        """Tell whether a new peer's record comes with its next message. An earlier pull could lack the pool's features."""
        return not self._state.node_records.version(peer) and not body.records and peer in body.digest

    def _activate_laptops(self, body: SyncBody, now: Instant) -> list[Effect]:
        """Activate the feature for a laptop that has sent this message, if all members support it.

        `ralnode join` cannot do that, since it runs before the laptop has met anybody.
        """
        records = self._state.node_records
        if not body.is_laptop or records.is_laptop or LAPTOPS in records.features.active:
            return []
        if not all(map(records.version, body.digest)) or self._record.members_without_feature(LAPTOPS):
            return []
        return self.feature_activated(ev.FeatureActivated(LAPTOPS), now)

    def _is_activating_laptops(self, peer: NodeId, body: SyncBody) -> bool:
        """Tell whether a laptop and its peer are about to agree on the feature. A pull in between would be refused."""
        records = self._state.node_records
        if body.is_laptop == records.is_laptop or LAPTOPS in records.features_of(peer).active:
            return False
        return not records.version(peer) or not self._record.members_without_feature(LAPTOPS)

    def _pull(self, peer: NodeId, now: Instant) -> list[Effect]:
        """Pull from a peer whose vector digest differs. Both sides pull unless one recognises a former digest of its
        own, or `PullSchedule` puts the pull off.
        """
        state = self._state
        digest = state.peer_digests.get(peer, b"")
        is_different = bool(digest) and not state.content_set.has_digest(digest)
        if not is_different or peer in self._pulling or state.node_records.is_outdated(peer):
            return []
        if state.content_set.is_former_digest(digest):
            self._note_merged(peer, digest)
            return []
        if state.anti_entropy.has_updates(peer):
            self.pulls.admit_next(peer)
        if not self.pulls.admit(peer, now.seconds):
            return []
        self._pulling[peer] = digest
        return [ev.PullNames(state.membership.peer(peer))]

    def names_pulled(self, event: ev.NamesPulled, now: Instant) -> list[Effect]:
        """Note the outcome of a namespace pull, and pull again if the peer's digest has changed meanwhile."""
        state = self._state
        digest, was_hurried = self._pulling.pop(event.peer, b""), event.peer in self._hurried
        self._hurried.discard(event.peer)
        if event.reason:
            self.pulls.admit_next(event.peer)
        if event.reason and was_hurried:  # it may have overtaken a record; an ordinary pull reports what lasts
            return self._pull(event.peer, now) if state.peer_digests.get(event.peer, b"") != digest else []
        if event.reason:
            state.log.warn_about_peer(now, f"{state.name(event.peer)}: {event.reason}")
            if state.membership.is_live(event.peer):
                state.failed_delta_pulls.failed(event.peer, event.reason, now.seconds)
            return []
        self._note_merged(event.peer, digest)
        return self._pull(event.peer, now) if state.peer_digests.get(event.peer) != digest else []

    def _note_merged(self, peer: NodeId, digest: bytes) -> None:
        """Record that this node has every change that a peer had when it sent this digest."""
        self._state.failed_delta_pulls.clear(peer)
        if not self._state.content_set.version_vector:
            self.empty_digests[peer] = digest

    def _clock_compared(self, peer: NodeId, body: SyncBody, now: Instant) -> list[Effect]:
        """Compare clocks with a peer, and log a wrong clock once. Maintain the node records only while this node's
        clock is known to be right.
        """
        state = self._state
        was_warned = state.clocks.warning_of(peer, now)
        state.clocks.heard(peer, body, now)
        self.report_clock(now)
        if not was_warned and (warning := state.clocks.warning_of(peer, now)):
            state.log.add(
                now, "warning", f"node {state.name(peer)}: {warning}, so nothing can be added or removed there"
            )
        is_due = now.seconds >= self.maintain_at or state.node_records.is_ahead(now)
        return self._maintain_records(now) if is_due and state.clocks.is_agreed(now) else []

    def report_clock(self, now: Instant) -> None:
        """Log when this machine's clock begins or ceases to be suspect."""
        state = self._state
        complaint, self.clock_reported_at = state.clocks.fault(now) or state.clocks.describe_jump(now), now.seconds
        if bool(complaint) != self._is_clock_wrong:
            self._is_clock_wrong = bool(complaint)
            level = "warning" if complaint else "info"
            state.log.add(now, level, complaint or "this machine's clock is no longer in doubt")

    def time_confirmed(self, _event: ev.TimeConfirmed, now: Instant) -> list[Effect]:
        self._state.clocks.confirm(now)
        return self._maintain_records(now)

    def _maintain_records(self, now: Instant) -> list[Effect]:
        self.maintain_at = now.seconds + _MAINTAIN_SECONDS
        return self._records_changed(self._state.node_records.maintain(now), now)

    def _records_changed(self, merged: MergeResult, now: Instant) -> list[Effect]:
        state = self._state
        state.documents.update(merged.documents)
        if merged.own_came_back and now.seconds >= self._stale_record_logged_at + LOG_INTERVAL_SECONDS:
            self._stale_record_logged_at = now.seconds
            state.log.add(now, "warning", f"{_STALE_RECORD}. {clone_remedy(state.me)}")
        self.probe_for_clones(merged.own_addresses, now)
        for refusal in merged.refused:
            if refusal.reason != TOO_FAR_AHEAD:  # a wrong clock is logged once, by `_clock_compared`
                state.log.warn_about_peer(now, f"refused a record: {refusal}")
        for node in merged.nodes:  # or a node that gossip has never met would stay in the plans for ever
            self._observe_presence(node, now)
            info = state.node_records.node_info(node)
            if info is not None and state.membership.is_live(node):
                state.losses.reported(node, info.report.nowhere_count, now)
        if merged.nodes:
            self._adopt_drops()
            state.cached_machines = None
            self.compare_plans(now)
            state.wake_releaser(now)
            state.membership.records_changed()
            self._review_reachability(now)
            state.changes |= Change.PLAN_INPUTS
        if merged.own_changed:
            state.changes |= Change.OWN_VERSION
        return self._review_admissions(now) if merged.nodes or merged.own_changed else []

    def compare_plans(self, now: Instant) -> None:
        """Note since when some live node of the plan has reported a different plan."""
        state = self._state
        infos = map(state.node_records.node_info, filter(state.membership.is_live, state.planning.holders))
        if all(info is None or info.report.digest == state.planning.digest for info in infos):
            self.disagreeing_since = None
        elif self.disagreeing_since is None:
            self.disagreeing_since = now.seconds

    def node_forgotten(self, event: ev.NodeForgotten, now: Instant) -> None:
        state = self._state
        if state.membership.is_live(event.node) or event.node == state.me.id:
            return
        state.log.add(now, "info", f"{state.name(event.node)} was forgotten")
        state.documents.update(state.node_records.forget_node(event.node, now))
        state.cached_machines = None
        state.changes |= Change.OWN_VERSION | Change.PLAN_INPUTS

    def readers_chosen(self, event: ev.ReadersChosen, now: Instant) -> None:
        self._state.documents.update(self._state.node_records.share(now, members_only=event.readers == "members"))
        self._state.changes |= Change.OWN_VERSION

    def feature_activated(self, event: ev.FeatureActivated, now: Instant) -> list[Effect]:
        self._state.log.debug(f"the pool now uses the feature {event.feature!r}")
        documents = self._state.node_records.activate(event.feature, now)
        self._state.changes |= Change.PLAN_INPUTS
        return self._records_changed(MergeResult(documents, own_changed=True), now)

    def stopping(self, event: ev.Stopping, now: Instant) -> list[Effect]:
        self._state.documents[CLOCK_DOCUMENT] = self._state.clocks.document(now)
        return self.apply_gossip(self._state.gossip.leave(now), now) if event.for_good else []
