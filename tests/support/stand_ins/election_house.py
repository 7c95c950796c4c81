"""Simulates the machines of a house that elect the holder of the pool's address, with the real rules and a virtual clock.

Multicast, gossip, the peers' answers, the trials of ports and the lease are models, each with its real delay. Segment 0
has the router and the family.
"""

from dataclasses import dataclass
from random import Random

from ralnode.internal.pool_drive import Drive
from ralnode_address.election import ANNOUNCE_SECONDS, Election, View
from ralnode_address.messages import PAGE, SMB, Candidacy, LeaseReport
from ralnode_address.rivals import POLL_SECONDS, Schedule
from ralnode_address.sightings import Claim, Sightings
from ralnode_address.standbys import holders_known_to

STEP_SECONDS = 0.25
GOSSIP_SECONDS = 5.0
USERS = ("anna", "ben")


@dataclass(frozen=True)
class Move:
    time: float
    machine: Machine
    is_claim: bool
    reason: str


class Machine:
    def __init__(self, house, name):
        self.house, self.name, self.id = house, name, house.random.randbytes(4)
        self.segment = 0
        self.is_on, self.is_frozen, self.is_walled, self.is_deaf = True, False, False, False
        self.unfitness, self.obstacle, self.users = "", "", USERS
        self.restart()

    def __repr__(self):
        return self.name

    def restart(self):
        random = self.house.random
        self.election, self.sightings, self.polls = Election(self.id), Sightings(), Schedule()
        self._offset, self._rate = random.uniform(0, 1e6), random.uniform(0.999, 1.001)
        self._tick_at = self._announce_at = self._trial_at = self.house.time + random.random()
        self._answers, self._asked_at, self._seen_at = {}, float("-inf"), {}
        self._closed_ports, self._caught_up_at, self._published = {}, None, None
        self._cut_off_at = self._tried_at = float("-inf")
        self._reached = None

    @property
    def now(self):
        return self._offset + self._rate * self.house.time

    @property
    def is_awake(self):
        return self.is_on and not self.is_frozen

    @property
    def holds(self):
        return self.is_awake and self.election.is_holder

    @property
    def is_fit(self):
        return self.is_awake and not (self.is_walled or self.unfitness or self.obstacle)

    def neighbours(self):
        return [each for each in self.house.machines if each is not self and each.segment == self.segment]

    def candidacy(self):
        house, election = self.house, self.election
        is_leased = house.has_ip and election.is_holder and self.now - election.held_since > 2
        return Candidacy(
            held_url="http://home.local/" if election.is_holder else "",
            obstacle=self.obstacle,
            drive=Drive(True, users=self.users),
            heard_holders=tuple(
                sorted(each.hex() for each in {*self.sightings.claims(self.now), election.suspect} if each)
            ),
            lease=LeaseReport("", is_leased, "", self.name, is_cut_off=house.time - self._cut_off_at < 10),
            closed_ports=self._closed_ports,
            unfitness=self.unfitness,
            seniority=tuple(election.seniority or ()),
        )

    def run(self):
        time = self.house.time
        if not self.is_awake or time < self._tick_at:
            return
        self._tick_at = time + 1
        if self.house.has_ip and self.segment and self.candidacy().lease.is_leased:
            self._cut_off_at = time
        live = self._ask_peers()
        self._be_tried()
        is_caught_up = self._caught_up_at is not None and time >= self._caught_up_at
        names = {each.id: each.name for each in self.house.machines}
        peers = {peer: self._answers.get(peer) for peer in live}
        claims = self.sightings.claims(self.now)
        view = View(
            self.candidacy(), peers, self._asked_at, self._reached, claims, False, is_caught_up, set(USERS), names
        )
        if reason := self.election.step(self.now, view):
            self.house.moves.append(Move(time, self, self.election.is_holder, reason))
            if not self.election.is_holder:
                self._multicast(None)
                self.sightings, self._published = Sightings(), None
        if self.election.vacant_since is None:
            self._caught_up_at = None
        elif self._caught_up_at is None:
            self._caught_up_at = time + (8 if self.unfitness else self.house.random.choice([0, 0, 1, 8]))
        self._announce()

    def _ask_peers(self):
        house = self.house
        reached = [each for each in house.machines if each is not self and each.is_awake and house.connects(self, each)]
        self._seen_at |= {each.id: house.time for each in reached}
        live = frozenset(peer for peer, time in self._seen_at.items() if house.time - time < GOSSIP_SECONDS)
        own = self.candidacy()
        situation = (live, own.heard_holders, own.held_url, own.lease.is_leased, self.election.suspect)
        if self.polls.begin(self.now, situation, is_urgent=self.election.is_unsettled):
            self._answers = dict.fromkeys(live, Candidacy(obstacle="it does not answer"))
            self._answers |= {each.id: each.candidacy() for each in reached}
            self._asked_at = self.now
            near = [each.id for each in self.neighbours() if each.is_awake and not each.is_walled]
            self._reached = self.election.suspect if self.election.suspect in near else None
        return sorted(live)

    def _be_tried(self):
        if self.house.time < self._trial_at:
            return
        self._trial_at = self.house.time + (2 if self.election.is_unsettled else POLL_SECONDS)
        holders = holders_known_to(self.id, self.candidacy())
        awake = [each for each in self.neighbours() if each.is_awake and not each.obstacle]
        if any(holders & holders_known_to(each.id, each.candidacy()) for each in awake):
            self._closed_ports, self._tried_at = {PAGE: 9080, SMB: 445} if self.is_walled else {}, self.house.time
        elif self.house.time - self._tried_at >= 30:
            self._closed_ports = {}

    def _announce(self):
        """Announce a change three times, and otherwise regularly or when a neighbour asks for a missed announcement."""
        if not self.election.is_holder:
            return
        claim = Claim(0, tuple(self.election.seniority or ()))
        asking = [each for each in self.neighbours() if each.is_awake and not each.election.is_holder]
        is_asked = any(not each.sightings.claims(each.now, ANNOUNCE_SECONDS + 1) for each in asking)
        if claim != self._published:
            self._published = claim
            for _ in range(3):
                self._multicast(claim)
        elif is_asked or self.house.time >= self._announce_at:
            self._announce_at = self.house.time + ANNOUNCE_SECONDS
            self._multicast(claim)

    def _multicast(self, claim):
        for each in self.neighbours():
            if each.is_awake and not (each.obstacle or each.is_deaf) and self.house.random.random() >= self.house.loss:
                if claim is None:
                    each.sightings.note_goodbye(self.id, each.now)
                else:
                    each.sightings.note_claim(self.id, claim._replace(heard_at=each.now))


class House:
    """With `has_cable`, the machines reach each other even while their LAN is split."""

    def __init__(self, seed, count, *, has_ip=True, has_cable=False, loss=0.0):
        self.random, self.time, self.moves = Random(seed), 0.0, []
        self.has_ip, self.has_cable, self.loss = has_ip, has_cable, loss
        self.machines = [Machine(self, f"machine{number}") for number in range(count)]

    def connects(self, one, other):
        return self.has_cable or one.segment == other.segment

    def holders(self, segment=0):
        return [each for each in self.machines if each.holds and each.segment == segment]

    def run(self, seconds, check=lambda: None):
        for _ in range(round(seconds / STEP_SECONDS)):
            self.time += STEP_SECONDS
            for machine in self.machines:
                machine.run()
            check()

    def settle(self):
        """Elect a holder, and forget the moves. Return the holder, and then the other machines."""
        self.run(60)
        (holder,) = self.holders()
        self.moves.clear()
        return holder, *(each for each in self.machines if each is not holder)
