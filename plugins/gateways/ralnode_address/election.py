"""Decides whether this machine holds the pool's name. This module is pure; campaign.py runs it.

The candidates agree by multicast DNS on the family's network, so the name follows what devices can really reach, and
each site gets its own holder.

1. The holder announces the name every three seconds. After eight silent seconds the name is vacant.
2. A candidate then catches up with its peers, and asks for the name for three seconds and for those of its rank, which
   puts the best machine first (standbys.py). Then it claims the name.
3. The holder stays until it has an obstacle, or until a better machine has stood by for a while. It then waits eight
   seconds longer than the others, who may have missed its goodbye.
4. Two holders that meet each publish their `Seniority`, and the lower one yields.
5. Nobody claims a name for which a stranger, a device outside the pool, answers. A holder keeps its name, so that
   the stranger does not get all visitors.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Set
from dataclasses import dataclass
from typing import Final, NamedTuple

from ralnode.api import NodeId
from ralnode_address import standbys
from ralnode_address.messages import Candidacy
from ralnode_address.sightings import SILENCE_SECONDS, Claim

ANNOUNCE_SECONDS: Final = 3.0
PROBE_SECONDS: Final = 3.0
PATIENCE_SECONDS: Final = 5.0
"""The time for which a standby must be better in something essential before the holder yields."""
_EXTRAS_PATIENCE_SECONDS: Final = 15.0
"""The same for a standby that only has more users or open ports. A new password reaches the machines a moment apart."""
_DUEL_SECONDS_MAX: Final = 10.0
"""The time after which a holder yields to one that does not, because it cannot hear this one or knows no seniority."""


class Seniority(NamedTuple):
    """How surely the family has been using a holder. The greater value stays.

    It is fixed at the moment when the holder meets another, so both compare the same values and need no common clock.
    Only `has_lease` can still turn true, because two that claim together meet before either has the IP address. A value
    that only rises cannot make both yield.
    """

    can_serve: bool
    has_lease: bool
    has_router: bool
    peer_count: int
    """The fewest peers with which the holder was in touch during the last seconds. An island has fewer."""
    tenure_seconds: int


_SENIORITY_TEXTS: Final = (
    "can serve",
    "has the IP address",
    "kept its router",
    "kept more peers",
    "has held it longer",
)


@dataclass(frozen=True, slots=True)
class View:
    """What a machine knows at one moment. All times are seconds on its own steady clock."""

    own: Candidacy
    peers: Mapping[NodeId, Candidacy | None]
    """The storing peers that are online, with None for one that has not been asked yet."""
    asked_at: float
    """The time at which the peers last answered."""
    reached: NodeId | None
    """The election's `suspect`, if its page then answered on the family's network."""
    claims: Mapping[NodeId, Claim]
    """The other holders that multicast DNS shows on the family's network."""
    has_stranger: bool
    is_caught_up: bool
    """Whether the machine has pulled its peers' changes, or has tried long enough, since the name fell vacant."""
    users: Set[str]
    """The users who exist now. A stale machine may still have the password of one who does not."""
    names: Mapping[NodeId, str]


