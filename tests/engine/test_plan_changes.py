"""What is told of a new plan: what is planned here and missing, and why it was made."""

import numpy as np
import pytest

from ralnode.api import Blocks, Entry, Instant, Liveness, NodeId, PlanNode, View
from ralnode.engine.blockmap.block_table import Figures
from ralnode.engine.placement.plan_changes import KEPT_MAX, REASONS_MAX, PlanChanges
from ralnode.engine.placement.plan_scheduler import ActivePlan

ME, ANN = b"m" * 32, b"a" * 32
NAMES = {ME: "me", ANN: "ann"}
FIGURES = Figures(planned_count=4, planned_bytes=40, missing_count=3, missing_bytes=30, copy_bytes=10)
NOTHING = Blocks(np.empty(0, np.uint64), np.empty(0, np.uint32), np.empty(0, np.uint8), np.empty(0, np.int8))


class Changes:
    def __init__(self, liveness: Liveness = Liveness.ALIVE) -> None:
        self.kept = PlanChanges("mirror/1", NAMES.__getitem__, lambda node: liveness)

    def take(
        self, digest: bytes, *files: str, nodes: tuple[NodeId, ...] = (ME,), room: int = 100, changed_at: int = 5
    ) -> tuple[str, ...]:
        """The reasons of the last change."""
        entries = {name: Entry(name, 10_000, 1, 2, changed_at, is_folder=False) for name in files}
        view = View(ME, tuple(PlanNode(node, room) for node in nodes), NOTHING)
        self.kept.record_adoption(ActivePlan(view, nodes, digest), entries, FIGURES, Instant(1, 1000))
        return self.kept.all()[-1].reasons


def test_the_first_plan_is_made_because_the_node_has_started() -> None:
    changes = Changes()
    assert changes.take(b"1", "film") == ("this node has started",)
    (first,) = changes.kept.all()
    assert (first.planned_count, first.missing_count, first.missing_bytes) == (4, 3, 30)
    assert (first.planner, first.digest, first.unix_ms) == ("mirror/1", b"1".hex(), 1000)


@pytest.mark.parametrize(
    ("before", "after", "reasons"),
    [
        ({"nodes": (ANN, ME)}, {"files": ("book", "film")}, ("ann is left out", "film was added")),
        ({"files": ("book", "film")}, {"room": 200}, ("me has more room", "film was removed")),
        ({}, {"room": 50}, ("me has less room",)),
        ({}, {"nodes": (ANN, ME)}, ("ann has come",)),
        ({}, {"changed_at": 6}, ("book has changed",)),
    ],
)
def test_what_has_changed_is_the_reason(
    before: dict[str, tuple[str, ...]], after: dict[str, tuple[str, ...]], reasons: tuple[str, ...]
) -> None:
    changes = Changes()
    changes.take(b"1", *before.pop("files", ("book",)), **before)  # type: ignore[arg-type]
    assert changes.take(b"2", *after.pop("files", ("book",)), **after) == reasons  # type: ignore[arg-type]


def test_a_machine_that_is_off_has_not_come() -> None:
    changes = Changes(Liveness.DEAD)
    changes.take(b"1")
    assert changes.take(b"2", nodes=(ANN, ME)) == ("ann is offline, but expected back",)


def test_the_same_plan_again_leaves_no_trace_and_the_rest_is_bounded() -> None:
    changes = Changes()
    changes.take(b"1")
    changes.take(b"1")
    assert len(changes.kept.all()) == 1
    reasons = changes.take(b"2", *[f"file{number}" for number in range(100)])
    assert len(reasons) == REASONS_MAX + 1
    assert reasons[-1] == "and 94 more"
    for number in range(50):
        changes.take(bytes([number]))
    assert len(changes.kept.all()) == KEPT_MAX
