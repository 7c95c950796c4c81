"""Nodes that take nothing of what plans give them: waited for a while, then left out."""

from collections.abc import Collection

import pytest

from ralnode.api import Address, Instant, Liveness, Member, NodeInfo, Report
from ralnode.engine.cluster.membership import Membership
from ralnode.engine.cluster.node_records import NodeRecords
from ralnode.engine.placement.stalled_nodes import StallDetector
from ralnode.testing.fake_identity import FakeIdentity

ME, ANN, BOB = (FakeIdentity(name).id for name in ("me", "ann", "bob"))


class Scenario:
    """Ann and bob are there; a dead node would be waited for 5 s."""

    def __init__(self) -> None:
        self.membership = Membership(ME, NodeRecords(ME, FakeIdentity("me")))
        self.idlers = StallDetector(self.membership, 5.0)
        for node in (ANN, BOB):
            self.hear(node, Liveness.ALIVE)

    def hear(self, node: bytes, liveness: Liveness) -> None:
        self.membership.changed(Member(node, "n", Address("10.0.0.1", 1), 1, liveness), Instant(0, 0))

    def left_out(
        self, now: float, *, given: Collection[bytes] = (ME, ANN, BOB), busy: Collection[bytes] = ()
    ) -> set[bytes]:
        infos = [NodeInfo(node, "n", 1, copy_bytes=int(node in busy)) for node in (ME, ANN, BOB)]
        found, self.look_at = self.idlers.among(infos, set(given), Instant(now, 0))
        return set(found)


def test_who_takes_nothing_is_left_out_after_the_timeout_and_given_something_again_later() -> None:
    s, now = Scenario(), 0.0
    for _ in range(2):
        assert not s.left_out(now, busy=[BOB])
        assert s.look_at == now + 5
        assert s.left_out(now + 5, busy=[BOB]) == {ANN}
        assert s.look_at == now + 45
        assert s.left_out(now + 44, given=[ME, BOB], busy=[BOB]) == {ANN}
        now = s.look_at


def test_the_first_block_counts_at_once() -> None:
    s = Scenario()
    s.left_out(0)
    assert s.left_out(5) == {ANN, BOB}
    assert s.left_out(6, busy=[ANN]) == {BOB}


def test_many_that_fill_from_one_node_get_their_first_blocks_in_turn() -> None:
    s = Scenario()
    s.left_out(0)
    assert not s.left_out(4, busy=[ANN])
    assert not s.left_out(8, busy=[ANN])
    assert s.left_out(9, busy=[ANN]) == {BOB}


def test_who_is_given_nothing_is_waited_for_by_nobody() -> None:
    """Two small nodes in a pool of a few blocks: should each leave the other out, all would plan otherwise for ever."""
    s = Scenario()
    for now in (0, 5, 100):
        assert not s.left_out(now, given=[ME])


@pytest.mark.parametrize(("liveness", "is_out"), [(Liveness.DEAD, True), (Liveness.SUSPECT, False)])
def test_a_dead_node_that_had_nothing_is_left_out_at_once(liveness: Liveness, is_out: bool) -> None:
    s = Scenario()
    s.hear(ANN, liveness)
    assert s.left_out(0, busy=[BOB]) == ({ANN} if is_out else set())


def test_without_files_nobody_is_left_out() -> None:
    s = Scenario()
    s.left_out(0)
    assert s.left_out(5) == {ANN, BOB}
    assert not s.left_out(6, given=[])


def test_who_is_given_only_blocks_that_nobody_has_is_not_idle() -> None:
    s = Scenario()
    infos = [NodeInfo(ANN, "ann", 1, report=Report(missing_count=2, nowhere_count=2))]
    for now in (0, 5, 10):
        assert not s.idlers.among(infos, {ANN}, Instant(now, 0))[0]


def test_a_node_whose_whole_share_is_trash_that_nobody_has_stays_in_the_plan() -> None:
    s = Scenario()
    infos = [NodeInfo(ANN, "n", 1, report=Report(planned_count=9)), NodeInfo(BOB, "n", 1)]
    s.idlers.among(infos, {ANN, BOB}, Instant(0, 0))
    assert s.idlers.among(infos, {ANN, BOB}, Instant(5, 0))[0] == {BOB}
