"""Plans that must never change without a new planner version: nodes of one version agree across machines and releases."""

import hashlib

import numpy as np
import pytest
from stand_ins.planned_pool import PlannedPool

from ralnode.api import PlanNode, View
from ralnode.api.mixing import mixed
from ralnode.testing.planner_probe import described
from ralnode.testing.planner_views import joined, make_blocks
from ralnode_planner_rendezvous import RendezvousPlanner

MIXTURE = joined(
    make_blocks(1, 90), make_blocks(2, 40, copies=3, priority=2), make_blocks(3, 7, sizes=[143], copies=1, priority=-1)
)


def view_of(rooms_mib: list[float], zones: list[str] | None = None, blocks: int = 0) -> View:
    labels = zones or [""] * len(rooms_mib)
    nodes = tuple(
        PlanNode(bytes([number]) * 32, int(room * (1 << 20)), zone)
        for number, (room, zone) in enumerate(zip(rooms_mib, labels, strict=True))
    )
    return View(nodes[0].id, nodes, make_blocks(4, blocks) if blocks else MIXTURE)


VIEWS = {
    "room to spare": view_of([20, 30, 40, 80]),
    "short of room": view_of([5, 9, 12, 20]),
    "zones": view_of([20, 30, 40, 80], ["cellar", "attic", "cellar", ""]),
    "nearly full, one large": view_of([5, 6, 43], blocks=42),
    "full to the last block": view_of([6, 8, 10], blocks=48),
    "on a sample": view_of([200_000, 300_000, 500_000], blocks=1 << 21),
}

GOLDEN = {
    "room to spare": "41136f7fb1cebabda443e740513691a7",
    "short of room": "5c44187e0e1364f61bb4b17ecdee70cd",
    "zones": "f165e268db35fc74b309f06753ab4da1",
    "nearly full, one large": "e4dfe7ea6af6e58af2da7d2660b0baa8",
    "full to the last block": "9d20ee6960631b9bfcec8b5e818520f5",
    "on a sample": "d56e9afc2fd59319629566526adc575a",
}


@pytest.mark.slow
@pytest.mark.parametrize("name", VIEWS)
def test_golden_plans(name: str) -> None:
    assert hashlib.sha256(described(RendezvousPlanner().plan(VIEWS[name]))).hexdigest()[:32] == GOLDEN[name]


def test_a_golden_plan_in_full() -> None:
    plan = RendezvousPlanner().plan(VIEWS["full to the last block"])
    assert plan.mine.tolist() == [
        1, 0, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 1, 0, 2, 0, 2, 1, 1, 0, 2, 1, 0, 1, 0, 0, 1, 1, 1, 2, 0, 0, 2, 1, 0, 1, 1, 0, 0, 1, 0, 0, 1, 0, 1, 2, 0, 1,
    ]  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rooms", "zones", "golden"),
    [
        pytest.param([200, 300, 400, 800], "", "1141c39c067192c7", id="room to spare"),
        pytest.param([60, 45, 30, 15], "", "7bc3fe722d6cf739", id="nearly full"),
        pytest.param([36, 36, 72], "baa", "e830bae1acc7d93b", id="zones that need exchanges"),
        pytest.param([20, 30, 40], "", "218752eb440b016b", id="short of room"),
    ],
)
def test_golden_plans_with_groups(rooms: list[int], zones: str, golden: str) -> None:
    """Cover the way from a file's keys to its owners, by rule and as a whole. The last file is heavy in a tight pool."""
    pool, digest = PlannedPool([[1000 * room] for room in rooms], zones), hashlib.sha256()
    pool.add(np.split(mixed(np.arange(70_000, dtype=np.uint64)), np.arange(1, 250) ** 2))
    for may_use_rule in (True, False):
        pool.plan(may_use_rule=may_use_rule)
        digest.update(pool.owners().astype(np.int8).tobytes())
    assert digest.hexdigest()[:16] == golden
