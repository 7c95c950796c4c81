"""`PacketBuilder` assembles each outgoing packet from a message, the claims that its receiver must hear first, and as
many waiting rumours as fit. It has `Sealer` encrypt the result. `RumourQueue` holds each rumour until it has been sent
often enough.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Sequence
from typing import Final

from ralnode.api import Address, GossipOutput, NodeId, SendDatagram
from ralnode_gossip_swim import packets
from ralnode_gossip_swim.options import RUMOURS_PER_PACKET_MAX, SwimOptions
from ralnode_gossip_swim.packets import PREFIX_BYTES, RUMOURS_HEAD_BYTES
from ralnode_gossip_swim.roster import Roster
from ralnode_gossip_swim.sealer import BODY_BYTES_MAX, Sealer

_SKIPPED_MAX: Final = 4
"""The number of rumours that may be skipped as too long before a packet counts as full."""


class RumourQueue:
    """Encoded rumours, at most one for each subject. The least often sent come first, and among those the oldest."""

    __slots__ = ("_buckets", "_sent")

    def __init__(self) -> None:
        self._buckets: list[dict[Hashable, bytes]] = [{}]
        self._sent: dict[Hashable, int] = {}

    def put(self, subject: Hashable, data: bytes) -> None:
        self.drop(subject)
        self._sent[subject] = 0
        self._buckets[0][subject] = data

    def drop(self, subject: Hashable) -> None:
        sent = self._sent.pop(subject, None)
        if sent is not None:
            del self._buckets[sent][subject]

    def __len__(self) -> int:
        return len(self._sent)

    def take(self, room_bytes: int, limit: int, count_max: int = RUMOURS_PER_PACKET_MAX) -> list[bytes]:
        """Return rumours that fit `room_bytes`, and count them as sent. A rumour is dropped once it has been sent
        `limit` times.
        """
        if not self._sent:
            return []
        chosen: list[tuple[int, Hashable, bytes]] = []
        skipped_count = 0
        for sent, bucket in enumerate(self._buckets):
            for subject, data in bucket.items():
                if len(chosen) >= count_max or skipped_count >= _SKIPPED_MAX:
                    break
                if len(data) > room_bytes:
                    skipped_count += 1
                    continue
                room_bytes -= len(data)
                chosen.append((sent, subject, data))
        for sent, subject, data in chosen:
            self._advance(sent, subject, data, limit)
        return [data for _, _, data in chosen]

    def echoed(self, subject: Hashable, limit: int) -> None:
        """Count a rumour as sent once more, because another node has just sent it here."""
        sent = self._sent.get(subject)
        if sent is not None:
            self._advance(sent, subject, self._buckets[sent][subject], limit)

    def _advance(self, sent: int, subject: Hashable, data: bytes, limit: int) -> None:
        del self._buckets[sent][subject]
        if sent + 1 >= limit:
            del self._sent[subject]
            return
        if sent + 1 == len(self._buckets):
            self._buckets.append({})
        self._buckets[sent + 1][subject] = data
        self._sent[subject] = sent + 1


class PacketBuilder:
    """Fills packets from two queues. Membership rumours come first, but leave a third of the room to version rumours
    when both are waiting.

    Otherwise a mass join would keep versions from spreading for minutes (memberlist issue 299).
    """

    def __init__(
        self,
        sealer: Sealer,
        options: SwimOptions,
        roster: Roster,
        rumours: RumourQueue,
        counters: Counter[str],
        out: list[GossipOutput],
    ) -> None:
        self.versions = RumourQueue()
        self._sealer = sealer
        self._multiplier = options.retransmit_multiplier
        self._roster = roster
        self._rumours = rumours
        self._counters = counters
        self._out = out

    def send(self, node: NodeId, address: Address, head: bytes, first: Sequence[bytes] = ()) -> None:
        """Emit a packet that only `node` can open. `head` comes from a function of packets.py, and the rumours in
        `first` precede the queued ones.
        """
        room = BODY_BYTES_MAX - len(head) - RUMOURS_HEAD_BYTES - sum(map(len, first))
        body = packets.with_rumours(head, [*first, *self._pick(room, RUMOURS_PER_PACKET_MAX - len(first))])
        self._counters["packets_sent"] += 1
        self._out.append(SendDatagram(address, self._sealer.seal(body, node)))

    def spread_version(self, author: NodeId, version: int) -> None:
        """Queue a version rumour, which replaces any earlier one about this author."""
        known = self._roster.get(author) is not None
        self.versions.put(author, packets.version_rumour(author[:PREFIX_BYTES] if known else author, version))

    def version_echoed(self, author: NodeId) -> None:
        """Count hearing a version that this node is spreading as one transmission, if the cluster is large. That saves
        half of the traffic.
        """
        if self._roster.retransmit_scale > 2:
            self.versions.echoed(author, self._limit)

    @property
    def is_waiting(self) -> bool:
        return bool(len(self._rumours) or len(self.versions))

    @property
    def _limit(self) -> int:
        return self._multiplier * self._roster.retransmit_scale

    def _pick(self, room: int, count_max: int) -> list[bytes]:
        if not self.is_waiting:
            return []
        limit = self._limit
        share = room * 2 // 3 if len(self.versions) else room
        chosen = self._rumours.take(share, limit, count_max)
        room -= sum(map(len, chosen))
        return chosen + self.versions.take(room, limit, count_max - len(chosen))
