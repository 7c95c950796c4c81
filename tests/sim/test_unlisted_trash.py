"""A node that has lost the list of a deleted file's blocks cannot tell those blocks from leftovers, so it keeps both."""

from ralnode.api import Held
from ralnode.api.limits import MIB
from ralnode.testing.simulation import NodeSpec, cluster
from ralnode.testing.world import Parts


def test_the_only_copies_of_a_deleted_file_stay_while_its_interior_node_is_on_a_machine_that_is_off(
    parts: Parts,
) -> None:
    c = cluster(1, [NodeSpec(512 * MIB)] * 2, parts)
    c.run(15)
    film = c.add_source("n0", 30, name="film", copies=1)
    c.settle()
    node, content = c["n0"], c.world.contents.of(film.root)
    assert node.remove("film")
    c.run(10)
    only_here = [key for key in content.leaves if c["n1"].disk.held(key) is Held.NO]
    leftover = c.world.blocks(c.world.contents.make("leftover", 1, MIB, 1, 0, None).leaves)
    node.disk.put(leftover)
    c.crash("n1")
    c.crash("n0")
    node.disk.rot(content.interior[0])
    assert node.disk.read(content.interior[0]) is None
    c.restart("n0")
    c.run(180)
    assert {node.disk.held(key) for key in only_here} == {Held.COPY}

    c.restart("n1")
    assert node.bring_back("film")
    c.settle()
    assert {node.disk.held(key) for key in only_here} == {Held.COPY}
    assert node.disk.held(leftover[0].key) is Held.CACHED, "leftovers are freed once every file's blocks are known"
