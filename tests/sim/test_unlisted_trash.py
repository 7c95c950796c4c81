"""A node that has lost the list of a deleted file's blocks cannot tell those blocks from leftovers, so it keeps both."""

import pytest
from simulator.simulation import NodeSpec, cluster
from simulator.world import Parts

from ralnode.api import Held
from ralnode.api.limits import MIB

pytestmark = pytest.mark.slow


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


def erase_a_file_beside_unlisted_trash(parts: Parts, *, shares_blocks: bool):
    """Return the cluster with n1 off, and the blocks that only n0 has: those of the trash, and those of the erased file alone."""
    c = cluster(1, [NodeSpec(512 * MIB)] * 2, parts)
    c.run(15)
    draft = c.add_source("n0", 10, name="draft", copies=1, first_content=1000)
    film = c.add_source("n0", 30, name="film", copies=1, first_content=1000 if shares_blocks else None)
    c.settle()
    node, content = c["n0"], c.world.contents.of(draft.root)
    assert node.remove("draft")
    c.run(10)
    only_here = {key for key in c.world.contents.of(film.root).leaves if c["n1"].disk.held(key) is Held.NO}
    c.crash("n1")
    c.crash("n0")
    node.disk.rot(content.interior[0])
    assert node.disk.read(content.interior[0]) is None
    c.restart("n0")
    c.run(30)
    assert node.erase("film")
    c.run(30)
    return c, only_here.intersection(content.leaves), only_here.difference(content.leaves)


def test_erasing_a_file_spares_the_blocks_of_trash_whose_interior_node_is_on_a_machine_that_is_off(
    parts: Parts,
) -> None:
    c, shared, unshared = erase_a_file_beside_unlisted_trash(parts, shares_blocks=True)
    node = c["n0"]
    assert {node.disk.held(key) for key in shared} == {Held.COPY}
    assert sum("is not freed yet" in line.text for line in node.engine.events) == 1

    c.restart("n1")
    assert node.bring_back("draft")
    c.settle()
    assert {node.disk.held(key) for key in shared} == {Held.COPY}
    assert {node.disk.held(key) for key in unshared} == {Held.NO}


@pytest.mark.parametrize("gone", ["trash", "machine"])
def test_erased_blocks_are_freed_once_the_unlisted_trash_or_the_machine_has_gone(parts: Parts, gone: str) -> None:
    c, _, unshared = erase_a_file_beside_unlisted_trash(parts, shares_blocks=False)
    assert {c["n0"].disk.held(key) for key in unshared} == {Held.COPY}
    if gone == "trash":
        assert c["n0"].erase("draft")
    else:
        c["n0"].forget(c["n1"])
    c.run(10)
    assert {c["n0"].disk.held(key) for key in unshared} == {Held.NO}
