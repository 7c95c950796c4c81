"""A node goes on letting go of copies as soon as it can."""

from __future__ import annotations

from dataclasses import replace

import pytest
from simulator.simulation import OPTIONS, NodeSpec, cluster
from simulator.world import Parts

from ralnode.api.limits import MIB


@pytest.mark.slow
def test_a_drain_ends_when_peers_return_that_have_no_updates(parts: Parts) -> None:
    options = replace(OPTIONS, repair_grace_seconds=600.0, repair_grace_last_copy_seconds=600.0)
    c = cluster(1, [NodeSpec(100 * MIB)] * 3, parts, options=options)
    c.run(5)
    c.add_source("n0", 12)
    c.run(5)
    c["n0"].drain()
    c.run(8)
    assert not c["n0"].engine.is_drained, "a node that has just started lets go of nothing"
    c.partition(["n0"])
    c.run(80)
    c.heal()
    c.run(90)
    assert c["n0"].engine.is_drained
