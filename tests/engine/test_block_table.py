"""The table of blocks against a dictionary, whatever files come, change and go; and what is read from it."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field, replace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from stand_ins.tables import drop, keys, missing_keys, shrink_limits, take_plan

from ralnode.api import Blocks, Plan, PlanNode, Source, View
from ralnode.api.measures import wanted_bytes
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED, COPY, LINKED, NO_ROWS, UNRANKED, options_of
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.placement.plan_computation import Task, place
from ralnode.engine.placement.plan_totals import NO_TOTALS, add_sums, totals_of


def file(name: str, copies: int = 2, priority: int = 0) -> Source:
    return Source(name.encode(), name, 1, 1, 1, 1, 1, copies, priority)


def leaves(keys: Collection[int]) -> Leaves:
    """Block 3 has 300 bytes."""
    numbers = np.array(sorted(keys), np.uint64)
    return Leaves(numbers, (100 * numbers).astype(np.uint32))


def put(table: BlockTable, source: Source, keys: Collection[int], held: int = COPY) -> None:
    table.put(source, leaves(keys), np.full(len(set(keys)), held, np.uint8))


def planned(blocks: Blocks, *owners: Collection[int], me: int = 0) -> Plan:
    """`owners`: for each rank the node of each block."""
    rows = np.array(owners, np.int16).reshape(len(owners), len(blocks))
    mine = np.zeros(len(blocks), np.uint8)
    for rank, row in enumerate(rows, 1):
        mine[row == me] = rank
    return Plan(mine, rows)


def change(table: BlockTable, name: str, copies: int, priority: int = 0) -> None:
    table.change(table.roots.numbers_of([name.encode()]), options_of([copies], [priority]))


def swept(table: BlockTable) -> BlockTable:
    while not table.is_swept:
        table.sweep()
    return table


@dataclass
class Model:
    """The same by plain means: files by name, and what the disk has."""

    disk: dict[int, int]
    files: dict[str, tuple[set[int], int, int]] = field(default_factory=dict)

    def check(self, table: BlockTable) -> None:
        there = sorted({key for some, _, _ in self.files.values() for key in some})
        files = [[each for each in self.files.values() if key in each[0]] for key in there]
        rows = swept(table).all_rows()
        assert rows.keys.tolist() == table.snapshot().blocks().keys.tolist() == there
        assert rows.sizes.tolist() == [100 * key for key in there]
        assert rows.copies.tolist() == [max(copies for _, copies, _ in found) for found in files]
        assert rows.priority.tolist() == [max(priority for _, _, priority in found) for found in files]
        assert rows.groups.tolist() == [max(min(some) for some, _, _ in found) for found in files]
        for (copies, priority), sizes in table.snapshot(with_groups=True).demand.group_bytes.items():
            alike = rows[(rows.copies == copies) & (rows.priority == priority)]
            assert (sizes == np.bincount(alike.groups, alike.sizes, len(sizes))).all()
        assert rows.held.tolist() == [self.disk[key] for key in there]
        assert table.figures().copy_bytes == sum(100 * key for key in there if self.disk[key] == COPY)
        assert (table.demand.block_count, table.demand.wanted_bytes(3)) == (len(there), wanted_bytes(rows.blocks, 3))
        assert table.lookup(keys(*KEYS[::-1]))[0].keys.tolist() == there[::-1]
        for key in there:
            row = table.lookup(keys(key))[0]
            owners = [place for place in row.owner_table().flatten().tolist() if place >= 0]
            assert table.size_and_owners(key) == (row.size_bytes, owners)
            users = table.roots.at(table.files_with([row]))
            assert sorted(users) == sorted(name.encode() for name, each in self.files.items() if key in each[0])
        found = table.leaves_by_root(name.encode() for name in NAMES)
        assert {root.decode(): set(each.tolist()) for root, each in found.items()} == {
            n: f[0] for n, f in self.files.items()
        }


KEYS = range(1, 25)
NAMES = "abcde"
some_keys = st.sets(st.sampled_from(KEYS))
names = st.sampled_from(NAMES)
acts = st.one_of(
    st.tuples(st.just("put"), names, st.integers(1, 4), st.integers(-2, 2), st.booleans()),
    st.tuples(st.just("change"), names, st.integers(1, 4), st.integers(-2, 2)),
    st.tuples(st.just("drop"), names),
    st.tuples(st.just("hold"), some_keys, st.sampled_from((ABSENT, CACHED, LINKED, COPY))),
    st.tuples(st.sampled_from(["look", "sweep", "tidy", "begin plan", "take plan", "use groups"])),
)


@dataclass(frozen=True)
class Modulo:
    """A planner that is its own rule: copy c of a block goes to the node at key + group + c, modulo the nodes."""

    ranks_by_host = True

    def plan(self, view):
        blocks, count = view.blocks, len(view.nodes)
        first = blocks.keys.astype(int) + (0 if blocks.groups is None else blocks.groups)
        owners = [np.where(blocks.copies > copy, (first + copy) % count, -1) for copy in range(count)]
        return planned(blocks, *owners[: int(blocks.copies.max(initial=1))])

    def rule_for(self, _nodes, _demand):
        return self


VIEW = View(b"0", tuple(PlanNode(b"%d" % at, 10**9) for at in range(3)), NO_ROWS.blocks)


class Plans:
    """Plans for a table as the engine does: the table goes on changing between `begin` and `take`."""

    def __init__(self, table):
        self.table, self.rule, self.task = table, None, None
        self.with_groups = False

    def use_groups(self):
        self.with_groups = True

    def begin(self):
        if self.task is None:
            snapshot = swept(self.table).snapshot(with_groups=self.with_groups)
            self.task = Task(snapshot, bool(len(self.table)), self.rule)

    def take(self):
        if self.task is not None:
            outcome = place(Modulo(), VIEW, self.task, lambda planner, view: planner.plan(view))
            self.table.take_plan(self.task.snapshot.version, outcome.placed, outcome.totals, is_whole=outcome.is_whole)
            self.rule, self.task = outcome.rule, None

    def check(self):
        self.take()
        self.begin()
        self.take()
        rows = self.table.all_rows()
        whole = Modulo().plan(replace(VIEW, blocks=self.table.snapshot(with_groups=self.with_groups).blocks()))
        assert self.table.is_planned
        assert rows.rank.tolist() == whole.mine.tolist()
        assert rows.owner_table().tolist() == whole.owners.tolist()
        assert self.table.totals[:3] == totals_of(rows.blocks, 3, whole)[:3]
        assert self.table.figures().missing_count == len(missing_keys(self.table))


@pytest.mark.slow
@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
@settings(max_examples=300)
@given(st.lists(some_keys, min_size=5, max_size=5), st.lists(acts, max_size=40), st.sampled_from([4, 8, 1000]))
def test_whatever_files_come_change_and_go_each_block_is_there_once_and_placed_as_by_a_plan_for_all(
    contents, history, shard_rows
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        shrink_limits(patch, shard_rows)
        table, model, ever = BlockTable(), Model(dict.fromkeys(KEYS, ABSENT)), set()
        plans = Plans(table)
        for act in history:
            match act:
                case "put", str(name), int(copies), int(priority), bool(is_certain):
                    some = contents[NAMES.index(name)]
                    model.files[name] = (some, copies, priority)
                    ever |= some
                    held = np.array([model.disk[key] for key in sorted(some)], np.uint8)
                    table.put(file(name, copies, priority), leaves(some), held, is_certain=is_certain)
                case "change", str(name), int(copies), int(priority) if name in model.files:
                    model.files[name] = (model.files[name][0], copies, priority)
                    change(table, name, copies, priority)
                case "drop", str(name):
                    model.files.pop(name, None)
                    drop(table, name.encode())
                case "hold", set(some), int(state):
                    model.disk.update(dict.fromkeys(some, state))
                    table.set_held(leaves(some).keys, state)
                case [str(word)]:
                    steps = {
                        "sweep": table.sweep,
                        "tidy": table.tidy,
                        "begin plan": plans.begin,
                        "take plan": plans.take,
                        "use groups": plans.use_groups,
                    }
                    steps.get(word, lambda: model.check(table))()
        model.check(table)
        plans.check()
        assert set(table.take_unused(is_erased=False).tolist()) == ever - set(table.all_rows().keys.tolist())


@pytest.mark.slow
@given(some_keys, some_keys, some_keys, st.integers(0, 2))
def test_a_plan_holds_for_the_blocks_that_are_still_there(before, gone, new, me) -> None:
    table = BlockTable()
    put(table, file("old"), before - gone)
    put(table, file("gone"), gone)
    snapshot = table.snapshot()
    blocks = snapshot.blocks()
    plan = planned(blocks, blocks.keys % 3, (blocks.keys + 1) % 3, me=me)
    drop(table, b"gone")
    put(table, file("new"), new - gone)
    table.take_plan(snapshot.version, snapshot.divide(blocks, plan), NO_TOTALS, is_whole=True)
    assert not table.is_planned
    rows, known = table.all_rows(), before - gone
    owners = [[key % 3, (key + 1) % 3] if key in known else [-1, -1] for key in rows.keys.tolist()]
    regrouped = known & new if known and min(new - gone, default=0) > min(known) else set()
    assert rows.owner_table().T.tolist() == [
        [-1 if key in regrouped else first, second]  # the next plan must place a block whose group has changed
        for key, (first, second) in zip(rows.keys.tolist(), owners, strict=True)
    ]
    assert rows[:0].owner_table().shape == (2, 0)
    assert rows.rank.tolist() == [each.index(me) + 1 if me in each else 0 for each in owners]
    take_plan(table, planned(rows.blocks, rows.keys % 3))
    assert table.is_planned


def test_one_more_file_in_a_large_table_is_all_that_the_planner_is_shown() -> None:
    table, shown = BlockTable(), []
    many = np.arange(1, 300_000, dtype=np.uint64) << np.uint64(40)
    table.put(file("many"), Leaves(many, np.ones(len(many), np.uint32)), np.zeros(len(many), np.uint8))
    while not table.is_tidy:
        table.tidy()
    plans = Plans(table)
    plans.check()
    put(table, file("one more"), [5, 6, 7])
    task = Task(table.snapshot(), may_use_rule=True, rule=plans.rule)
    outcome = place(
        Modulo(), VIEW, task, lambda planner, view: shown.append(view.blocks.keys.tolist()) or planner.plan(view)
    )
    assert shown == [[5, 6, 7]]
    assert len(outcome.placed) == 1 < len(table.parts())


def test_what_files_free_is_counted_for_the_last_one_that_has_a_block() -> None:
    table = BlockTable()
    for name, some in (("a", [1, 2]), ("b", [2, 3, 4]), ("stays", [4])):
        put(table, file(name), some)
    assert table.freed_by(table.roots.numbers_of([b"a", b"unknown", b"b"]), 3).tolist() == [200, 0, 1000]
    assert table.freed_by(table.roots.numbers_of([b"b", b"a"]), 1).tolist() == [300, 300]


def test_of_a_block_known_before_only_certain_reports_count() -> None:
    """A listing was made a moment ago: the block may have become cache since."""
    table, there = BlockTable(), np.array([COPY], np.uint8)
    put(table, file("a"), [1], CACHED)
    table.put(file("b"), leaves([1]), there)
    assert table.all_rows().held.tolist() == [CACHED]
    table.put(file("c"), leaves([1]), there, is_certain=True)
    assert table.all_rows().held.tolist() == [COPY]


def test_leaves_are_sorted_and_counted_once_and_none_is_empty() -> None:
    found = Leaves.of(np.array([5, 3, 5], np.uint64), np.array([50, 0, 50], np.uint32))
    assert (found.keys.tolist(), found.sizes.tolist()) == ([3, 5], [1, 50])


def test_what_is_missing_and_what_is_too_much_is_reported_with_its_bytes() -> None:
    table = BlockTable()
    put(table, file("a"), [1, 2], COPY)
    put(table, file("b"), [3, 4], CACHED)
    take_plan(table, planned(table.all_rows().blocks, [0, 1, 0, 1]))
    assert missing_keys(table).tolist() == [3]
    assert [rows.keys.tolist() for rows in table.select(is_planned=False, held=COPY)] == [[2]]
    assert table.figures() == (2, 400, 1, 300, 300)


@pytest.mark.slow
@given(some_keys, st.integers(1, 4), st.integers(1, 4))
def test_the_sums_of_all_nodes_tell_whether_every_copy_has_a_place(keys: set[int], copies: int, nodes: int) -> None:
    def sums(lost: int = -1) -> tuple[tuple[int, ...], tuple[int, ...]]:
        each = []
        for me in range(nodes):
            table = BlockTable()
            put(table, file("a", copies), keys)
            owners = [(table.all_rows().blocks.keys.astype(int) + rank) % nodes for rank in range(min(copies, nodes))]
            if me == lost:
                owners = [np.full(len(keys), -1) for _ in owners]
            totals = totals_of(table.all_rows().blocks, nodes, planned(table.all_rows().blocks, *owners, me=me))
            assert totals.whole_bytes == 100 * sum(keys) * min(copies, nodes)
            each.append(totals.sums)
        return add_sums(each), totals.whole_sums

    found, whole = sums()
    assert found == whole
    if keys and copies >= nodes:
        found, whole = sums(lost=0)
        assert found != whole


def test_a_planner_that_tells_no_ranks_gives_no_sums() -> None:
    table = BlockTable()
    put(table, file("a"), [1, 2])
    plan = Plan(np.array([UNRANKED, 0], np.uint8))
    take_plan(table, plan)
    assert totals_of(table.all_rows().blocks, 1, plan).sums == ()
    assert table.all_rows().owner_table().shape == (0, 2)


def test_tables_with_the_same_files_have_the_same_sum_in_whatever_order_they_came() -> None:
    one, other = BlockTable(), BlockTable()
    for table, order in ((one, "ab"), (other, "bab")):
        for name in order:
            put(table, file(name), [1, 2])
    assert one.files_sum == other.files_sum
    change(other, "a", 3)
    assert one.files_sum != other.files_sum
    drop(other, b"a")
    drop(one, b"a")
    assert one.files_sum == other.files_sum


def test_blocks_that_no_file_has_any_more_are_reported_once_and_by_how_their_file_went() -> None:
    table, held = BlockTable(), np.full(3, COPY, np.uint8)
    for name, some, interior in (("erased", [1, 2, 3], 91), ("expired", [3, 4, 5], 92), ("there", [5, 6, 91], 93)):
        table.put(file(name), leaves(some), held, np.array([interior], np.uint64))
    drop(table, b"erased", is_erased=True)
    drop(table, b"expired")
    assert table.take_unused(is_erased=True).tolist() == [1, 2, 3], "91 is a leaf of another file"
    assert table.take_unused(is_erased=False).tolist() == [3, 4, 92]
    assert not len(table.take_unused(is_erased=True)) + len(table.take_unused(is_erased=False))
    assert table.unused_among(np.array([5, 6, 7, 91, 93, 99], np.uint64)).tolist() == [7, 99]


def test_a_file_that_came_again_meanwhile_keeps_its_blocks() -> None:
    table = BlockTable()
    put(table, file("a"), [1, 2])
    drop(table, b"a", is_erased=True)
    put(table, file("a"), [1, 2])
    assert not len(table.take_unused(is_erased=True))


@pytest.mark.slow
@given(st.lists(st.sampled_from([ABSENT, CACHED, LINKED, COPY]), min_size=1, max_size=5))
def test_of_files_that_were_written_here_the_last_one_knows_how_a_block_is_held(states: list[int]) -> None:
    table = BlockTable()
    put(table, file("listed"), {1})
    for number, state in enumerate(states):
        table.put(file(str(number)), leaves({1}), np.array([state], np.uint8), is_certain=True)
    assert table.all_rows().held.tolist() == states[-1:]


@pytest.mark.slow
def test_a_sweep_ends_although_a_file_goes_before_each_of_its_steps(monkeypatch) -> None:
    shrink_limits(monkeypatch)
    table = BlockTable()
    for number in range(100):
        put(table, file(str(number)), range(1 + number, 400, 100))
    states = []
    for number in range(12):
        drop(table, b"%d" % number)
        table.sweep()
        states.append(table.is_swept)
    assert not states[0] and any(states)
