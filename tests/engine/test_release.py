"""Letting go of copies: whom to ask, when to give up, when to try again. That it loses nothing is searched through next door."""

from __future__ import annotations

from collections.abc import Collection
from random import Random

import numpy as np
import pytest
from stand_ins.tables import take_plan

from ralnode.api import NodeId, Peer, Plan, Source
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.events import ReleaseBlocks
from ralnode.engine.replication.fetch_scheduler import PEERS_ASKED_MAX
from ralnode.engine.replication.have import HaveRequest, HaveResponse
from ralnode.engine.replication.release import BATCH_KEYS, ReplicaReleaser

ANN, BOB, ME, ZOE = (name * 32 for name in (b"a", b"b", b"m", b"z"))
SEEN = {ANN: 7}


class Scenario:
    """A node that has blocks 0, 1, 2 … which the plan gives to `owners`; it knows the other nodes, which are all live."""

    def __init__(
        self, others: Collection[NodeId] = (ANN, BOB, ZOE), *, copies: int = 2, count: int = 3, owners: bool = False
    ) -> None:
        self.nodes = sorted([ME, *others])
        self.peers = [Peer(node, ()) for node in others]
        self.table = BlockTable()
        source = Source(b"film", "film", 1, 1, 1, 1, 1, copies)
        leaves = Leaves.of(np.arange(count, dtype=np.uint64), np.ones(count, np.uint32))
        self.table.put(source, leaves, np.full(count, COPY, np.uint8))
        places = [place for place, node in enumerate(self.nodes) if node != ME]
        rows = [[places[(at + rank) % len(places)] for at in range(count)] for rank in range(copies)]
        take_plan(self.table, Plan(np.zeros(count, np.uint8), np.array(rows, np.int16) if owners else None))
        self.releaser = ReplicaReleaser(ME, self.table, Random(1))

    def begin(self, now: float = 0.0) -> list[tuple[Peer, HaveRequest]]:
        return self.releaser.begin(self.peers, self.nodes, SEEN, now)

    def answer(self, asked: list[tuple[Peer, HaveRequest]], *have: Collection[int]) -> None:
        """In the order in which they were asked."""
        for (peer, question), keys in zip(asked, have, strict=False):
            has = np.isin(question.keys, list(keys))
            self.releaser.answered(peer.id or b"", question, HaveResponse(has, has))

    def commit(self, now: float = 0.0) -> list[int]:
        """The blocks that become cache."""
        return [key for effect in self.releaser.commit(now) for key in effect.keys.tolist()]

    def vouches(self, asker: NodeId, seen: dict[NodeId, int] | None = None, *, is_behind: bool = False) -> list[bool]:
        question = HaveRequest(np.arange(4, dtype=np.uint64), seen)
        return self.releaser.answer(question, asker, is_behind=is_behind).copies.tolist()


def test_only_what_enough_others_have_becomes_cache() -> None:
    s = Scenario()
    asked = s.begin()
    assert [peer.id for peer, _ in asked] == [ANN, BOB, ZOE]
    assert all(question.version_vector == SEEN for _, question in asked)
    s.answer(asked, [0, 1], [1, 2], [])
    assert s.commit() == [1]
    assert not s.begin(1000), "one batch at a time"


def test_whoever_is_silent_is_waited_for_a_few_seconds() -> None:
    s = Scenario()
    s.answer(s.begin(), [0], [0])
    assert s.commit(4) == []
    assert s.releaser.wake_at(4) == 5
    assert s.commit(5) == [0]


def test_after_a_batch_in_vain_it_is_tried_again_later_and_later_but_soon_after_something_has_changed() -> None:
    s, now, pauses = Scenario(), 0.0, []
    for _ in range(6):
        s.answer(s.begin(now), [], [], [])
        assert not s.commit(now)
        assert not s.begin(now)
        pauses.append(s.releaser.wake_at(now) - now)
        now += pauses[-1]
    assert all(usual / 2 <= pause <= usual * 1.5 for pause, usual in zip(pauses, (2, 5, 15, 30, 60, 60), strict=True))
    s.answer(s.begin(now), [], [], [])
    s.commit(now)
    s.releaser.soon(now)
    assert s.begin(now + 1)


def test_the_next_batch_follows_when_one_has_gone() -> None:
    s = Scenario(count=BATCH_KEYS + 5)
    everything = range(BATCH_KEYS + 5)
    asked = s.begin()
    assert len(asked[0][1].keys) == BATCH_KEYS
    s.answer(asked, everything, everything, everything)
    (effect,) = s.releaser.commit(0)
    assert isinstance(effect, ReleaseBlocks)
    s.table.set_held(effect.keys, 1)
    s.releaser.ended(effect.number, len(effect.keys), 0)
    assert len(s.begin(2)[0][1].keys) == 5


