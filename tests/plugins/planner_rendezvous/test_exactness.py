"""The exact solution against a second, slow implementation of the same rule, and its promises about room."""

import random
from collections import defaultdict

import numpy as np
import pytest

from ralnode.api import PlanNode, View
from ralnode.api.measures import copies_of, kept_bytes, shares_of
from ralnode.api.mixing import distance, node_salt
from ralnode.testing.planner_views import BLOCK_BYTES, data_bytes, joined, make_blocks, make_nodes, make_view, node_id
from ralnode_planner_rendezvous import RendezvousPlanner
from ralnode_planner_rendezvous.scheme import Scheme

SHARES = [1, 1, 2, 4, 4, 8]
PLANNER = RendezvousPlanner()


def histogram(view: View) -> list[int]:
    """Element c: blocks that c nodes keep."""
    return np.bincount(copies_of(view.blocks, shares_of(PLANNER, view))).tolist()


def one_by_one(view: View, seed: int) -> list[list[int]]:
    """Deferred acceptance with one block asking at a time, in a random order, in plain Python. One zone per node. Per block the
    position of the node with each copy, -1 for nobody."""
    rng = random.Random(seed)
    rooms, everybody = [node.room_bytes for node in view.nodes], range(len(view.nodes))
    sizes, copies, priorities = (
        part.tolist() for part in (view.blocks.sizes, view.blocks.copies, view.blocks.priority)
    )
    far = [
        [distance(key, node_salt(node.id), node.room_bytes) for node in view.nodes] for key in view.blocks.keys.tolist()
    ]
    owners: list[list[int]] = [[] for _ in far]
    tiers = sorted(set(priorities), reverse=True)
    for tier, copy in [(tier, 0) for tier in tiers] + [(tier, c) for tier in tiers for c in range(1, max(copies))]:
        asking = [at for at in range(len(far)) if priorities[at] == tier and copy < copies[at]]
        wishes = {at: sorted(set(everybody) - set(owners[at]), key=far[at].__getitem__, reverse=True) for at in asking}
        accepted, refused_from = defaultdict(list), defaultdict(lambda: float("inf"))
        while asking:
            block = asking.pop(rng.randrange(len(asking)))
            if not wishes[block]:
                continue
            node = wishes[block].pop()
            accepted[node] = sorted([*accepted[node], (far[block][node], block)])
            used = 0
            for at, (away, guest) in enumerate(accepted[node]):
                used += sizes[guest]
                if used > rooms[node] or away >= refused_from[node]:
                    refused_from[node] = min(refused_from[node], away)
                    asking += [guest for _, guest in accepted[node][at:]]
                    del accepted[node][at:]
                    break
        placed = {block: node for node, sitting in accepted.items() for _, block in sitting}
        for block, node in placed.items():
            rooms[node] -= sizes[block]
        for block in wishes:
            owners[block].append(placed.get(block, -1))
    return owners


@pytest.mark.parametrize("room", [5.0, 2.6, 1.2, 0.7])
@pytest.mark.parametrize("seed", range(4))
def test_it_is_what_asking_one_by_one_in_any_order_gives(room: float, seed: int) -> None:
    view = make_view(SHARES, joined(make_blocks(seed, 60), make_blocks(seed + 50, 31, priority=1)), room)
    assert Scheme.of(view).owners.T.tolist() == one_by_one(view, seed)


@pytest.mark.parametrize("seed", range(3))
def test_blocks_of_different_sizes_are_placed_by_the_same_rule(seed: int) -> None:
    view = make_view([3, 4, 5], make_blocks(seed, 80, sizes=[7000, 1000]), 3.0)
    assert Scheme.of(view).owners.T.tolist() == one_by_one(view, seed)


@pytest.mark.slow_cases(spare=2)
@pytest.mark.parametrize("seed", range(60))
def test_no_copy_is_missing_while_it_could_be_placed(seed: int) -> None:
    """Blocks of one size can be placed r times on distinct nodes exactly when the nodes' slots, none counted above the
    number of blocks, are enough (Gale and Ryser); the pool is filled to 90 to 100 % of that."""
    rng = random.Random(seed)
    copies = rng.choice([2, 2, 3])
    count = rng.randrange(10, 150)
    shares = [rng.lognormvariate(0, 0.8) for _ in range(rng.randrange(copies, 8))]
    room = copies * rng.uniform(1.0, 1.3)
    slots = [max(1, int(share / sum(shares) * room * count)) for share in shares]
    while sum(min(slot, count) for slot in slots) < copies * count:
        slots[slots.index(min(slots))] += 1
    nodes = make_nodes([slot * BLOCK_BYTES for slot in slots])
    assert histogram(View(node_id(0), nodes, make_blocks(seed, count, copies=copies)))[copies:] == [count]


