"""Cache that a store has evicted is offered to nobody, and hides no loss."""

from __future__ import annotations

import pytest
from simulator.simulation import NodeSpec, cluster
from simulator.world import Parts

from ralnode.api import Held
from ralnode.api.limits import MIB


@pytest.mark.slow
def test_evicted_cache_makes_no_file_count_as_readable(parts: Parts) -> None:
    c = cluster(1, [NodeSpec(100 * MIB)] * 3, parts)
    c.run(15)
    film = c.add_source("n0", 12)
    c.run(20)
    survivor = c["n0"]
    survivor.drain()
    c.run(20)
    assert survivor.disk.cache_bytes == 12 * MIB
    survivor.disk.reserve(95 * MIB)
    survivor.disk.unreserve(95 * MIB)
    assert any(survivor.disk.held(key) is Held.NO for key in c.world.contents.of(film.root).leaves)
    c.run(15)
    c.crash("n1")
    c.crash("n2")
    c.run(20)
    assert set(survivor.engine.damage(survivor.now)) == {film.root}
