"""The executor's choices: first copies first, rarest first, within the room, away from peers that are in trouble."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from random import Random

import numpy as np
import pytest
from stand_ins.tables import take_plan

from ralnode.api import Address, NodeId, Peer, Plan, Source, Usage, limits
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED, COPY, LINKED
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.events import CopyLinked, Effect, FetchBlocks, FetchEnded, KeepBlocks
from ralnode.engine.health.replica_reports import ReplicaReports
from ralnode.engine.replication.fetch_scheduler import PEERS_ASKED_MAX, FetchScheduler
from ralnode.engine.replication.have import HaveRequest, HaveResponse

ME, ANN, BOB = b"m" * 32, b"a" * 32, b"b" * 32
ALL = range(100)


def peer(node: NodeId) -> Peer:
    return Peer(node, (Address("10.0.0.1", 1),))


class Scenario:
    """A fetcher whose plan wants `wanted` of 100 blocks of 1 MiB, with peers that answer every question at once."""

    def __init__(
        self,
        there: Mapping[NodeId, Collection[int]],
        wanted: Collection[int] = ALL,
        *,
        room_mib: int = 1000,
        held: int = ABSENT,
        second: Collection[int] = (),
        important: Collection[int] = (),
    ) -> None:
        self.there = dict(there)
        """What the peers have, whatever they say."""
        self.writers = set[NodeId]()
        self.table = BlockTable()
        self._put("film", set(ALL), held)
        self._put("important", important, held, priority=5)
        rank = np.array([(key in wanted) * (1 + (key in second)) for key in ALL], np.uint8)
        take_plan(self.table, Plan(rank))
        self.fetcher = FetchScheduler(self.table, Random(1))
        self.use(room_mib, 0)
        self.fetcher.retry_now()

    def _put(self, name: str, keys: Collection[int], held: int, priority: int = 0) -> None:
        source = Source(name.encode(), name, 1, 1, 1, 1, 1, priority=priority)
        sizes = np.full(len(keys), limits.MIB, np.uint32)
        self.table.put(source, Leaves.of(_keys(keys), sizes), np.full(len(keys), held, np.uint8))

    def use(self, capacity_mib: int, used_mib: int, disk_free_bytes: int = 10**12) -> None:
        self.fetcher.usage_measured(
            Usage(
                capacity_mib * limits.MIB,
                used_mib * limits.MIB,
                disk_free_bytes=disk_free_bytes,
                disk_total_bytes=10**12,
            )
        )

    def schedule(self, now: float = 0.0, *, silent: Collection[NodeId] = ()) -> list[Effect]:
        """Until nobody is asked any more."""
        live, effects = [peer(node) for node in self.there], list[Effect]()
        for _ in range(10):
            new, asked = self.fetcher.schedule(live, [ME, *self.there], self.writers, now)
            effects += new
            for whom, question in asked:
                if whom.id and whom.id not in silent:
                    self.fetcher.answered(whom.id, question, self.answer(whom.id, question))
            if not asked:
                break
        return effects

    def answer(self, node: NodeId, question: HaveRequest) -> HaveResponse:
        has = np.isin(question.keys, _keys(self.there[node]))
        return HaveResponse(has, has)

    def end(self, task: int, got: Collection[int] = (), reason: str = "", now: float = 0.0, **how: bool) -> None:
        self.table.set_held(_keys(got), 3)
        self.fetcher.blocks_stored(task, _keys(got), len(got) * limits.MIB)
        self.fetcher.ended(FetchEnded(task, reason, **how), now)


def _keys(keys: Collection[int]) -> np.ndarray[tuple[int], np.dtype[np.uint64]]:
    return np.array(sorted(keys), np.uint64)


def fetched(effects: list[Effect]) -> dict[NodeId, set[int]]:
    return {e.peer.id: set(e.keys.tolist()) for e in effects if isinstance(e, FetchBlocks) and e.peer.id}


def only(effects: list[Effect]) -> FetchBlocks:
    (effect,) = effects
    assert isinstance(effect, FetchBlocks)
    return effect


def test_a_writer_is_asked_only_for_what_no_other_peer_sends():
    setting = Scenario({ANN: ALL, BOB: range(90)})
    setting.writers = {ANN}
    assert fetched(setting.schedule())[ANN] == set(range(90, 100))


@pytest.mark.parametrize("trouble", ["is slow", "has failed", "writes too"])
def test_a_writer_helps_if_the_other_peer(trouble):
    setting = Scenario({ANN: ALL, BOB: ALL})
    setting.writers = {ANN}
    task = only(setting.schedule())
    assert task.peer.id == BOB
    if trouble == "has failed":
        setting.end(task.task, reason="refused")
    if trouble == "writes too":
        setting.writers.add(BOB)
    assert ANN in fetched(setting.schedule(31.0 if trouble == "is slow" else 0.5))


def test_the_work_is_shared_and_no_block_is_asked_for_twice() -> None:
    setting = Scenario({ANN: ALL, BOB: ALL})
    tasks = [effect for _ in range(5) for effect in setting.schedule() if isinstance(effect, FetchBlocks)]
    asked = [key for task in tasks for key in task.keys.tolist()]
    assert len(asked) == len(set(asked)) > 80
    assert {task.peer.id for task in tasks} == {ANN, BOB}


def test_of_many_blocks_the_rarest_go_first() -> None:
    rare = {3, 50, 99, *range(60, 80)}
    got = fetched(Scenario({ANN: ALL, BOB: set(ALL) - rare}).schedule())
    assert rare <= got[ANN]


@pytest.mark.parametrize("which", ["important", "second"])
def test_the_important_and_first_copies_go_before_the_rest(which: str) -> None:
    chosen = set(range(10, 20))
    setting = Scenario({ANN: ALL}, **{which: chosen if which == "important" else set(ALL) - chosen})  # type: ignore[arg-type]
    assert fetched(setting.schedule())[ANN] == chosen


def test_cache_becomes_copies_without_a_transfer() -> None:
    (keep,) = Scenario({ANN: ALL}, range(5), held=CACHED).schedule()
    assert isinstance(keep, KeepBlocks)
    assert set(keep.keys.tolist()) == set(range(5))


def test_blocks_of_a_linked_file_are_copied_here() -> None:
    (copy,) = Scenario({ANN: ALL}, range(5), held=LINKED).schedule()
    assert isinstance(copy, CopyLinked)
    assert set(copy.keys.tolist()) == set(range(5))


def test_what_nobody_has_is_reported_and_looked_for_again_later() -> None:
    setting = Scenario({ANN: [1]}, [1, 98, 99])
    setting.end(only(setting.schedule()).task, [1])
    assert not setting.schedule()
    assert setting.fetcher.nowhere.tolist() == [98, 99]
    setting.there[ANN] = ALL
    at = setting.fetcher.wake_at(0.0)
    assert 4 <= at <= 6
    assert fetched(setting.schedule(at)) == {ANN: {98, 99}}
    assert not len(setting.fetcher.nowhere)


def test_what_a_peer_claims_and_does_not_send_is_asked_for_less_and_less_often_and_keeps_nothing_else_waiting() -> None:
    """It may be cache that has just gone there."""
    setting, now, waits = Scenario({ANN: range(10)}, [1]), 0.0, list[float]()
    for _ in range(4):
        tasks = setting.schedule(began := now)
        while not tasks:
            now = setting.fetcher.wake_at(now)
            tasks = setting.schedule(now)
        waits.append(now - began)
        setting.end(only(tasks).task, now=now)
    assert all(0.8 * usual <= wait <= 1.2 * usual for wait, usual in zip(waits, (0, 5, 10, 20), strict=True))
    take_plan(setting.table, Plan(np.array([key in (1, 2, 3) for key in ALL], np.uint8)))
    setting.fetcher.retry_now(with_postponed=False)
    assert fetched(setting.schedule(now)) == {ANN: {2, 3}}


def test_what_nobody_has_stays_reported_while_it_is_looked_for_less_and_less_often() -> None:
    setting, now, waits = Scenario({ANN: []}, [1]), 0.0, list[float]()
    for _ in range(6):
        assert not setting.schedule(now)
        assert setting.fetcher.nowhere.tolist() == [1]
        waits.append(setting.fetcher.wake_at(now) - now)
        now += waits[-1]
    assert all(0.8 * usual <= wait <= 1.2 * usual for wait, usual in zip(waits, (5, 10, 20, 40, 60, 60), strict=True))


def test_a_peer_that_never_answers_holds_nobody_up_for_longer_than_a_second() -> None:
    setting = Scenario({ANN: ALL, BOB: ALL})
    assert not setting.schedule(0.0, silent=[BOB])
    assert set(fetched(setting.schedule(1.0, silent=[BOB]))) == {ANN}


def test_an_answer_to_an_earlier_request_is_passed_over() -> None:
    setting = Scenario({ANN: ALL}, range(5))
    ((_, first),) = setting.fetcher.schedule([peer(ANN)], [ME, ANN], (), 0.0)[1]
    setting.fetcher.unanswered(ANN, first)
    setting.fetcher.schedule([peer(ANN)], [ME, ANN], (), 0.0)
    take_plan(setting.table, Plan(np.ones(100, np.uint8)))
    setting.fetcher.retry_now()
    ((_, second),) = setting.fetcher.schedule([peer(ANN)], [ME, ANN], (), 0.0)[1]
    assert len(second.keys) > len(first.keys)
    setting.fetcher.answered(ANN, first, setting.answer(ANN, first))
    assert not setting.fetcher.schedule([peer(ANN)], [ME, ANN], (), 0.0)[0]


def test_in_a_large_cluster_some_are_asked_and_at_most_so_many_send() -> None:
    setting = Scenario({bytes([number]) * 32: ALL for number in range(1, 60)})
    asked = setting.fetcher.schedule([peer(node) for node in setting.there], [], (), 0.0)[1]
    assert len(asked) == PEERS_ASKED_MAX
    for whom, question in asked:
        setting.fetcher.answered(whom.id or b"", question, setting.answer(whom.id or b"", question))
    assert 1 < len(setting.schedule()) <= limits.FETCH_TASKS_MAX


def test_never_more_is_asked_for_than_there_is_room_for() -> None:
    setting = Scenario({ANN: ALL, BOB: ALL}, room_mib=20)
    assert sum(map(len, fetched(setting.schedule()).values())) == 20
    assert setting.fetcher.room_bytes == 0


def test_fetching_goes_on_when_room_is_no_longer_reserved() -> None:
    setting = Scenario({ANN: ALL}, room_mib=20)
    setting.fetcher.usage_measured(Usage(20 * limits.MIB, 0, reserved_bytes=20 * limits.MIB))
    assert not setting.schedule()
    setting.fetcher.usage_measured(Usage(20 * limits.MIB, 0))
    assert setting.schedule()


def refuse_all(setting: Scenario, reason: str, now: float = 0.0) -> list[int]:
    """Refuse each task for lack of room until no more come, and return how many blocks each had."""
    counts = []
    while tasks := setting.schedule(now):
        counts.append(len(only(tasks).keys))
        setting.end(only(tasks).task, reason=reason, full=True, now=now)
    return counts


def test_a_refused_task_is_tried_again_at_once_with_fewer_blocks() -> None:
    assert refuse_all(Scenario({ANN: ALL}, room_mib=20), "no room") == [20, 10, 5, 2, 1]


def test_a_refusal_ends_with_the_reservation_that_had_taken_the_room() -> None:
    setting = Scenario({ANN: ALL}, room_mib=20)
    setting.fetcher.usage_measured(Usage(20 * limits.MIB, 0, reserved_bytes=18 * limits.MIB))
    assert refuse_all(setting, "no room")
    setting.fetcher.usage_measured(Usage(20 * limits.MIB, 0))
    assert setting.schedule()


def test_a_full_store_ends_fetching_until_there_is_room() -> None:
    """The room was thought to be larger than it was: a user's own file came between."""
    setting = Scenario({ANN: ALL}, room_mib=40)
    refuse_all(setting, "no room")
    assert not setting.schedule(50)
    assert setting.fetcher.full_reason == "no room"
    setting.use(40, 30)
    assert 0 < refuse_all(setting, "no room", now=50)[0] <= 10
    setting.use(40, 30)
    assert not setting.schedule(109), "nothing has changed"
    assert setting.fetcher.wake_at(109) == 110
    assert setting.schedule(110), "unless others filled the disk for a moment"


