"""A file that a user puts into a watched folder is stored, although the pool has, or had, the same content."""

import os
from contextlib import closing

import pytest
from names.name_tables import Tables, content

from ralnode.files.ingest.file_index import IndexEntry, Presence
from ralnode.localfs.model import FILE, Stamp
from ralnode.namespace.write.add_rules import NewFile
from ralnode_watch.reconcile import LocalFile, Reconciler

PHOTO = content("photo")
INDEXED = IndexEntry(b"photo", FILE, Stamp(5, 10, 7, 10), 10, PHOTO.root)


def publish(node, now, before):
    """Have a watcher find the file, and return the new index entry."""
    local = LocalFile(NewFile("d/photo", PHOTO), now, before)
    (version,) = node.change(lambda batch: Reconciler(batch, "b", "b:/d", "d", is_adopting=False).apply([local]))
    return now._replace(version=version)


@pytest.mark.parametrize("removal", ["delete", "erase"])
@pytest.mark.parametrize(
    ("indexed", "stamp", "stays"),
    [
        pytest.param(None, Stamp(5, 10, 8, 20), True, id="new file"),
        pytest.param({}, Stamp(5, 20, 7, 20), True, id="cp"),
        pytest.param({}, Stamp(5, 10, 7, 20), True, id="cp -p"),
        pytest.param({"presence": Presence.GONE}, Stamp(5, 10, 8, 20), True, id="put back"),
        pytest.param({}, Stamp(5, 10, 8, 10), False, id="card mounted again"),
        pytest.param({"stamp": Stamp(5, 10, 7, -1)}, INDEXED.stamp, False, id="read again for its blocks"),
    ],
)
def test_only_a_written_file_outlives_an_earlier_removal_on_a_machine_that_is_apart(removal, indexed, stamp, stays):
    with closing(Tables(2, 2)) as pool:
        a, b = pool.nodes
        before = publish(b, INDEXED, None)
        pool.meet()
        getattr(a, removal)("d/photo")
        pool.now += 1000
        rows = b.rows()
        publish(b, INDEXED._replace(stamp=stamp), None if indexed is None else before._replace(**indexed))
        assert b.rows() == rows
        pool.meet()
        assert [node.table.shown_at("d/photo") is not None for node in pool.nodes] == [stays, stays]


@pytest.mark.slow
async def test_a_file_that_is_put_back_after_the_pool_has_replaced_it_is_stored_again(lab):
    await lab.store({"plan": b"first"})
    (lab.path / "plan").unlink()
    await lab.settle()
    await lab.edit_in_pool("plan", b"second")
    lab.write("plan", b"first")
    os.utime(lab.path / "plan", (1e9, 1e9))
    await lab.settle()
    assert await lab.pool() == {"plan": b"second", "plan (from pi)": b"first"}
