"""`LocalMember` holds what this node says about itself in gossip: its signed record, its refutations and its departure.
It also recognises records made by a clone with the same key. `LocalHealth` estimates whether this node itself is slow.
`Membership` owns both.
"""

from __future__ import annotations

from collections import Counter

from ralnode.api import Member, NodeId
from ralnode_gossip_swim import packets
from ralnode_gossip_swim.packet_builder import RumourQueue
from ralnode_gossip_swim.packets import PREFIX_BYTES
from ralnode_gossip_swim.records import RecordSigner, Signed, Stamp
from ralnode_gossip_swim.roster import hash_of


class LocalHealth:
    """Lifeguard's local health score, where 0 is healthy. Failed probes without nacks, refuted suspicions and late
    ticks raise it; answered probes lower it.
    """

    __slots__ = ("_max", "score")

    def __init__(self, factor_max: int) -> None:
        self._max = factor_max - 1
        self.score = 0

    def change(self, by: int) -> None:
        self.score = min(self._max, max(0, self.score + by))

    @property
    def factor(self) -> int:
        """Return the factor by which the probe interval and timeout are stretched."""
        return self.score + 1


class LocalMember:
    """This node's own record. Each change is signed with a later stamp (boot number, incarnation), and queued as a
    rumour.
    """

    def __init__(
        self, node: NodeId, signer: RecordSigner, rumours: RumourQueue, health: LocalHealth, counters: Counter[str]
    ) -> None:
        self.id = node
        self.prefix = node[:PREFIX_BYTES]
        self.stamp: Stamp = (0, 0)
        self.signed = Signed(b"", b"")
        self.left: Signed | None = None
        """The signed record of departure, once this node has left for good."""
        self._signer = signer
        self._rumours = rumours
        self._health = health
        self._counters = counters

    def begin(self, me: Member, boot: int) -> None:
        self._me = me
        self._announce((boot, 0))

    def change(self, me: Member) -> None:
        """Announce a new name or address."""
        self._me = me
        self._announce((self.stamp[0], self.stamp[1] + 1))

    def begin_again(self, boot: int) -> None:
        """Announce a higher boot number, without a restart."""
        self._announce((boot, 0))

    def leave(self) -> bytes:
        """Queue and return the rumour of this node's departure. Accusations are no longer refuted afterwards."""
        self.left = self._signer.left(self.id, (self.stamp[0], self.stamp[1] + 1))
        farewell = packets.left_rumour(self.left)
        self._rumours.put(self.id, farewell)
        return farewell

    def introduction(self) -> bytes:
        """Return this node's record as a rumour."""
        return packets.alive_rumour(self.signed, "")

    def refute(self, stamp: Stamp) -> bytes | None:
        """Answer an accusation against `stamp`. Refute a current one by announcing a new incarnation. For an outdated
        one, return this node's record to send back.
        """
        if self.left is not None:
            return None
        if stamp < self.stamp:
            return self.introduction()
        if stamp > self.stamp:
            self._counters["claims_ahead"] += 1
            return None
        self._counters["refutations"] += 1
        self._health.change(+1)
        self._announce((stamp[0], stamp[1] + 1))
        return None

    def note_if_clone(self, stamp: Stamp, signed: Signed) -> bool:
        """Tell whether a record in this node's name was signed by another machine with the same key, and count it if
        so.
        """
        if stamp < self.stamp or signed in (self.signed, self.left) or not self._signer.verify(self.id, signed):
            return False
        self._counters["cloned_key"] += 1
        return True

    @property
    def own_hash(self) -> int:
        """Return this node's contribution to the fingerprint of the live nodes."""
        return hash_of(self.id, self.stamp) if self.left is None else 0

    def _announce(self, stamp: Stamp) -> None:
        self.stamp, self.signed = stamp, self._signer.alive(self._me, stamp)
        self._rumours.put(self.id, self.introduction())