def test_a_disk_that_others_had_filled_is_used_again_once_they_make_room() -> None:
    setting = Scenario({ANN: ALL})
    refuse_all(setting, "the disk has 0 B free")
    setting.use(1000, 0, 0)
    assert not setting.schedule()
    counts = []
    for mib in (2, 4, 6, 8, 10):
        setting.use(1000, 0, mib * limits.MIB)
        counts.append(sum(map(len, fetched(setting.schedule()).values())))
    assert 0 < sum(counts) <= 6, "no more is asked for than the disk has"


@pytest.mark.parametrize(
    ("used_mib", "disk_free_bytes", "reason"), [(0, 10**6, "other data"), (1000, 10**11, "capacity of 1.0 GB")]
)
def test_what_is_full_is_named(used_mib: int, disk_free_bytes: int, reason: str) -> None:
    setting = Scenario({ANN: ALL})
    setting.use(1000, used_mib, disk_free_bytes)
    assert not setting.schedule()
    assert reason in setting.fetcher.full_reason


@pytest.mark.parametrize("has_room_for_all", [True, False])
def test_a_node_with_surplus_is_full_only_if_the_pool_lacks_room(has_room_for_all: bool) -> None:
    setting = Scenario({ANN: ALL}, wanted=range(50))
    setting.table.set_held(_keys(range(50, 100)), COPY)
    setting.use(50, 50)
    for _ in range(2):  # the first call finds the shortage
        setting.fetcher.schedule([peer(ANN)], [ME, ANN], (), 0.0, has_room_for_all=has_room_for_all)
    assert bool(setting.fetcher.full_reason) is not has_room_for_all