@pytest.mark.parametrize(
    "disks",
    [[100, 400, 400], [200] * 4, [50, 100, 1000], [300, 200, 100], [5, 20, 21, 22, 60], [1, 2, 4, 8, 16, 32], [1] * 12],
    ids=str,
)
@pytest.mark.parametrize("sizes", [(1 << 20,), (1 << 20, 1 << 20, 300_000, 7000, 55)], ids=["alike", "mixed"])
def test_98_percent_of_any_disks_can_be_used(disks: list[int], sizes: tuple[int, ...]) -> None:
    """Of what two copies on distinct machines have room for: half of all disks, or all but the largest."""
    ideal = min(sum(disks) / 2, sum(disks) - max(disks))
    for seed in range(5):
        blocks = make_blocks(seed, 3000, sizes=sizes)
        unit = data_bytes(blocks) / 0.98 / ideal
        view = View(node_id(0), make_nodes([int(disk * unit) for disk in disks]), blocks)
        assert (Scheme.of(view).owners >= 0).all()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("room", "shares_of_blocks"),
    [(4.0, [0, 0, 100]), (2.22, [0, 0, 100]), (2.01, [0, 0, 100]), (1.54, [0, 46, 54]), (1.05, [0, 95, 5])],
)
def test_scarcity_costs_second_copies_first(room: float, shares_of_blocks: list[int]) -> None:
    counts = histogram(make_view(SHARES, make_blocks(1, 20_000), room))
    assert counts[0] == 0
    assert [round(count / 200) for count in counts] == pytest.approx(shares_of_blocks, abs=1)


@pytest.mark.parametrize("room", [0.5, 1.3, 2.0, 2.4])
def test_no_node_gets_more_than_its_room_and_a_full_pool_wastes_less_than_a_block_per_node(room: float) -> None:
    view = make_view(SHARES, make_blocks(1, 2800, sizes=[1000 * n + 1 for n in range(1, 8)], copies=3), room)
    shares = shares_of(PLANNER, view)
    for node in view.nodes:
        assert node.room_bytes - 7001 < kept_bytes(view.blocks, shares[node.id]) <= node.room_bytes


@pytest.mark.slow
def test_a_pull_is_no_stronger_than_the_shortage_asks_for() -> None:
    """Full pulling (0.0002) would send every second copy to the large node, and move it back with the next node."""
    bias = []
    for room in (2.5, 2.18, 2.1, 2.03):
        steps = Scheme.of(make_view(SHARES, make_blocks(1, 20_000), room)).steps
        bias.append(min(float(step.terms.bias.min()) for step in steps))
    assert bias[0] == 1.0
    assert bias == sorted(bias, reverse=True)
    assert bias[1] > 0.5
    assert bias[3] > 0.3


@pytest.mark.parametrize(("spare_bytes", "expected"), [(-1, 9), (0, 10), (1, 10)])
def test_a_block_that_fits_to_the_byte_is_taken(spare_bytes: int, expected: int) -> None:
    blocks = make_blocks(1, 40, sizes=[6300], copies=1)
    view = View(node_id(0), (PlanNode(node_id(0), 63_000 + spare_bytes),), blocks)
    assert np.count_nonzero(PLANNER.plan(view).mine) == expected


def test_a_rank_says_which_copy_it_is() -> None:
    view = make_view(SHARES, make_blocks(1, 1000, copies=3), 5.0)
    ranks = np.stack([shares_of(PLANNER, view)[node.id] for node in view.nodes])
    assert (np.sort(ranks, axis=0)[-3:] == np.array([[1], [2], [3]])).all()
    owners = PLANNER.plan(view).owners
    assert all((ranks[owners[copy], np.arange(1000)] == copy + 1).all() for copy in range(3))


def test_shares_follow_room_when_there_is_one_copy() -> None:
    view = make_view(SHARES, make_blocks(1, 50_000, copies=1), 10.0)
    counts = np.bincount(PLANNER.plan(view).owners[0])
    for node, count in zip(view.nodes, counts, strict=True):
        expected = 50_000 * node.room_bytes / sum(other.room_bytes for other in view.nodes)
        assert count == pytest.approx(expected, abs=5 * expected**0.5)
