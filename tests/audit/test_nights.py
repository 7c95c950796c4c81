"""The audit's model of machines that go off and on: when it demands a doubt, and when it forbids one."""

import pytest
from chaos.campaign import divide_nights
from chaos.nights import ROLES, Runs, night


def after(steps):
    runs = Runs(ROLES)
    for step in steps.split():
        hosts = set(step[1:])
        if step.startswith("-"):
            assert hosts <= runs.running
            runs.switch_off(hosts)
        else:
            assert hosts.isdisjoint(runs.running)
            runs.switch_on(hosts)
    return runs


@pytest.mark.parametrize("steps", ["-xy", "-x -y", "-z -x +z -y", "-xyz +z +x -x"])
def test_a_lone_run_that_a_peer_has_witnessed_is_not_excused(steps):
    assert after(steps).is_last_to_run("z")


@pytest.mark.parametrize("steps", ["-z -xy +z", "-xy -z +z", "-x"])
def test_a_run_that_nobody_witnessed_or_that_a_peer_still_watches_is_excused(steps):
    assert not after(steps).is_last_to_run("z")


def test_a_doubt_is_allowed_only_from_when_every_machine_has_been_off_until_all_are_on():
    assert not after("-xy +x").may_doubt
    assert after("-xy -z +xy").may_doubt
    assert not after("-xy -z +xy +z -x").may_doubt


def test_every_night_can_be_played_and_ends_with_all_machines_on():
    for number in range(100):
        assert after(night(number)).running == set(ROLES)


def test_the_seed_of_a_pool_repeats_its_nights():
    plans = divide_nights(9, 0)
    assert [number for plan in plans for number in plan.nights] == list(range(9))
    for plan in plans:
        assert divide_nights(len(plan.nights), plan.seed) == [plan]
