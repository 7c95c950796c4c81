"""`Roster` is the table of the other nodes that gossip knows. It provides lookups, random samples of the live nodes,
and the order of probing. The rules by which entries change are in membership.py.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from hashlib import blake2b
from math import ceil, inf, log10
from random import Random

from ralnode.api import Address, Liveness, Member, NodeId
from ralnode_gossip_swim.packets import PREFIX_BYTES
from ralnode_gossip_swim.records import Alive, Signed, Stamp
from ralnode_gossip_swim.suspicion import Suspicion


@dataclass(slots=True)
class RosterEntry:
    """The state of one other node. Only `Membership` and the roster change it."""

    signed: Signed
    claim: Alive
    stamp: Stamp
    """The stamp of `claim`, or of the later record by which the node left."""
    host: str
    """The host at which to reach the node: as it announced, or as observed if it announced none."""
    liveness: Liveness
    since: float
    """The monotonic time of the last change of `liveness`."""
    heard_at: float = -inf
    """The monotonic time at which the node's last packet or table arrived."""
    left: Signed | None = None
    suspicion: Suspicion | None = None
    disputed: bool = False
    """Whether this node has met the node although it was suspect or dead in this incarnation, and it has not refuted
    that yet.
    """
    member: Member | None = None
    """The member as last published to the engine."""
    live_at: int = -1
    """The entry's position in the list of live nodes, or -1."""
    member_hash: int = 0
    """The entry's contribution to the fingerprint."""

    @property
    def id(self) -> NodeId:
        return self.claim.id

    @property
    def address(self) -> Address:
        return Address(self.host, self.claim.port)

    @property
    def is_live(self) -> bool:
        return self.liveness is Liveness.ALIVE or self.liveness is Liveness.SUSPECT


class Roster:
    """The entries with their indexes. Lookups and updates take amortised constant time, whatever the number of
    nodes.
    """

    def __init__(self, rng: Random) -> None:
        self.fingerprint = 0
        """A hash of the ids and stamps of the live nodes, independent of their order."""
        self._rng = rng
        self._entries: dict[NodeId, RosterEntry] = {}
        self._by_prefix: dict[bytes, RosterEntry] = {}
        self._by_record: dict[bytes, RosterEntry] = {}
        self._live: list[RosterEntry] = []
        self._order: list[RosterEntry] = []
        self._next = 0

    def __len__(self) -> int:
        return len(self._entries)

    def entries(self) -> Collection[RosterEntry]:
        """Return all entries in the order in which they became known."""
        return self._entries.values()

    def get(self, node: NodeId) -> RosterEntry | None:
        return self._entries.get(node)

    def by_prefix(self, prefix: bytes) -> RosterEntry | None:
        return self._by_prefix.get(prefix)

    def by_record(self, record: bytes) -> RosterEntry | None:
        """Return the entry whose present `alive` record has exactly these bytes. That recognises most repeated rumours
        without decoding them.
        """
        return self._by_record.get(record)

    def add(self, entry: RosterEntry) -> None:
        self._entries[entry.id] = entry
        self._by_prefix[entry.id[:PREFIX_BYTES]] = entry
        self._by_record[entry.signed.record] = entry

    def replace_record(self, entry: RosterEntry, signed: Signed, claim: Alive) -> None:
        self._by_record.pop(entry.signed.record, None)
        entry.signed, entry.claim = signed, claim
        self._by_record[signed.record] = entry

    def update_fingerprint(self, entry: RosterEntry) -> None:
        """Update the fingerprint after a change of the entry's stamp or liveness."""
        self.fingerprint ^= entry.member_hash
        entry.member_hash = hash_of(entry.id, entry.stamp) if entry.is_live else 0
        self.fingerprint ^= entry.member_hash

    def remove(self, entry: RosterEntry) -> None:
        """Remove an entry, which must not be live."""
        self._by_record.pop(entry.signed.record, None)
        self._by_prefix.pop(entry.id[:PREFIX_BYTES], None)
        self._entries.pop(entry.id, None)

    # --- the living

    @property
    def live_count(self) -> int:
        return len(self._live)

    @property
    def retransmit_scale(self) -> int:
        """Return ceil(log10(N + 1)), where N counts the live nodes including this one."""
        return ceil(log10(len(self._live) + 2))

    def set_live(self, entry: RosterEntry, *, live: bool) -> None:
        if live == (entry.live_at >= 0):
            return
        if live:
            entry.live_at = len(self._live)
            self._live.append(entry)
            self._insert_in_order(entry)
        else:
            last = self._live.pop()
            if last is not entry:
                self._live[entry.live_at] = last
                last.live_at = entry.live_at
            entry.live_at = -1

    def sample(self, count: int) -> list[RosterEntry]:
        """Return up to `count` distinct live nodes at random."""
        return self._rng.sample(self._live, min(count, len(self._live)))

    def helpers(self, count: int, besides: RosterEntry) -> list[RosterEntry]:
        """Return up to `count` random nodes, other than `besides`, that are alive and not suspect."""
        picked = self.sample(3 * count + 1)
        return [entry for entry in picked if entry is not besides and entry.liveness is Liveness.ALIVE][:count]

    # --- the order of probing: every living node once per cycle, each cycle in a new order

    def next_to_probe(self) -> RosterEntry | None:
        """Return the next node to probe, or None if none is live. Each of N live nodes comes up within 2N - 1 calls."""
        while self._next < len(self._order):
            entry = self._order[self._next]
            self._next += 1
            if entry.live_at >= 0:
                return entry
        if not self._live:
            return None
        self._order = self._rng.sample(self._live, len(self._live))
        self._next = 1
        return self._order[0]

    def _insert_in_order(self, entry: RosterEntry) -> None:
        """Insert a node at a random place in the rest of this cycle. Compact the list first if flapping nodes have made
        it long.
        """
        if len(self._order) > 2 * len(self._live) + 16:
            self._order = [left for left in self._order[self._next :] if left.live_at >= 0 and left is not entry]
            self._next = 0
        self._order.append(entry)
        place = self._rng.randrange(self._next, len(self._order))
        self._order[place], self._order[-1] = self._order[-1], self._order[place]


def hash_of(node: NodeId, stamp: Stamp) -> int:
    """Hash a node's id and stamp to 64 bits. A collision only delays an exchange of tables."""
    data = node + stamp[0].to_bytes(8, "big") + stamp[1].to_bytes(4, "big")
    return int.from_bytes(blake2b(data, digest_size=8).digest(), "big")