@pytest.mark.parametrize(
    ("others", "copies", "least", "may_go"),
    [
        ((ANN,), 2, 2, False),
        ((ANN,), 2, 1, True),
        ((ANN,), 1, 2, True),
        ((ANN, BOB), 3, 2, True),
        ((), 1, 1, False),
    ],
)
def test_never_fewer_than_two_copies_are_left_unless_the_owner_says_so(
    others: Collection[NodeId], copies: int, least: int, may_go: bool
) -> None:
    s = Scenario(others, copies=copies) if others else Scenario([ANN], copies=copies)
    s.peers = [Peer(node, ()) for node in others]
    s.releaser.least_copies = least
    assert bool(s.begin()) is may_go


def test_a_withdrawn_copy_is_vouched_for_to_nobody_and_one_of_two_gives_way() -> None:
    """The one with the smaller id, and only to one that wants to let go."""
    s = Scenario()
    assert s.vouches(ANN, SEEN) == [True] * 3 + [False]
    asked = s.begin()
    assert s.vouches(ZOE) == s.vouches(ANN, SEEN) == [False] * 4
    assert s.vouches(ZOE, SEEN) == [True] * 3 + [False]
    s.answer(asked, range(3), range(3), range(3))
    assert s.commit() == [], "the marks are gone"


def test_once_the_store_was_asked_nothing_is_taken_back() -> None:
    s = Scenario()
    s.answer(s.begin(), range(3), range(3), range(3))
    assert s.commit() == [0, 1, 2]
    assert s.vouches(ZOE, SEEN) == [False] * 4


def test_who_does_not_know_all_records_of_the_asker_vouches_for_nothing() -> None:
    assert Scenario().vouches(ZOE, SEEN, is_behind=True) == [False] * 4


def test_what_another_file_wants_more_copies_of_by_now_stays() -> None:
    s = Scenario(copies=1)
    asked = s.begin()
    leaves = Leaves.of(np.array([1], np.uint64), np.ones(1, np.uint32))
    s.table.put(Source(b"book", "book", 1, 1, 1, 1, 1, copies=2), leaves, np.array([COPY], np.uint8))
    s.answer(asked, range(3), [], [])
    assert s.commit() == [0, 2]


def test_what_an_add_relies_on_stays() -> None:
    s = Scenario()
    asked = s.begin()
    s.releaser.keeps(np.array([1, 9], np.uint64))
    s.answer(asked, range(3), range(3), range(3))
    assert s.commit() == [0, 2]


def test_blocks_of_a_removed_file_go_without_being_asked_for_and_are_not_vouched_for_meanwhile() -> None:
    s = Scenario()
    effect = s.releaser.release_unused(np.array([1, 9], np.uint64))
    assert s.vouches(ZOE) == [True, False, True, False]
    s.releaser.ended(effect.number, 2, 0)
    assert s.vouches(ZOE) == [True] * 3 + [False]


def test_a_dead_node_is_not_waited_for() -> None:
    s = Scenario()
    asked = s.begin()
    s.answer(asked, [0], [0])
    s.releaser.unanswered(ZOE, asked[2][1])
    assert s.commit() == [0]


def test_in_a_large_cluster_those_are_asked_that_should_have_the_blocks() -> None:
    others = [bytes([number]) * 32 for number in range(60)]
    s = Scenario(others, count=600, owners=True)
    asked = s.begin()
    assert len(asked) == PEERS_ASKED_MAX
    rows, _ = s.table.lookup(asked[0][1].keys)
    owners = rows.owner_table()
    assert len(rows) > 100
    assert {s.nodes[place] for place in np.unique(owners).tolist()} <= {peer.id for peer, _ in asked}


def test_nothing_is_asked_while_nothing_is_too_much() -> None:
    s = Scenario()
    take_plan(s.table, Plan(np.ones(3, np.uint8)))
    assert not s.begin()
    assert s.releaser.wake_at(0) == float("inf")
    take_plan(s.table, Plan(np.zeros(3, np.uint8)))
    assert not s.begin(1), "nothing has happened"
    s.releaser.stored(1)
    assert s.begin(1)


def test_who_accepts_one_copy_waits_only_for_those_that_have_a_place() -> None:
    """Three machines, and the others have room for one copy only."""
    s = Scenario(copies=2, owners=True)
    owners = s.table.all_rows().owner_table()
    owners[1] = -1
    take_plan(s.table, Plan(np.zeros(3, np.uint8), owners))
    s.answer(s.begin(), [0, 1, 2], [], [])
    assert s.commit() == []
    s.releaser.least_copies = 1
    s.releaser.soon(100)
    s.answer(s.begin(200), [0, 1, 2], [], [])
    assert s.commit() == [0, 1, 2]