def test_a_failing_peer_is_left_alone_for_longer_each_time_and_one_that_lies_for_minutes() -> None:
    setting, now = Scenario({ANN: ALL}), 0.0
    for wait in (1, 2, 4, 8):
        setting.end(only(setting.schedule(now)).task, reason="it broke", now=now)
        assert not setting.schedule(now + 0.9 * wait)
        now += wait
    setting.end(only(setting.schedule(now)).task, reason="wrong bytes", now=now, peer_fault=True)
    assert not setting.schedule(now + 599)
    assert setting.schedule(now + 601)


def test_a_cancelled_fetch_is_nobodys_fault() -> None:
    setting = Scenario({ANN: ALL})
    setting.end(only(setting.schedule()).task, reason="cancelled")
    assert setting.schedule()


def test_a_holder_that_is_nearly_done_gets_its_next_task() -> None:
    setting = Scenario({ANN: ALL})
    first = only(setting.schedule())
    assert not setting.schedule()
    most = first.keys[:-10].tolist()
    setting.table.set_held(_keys(most), 3)
    setting.fetcher.blocks_stored(first.task, _keys(most), len(most) * limits.MIB)
    second = only(setting.schedule())
    assert not set(second.keys.tolist()) & set(first.keys.tolist())


def test_a_block_that_was_not_sent_does_not_wait_long_while_others_arrive() -> None:
    setting, now = Scenario({ANN: ALL}, range(6)), 0.0
    for key in range(5):
        setting.end(only(setting.schedule(now)).task, [key], now=now)
        assert not setting.schedule(now)
        assert setting.fetcher.wake_at(now) <= now + 6
        now = setting.fetcher.wake_at(now)


