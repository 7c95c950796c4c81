"""`doctor` reports a wrong clock once, however many of its checks notice it."""

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest
from page.status import node, status

from ralnode.api import UnavailableError
from ralnode.api.checks import Level
from ralnode.api.problems import CLOCK_WRONG, NAMES_STUCK, Problem
from ralnode.api.status import NodeWarning
from ralnode.protocol.clock import ClockAnswer
from ralnode_doctor import clock, ports, problems
from ralnode_doctor.finding import Target

MONTH_SECONDS = 32 * 86_400
BEHIND = "its clock is 32 d behind"


class Client:
    """A client of a node whose peers are ahead by the given seconds. A peer with None does not answer."""

    def __init__(self, own_fault, ahead_seconds):
        self.own_fault, self.ahead_seconds = own_fault, ahead_seconds

    def ask(self, *_):
        return ClockAnswer("attic", 0, "wrong" if self.own_fault else "confirmed", self.own_fault, False, 0, 0)

    def on(self, node_id):
        seconds = self.ahead_seconds.get(node_id.removeprefix("12D3KooW"), 0)
        if seconds is None:
            raise UnavailableError("it does not answer")
        return SimpleNamespace(command=lambda _: {"unix_ms": (time.time() + seconds) * 1000})


@pytest.fixture(autouse=True)
def without_time_server(monkeypatch):
    monkeypatch.setattr(clock.shutil, "which", lambda name: name)
    monkeypatch.setattr(clock.system, "run", lambda _: SimpleNamespace(stdout="no"))


def faults(nodes, own_fault="", **ahead_seconds):
    target = Target(None, Client(own_fault, ahead_seconds), replace(status(0), nodes=nodes))
    return [each for part in (ports, clock, problems) for each in part.check(target) if each.level is not Level.OK]


def test_the_clock_of_this_machine_is_one_error():
    nodes = (node("attic", warnings=(NodeWarning(BEHIND, "clock"),)), node("cellar"), node("desk"))
    (found,) = faults(nodes, "This machine's clock is wrong.", cellar=MONTH_SECONDS, desk=MONTH_SECONDS)
    assert (found.level, found.found) == (Level.BAD, "This machine's clock is wrong.")


def test_a_warning_beside_that_of_the_clock_stays():
    warnings = (
        NodeWarning("its clock has jumped ahead; see `ralnode clock`", "clock"),
        NodeWarning("its port is closed"),
    )
    assert faults((node("attic", warnings=warnings),))[0].found == "its port is closed"


@pytest.mark.parametrize("seconds", [-MONTH_SECONDS, None])
def test_the_clock_of_any_peer_is_one_error(seconds):
    wrong = node("shed", warning=BEHIND, problems=(Problem(CLOCK_WRONG, text=BEHIND),))
    nodes = (node("attic"), *(node(f"n{number}") for number in range(clock.PEERS_MAX)), wrong)
    (found,) = faults(nodes, shed=seconds)
    assert found.level is Level.BAD and "shed" in found.found and "32 d behind" in found.found


def test_a_small_skew_against_all_peers_is_one_warning():
    (found,) = faults((node("attic"), node("cellar"), node("desk")), cellar=50, desk=50)
    assert found.level is Level.WARNING
    assert all(word in found.found for word in ("time server", "cellar", "desk"))
    assert found.remedy.count("set-ntp") == 1 and found.remedy.startswith("on both machines")


def test_changes_that_wait_for_the_clock_are_not_reported():
    stuck = Problem(NAMES_STUCK, text="cellar: one of the two clocks is wrong", is_consequence=True)
    assert len(faults((node("attic", problems=(stuck,)),), "This machine's clock is wrong.")) == 1
