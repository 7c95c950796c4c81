"""The election's rules in a seeded simulation of cuts, islands, full disks, wrong clocks, firewalls and restarts."""

import os
from collections import Counter
from dataclasses import replace

import pytest
from stand_ins.election_house import STEP_SECONDS, USERS, House

from ralnode_address.election import Election, View
from ralnode_address.messages import Candidacy, LeaseReport
from ralnode_address.sightings import Claim, Sightings

RUNS = int(os.environ.get("RALNODE_ELECTION_RUNS", "24"))
VACANCY_SECONDS_MAX = 30
MEETING_SECONDS_MAX = 10
"""The time for which two holders may exist after their networks have been joined."""
SEEDS = range(6)
ALONE = View(Candidacy(), {}, 0, None, {}, False, True, set(), {})


def strike(house, machine):
    """Give a machine one fault, or end all of its faults."""
    match house.random.choice(
        ["off", "freeze", "island", "full", "clock", "firewall", "doubt", "restart"] + ["mend"] * 8
    ):
        case "off":
            machine.is_on = False
        case "freeze":
            machine.is_frozen = True
        case "island":
            machine.segment = house.random.choice([1, 2])
        case "full":
            machine.unfitness, machine.users = "its disk is full", (*USERS, "removed")
        case "clock":
            machine.unfitness = "its clock is wrong"
        case "firewall":
            machine.is_walled = True
        case "doubt":
            machine.obstacle = "it may be missing recent changes"
        case "restart":
            machine.restart()
        case "mend":
            if not machine.is_on:
                machine.restart()
            machine.is_on, machine.is_frozen, machine.is_walled = True, False, False
            machine.segment, machine.unfitness, machine.obstacle, machine.users = 0, "", "", USERS


class Auditor:
    """Checks the promises after each step. A vacancy or a meeting counts from the latest fault that could cause it."""

    def __init__(self, house):
        self.house = house
        self.vacant_seconds, self.doubled_seconds = Counter(), Counter()
        self.faulty_at = dict.fromkeys(house.machines, 0.0)
        self.checked_count = 0

    def note_fault(self):
        self.vacant_seconds.clear()
        self.doubled_seconds.clear()

    def __call__(self):
        house = self.house
        for segment in range(3):
            has_candidate = any(
                each.segment == segment and each.is_awake and not each.obstacle for each in house.machines
            )
            count = len(house.holders(segment))
            self.vacant_seconds[segment] = (self.vacant_seconds[segment] + STEP_SECONDS) * (has_candidate and not count)
            self.doubled_seconds[segment] = (self.doubled_seconds[segment] + STEP_SECONDS) * (count > 1)
            assert self.vacant_seconds[segment] <= VACANCY_SECONDS_MAX, house.moves
            assert self.doubled_seconds[segment] <= MEETING_SECONDS_MAX, house.moves
        for machine in house.machines:
            if not machine.is_fit or machine.segment or not machine.election.is_holder:
                self.faulty_at[machine] = house.time
        for move in house.moves[self.checked_count :]:
            assert move.is_claim or self.is_excused(move), house.moves
        self.checked_count = len(house.moves)
        self.last_faulty_at = dict(self.faulty_at)

    def is_excused(self, move):
        """A fit holder among the family may yield only while it is new, or to an island that it cannot tell from itself."""
        cannot_tell = not self.house.has_ip and "holds it too" in move.reason
        return cannot_tell or not move.machine.is_fit or move.time - self.last_faulty_at[move.machine] <= 15


@pytest.mark.parametrize("seed", range(RUNS))
def test_random_faults_leave_one_holder_on_each_network_and_move_no_fit_one(seed):
    house = House(seed, 2 + seed % 4, has_ip=seed % 3 > 0, has_cable=seed % 5 == 0, loss=0.05 * (seed % 2))
    auditor = Auditor(house)
    house.run(40, auditor)
    for _ in range(20):
        strike(house, house.random.choice(house.machines))
        auditor.note_fault()
        seconds = house.random.choice([1, 1, 5, 12, 20, 40, 70])
        house.run(seconds, auditor)
        if seconds == 70 and any(each.is_fit and not each.segment for each in house.machines):
            assert [each.is_fit for each in house.holders()] == [True], house.moves
    assert house.moves


@pytest.mark.parametrize("seed", SEEDS)
def test_nothing_moves_without_a_fault_even_if_packets_are_lost(seed):
    house = House(seed, 4, loss=0.1)
    house.settle()
    house.run(600)
    assert not house.moves


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("count", "has_ip", "has_cable"), [(2, True, False), (3, False, False), (3, False, True)])
@pytest.mark.parametrize("is_holder_cut", [False, True])
def test_a_machine_that_returns_from_its_island_moves_nothing(seed, count, has_ip, has_cable, is_holder_cut):
    house = House(seed, count, has_ip=has_ip, has_cable=has_cable)
    island = house.settle()[0 if is_holder_cut else 1]
    island.segment = 1
    house.run(house.random.uniform(30, 100))
    (holder,) = house.holders()
    assert island.holds
    house.moves.clear()
    island.segment = 0
    house.run(60)
    assert house.holders() == [holder]
    assert [(move.machine, move.is_claim) for move in house.moves] == [(island, False)]