def test_blocks_of_the_trash_are_reported_as_missing_until_each_asked_peer_has_denied_having_them() -> None:
    setting = Scenario({ANN: ()})
    fetcher, reports = setting.fetcher, ReplicaReports(setting.table, lambda numbers: np.ones(len(numbers), bool))

    def missing_and_lost_counts():
        report = reports.mine(b"plan", fetcher.nowhere, maybe_elsewhere=fetcher.maybe_elsewhere)
        return report.missing_count, report.nowhere_count

    ((_, request),) = fetcher.schedule([peer(ANN)], [ME, ANN], (), 0.0)[1]
    fetcher.unanswered(ANN, request)
    setting.schedule()
    assert len(fetcher.nowhere) == 100
    assert missing_and_lost_counts() == (100, 0)
    fetcher.schedule([], [ME], (), 0.0)
    assert missing_and_lost_counts() == (0, 0), "no peer is left that could answer"
    ((_, request),) = fetcher.schedule([peer(ANN)], [ME, ANN], (), 60.0)[1]
    fetcher.answered(ANN, request, replace(setting.answer(ANN, request), is_behind=True))
    setting.schedule(60.0)
    assert missing_and_lost_counts() == (100, 0), "the peer is still checking its store"
    setting.schedule(120.0)
    assert missing_and_lost_counts() == (0, 0)
