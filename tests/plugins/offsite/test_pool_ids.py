"""The ids with which a pool tags its snapshots."""

from contextlib import closing
from functools import partial

from names.name_tables import Tables

from ralnode_offsite.pool_ids import _adopt


def ids_of(node, drawn):
    return node.change(partial(_adopt, (), drawn)).ids


def test_a_pool_keeps_both_ids_that_its_machines_drew_while_they_were_apart():
    with closing(Tables(2, 2)) as pool:
        attic, cellar = pool.nodes
        assert (ids_of(attic, "pool-a"), ids_of(cellar, "pool-b")) == (("pool-a",), ("pool-b",))
        for _ in range(2):
            pool.meet()
            assert [sorted(ids_of(node, "pool-c")) for node in pool.nodes] == [["pool-a", "pool-b"]] * 2
