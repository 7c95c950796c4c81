"""Exchange of state between two nodes: digests, the records that one lacks, and membership, in two messages. If it shows that their
tables of names differ, each fetches what it lacks (`PullNames`).

A request carries what I know; the answer what I lack, and what the other knows. If that shows that the other lacks something,
one more request carries it. Pure: bodies in, bodies out.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from ralnode.api import Address, Gossip, GossipOutput, Instant, NodeId, Peer, PeerError, limits
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.cluster.node_records import MergeResult, NodeRecords
from ralnode.engine.cluster.sync_messages import SyncBody, decode_sync, encode_sync
from ralnode.engine.cluster.sync_scheduler import SyncScheduler
from ralnode.engine.events import SyncWith

_DELTA_BYTES: Final = 64 * limits.KIB
"""Records in one message: about 250, which take 40 ms to verify. The rest follows in further messages at once."""
_RECORDS_MAX: Final = _DELTA_BYTES // 150 + 1
"""That a message may have: none is shorter than this."""


@dataclass(frozen=True, slots=True)
class SyncResult:
    """What one message from a peer brought."""

    gossip: Sequence[GossipOutput]
    merged: MergeResult
    body: SyncBody


class AntiEntropy:
    """Builds and takes sync bodies; knows who has news, and with whom a second message is under way."""

    def __init__(self, gossip: Gossip, node_records: NodeRecords, files: ContentSet, rounds: SyncScheduler) -> None:
        self.run = 0
        self._started_at = 0.0
        self._gossip = gossip
        self._node_records = node_records
        self._files = files
        self._sync_scheduler = rounds
        self._pushing: set[NodeId] = set()
        self._heard: dict[NodeId, int] = {}
        """How far others say that each node's records have got."""
        self._has_more: set[NodeId] = set()
        """Peers that have more than they have said."""

    def start(self, run: int, now: Instant) -> None:
        """`run`: a number of this process alone."""
        self.run, self._started_at = run, now.seconds

    def run_seconds(self, now: Instant) -> int:
        """Since the start."""
        return int(now.seconds - self._started_at)

    # --- who has news -----------------------------------------------------------------------------------------------

    def version(self, node: NodeId) -> int:
        """Grows with whatever that node says, of itself and of files."""
        return self._node_records.version(node) + self._files.number_of(node)

    def heard(self, node: NodeId, version: int, now: Instant) -> None:
        """Somebody says that this node has got so far."""
        if self._node_records.version(node):  # others are asked for everything anyway, and anybody can invent some
            self._heard[node] = max(version, self._heard.get(node, 0))
        self._sync_scheduler.news_at(node, now.seconds)

    def has_more(self, node: NodeId, now: Instant, *, at_once: bool = False) -> None:
        """An exchange with this node is worth it. `at_once`: this is only the continuation of one."""
        self._has_more.add(node)
        self._sync_scheduler.news_at(node, now.seconds, at_once=at_once)

    def has_news(self, node: NodeId) -> bool:
        return node in self._has_more or self._heard.get(node, 1) > self.version(node)

    # --- messages out -----------------------------------------------------------------------------------------------

    def begin(self, now: Instant) -> list[SyncWith]:
        """Requests to those whose turn it is."""
        return [self._request(now, peer) for peer in self._sync_scheduler.due(now.seconds, self.has_news)]

    def _request(self, now: Instant, peer: Peer, push: Sequence[bytes] = ()) -> SyncWith:
        if peer.id is not None:
            self._has_more.discard(peer.id)
        return SyncWith(peer, encode_sync(self._body(push, now)))

    def answer(self, body: SyncBody, now: Instant) -> bytes:
        return encode_sync(self._body(self._node_records.delta(body.digest, _DELTA_BYTES), now))

    def introduction(self, now: Instant) -> bytes:
        """For somebody who uses this node's own key: which process this is, and nothing else."""
        return encode_sync(SyncBody(unix_ms=max(0, now.unix_ms), run=self.run, run_seconds=self.run_seconds(now)))

    def push(self, body: SyncBody, asked: Peer, peer: NodeId, now: Instant) -> list[SyncWith]:
        """If the answer shows that the peer lacks records that we have: one more message with them."""
        if peer in self._pushing:
            self._pushing.discard(peer)
            return []
        lacking = self._node_records.delta(body.digest, _DELTA_BYTES)
        if not lacking:
            return []
        self._pushing.add(peer)
        again = replace(asked, id=peer)
        self._sync_scheduler.repeat(again)
        return [self._request(now, again, push=lacking)]

    def failed(self, asked: Peer, now: Instant) -> None:
        self._sync_scheduler.failed(asked, now.seconds)
        if asked.id is not None:
            self._pushing.discard(asked.id)

    def _body(self, records: Sequence[bytes], now: Instant) -> SyncBody:
        return SyncBody(
            digest=self._node_records.digest(),
            records=tuple(records),
            gossip=self._gossip.exchange(),
            unix_ms=max(0, now.unix_ms),
            run=self.run,
            run_seconds=self.run_seconds(now),
            names=self._files.mark,
        )

    # --- messages in ------------------------------------------------------------------------------------------------

    def take(self, data: bytes, peer: NodeId, seen_at: Address, now: Instant) -> SyncResult:
        """Merges everything a message brought. Raises PeerError if it is malformed; then nothing was changed."""
        try:
            body = decode_sync(data, self._node_records.digest)
            if len(body.records) > _RECORDS_MAX:
                raise ValueError(f"more than {_RECORDS_MAX} records in one message")
        except ValueError as error:
            raise PeerError(f"the exchange is malformed: {error}") from error
        outputs = self._gossip.exchange_received(body.gossip, peer, seen_at, now)
        merged = self._node_records.merge(body.records, now)
        if merged.nodes and any(number > self._node_records.version(node) for node, number in body.digest.items()):
            self.has_more(peer, now, at_once=True)
        return SyncResult(outputs, merged, body)
