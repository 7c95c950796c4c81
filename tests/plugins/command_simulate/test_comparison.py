"""Scenes, measures and comparisons, on clusters small enough to reckon by hand."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count

import numpy as np
import pytest

from ralnode.api import Plan, View
from ralnode.api.measures import Movement, copies_of
from ralnode_command_simulate.comparison import compare
from ralnode_command_simulate.scene import (
    File,
    Scene,
    chosen_to_lose,
    first_scene,
    invented_machine,
    usual_machines,
    with_more,
    without,
)  # fmt: skip

MB = 10**6


def scene_of(*rooms: int, blocks: int = 4, copies: int = 2) -> Scene:
    """Nodes with room for so many blocks of a MB."""
    machines = tuple(invented_machine(0, f"n{at}", room * MB) for at, room in enumerate(rooms))
    return first_scene(machines, [File("film", blocks * MB, copies, block_bytes=MB)], 1000)


def shares(*rows: set[int], blocks: int = 4) -> dict[bytes, np.ndarray]:
    return {b"%d" % at: np.array([block in row for block in range(blocks)], np.uint8) for at, row in enumerate(rows)}


class Fixed:
    """Gives the n-th node of the scene the blocks in the n-th row of the table for so many nodes."""

    name, version = "fixed", 1

    def __init__(self, scene: Scene, *tables: Sequence[set[int]]) -> None:
        self._places = {machine.id: at for at, machine in enumerate(scene.machines)}
        self._tables = {len(table): table for table in tables}

    def plan(self, view: View) -> Plan:
        row = self._tables[len(view.nodes)][self._places[view.me]]
        return Plan(np.array([block in row for block in range(len(view.blocks))], np.uint8))


class Broken:
    name, version = "broken", 1

    def __init__(self, answer: object) -> None:
        self._answer = answer

    def plan(self, view: View) -> object:
        if isinstance(self._answer, Exception):
            raise self._answer
        return self._answer


def test_the_same_words_and_seed_give_the_same_scene() -> None:
    assert scene_of(10, 20).machines == scene_of(10, 20).machines
    assert (scene_of(1).blocks.keys == scene_of(2).blocks.keys).all()
    assert invented_machine(1, "a", 5).id != invented_machine(2, "a", 5).id
    assert set(chosen_to_lose(scene_of(1, 1, 1).machines, 2, 5)) < {"n0", "n1", "n2"}


@pytest.mark.parametrize(("most", "expected"), [(100, [60, 30, 10]), (10, [6, 3, 1]), (1, [1, 1, 1])])
def test_fewer_blocks_keep_the_bytes_and_the_proportions(most: int, expected: list[int]) -> None:
    files = [File(str(size), size * MB, copies, 0, MB) for copies, size in enumerate((60, 30, 10))]
    made = first_scene((), files, most).blocks
    assert np.bincount(made.copies).tolist() == expected
    assert [made.sizes[made.copies == copies].sum() for copies in range(3)] == [60 * MB, 30 * MB, 10 * MB]
    assert (np.diff(made.keys) > 0).all()


def test_blocks_larger_than_planners_count_are_refused() -> None:
    with pytest.raises(ValueError, match="too few"):
        first_scene((), [File("film", 1 << 40)], 10)


def test_nodes_come_and_go_by_name() -> None:
    scene = scene_of(10, 90, 20)
    grown = with_more(scene, usual_machines(scene, 2, 0))
    assert [(each.name, each.room_bytes) for each in grown.machines[3:]] == [("new-1", 20 * MB), ("new-2", 20 * MB)]
    assert grown.title == "with new-1 and new-2"
    assert without(grown, ["n0", "n1", "new-1", "new-2"]).title == "without 4 nodes"
    assert [each.name for each in usual_machines(grown, 1, 0)] == ["new-1'"]


@pytest.mark.parametrize(
    ("before", "after", "moved", "bound"),
    [
        ([{0, 1}, {2, 3}], [{0, 1}, {2, 3}], 0, 0),
        ([{0, 1}, {2, 3}], [{2, 3}, {0, 1}], 4, 0),
        ([{0, 1}, {2}], [{0, 1, 3}, {2}], 1, 1),
        ([{0, 1}], [{0}, {1, 2}], 2, 2),
        ([{0, 1}, {2}], [{1, 2, 3}], 2, 1),
    ],
)
def test_movement_is_what_is_newly_kept_and_its_bound_what_shares_grow_by(
    before: list[set[int]], after: list[set[int]], moved: int, bound: int
) -> None:
    assert Movement.of(scene_of(9).blocks, shares(*before), shares(*after)) == (moved * MB, bound * MB)


def test_copies_are_counted() -> None:
    assert copies_of(scene_of(9).blocks, shares({0, 1}, {1, 2}, {1})).tolist() == [1, 3, 1, 0]


def test_all_figures_of_a_loss_are_those_that_hands_reckon() -> None:
    """Six blocks, two copies asked for; the third node is lost, with the only copy of block 5."""
    scene = scene_of(4, 4, 2, blocks=6)
    planner = Fixed(scene, [{0, 1, 2, 3}, {0, 1}, {2, 5}], [{0, 1, 2, 3}, {0, 1, 2, 4}])
    ticks = count()
    found = compare({"p": planner}, [scene, without(scene, ["n2"])], lambda: next(ticks) / 1000)
    first, after = found.figures
    assert (first.histogram, first.below_count, first.moved_bytes, first.lost_count) == ((1, 2, 3), 3, 0, 0)
    assert (after.histogram, after.below_count, after.kept_bytes) == ((1, 2, 3), 3, (4 * MB, 4 * MB))
    assert (after.moved_bytes, after.bound_bytes, after.lost_count) == (2 * MB, 2 * MB, 1)
    assert after.cpu_seconds == pytest.approx(0.001)
    assert (found.block_count, found.data_bytes) == (6, 6 * MB)


@pytest.mark.parametrize(
    ("answer", "says"),
    [
        (RuntimeError("no idea"), "RuntimeError: no idea"),
        ("a plan", "no Plan"),
        (Plan(np.ones(3, np.uint8)), "no Plan"),
        (Plan(np.ones(4, np.int64)), "no Plan"),  # type: ignore[arg-type]
        (Plan(np.ones(4, np.uint8)), "has room for 2,000,000"),
    ],
    ids=["raises", "text", "too short", "other numbers", "too much"],
)
def test_a_planner_that_fails_is_named_and_the_others_are_compared(answer: object, says: str) -> None:
    scene = scene_of(2)
    found = compare({"broken": Broken(answer), "fixed": Fixed(scene, [{0}])}, [scene], lambda: 0.0)  # type: ignore[dict-item]
    assert says in found.failures["broken"]
    assert [figures.planner for figures in found.figures] == ["fixed"]


def test_one_lost_or_unplaced_block_costs_its_whole_file() -> None:
    scene = first_scene(scene_of(9, 9).machines, [File(name, 2 * MB, block_bytes=MB) for name in "abc"], 100)
    a, b, c = (np.flatnonzero(scene.file_numbers == number).tolist() for number in range(3))
    planner = Fixed(scene, [{*a, b[0], c[0]}, {*b}], [set(range(6))])
    found = compare({"p": planner}, [scene, without(scene, ["n1"])], lambda: 0.0)
    assert (found.file_count, [each.whole_file_count for each in found.figures]) == (3, [2, 1])


def test_a_file_is_grouped_by_its_real_size_and_only_in_a_pool_with_groups() -> None:
    film, image = File("film", 4 << 30), File("image", 200 << 30)
    assert len(set(first_scene((), [film], 100).blocks.groups)) == 1
    assert len(set(first_scene((), [image], 100).blocks.groups)) > 90
    assert first_scene((), [film], 100, with_groups=False).blocks.groups is None
