"""An explicit add of unchanged files against removals that its node has not heard of."""

import random
from contextlib import closing

import pytest
from names.name_tables import Tables, content

from ralnode.namespace.model.encodings import ADDED
from ralnode.namespace.model.rows import DAY_MS
from ralnode.namespace.write.add_rules import AddTarget, NewFile, add


@pytest.fixture
def pool():
    with closing(Tables(2, 2, 2)) as tables:
        add_files(tables.nodes[1], "xyz")
        tables.meet()
        yield tables


def add_files(node, names):
    files = [NewFile(name, content(name)) for name in names]
    return node.change(lambda batch: add(batch, files, AddTarget("d", "b:/d", is_explicit=True)))


def live(pool):
    pool.meet()
    (names,) = {"".join(name for name in "xyz" if node.table.shown_at(f"d/{name}")) for node in pool.nodes}
    return names


def gossip(pool, chance):
    for _ in range(chance.randrange(8)):
        one, other = chance.sample(pool.nodes, 2)
        one.pull(other)


def pass_days(pool, days, nodes):
    pool.now += days * DAY_MS
    for node in nodes:
        node.expire(pool.now)


@pytest.mark.slow_cases(spare=2)
@pytest.mark.release_cases(spare=3)
@pytest.mark.parametrize("seed", range(60))
def test_an_add_outlives_an_earlier_removal_but_not_a_later_one(pool, seed):
    (a, b, c), chance = pool.nodes, random.Random(seed)
    chance.choice([a.delete, a.erase])("d")
    pass_days(pool, chance.choice([0, 10, 60]), pool.nodes)
    before = b.rows()
    assert add_files(b, "xy").same_count == 2
    assert b.rows() == before
    c.pull(chance.choice([a, b]))
    pass_days(pool, chance.choice([0, 10, 60]), pool.nodes)
    gossip(pool, chance)
    assert live(pool) == "xy"
    assert a.table.shown_at("d/x").content == content("x")
    add_files(b, "xy")
    remover = chance.choice([a, c])
    remover.pull(b)
    chance.choice([remover.delete, remover.erase])("d/x")
    pass_days(pool, chance.choice([0, 10, 60]), pool.nodes)
    gossip(pool, chance)
    assert live(pool) == "y"


def test_a_third_node_keeps_the_file_and_its_blocks_while_the_adder_is_away(pool):
    a, b, c = pool.nodes
    a.erase("d")
    add_files(b, "x")
    c.pull(b)
    c.pull(a)
    assert c.table.shown_at("d/x")
    assert content("x").root not in c.told.erased


def test_a_later_removal_is_not_hidden_by_an_earlier_one(pool):
    a, b, c = pool.nodes
    a.delete("d")
    add_files(b, "xy")
    c.pull(b)
    c.delete("d/x")
    a.pull(c)
    b.pull(a)
    assert live(pool) == "y"


def test_an_edit_elsewhere_stays_the_current_version(pool):
    a, b, _ = pool.nodes
    a.put("d/x", content("edited"))
    add_files(b, "xyz")
    pool.meet()
    assert [row.content for row in b.table.live_at("d/x")] == [content("edited")]


def test_repeated_adds_leave_one_note(pool):
    for _ in range(5):
        add_files(pool.nodes[1], "xyz")
    pass_days(pool, 2, pool.nodes)
    assert len(list(pool.nodes[1].table.rows("r.parent = :parent", parent=ADDED))) == 1


@pytest.mark.parametrize("seed", range(10))
def test_an_add_outlives_a_removal_after_which_the_name_was_used_again(pool, seed):
    a, b, _ = pool.nodes
    a.delete("d/x")
    a.put("d/x", content("another"))
    add_files(b, "xyz")
    gossip(pool, random.Random(seed))
    pool.meet()
    for node in pool.nodes:
        assert {row.content for row in node.table.live_at("d/x")} == {content("x"), content("another")}


def test_removals_on_two_nodes_leave_no_second_folder(pool):
    a, b, _ = pool.nodes
    a.delete("d/x")
    b.delete("d/y")
    pool.meet()
    a.delete("d/z")
    pool.meet()
    for node in pool.nodes:
        assert {node.table.shown_path(row) for row in node.table.live_at("d")} == {"d"}
