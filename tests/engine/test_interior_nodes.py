"""Which metadata are fetched, from whom, and when again."""

from random import Random
from unittest.mock import patch

from ralnode.api import Address, NodeId, Peer, Source
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.blockmap.root_numbers import Roots
from ralnode.engine.events import FetchInterior

LIVE = {node: Peer(node, (Address("10.0.0.1", 1),)) for node in (b"a" * 32, b"b" * 32, b"c" * 32)}
ADDER = b"b" * 32
FILM = Source(b"film", "film", 100, 10, 100, 1, 50, author=ADDER)
ROOTS = Roots()


def sources_at(sources):
    by_root = {source.root: source for source in sources}
    return lambda numbers: [by_root[root] for root in ROOTS.at(numbers)]


def schedule(interiors: InteriorScheduler, now: float) -> list[NodeId | None]:
    """Who is asked."""
    effects: list[FetchInterior] = interiors.schedule(sources_at([FILM]), LIVE, now)
    return [effect.peer.id for effect in effects]


def test_metadata_that_were_lost_just_after_they_were_stored_are_fetched_again() -> None:
    interiors = InteriorScheduler(ROOTS, Random(1))
    interiors.want([FILM])
    assert len(schedule(interiors, 1)) == 1
    interiors.stored(ROOTS.numbers_of([FILM.root]))
    assert not schedule(interiors, 1000), "the store is being asked"
    interiors.want([FILM])
    assert len(schedule(interiors, 1000)) == 1
    interiors.has(ROOTS.numbers_of([FILM.root]))
    assert interiors.count == 0


def test_the_node_that_added_a_file_is_asked_first_then_each_other_once_then_all_again_after_a_pause() -> None:
    interiors, now, asked = InteriorScheduler(ROOTS, Random(1)), 1.0, list[NodeId | None]()
    interiors.want([FILM])
    for _ in range(6):
        found = schedule(interiors, now)
        while not found:
            now = interiors.wake_at(now)
            found = schedule(interiors, now)
        asked += found
        interiors.failed([FILM.root])
        assert ROOTS.at(interiors.nowhere()) == []
    assert asked[0] == asked[3] == ADDER
    assert set(asked[:3]) == set(asked[3:]) == set(LIVE)
    assert 0.5 <= now - 1 <= 1
    assert schedule(interiors, now) == []
    assert ROOTS.at(interiors.nowhere()) == [FILM.root]


def test_a_full_disk_here_does_not_mean_that_nobody_has_them() -> None:
    interiors, now = InteriorScheduler(ROOTS, Random(1)), 1.0
    interiors.want([FILM])
    for _ in range(9):
        assert schedule(interiors, now) == [ADDER]
        interiors.refused([FILM.root], now)
        now = interiors.wake_at(now)
    assert now == 91
    assert ROOTS.at(interiors.nowhere()) == []


def test_what_was_asked_of_a_node_is_known_until_it_answers() -> None:
    interiors = InteriorScheduler(ROOTS, Random(1))
    interiors.want([FILM])
    schedule(interiors, 1)
    assert interiors.is_asked(ADDER)
    interiors.failed([FILM.root])
    assert not interiors.is_asked(ADDER)


def test_small_files_of_one_node_are_asked_for_together_and_each_is_answered_for() -> None:
    interiors = InteriorScheduler(ROOTS, Random(1))
    small = {root: Source(root, "x", 100, 10, 100, 1, 50, author=ADDER) for root in (b"%d" % i for i in range(1500))}
    large = Source(b"large", "large", 100, 10, 100, 7, 350, author=ADDER)
    interiors.want([*small.values(), large])
    effects = interiors.schedule(sources_at([*small.values(), large]), LIVE, 1)
    assert sorted(len(effect.sources) for effect in effects) == [1, 500, 1000]
    interiors.failed(source.root for source in effects[0].sources[:10])
    again = interiors.schedule(sources_at([*small.values(), large]), LIVE, 1)
    assert sum(len(effect.sources) for effect in again) == 10, "in the one request that may still begin"
    assert {effect.peer.id for effect in again} <= LIVE.keys() - {ADDER}


def test_a_turn_seeks_no_peer_for_the_backlog_once_its_requests_are_full(monkeypatch) -> None:
    monkeypatch.setattr("ralnode.engine.blockmap.interior_nodes._TOGETHER_MAX", 2)
    interiors = InteriorScheduler(ROOTS, Random(1))
    backlog = [Source(b"%d" % number, "x", 100, 10, 100, 1, 50, author=ADDER) for number in range(200)]
    interiors.want(backlog)
    with patch.object(interiors, "_choose", wraps=interiors._choose) as choose:
        effects = interiors.schedule(sources_at(backlog), LIVE, 1)
    assert choose.call_count == len(effects) == 4
