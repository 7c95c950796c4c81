"""Nodes that promise a petabyte and take nothing: they cost a delay, never the second copy."""

import numpy as np
import pytest
from simulator import liveness
from simulator.simulation import Cluster, NodeSpec, cluster
from simulator.world import Parts

from ralnode.api import Plan, Source, View
from ralnode.api.limits import MIB
from ralnode.engine.options import EngineOptions

INVENTED = [NodeSpec(10**9 * MIB, name=f"invented{number}") for number in range(20)]

pytestmark = pytest.mark.slow


class WantsNothing:
    name, version = "nothing", 1

    def plan(self, view: View) -> Plan:
        return Plan(np.zeros(len(view.blocks), np.uint8))


@pytest.fixture
def two_among_many(parts: Parts) -> Cluster:
    c = cluster(1, [NodeSpec(512 * MIB)] * 2, parts)
    c.run(15)
    for spec in INVENTED:
        c.join(spec, lambda _context: WantsNothing())
    c.run(15)
    return c


def await_second_copy(c: Cluster, film: Source | None, within_seconds: float) -> None:
    assert film is not None
    leaves = c.world.contents.of(film.root).leaves

    def shortfall() -> str:
        copies = liveness.copies_of([c["n0"], c["n1"]])
        count = sum(copies[leaf] < 2 for leaf in leaves)
        return f"{count} blocks lack a copy" if count else ""

    c.run_until(shortfall, within_seconds, "L2")


@pytest.mark.release(reason="it judges speed, evenness or size, and no invariant")
def test_live_ones_delay_the_second_copy_by_the_short_grace(two_among_many: Cluster) -> None:
    c = two_among_many
    for number in range(3):
        await_second_copy(c, c.add_source(f"n{number % 2}", 40, name=f"film {number}"), 20)


@pytest.mark.release(reason="it judges speed, evenness or size, and no invariant")
def test_many_that_die_at_once_delay_it_no_longer(two_among_many: Cluster) -> None:
    """Gossip needs two minutes to find twenty of twenty-two dead."""
    c = two_among_many
    for spec in INVENTED:
        c.crash(spec.name, lose_disk=True)
    await_second_copy(c, c.add_source("n0", 40, name="film"), 30)


@pytest.mark.release(reason="it judges speed, evenness or size, and no invariant")
def test_when_most_die_at_once_what_is_left_is_copied_within_minutes(parts: Parts) -> None:
    """A dead node that had nothing of a block may be planned to get it: it is waited for no longer than those that had."""
    c = cluster(1, [NodeSpec(512 * MIB)] * 22, parts, options=EngineOptions())
    c.run(15)
    film = c.add_source("n0", 200, name="film", copies=3)
    assert film is not None
    c.run(200)
    left = [c[f"n{number}"] for number in range(4)]
    for number in range(4, 22):
        c.crash(f"n{number}", lose_disk=True)
    held = liveness.copies_of(left)
    leaves = [leaf for leaf in c.world.contents.of(film.root).leaves if held[leaf]]
    assert min(held[leaf] for leaf in leaves) == 1

    def shortfall() -> str:
        copies = liveness.copies_of(left)
        return "a last copy is left" if min(copies[leaf] for leaf in leaves) < 2 else ""

    c.run_until(shortfall, 240, "L2")