@pytest.mark.parametrize("seed", SEEDS)
def test_of_two_holders_that_cannot_tell_which_was_the_island_the_longer_one_stays(seed):
    house = House(seed, 2, has_ip=False)
    holder, other = house.settle()
    other.segment = 1
    other.restart()
    house.run(60)
    other.segment = 0
    house.run(10)
    assert house.holders() == [holder]


@pytest.mark.parametrize("seed", SEEDS)
def test_a_stale_standby_with_a_removed_user_moves_nothing(seed):
    house = House(seed, 2)
    _, standby = house.settle()
    standby.users = (*USERS, "removed")
    house.run(60)
    standby.unfitness = "its disk is full"
    house.run(60)
    assert not house.moves


@pytest.mark.parametrize("seed", SEEDS)
def test_a_holder_yields_once_to_a_standby_with_more_users_even_if_its_goodbye_is_lost(seed):
    house = House(seed, 2)
    holder, standby = house.settle()
    holder.users = ("anna",)
    while not house.moves:
        house.run(STEP_SECONDS)
    standby.sightings = Sightings()
    standby.sightings.note_claim(holder.id, Claim(standby.now))
    house.run(120)
    assert [(move.machine, move.is_claim) for move in house.moves] == [(holder, False), (standby, True)]
    assert "the user ben" in house.moves[0].reason


@pytest.mark.parametrize("seed", SEEDS)
def test_machines_that_are_all_unfit_still_have_one_holder(seed):
    house = House(seed, 2)
    for machine in house.machines:
        machine.unfitness = "its clock is wrong"
    house.run(120)
    assert len(house.holders()) == len(house.moves) == 1


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("has_ip", [False, True])
def test_a_standby_that_hears_no_multicast_does_not_displace_the_holder(seed, has_ip):
    house = House(seed, 2, has_ip=has_ip)
    holder, standby = house.settle()
    standby.is_deaf = True
    house.run(200)
    assert [(move.machine, move.is_claim) for move in house.moves] == [(standby, True), (standby, False)]
    assert standby.election.unheard_holder == holder.id


@pytest.mark.parametrize("seed", range(20))
def test_a_link_that_returns_for_a_moment_leaves_the_family_its_holder(seed):
    house = House(seed, 2, has_cable=True)
    holder, other = house.settle()
    for segment, seconds in ((1, 30 + seed / 4), (0, 1), (1, 60)):
        other.segment = segment
        house.run(seconds)
    assert house.holders() == [holder]
    assert not [move for move in house.moves if move.machine is holder]


@pytest.mark.parametrize("seed", SEEDS)
def test_a_standby_that_hears_no_multicast_still_takes_over_from_a_holder_behind_a_direct_cable(seed):
    house = House(seed, 2, has_cable=True)
    holder, standby = house.settle()
    standby.is_deaf = True
    house.run(60)
    holder.segment = 1
    house.run(VACANCY_SECONDS_MAX)
    assert house.holders() == [standby]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("has_ip", [False, True])
def test_a_holder_whose_firewall_also_drops_multicast_yields_for_good(seed, has_ip):
    house = House(seed, 3, has_ip=has_ip)
    walled = house.settle()[0]
    walled.is_walled = walled.is_deaf = True
    house.run(300)
    (holder,) = house.holders()
    assert holder is not walled and all(move.is_claim for move in house.moves if move.machine is holder)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_fault_of_a_few_seconds_moves_nothing(seed):
    house = House(seed, 2)
    holder, _ = house.settle()
    for unfitness, seconds in (("its disk is full", 4), ("", 60)):
        holder.unfitness = unfitness
        house.run(seconds)
    assert not house.moves


def test_an_answer_that_arrives_just_after_a_goodbye_does_not_delay_the_successor():
    heard = Sightings()
    heard.note_goodbye(b"a", 10)
    for now, holders in ((10.5, []), (13, [b"a"])):
        heard.note_claim(b"a", Claim(now))
        assert list(heard.claims(now)) == holders


@pytest.mark.parametrize("obstacle", [{"has_stranger": True}, {"is_caught_up": False}, {}])
def test_a_machine_claims_a_vacant_name_unless_it_is_behind_or_a_stranger_answers(obstacle):
    election = Election(b"a")
    for now in range(30):
        election.step(now, replace(ALONE, **obstacle))
    assert election.is_holder == (not obstacle)


@pytest.mark.parametrize(("answer", "yields"), [(Candidacy("http://home.local/"), True), (Candidacy(), False)])
def test_a_holder_gives_way_to_one_that_never_yields_but_not_to_a_replayed_claim(answer, yields):
    election = Election(b"a")
    for now in range(10):
        election.step(now, ALONE)
    for now in range(10, 30):
        assert election.is_holder or now > 20
        election.step(now, replace(ALONE, peers={b"b": answer}, claims={b"b": Claim(now)}))
    assert election.is_holder != yields


@pytest.mark.parametrize("is_leased", [True, False])
def test_of_two_that_claim_together_the_one_that_wins_the_ip_address_meanwhile_stays(is_leased):
    election = Election(b"b")
    for now in range(10):
        election.step(now, ALONE)
    election.step(10, replace(ALONE, claims={b"a": Claim(10)}))
    assert election.is_holder
    equal_rival = {b"a": Claim(11, election.seniority)}
    election.step(11, replace(ALONE, own=Candidacy(lease=LeaseReport(is_leased=is_leased)), claims=equal_rival))
    assert election.is_holder == is_leased
    assert not is_leased or election.seniority > equal_rival[b"a"].seniority  # so the rival yields
