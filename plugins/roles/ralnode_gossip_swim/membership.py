"""`Membership` applies SWIM's rules for which nodes are alive, suspect, dead or gone. `Swim`, `Prober` and `Merger`
tell it what they hear and observe.

A claim with a later stamp (boot number, incarnation) wins. At equal stamps, dead beats suspect, and suspect beats
alive. Only a node itself can sign a later stamp, so only it can refute an accusation. This class sends nothing: it
appends changes to `out`, and queues rumours to be spread.
"""

from __future__ import annotations

from collections import Counter

from ralnode.api import GossipOutput, Liveness, Member, MemberChanged, NodeId
from ralnode.util.ip_addresses import is_loopback
from ralnode_gossip_swim import packets
from ralnode_gossip_swim.local_member import LocalHealth, LocalMember
from ralnode_gossip_swim.options import MEMBERS_MAX, SwimOptions
from ralnode_gossip_swim.packet_builder import RumourQueue
from ralnode_gossip_swim.packets import PREFIX_BYTES, Accusation
from ralnode_gossip_swim.records import Alive, RecordSigner, Signed, read_alive, read_left
from ralnode_gossip_swim.roster import Roster, RosterEntry
from ralnode_gossip_swim.suspicion import begin, minimum_seconds
from ralnode_gossip_swim.timers import Timer, Timers


