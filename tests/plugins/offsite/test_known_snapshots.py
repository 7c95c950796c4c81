"""Which snapshots in a repository keep the copy of a node with an absent peer from counting."""

from contextlib import closing
from datetime import UTC, datetime
from functools import partial

import pytest
from names.name_tables import Tables

from ralnode.namespace.model.pool_settings import write_settings
from ralnode.namespace.query.queries import ReadTransaction
from ralnode_offsite.known_snapshots import KnownSnapshots, add_note, read_known
from ralnode_offsite.restore.repository import SavedSnapshot

CASES = {
    "after the last contact": ({"contact_ms": 40}, {}, True),
    "before the last contact": ({"contact_ms": 60}, {}, False),
    "noted after the saved contact": ({"contact_ms": 10, "noted_ms": (20, 50)}, {}, False),
    "a later copy went to another repository": ({"contact_ms": 10, "noted_ms": (20, 70)}, {}, True),
    "older than all notes": ({"noted_ms": (60, 70)}, {}, False),
    "made unseen": ({"noted_ms": (20,)}, {}, True),
    "made unseen, before a later doubt": ({"noted_ms": (20,), "contact_ms": 60}, {}, True),
    "the pool's first, made unseen": ({"pool_id_ms": 40}, {}, True),
    "nobody is absent": ({"noted_ms": (20,), "absent": ()}, {}, False),
    "a recorded run of 0.5.0": ({"noted_ms": (20,), "success_began_ms": 45, "success_ended_ms": 55}, {}, False),
    "a later run of 0.5.0": ({"success_began_ms": 35, "success_ended_ms": 45}, {}, True),
    "incomplete": ({"contact_ms": 40}, {"is_complete": False}, False),
    "of another pool": ({"noted_ms": (20,)}, {"pool": "pool-b"}, False),
    "with an id that may be this pool's": ({"contact_ms": 40}, {"pool": "pool-b"}, True),
    "of the pool that was restored": ({"pool_id_ms": 60}, {}, False),
}


def snapshot(unix_ms, pool="pool-a", is_complete=True):
    time = datetime.fromtimestamp(unix_ms / 1000, UTC)
    return SavedSnapshot("1" * 64, time, is_complete, "", (), 0, 0, frozenset({pool}), True)


def known_to(node):
    return node.change(lambda batch: read_known(("attic",), 0, ReadTransaction(batch.table)))


@pytest.mark.parametrize(("knowledge", "traits", "is_unheard"), CASES.values(), ids=CASES)
def test_a_snapshot_is_unheard_unless_the_node_has_evidence_of_it(knowledge, traits, is_unheard):
    known = KnownSnapshots(**{"absent": ("attic",), **knowledge})
    assert bool(known.find_unheard([snapshot(50, **traits)], ["pool-a"])) == is_unheard


def test_another_pool_in_the_repository_neither_hides_a_snapshot_nor_stands_in_the_way():
    snapshots = [snapshot(70, "pool-b"), snapshot(50)]
    assert KnownSnapshots(("attic",), 40).find_unheard(snapshots, ["pool-a"]) == snapshots[1]
    assert KnownSnapshots(("attic",), 60).find_unheard(snapshots, ["pool-a"]) is None


def test_the_notes_of_two_machines_are_merged_and_bounded():
    with closing(Tables(2, 2)) as pool:
        attic, cellar = pool.nodes
        attic.change(lambda batch: write_settings(batch, "offsite", {"snapshots": " ".join(map(str, range(1, 101)))}))
        cellar.change(partial(add_note, 101))
        pool.meet()
        cellar.change(partial(add_note, 102))
        assert known_to(cellar).noted_ms == tuple(range(3, 103))
