"""Whose clock is wrong: one of several, one of two, one that was set while everybody looked on."""

import pytest

from ralnode.api import Instant
from ralnode.engine.cluster.peer_clocks import WRONG_MS, ClockFault, PeerClocks

START_MS = 1_700_000_000_000
HOUR_MS = 3_600_000
ANN, BOB, EVE = b"a" * 32, b"b" * 32, b"e" * 32


def at(seconds: float, own_ahead_ms: int = 0) -> Instant:
    return Instant(seconds, START_MS + int(seconds * 1000) + own_ahead_ms)


def heard(clocks: PeerClocks, now: Instant, **ahead_ms: int) -> None:
    """The peers' clocks, by the true time."""
    for name, ahead in ahead_ms.items():
        peer = {"ann": ANN, "bob": BOB, "eve": EVE}[name]
        clocks.heard(peer, START_MS + int(now.seconds * 1000) + ahead, now)


def test_alone_nothing_is_wrong_with_a_clock() -> None:
    clocks = PeerClocks()
    assert clocks.fault([], at(0)) is None
    assert clocks.fault([ANN], at(0)) is None
    assert not clocks.is_compared([ANN], at(0))


@pytest.mark.parametrize("ahead_ms", [2 * HOUR_MS, -50 * 365 * 24 * HOUR_MS])
def test_the_majority_tells_the_one_whose_clock_is_wrong_and_accuses_nobody_else(ahead_ms: int) -> None:
    wrong, right = PeerClocks(), PeerClocks()
    heard(wrong, at(1, ahead_ms), ann=0, bob=0)
    heard(right, at(1), ann=0, eve=ahead_ms)
    assert wrong.fault([ANN, BOB], at(2, ahead_ms)) == ClockFault(ahead_ms, None)
    assert right.fault([ANN, EVE], at(2)) is None
    assert right.ahead_ms(EVE, at(2)) == ahead_ms
    assert right.ahead_ms(ANN, at(2)) == 0


def test_of_two_clocks_that_differ_either_may_be_wrong() -> None:
    one, other = PeerClocks(), PeerClocks()
    heard(one, at(1, HOUR_MS), bob=0)
    heard(other, at(1), ann=HOUR_MS)
    assert one.fault([BOB], at(1, HOUR_MS)) == ClockFault(HOUR_MS, BOB)
    assert other.fault([ANN], at(1)) == ClockFault(-HOUR_MS, ANN)


def test_of_two_clocks_the_one_that_was_seen_to_change_is_the_wrong_one() -> None:
    """A machine without a clock chip starts again: its neighbour goes on working."""
    clocks = PeerClocks()
    heard(clocks, at(1), ann=200)
    heard(clocks, at(60), ann=-HOUR_MS)
    heard(clocks, at(70), ann=-HOUR_MS)
    assert clocks.fault([ANN], at(71)) is None
    assert clocks.ahead_ms(ANN, at(71)) == -HOUR_MS


def test_a_clock_before_its_own_records_or_before_this_program_is_the_wrong_one() -> None:
    clocks, now = PeerClocks(), at(10)
    clocks.heard(ANN, now.unix_ms - HOUR_MS, now, dated_unix_ms=now.unix_ms - 2 * HOUR_MS)
    assert clocks.fault([ANN], now) == ClockFault(HOUR_MS, ANN)
    clocks.heard(ANN, now.unix_ms - HOUR_MS, now, dated_unix_ms=now.unix_ms)
    assert clocks.fault([ANN], now) is None
    clocks.heard(BOB, HOUR_MS, now)
    assert clocks.fault([BOB], now) is None
    assert clocks.ahead_ms(BOB, now) == HOUR_MS - now.unix_ms


def test_two_clocks_that_drift_apart_are_noticed() -> None:
    clocks = PeerClocks()
    for step in range(12):
        heard(clocks, at(step), ann=step * 30_000)
    assert clocks.fault([ANN], at(12)) == ClockFault(-11 * 30_000, ANN)


def test_as_soon_as_the_own_clock_is_set_old_comparisons_do_not_count() -> None:
    clocks = PeerClocks()
    heard(clocks, at(1, HOUR_MS), ann=0, bob=0)
    assert clocks.fault([ANN, BOB], at(2, HOUR_MS))
    assert clocks.fault([ANN, BOB], at(3)) is None
    assert not clocks.is_compared([ANN, BOB], at(3))
    heard(clocks, at(4), ann=0)
    assert clocks.is_compared([ANN, BOB], at(5))
    assert clocks.fault([ANN, BOB], at(5)) is None


def test_a_node_that_is_gone_does_not_vote() -> None:
    clocks = PeerClocks()
    heard(clocks, at(1), ann=HOUR_MS, bob=HOUR_MS, eve=0)
    assert clocks.fault([ANN, BOB, EVE], at(2)) == ClockFault(-HOUR_MS, ANN)
    assert clocks.fault([ANN, BOB], at(2)) == ClockFault(-HOUR_MS, None)
    assert clocks.fault([EVE], at(2)) is None


def test_a_few_minutes_are_no_fault() -> None:
    clocks = PeerClocks()
    heard(clocks, at(1), ann=WRONG_MS, bob=-WRONG_MS)
    assert clocks.fault([ANN], at(1)) is clocks.fault([BOB], at(1)) is None
