"""Two machines that speak as one node are told from one that was started again."""

from ralnode.engine.cluster.clone_detector import CloneDetector

ANN = b"a" * 32
FIRST, SECOND, THIRD = 5, 4, 3


def test_restarts_are_one_machine() -> None:
    runs = CloneDetector()
    for at, run in ((0, FIRST), (100, SECOND), (101, FIRST), (159, FIRST), (200, SECOND), (300, THIRD), (900, THIRD)):
        runs.heard(ANN, run, at)
        assert not runs.is_cloned(ANN, at)


def test_two_that_take_turns_are_two_machines_until_one_is_silent() -> None:
    runs = CloneDetector()
    for at in range(0, 100, 10):
        runs.heard(ANN, (FIRST, SECOND)[at // 10 % 2], at)
    assert runs.is_cloned(ANN, 100)
    assert not runs.is_cloned(ANN, 2000)
