"""A corrected census never shows more replicas than a new count would, and agrees with each entry's health."""

import itertools
from types import SimpleNamespace

import numpy as np
import pytest

from ralnode.api import EntryStatus, Health
from ralnode.compat.node.census import Census, Contents, Holdings
from ralnode.compat.node.outdated_census import correct_outdated

NODES = (b"attic", b"cellar", b"desk", b"shed")
BLOCK_COUNT = 12


def count(holdings):
    """Return a census of the one entry `film`."""
    census = Census({"film": 0}, np.zeros(1, np.int64), turn=1)
    keys = np.arange(BLOCK_COUNT, dtype=np.uint64)
    contents = Contents(keys, np.ones(BLOCK_COUNT, bool), np.arange(BLOCK_COUNT), np.array([BLOCK_COUNT]))
    census.add(contents, holdings, NODES[0])
    return census


def two_copies():
    return count(dict.fromkeys(NODES[:2], Holdings(np.ones(BLOCK_COUNT, bool), np.zeros(BLOCK_COUNT, bool))))


def correct(census, health, live=NODES, changed_at=0, is_folder=False, copies=2):
    """Correct a census of `film`, which today is one content of five leaves."""
    content_set = SimpleNamespace(
        changed_at=lambda _name: changed_at,
        known=SimpleNamespace(numbers=lambda: np.array([7])),
        by_entry=lambda _numbers, positions: (np.array([0]), np.array([positions["film"]])),
        at=lambda numbers: [SimpleNamespace(leaf_count=5) for _ in numbers],
    )
    engine = SimpleNamespace(live=lambda: live, content_set=content_set)
    return correct_outdated(census, engine, [EntryStatus("film", 1, 1, copies, health, is_folder, 0)])


def test_no_loss_of_nodes_looks_better_than_in_a_new_count():
    random = np.random.default_rng(1)
    for _ in range(20):
        holdings = {}
        for node in NODES:
            copies = random.random(BLOCK_COUNT) < random.random()
            holdings[node] = Holdings(copies, ~copies & (random.random(BLOCK_COUNT) < 0.2))
        old = count(holdings)
        for peers in itertools.chain.from_iterable(itertools.combinations(NODES[1:], size) for size in range(3)):
            live = (NODES[0], *peers)
            true = count({node: holdings[node] for node in live})
            corrected = correct(old, Health.CHECKING, live)
            assert (corrected.histograms.cumsum() >= true.histograms.cumsum()).all()
            assert corrected.histograms.sum() == BLOCK_COUNT
            assert corrected.unreachable[0] >= true.unreachable[0]
            assert (corrected.totals, corrected.stored_maps) == (true.totals, true.stored_maps)


@pytest.mark.parametrize(
    ("health", "histogram", "unreachable_count"),
    [
        (Health.HEALTHY, [0, 0, 12, 0], 0),
        (Health.UNCOPIED, [0, 1, 11, 0], 0),
        (Health.REPAIRING, [0, 1, 11, 0], 0),
        (Health.UNAVAILABLE, [1, 0, 11, 0], 1),
    ],
)
def test_a_fault_that_came_after_the_count_shows_in_the_figures(health, histogram, unreachable_count):
    old = two_copies()
    corrected = correct(old, health)
    assert corrected.histograms.tolist() == [histogram]
    assert corrected.unreachable.tolist() == [unreachable_count]
    assert old.histograms.tolist() == [[0, 0, 12, 0]]


@pytest.mark.parametrize(
    ("health", "histogram", "unreachable_count"),
    [(Health.HEALTHY, [0, 0, 5, 0], 0), (Health.UNCOPIED, [5, 0, 0, 0], 0), (Health.UNAVAILABLE, [5, 0, 0, 0], 5)],
)
def test_a_replaced_file_has_only_the_copies_that_its_health_proves(health, histogram, unreachable_count):
    corrected = correct(two_copies(), health, changed_at=2)
    assert corrected.histograms.tolist() == [histogram]
    assert corrected.unreachable.tolist() == [unreachable_count]
    assert set(corrected.stored_maps.values()) == {"00000"}


def test_a_changed_folder_keeps_its_figures_but_no_copies_that_it_no_longer_wants():
    assert correct(two_copies(), Health.HEALTHY, changed_at=2, is_folder=True).histograms.tolist() == [[0, 0, 12, 0]]
    lowered = correct(two_copies(), Health.HEALTHY, changed_at=2, is_folder=True, copies=1)
    assert lowered.histograms.tolist() == [[0, 12, 0, 0]]