class Membership:
    """This node's view of the other nodes. Its statements about itself are in `myself`."""

    def __init__(
        self,
        node: NodeId,
        signer: RecordSigner,
        options: SwimOptions,
        roster: Roster,
        timers: Timers,
        counters: Counter[str],
        out: list[GossipOutput],
    ) -> None:
        self.roster = roster
        self.rumours = RumourQueue()
        self.health = LocalHealth(options.awareness_max)
        self.counters = counters
        self.myself = LocalMember(node, signer, self.rumours, self.health, counters)
        self._signer = signer
        self._options = options
        self._timers = timers
        self._out = out

    @property
    def fingerprint(self) -> int:
        """Return a hash of the live nodes and their stamps, including this node. It is equal on nodes that agree."""
        return self.roster.fingerprint ^ self.myself.own_hash

    # --- what is heard

    def hear_alive(self, signed: Signed, hint: str, sender: NodeId, source_host: str, now: float) -> RosterEntry | None:
        """Apply an `alive` record, and return the entry if it changed. Raise ValueError if the record is malformed."""
        known = self.roster.by_record(signed.record)
        if known is not None or signed.record == self.myself.signed.record:
            self._note_echo(known)
            return None
        claim = read_alive(signed.record)
        if claim.id == self.myself.id:
            self.myself.note_if_clone(claim.stamp, signed)
            return None
        entry = self.roster.get(claim.id)
        if entry is not None and claim.stamp <= entry.stamp:
            self._notice_equivocation(entry, claim, signed)
            return None
        host = _host(claim, hint, sender, source_host) or (entry.host if entry is not None else "")
        if not host or not self._has_valid_signature(claim.id, signed):
            return None
        entry = self._renew(entry, signed, claim, host) if entry is not None else self._introduce(signed, claim, host)
        if entry is not None:
            self._set(entry, Liveness.ALIVE, now)
            self._spread_alive(entry)
        return entry

    def hear_accusation(self, accusation: Accusation, now: float) -> bytes | None:
        """Apply a claim that a node is suspect or dead. If the claim is outdated, return the newer record to send back.

        A node that was heard from here a moment ago becomes only suspect, not dead: it may be slow, or cut off from its
        accusers.
        """
        if accusation.subject == self.myself.prefix:
            return self.myself.refute(accusation.stamp)
        entry = self.roster.by_prefix(accusation.subject)
        if entry is None or not entry.is_live:
            return None
        if accusation.stamp < entry.stamp:
            return self._alive_rumour(entry)
        if accusation.stamp > entry.stamp:
            self.counters["claims_ahead"] += 1
        elif accusation.is_dead and now - entry.heard_at > minimum_seconds(self._options, self.roster.live_count + 1):
            self._declare_dead(entry, accusation.accuser, now)
        else:
            self.suspect(entry, accusation.accuser, now)
        return None

    def hear_left(self, signed: Signed, now: float) -> None:
        """Apply a `left` record. Raise ValueError if the record is malformed."""
        claim = read_left(signed.record)
        if claim.id == self.myself.id:
            self.myself.note_if_clone(claim.stamp, signed)
            return
        entry = self.roster.get(claim.id)
        if entry is None or claim.stamp <= entry.stamp or not self._has_valid_signature(claim.id, signed):
            return
        self._end_suspicion(entry)
        entry.left, entry.stamp, entry.disputed = signed, claim.stamp, False
        self._set(entry, Liveness.LEFT, now if entry.is_live else entry.since)
        self.rumours.put(entry.id, packets.left_rumour(signed))

    def learn_dead(self, signed: Signed, claim: Alive, host: str, since: float) -> None:
        """Remember, without spreading it, that a peer's table lists a node as dead since `since`. The node must be
        unknown or not live here.
        """
        if not host or not self._has_valid_signature(claim.id, signed):
            return
        entry = self.roster.get(claim.id)
        entry = self._renew(entry, signed, claim, host) if entry is not None else self._introduce(signed, claim, host)
        if entry is not None:
            self._set(entry, Liveness.DEAD, since)

    # --- what is found out

    def suspect(self, entry: RosterEntry, accuser: bytes, now: float) -> None:
        """Start suspecting a node that `accuser` could not reach, or count a new accuser as a confirmation."""
        if entry.suspicion is None:
            count = self.roster.live_count + 1
            entry.suspicion = begin(self._options, count, accuser[:PREFIX_BYTES], now)
            self.counters["suspicions"] += 1
            self._set(entry, Liveness.SUSPECT, now)
        elif not entry.suspicion.confirm(accuser[:PREFIX_BYTES]):
            return
        self._timers.arm((Timer.SUSPICION, entry.id), max(now, entry.suspicion.deadline(entry.heard_at)))
        self.rumours.put(entry.id, packets.accusation(False, entry.id, entry.stamp, accuser))

    def on_suspicion_timeout(self, node: NodeId, now: float) -> RosterEntry | None:
        """Handle a suspicion's timer. The first time, return the suspect so that the caller warns it. Later, declare it
        dead once its deadline has passed.
        """
        entry = self.roster.get(node)
        if entry is None or entry.suspicion is None:
            return None
        if not entry.suspicion.is_warned:
            entry.suspicion.is_warned = True
            answer_by = now + self._options.probe_timeout_seconds
            self._timers.arm((Timer.SUSPICION, node), max(answer_by, entry.suspicion.deadline(entry.heard_at)))
            return entry
        if now < entry.suspicion.deadline(entry.heard_at):
            self._timers.arm((Timer.SUSPICION, node), entry.suspicion.deadline(entry.heard_at))
        else:
            self._declare_dead(entry, self.myself.prefix, now)
        return None

    def met(self, entry: RosterEntry, host: str, now: float) -> None:
        """Mark a node as alive after contact over the transport, unless it has left. If it was suspect or dead, it
        stays `disputed` until
        it refutes that.
        """
        if entry.liveness is Liveness.LEFT:
            return
        if entry.liveness is not Liveness.ALIVE:
            entry.disputed = True
            self._end_suspicion(entry)
        entry.heard_at = now
        self._move(entry, host)
        self._set(entry, Liveness.ALIVE, now)

    def heard_from(self, entry: RosterEntry, host: str, now: float) -> None:
        """Note a packet from a node. Its source address is adopted only if the node is suspect or dead at the known
        one.
        """
        entry.heard_at = now
        if entry.liveness is not Liveness.ALIVE and entry.liveness is not Liveness.LEFT:
            self._move(entry, host)

    def claims_against(self, entry: RosterEntry) -> list[bytes]:
        """Return the accusations to put first in a packet to this node, so that it can refute them (Lifeguard's buddy
        system).
        """
        if entry.liveness is Liveness.SUSPECT:
            return [packets.accusation(False, entry.id, entry.stamp, self.myself.prefix)]
        if entry.liveness is Liveness.DEAD or entry.disputed:
            return [packets.accusation(True, entry.id, entry.stamp, self.myself.prefix)]
        return []

    def forget(self, node: NodeId) -> None:
        entry = self.roster.get(node)
        if entry is not None and not entry.is_live:
            self.roster.remove(entry)
            self.rumours.drop(node)

    def postpone(self, seconds: float) -> None:
        """Extend all suspicions by the time for which this machine was not running."""
        for entry in self.roster.entries():
            if entry.suspicion is not None:
                entry.suspicion.since += seconds

    # --- changes

    def _introduce(self, signed: Signed, claim: Alive, host: str) -> RosterEntry | None:
        if len(self.roster) >= MEMBERS_MAX:
            self.counters["members_refused"] += 1
            return None
        entry = RosterEntry(signed, claim, claim.stamp, host, Liveness.DEAD, 0.0)
        self.roster.add(entry)
        return entry

    def _renew(self, entry: RosterEntry, signed: Signed, claim: Alive, host: str) -> RosterEntry:
        self.roster.replace_record(entry, signed, claim)
        entry.stamp, entry.host, entry.left, entry.disputed = claim.stamp, host, None, False
        self._end_suspicion(entry)
        return entry

    def _declare_dead(self, entry: RosterEntry, accuser: bytes, now: float) -> None:
        self._end_suspicion(entry)
        self.counters["deaths"] += 1
        self._set(entry, Liveness.DEAD, now)
        self.rumours.put(entry.id, packets.accusation(True, entry.id, entry.stamp, accuser))

    def _end_suspicion(self, entry: RosterEntry) -> None:
        if entry.suspicion is not None:
            entry.suspicion = None
            self._timers.cancel((Timer.SUSPICION, entry.id))

    def _move(self, entry: RosterEntry, host: str) -> None:
        if entry.host != host and not is_specified(entry.claim.host):
            entry.host = host
            self._publish(entry)

    def _note_echo(self, entry: RosterEntry | None) -> None:
        """Count hearing a known record as one of this node's own transmissions of it, if the cluster is large. That
        saves half of the traffic of a mass join.
        """
        scale = self.roster.retransmit_scale
        if entry is not None and scale > 2 and entry.liveness is Liveness.ALIVE and len(self.rumours):
            self.rumours.echoed(entry.id, self._options.retransmit_multiplier * scale)

    def _spread_alive(self, entry: RosterEntry) -> None:
        self.rumours.put(entry.id, self._alive_rumour(entry))

    def _alive_rumour(self, entry: RosterEntry) -> bytes:
        return packets.alive_rumour(entry.signed, "" if is_specified(entry.claim.host) else entry.host)

    def _set(self, entry: RosterEntry, liveness: Liveness, since: float) -> None:
        if entry.liveness is not liveness or entry.member is None:
            entry.liveness, entry.since = liveness, since
            self.roster.set_live(entry, live=entry.is_live)
            if entry.is_live:
                self._timers.cancel((Timer.FORGET, entry.id))
            else:
                self._timers.arm((Timer.FORGET, entry.id), since + self._options.dead_kept_seconds)
        self._publish(entry)

    def _publish(self, entry: RosterEntry) -> None:
        """Update the fingerprint, and emit `MemberChanged` unless only the stamp has changed."""
        self.roster.update_fingerprint(entry)
        old = entry.member
        boot, incarnation = entry.stamp
        member = Member(
            entry.id,
            entry.claim.name,
            entry.address,
            entry.claim.transport_port,
            entry.liveness,
            boot << 32 | incarnation,  # one number that also rises with each restart
        )
        entry.member = member
        if old is None or _shown(old) != _shown(member):
            self._out.append(MemberChanged(member))

    def _has_valid_signature(self, author: NodeId, signed: Signed) -> bool:
        if self._signer.verify(author, signed):
            return True
        self.counters["bad_signatures"] += 1
        return False

    def _notice_equivocation(self, entry: RosterEntry, claim: Alive, signed: Signed) -> None:
        """Count a second signed record with the same stamp, which shows that two machines run with one key."""
        if claim.stamp == entry.claim.stamp and self._has_valid_signature(claim.id, signed):
            self.counters["cloned_key"] += 1


def is_specified(host: str) -> bool:
    """Tell whether `host` is a real address, rather than a wildcard that means "wherever you see me"."""
    return host not in ("", "0.0.0.0", "::")


def _host(claim: Alive, hint: str, sender: NodeId, source_host: str) -> str:
    """Return the host at which to reach a record's subject, or "". A loopback hint is accepted only from a sender on
    loopback.
    """
    if is_specified(claim.host):
        return claim.host
    if sender == claim.id:
        return source_host
    return hint if is_specified(hint) and (not is_loopback(hint) or is_loopback(source_host)) else ""


def _shown(member: Member) -> tuple[object, ...]:
    return (member.liveness, member.name, member.address, member.transport_port)
