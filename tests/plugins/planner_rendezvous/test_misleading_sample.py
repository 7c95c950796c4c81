"""No node gets more than its room, even if the sample on which the plan was solved is unlike the whole."""

import pytest

from ralnode.api import PlanNode, View
from ralnode.testing.planner_views import make_blocks
from ralnode_planner_rendezvous import points, scheme


@pytest.mark.parametrize("node_count", [3, scheme.MANY_NODES])
def test_a_sample_that_is_too_light_overfills_no_node(monkeypatch, node_count):
    def first_ten(blocks, kinds, nodes):
        return points.chosen(blocks, kinds, slice(10), nodes.rooms)

    monkeypatch.setattr(scheme, "points_max", lambda _: 100)
    monkeypatch.setattr(scheme, "sample", first_ten)
    blocks = make_blocks(1, 2000)
    room_bytes = int(blocks.sizes.sum()) // node_count
    nodes = tuple(PlanNode(bytes([number]) * 32, room_bytes, "") for number in range(node_count))
    solved = scheme.Scheme.of(View(nodes[0].id, nodes, blocks))
    for position in range(node_count):
        (kept,) = solved.ranks(position).nonzero()
        assert room_bytes // 2 < blocks.sizes[kept].sum() <= room_bytes
        assert position in solved.owners_of_block(int(kept[0]))
