"""Mixed accidents drawn from seeds: seeds that failed once, fixed ones, and fresh ones that nobody has picked.

A seed decides everything, so the same code and seed always give the same result. Fresh seeds come in two kinds:

- Every check plays a few that follow from the version number. They change with each release, but a second run never differs.
- `check --release` also plays many that are drawn anew in each run, to search for faults that nobody has seen.

A failure names its seed, what was done, and the command that repeats it. Mend the cause, and add the seed to regressions.txt.
`RALNODE_SIM_SEEDS=N` plays N drawn seeds instead of the usual fresh ones; with `RALNODE_SIM_FIRST_SEED` they count up from there.
"""

import os
from pathlib import Path
from random import Random, SystemRandom

import pytest
from simulator.chaos_schedule import ChaosSchedule
from simulator.simulation import cluster
from simulator.world import Parts

from ralnode import __version__
from ralnode.engine.cluster.features import FILE_GROUPS
from ralnode.engine.events import FeatureActivated

REGRESSIONS = Path(__file__).with_name("regressions.txt")
FIXED = range(40)
ACTS = 20
SIZES = (2, 3, 4, 6)
QUICK_COUNT, CI_COUNT, RELEASE_COUNT = 2, 8, 200
"""How many fresh seeds each check plays. One takes about 1.5 seconds."""


def regressions() -> list[int]:
    lines = (line.partition("#")[0].strip() for line in REGRESSIONS.read_text().splitlines())
    return [int(line) for line in lines if line]


def fresh_cases() -> list:
    """List the cases by position. Seeds are drawn later, since parallel workers must all collect the same cases."""
    if asked := os.environ.get("RALNODE_SIM_SEEDS"):
        return [pytest.param(position, True, id=f"drawn-{position}") for position in range(int(asked))]
    return [
        *(
            pytest.param(n, False, id=str(n), marks=[pytest.mark.slow] if n >= QUICK_COUNT else [])
            for n in range(CI_COUNT)
        ),
        *(pytest.param(n, True, id=f"drawn-{n}", marks=pytest.mark.release) for n in range(RELEASE_COUNT)),
    ]


def fresh_seed(position: int, is_drawn: bool) -> int:
    if is_drawn and (first := os.environ.get("RALNODE_SIM_FIRST_SEED")):
        return int(first) + position
    rng = SystemRandom() if is_drawn else Random(f"{__version__}/{position}")
    return rng.randrange(100_000, 1_000_000_000)


def play(seed: int, parts: Parts, *, may_group: bool = True) -> None:
    """Up to twelve nodes, twenty acts, then all must be well. The pool of an odd seed uses file groups."""
    rng = Random(f"{seed}/play")
    c = cluster(seed, rng.choice(SIZES), parts)
    if may_group and seed % 2:
        c["n0"].send_event(FeatureActivated(FILE_GROUPS))
    faults = ChaosSchedule(c, rng)
    try:
        faults.play(ACTS)
        faults.note("faults stop")
        c.settle()
        assert not c.world.counters["gave up"], "a node was taken for a copy"
    except Exception as error:
        log = "\n".join(faults.log)
        again = (
            f"RALNODE_SIM_FIRST_SEED={seed} RALNODE_SIM_SEEDS=1 sh packaging/check tests/sim/test_seeds.py -k drawn-"
        )
        raise AssertionError(
            f"seed {seed} failed: {type(error).__name__}: {error}\n{log}\nTo repeat it: {again}"
        ) from error


@pytest.mark.slow
@pytest.mark.release_cases(spare=3)
@pytest.mark.parametrize("seed", regressions())
def test_seeds_that_failed_once_hold(seed: int, parts: Parts) -> None:
    play(seed, parts)
    if seed % 2:  # it may have failed without groups
        play(seed, parts, may_group=False)


@pytest.mark.release_cases(spare=10)
@pytest.mark.slow
@pytest.mark.parametrize("seed", FIXED)
def test_fixed_seeds_hold(seed: int, parts: Parts) -> None:
    play(seed, parts)


@pytest.mark.release_cases(spare=3)
@pytest.mark.parametrize(("position", "is_drawn"), fresh_cases())
def test_fresh_seeds_hold(position: int, is_drawn: bool, parts: Parts) -> None:
    play(fresh_seed(position, is_drawn), parts)


def test_only_drawn_seeds_differ_between_runs_and_each_can_be_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("RALNODE_SIM_FIRST_SEED", raising=False)
    assert fresh_seed(0, False) == fresh_seed(0, False) != fresh_seed(1, False)
    assert len({fresh_seed(0, True) for _ in range(10)}) > 1
    monkeypatch.setenv("RALNODE_SIM_FIRST_SEED", "910077")
    assert [fresh_seed(position, True) for position in range(2)] == [910077, 910078]
