"""A node lets go of copies by what it knows when it decides. News that arrives while its disk works comes too late."""

from dataclasses import replace

import pytest
from simulator.simulation import NodeSpec, cluster
from simulator.world import Parts, Timings

from ralnode.api.limits import MIB


@pytest.mark.slow
def test_a_file_that_wants_more_copies_while_one_is_being_released_gets_them_afterwards(parts: Parts) -> None:
    c = cluster(1, [NodeSpec(512 * MIB)] * 2, parts, timings=Timings(save_seconds=0.2))
    c.run(15)
    film = c.add_source("n0", 30, name="film", copies=1)
    c.settle()
    leaver = c["n1"]
    leaver.drain(one_copy=False)
    assert c.clock.run_until_true(lambda: bool(leaver.fetches._leaving), 120, look_every_seconds=0.01)
    let_go_count = c.world.counters["blocks_let_go"]

    content = c.world.contents.of(film.root)
    assert c["n0"].add(replace(content, source=replace(film, copies=2)), "the same film")
    c.run(0.1)
    assert leaver.engine.content_set.get(film.root).copies == 2
    assert c.world.counters["blocks_let_go"] == let_go_count, "the disk is still at work"
    c.run(1)
    assert c.world.counters["blocks_let_go"] > let_go_count
    leaver.stay()
    c.settle()
    for name in ("n0", "n1"):
        assert set(c.world.contents.of(film.root).leaves) <= set(c[name].disk.copies())
