"""An erase takes from the snapshots what its question has named, and nothing that belongs to another file."""

from contextlib import closing
from functools import partial

import pytest
from names.name_tables import Tables, content

from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.snapshots import catalogue, changes
from ralnode.namespace.snapshots.erasure import erase_everywhere, erase_in_snapshots, snapshots_reached
from ralnode.namespace.write.erase_deleted import erase_deleted


@pytest.fixture
def node():
    """A node whose folder `app` has the snapshot `before`."""
    with closing(Tables(2, 2)) as pool:
        attic = pool.nodes[0]
        attic.put("app/db", content("db"))
        attic.put("app/log", content("log"))
        add(attic, "before")
        yield attic


def add(node, name):
    node.change(partial(changes.add_snapshot, folder="app", name=name, random_id=name))


def erased_from(node, name="before"):
    snapshot = catalogue.find_snapshot(node.table, "app", name)
    return list(catalogue.state_of(node.table, snapshot, "app").missing_paths)


def erase(node, path):
    """Erase a path, and return the names of the snapshots that its question would have named."""
    reached = node.change(partial(snapshots_reached, path=path))
    erasure = node.change(partial(erase_everywhere, path=path))
    assert {each.top for each in reached} == {each.top for each in (*erasure.changed, *erasure.removed)}
    return [each.name for each in reached]


def delete(node, path):
    """Move a path to the trash, and return a function that erases this item of the trash."""
    node.delete(path)
    deleted_ms = max(row.ended for row in node.table.all_rows() if row.path.startswith(path))

    def work(batch):
        erase_deleted(batch, path, deleted_ms)
        return erase_in_snapshots(batch, path, made_before_ms=deleted_ms)

    return partial(node.change, work)


def test_the_question_names_the_snapshot_of_a_renamed_folder(node):
    node.move("app", "broken")
    assert erase(node, "broken") == ["before"]
    assert catalogue.all_snapshots(node.table) == []


def test_erasing_a_folder_that_was_set_aside_spares_the_files_that_are_back_under_their_names(node):
    node.move("app", "broken")
    node.put("app/db", content("db"))
    node.put("app/log", content("restored and continued"))
    assert (erase(node, "broken"), erased_from(node)) == ([], [])


def test_an_erase_spares_an_earlier_file_that_had_the_former_name(node):
    node.delete("app/db")
    node.put("app/db", content("another"))
    node.move("app/db", "moved")
    assert (erase(node, "moved"), erased_from(node)) == ([], [])


def test_erasing_a_deleted_folder_spares_the_names_that_are_in_use_again(node):
    erase_item = delete(node, "app")
    node.put("app/db", content("another"))
    assert not erase_item().removed
    assert erased_from(node) == ["app/log"]


def test_erasing_a_deleted_file_spares_the_snapshots_that_were_made_after_its_deletion(node):
    erase_item = delete(node, "app/db")
    node.put("app/db", content("another"))
    add(node, "later")
    node.move("app/db", "app/renamed")
    erase_item()
    assert erased_from(node, "later") == []


def test_an_earlier_state_of_the_whole_pool_has_no_row_of_a_snapshot(node):
    rows = ReadTransaction(node.table).at("", node.table.value("clock") + 1)
    assert [row.path for row in rows if row.content.root] == ["app/db", "app/log"]