class Election:
    """One machine's part in the election. Call `step` about once a second."""

    def __init__(self, me: NodeId) -> None:
        self.held_since: float | None = None
        self.vacant_since: float | None = None
        self.seniority: Seniority | None = None
        """What this holder publishes while it knows of another."""
        self.suspect: NodeId | None = None
        """A holder that was found on this network, although multicast DNS brings no word from it."""
        self.unheard_holder: NodeId | None = None
        """The suspect, for as long as this machine can reach it on the family's network."""
        self._me = me
        self._stepped_at = self._yielded_at = float("-inf")
        self._outdone_since: float | None = None
        self._met_at: dict[NodeId, float] = {}
        self._peer_counts: deque[tuple[float, int]] = deque()
        self._last_holder = ""

    @property
    def is_holder(self) -> bool:
        return self.held_since is not None

    @property
    def is_unsettled(self) -> bool:
        """Tell whether the next decision depends on fresh answers from the peers."""
        waits = (self.vacant_since, self._outdone_since, self.seniority, self.suspect)
        return any(each is not None for each in waits)

    def step(self, now: float, view: View) -> str:
        """Advance to `now`. Return the reason if this machine has just claimed or given up the name, and otherwise ""."""
        has_paused = now - self._stepped_at >= SILENCE_SECONDS
        self._stepped_at = now
        self._count_peers(now, view)
        self._find_unheard_holder(view)
        if has_paused or view.own.obstacle:
            return self.withdraw(view.own.obstacle or "it was frozen or asleep")
        if self.held_since is None:
            return self._await_vacancy(now, view)
        reason = self._face_rivals(now, view, now - self.held_since) or self._face_standbys(view)
        if not reason:
            return ""
        self._yielded_at = now
        return self._step_down(reason)

    def withdraw(self, reason: str) -> str:
        """Stop holding or awaiting the name. Return the reason if this machine held it, and otherwise ""."""
        self.suspect = self.unheard_holder = None
        return self._step_down(reason)

    def _step_down(self, reason: str) -> str:
        was_holder = self.is_holder
        self.held_since = self.vacant_since = self.seniority = self._outdone_since = None
        self._met_at = {}
        return reason if was_holder else ""

    def _count_peers(self, now: float, view: View) -> None:
        answers = [(peer, each) for peer, each in view.peers.items() if each is not None and each.drive is not None]
        count = sum(not standbys.are_apart(self._me, view.own, peer, each) for peer, each in answers)
        self._peer_counts.append((now, count))
        while self._peer_counts[0][0] <= now - SILENCE_SECONDS:
            self._peer_counts.popleft()

    def _find_unheard_holder(self, view: View) -> None:
        """Find a holder that hears this one or has answered its ARP probe. Remember it until it is heard or yields."""
        known, self.suspect = self.suspect, None
        for peer, each in view.peers.items():
            if each is None or not each.held_url or peer in view.claims:
                continue
            has_answered_probe = each.lease.is_leased and each.lease.hardware_address == view.own.lease.occupant
            is_neighbour = has_answered_probe or self._me.hex() in each.heard_holders
            if peer == known or (self.is_holder and is_neighbour):
                self.suspect = peer
        self.unheard_holder = self.suspect if self.suspect == view.reached else None

    def _await_vacancy(self, now: float, view: View) -> str:
        for holder in view.claims:
            self._last_holder = view.names.get(holder, "")
        has_just_yielded = now - self._yielded_at < SILENCE_SECONDS
        if view.claims or view.has_stranger or self.unheard_holder or has_just_yielded:
            self.vacant_since = None
            return ""
        if self.vacant_since is None:
            self.vacant_since = now
        wait_seconds = PROBE_SECONDS + standbys.find_rank(self._me, view.own, view.peers, view.users)
        if now - self.vacant_since < wait_seconds or not view.is_caught_up:
            return ""
        self.held_since, self.vacant_since = now, None
        last_holder, self._last_holder = self._last_holder, ""
        return f"{last_holder} no longer answers for it" if last_holder else "no other machine answers for it"

    def _face_rivals(self, now: float, view: View, tenure_seconds: float) -> str:
        """Return the reason for yielding to another holder, or ""."""
        claims = dict(view.claims)
        if self.unheard_holder and (unheard := view.peers[self.unheard_holder]):
            claims[self.unheard_holder] = Claim(view.asked_at, unheard.seniority)
        self._met_at = {rival: self._met_at.get(rival, now) for rival in claims}
        if not claims:
            self.seniority = None
            return ""
        lease = view.own.lease
        if self.seniority is None:
            can_serve = bool(standbys.merit_of(view.own, view.users).essentials)
            peer_count = min(count for _, count in self._peer_counts)
            self.seniority = Seniority(
                can_serve, lease.is_leased, not lease.is_cut_off, peer_count, round(tenure_seconds)
            )
        elif lease.is_leased:
            self.seniority = self.seniority._replace(has_lease=True)
        for rival, claim in claims.items():
            name = view.names.get(rival, "another machine")
            if (claim.seniority, self._me) > (self.seniority, rival):  # of equals, the lower id stays
                pairs = zip(_SENIORITY_TEXTS, claim.seniority, self.seniority, strict=False)
                advantage = next((text for text, theirs, ours in pairs if theirs > ours), "has the lower id")
                return f"{name} holds it too, and {advantage}"
            answer = view.peers.get(rival)
            may_stay = answer is not None and answer.held_url and answer.lease.is_leased >= lease.is_leased
            if may_stay and not claim.seniority and claim.heard_at - self._met_at[rival] >= _DUEL_SECONDS_MAX:
                return f"{name} holds it too, and does not yield"
        return ""

    def _face_standbys(self, view: View) -> str:
        """Return the reason for yielding to a better machine, or ""."""
        successor = standbys.find_better(self._me, view.own, view.peers, view.users)
        if successor is None:
            self._outdone_since = None
            return ""
        if self._outdone_since is None:
            self._outdone_since = self._stepped_at
        patience_seconds = PATIENCE_SECONDS if successor.has_more_essentials else _EXTRAS_PATIENCE_SECONDS
        if view.asked_at - self._outdone_since < patience_seconds:  # only an answer from after the wait counts
            return ""
        name = view.names.get(successor.node, "another machine")
        reason = f"{name} serves what this machine does not: {successor.advantage}"
        faults = standbys.find_faults(view.own, has_smb=False)
        return f"{reason}; {faults[0]}" if faults else reason
