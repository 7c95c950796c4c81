"""The order in which reads ask the holders of a block."""

from collections import Counter
from dataclasses import dataclass, field

from ralnode.api import NodeId, NodeInfo, Peer
from ralnode.blocks.holder_ranking import HolderRanking
from ralnode.core.limits import AVOIDED_SECONDS

ME, ANN, BOB, FAR = (NodeId(bytes([number]) * 32) for number in range(4))
MIB = 1 << 20


@dataclass
class Pool:
    """A pool with three nodes at home and one far away, its clock, and this node's ranking."""

    now: float = 100.0
    me: NodeInfo = field(default_factory=lambda: NodeInfo(ME, "me", 0, zone="home"))

    def __post_init__(self) -> None:
        self.ranking = HolderRanking(self, lambda: self.now)  # type: ignore[arg-type]

    def node(self, node: NodeId) -> NodeInfo:
        return NodeInfo(node, "", 0, zone="parents" if node == FAR else "home")

    def order(self, *nodes: NodeId) -> list[NodeId | None]:
        return [peer.id for peer in self.ranking.order([Peer(node, ()) for node in nodes])]

    def firsts(self, *nodes: NodeId) -> Counter[NodeId | None]:
        return Counter(self.order(*nodes)[0] for _ in range(10))


def test_the_own_zone_comes_first_even_if_it_is_slower() -> None:
    pool = Pool()
    pool.ranking.record(FAR, 0.001, 4096)
    pool.ranking.record(ANN, 0.1, 4096)
    pool.now += 3600
    assert pool.firsts(FAR, ANN) == {ANN: 10}


def test_equally_good_holders_share_the_load_whatever_the_sizes_that_they_sent() -> None:
    pool = Pool()
    assert pool.firsts(FAR, ANN, BOB) == {ANN: 5, BOB: 5}
    pool.ranking.record(ANN, 0.001, 4096)
    pool.ranking.record(BOB, 0.08, 8 * MIB)
    assert pool.firsts(FAR, ANN, BOB) == {ANN: 5, BOB: 5}


def test_a_slow_holder_is_tried_once_in_a_while_and_shares_again_when_it_has_recovered() -> None:
    pool = Pool()
    pool.ranking.record(ANN, 0.02, 2 * MIB)
    pool.ranking.record(BOB, 0.4, 2 * MIB)
    assert pool.firsts(BOB, ANN) == {ANN: 10}
    assert pool.order(FAR, BOB, ANN) == [ANN, BOB, FAR]
    pool.now += 41
    assert pool.firsts(BOB, ANN) == {ANN: 9, BOB: 1}
    pool.ranking.record(BOB, 0.02, 2 * MIB)
    assert pool.firsts(BOB, ANN) == {ANN: 5, BOB: 5}


def test_a_silent_holder_comes_after_another_zone_for_a_while() -> None:
    pool = Pool()
    pool.ranking.record_silence(ANN)
    assert pool.order(ANN, FAR) == [FAR, ANN]
    pool.now += AVOIDED_SECONDS
    assert pool.order(FAR, ANN) == [ANN, FAR]
