"""The names of users replicate with their changes, and alter no merge."""

from contextlib import closing

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts
from ralnode.namespace.model import authors
from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.model.encodings import AUTHORS
from ralnode.namespace.model.rows import DAY_MS, FACTS_BYTES_MAX, encode_facts


@pytest.fixture
def pool():
    with closing(Tables(2, 2)) as tables:
        yield tables


def change_as(user, node, work):
    node.change(authors.sign(work, user))


def users(node, path):
    return [version.user for version in reversed(node.names.txn.history(path, 10))]


def test_equal_files_of_two_users_are_one_file(pool):
    for user, node in zip(("ann", "bob"), pool.nodes, strict=True):
        change_as(user, node, lambda batch: batch.put("f", content(1)))
    pool.meet()
    assert [path for path, _ in pool.nodes[0].names.txn.everything("")] == ["f"]
    assert users(pool.nodes[0], "f") == ["ann", "bob"]


@pytest.mark.parametrize("first", ["ann", ""])
def test_the_earlier_of_two_concurrent_deletions_is_named_on_every_node(pool, first):
    pool.nodes[0].put("f", content(1))
    pool.meet()
    for user, node in zip((first, "bob"), pool.nodes, strict=True):
        change_as(user, node, lambda batch: batch.delete("f"))
    pool.meet()
    assert [users(node, "f") for node in pool.nodes] == [["", first]] * 2


def test_the_note_of_a_deletion_lasts_as_long_as_its_files_and_no_longer(pool):
    node = pool.nodes[0]
    node.put("d/e/f", content(1))
    node.write("d/e", {"keep_seconds": 100 * 86_400})
    change_as("ann", node, lambda batch: batch.delete("d"))
    node.expire(pool.now + 99 * DAY_MS)
    assert [each.user for each in node.names.txn.deleted("", 10)] == ["ann"]
    node.expire(pool.now + 101 * DAY_MS)
    assert not list(node.table.rows("r.parent = :parent", parent=AUTHORS))


def test_a_users_change_of_attributes_is_still_an_amendment(pool):
    node = pool.nodes[0]
    first = node.put("f", content(1))
    change_as("ann", node, lambda batch: batch.put("f", content(1), encode_facts(Facts(5)), may_amend=True))
    assert origins_of(node.table.shown_at("f")) == {first}
    assert users(node, "f") == ["", "ann"]


def test_attributes_that_leave_no_room_for_the_name_are_stored_without_it(pool):
    facts = encode_facts(Facts(meta={"a": "b" * (FACTS_BYTES_MAX - 20)}))
    change_as("ann", pool.nodes[0], lambda batch: batch.put("f", content(1), facts))
    pool.meet()
    assert pool.nodes[1].table.shown_at("f").facts == facts


def test_a_file_that_a_user_only_moved_takes_a_concurrent_edit_without_a_conflict(pool):
    one, other = pool.nodes
    one.put("d/f", content(1), encode_facts(Facts(5)))
    one.put("d/g", content(3))
    pool.meet()
    change_as("ann", one, lambda batch: (batch.put("e/h", content(4)), batch.move("d", "e")))
    other.put("d/f", content(2))
    pool.meet()
    files = {path: row.content for path, row in one.names.txn.everything("") if row.content.root}
    assert files == {"e/f": content(2), "e/g": content(3), "e/h": content(4)}
