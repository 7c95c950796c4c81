"""A quota counts a version that was edited in place by its new leaves, and never less than the pool stores."""

from dataclasses import replace

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts
from ralnode.api.policy import QuotaError
from ralnode.namespace.model import folder_quotas, patches
from ralnode.namespace.model.rows import DAY_MS, encode_facts

MB = 1_000_000


def large(label, size_bytes=100 * MB):
    return replace(content(label, size_bytes), leaf_count=100)


@pytest.fixture
def node():
    tables = Tables(1)
    tables.nodes[0].put("top/file", large(0))
    yield tables.nodes[0]
    tables.close()


def edit(node, label, new_bytes, path="top/file", base=None):
    meta = patches.describe(large(label), new_bytes, base or node.table.shown_at(path))
    node.put(path, large(label), encode_facts(Facts(meta=meta)), may_thin=False)
    return node.table.shown_at(path)


def evict(node, *rows):
    node.evict([node.table.by_id(row.id) for row in rows])


def used_mb(node, folder="top"):
    return folder_quotas.usage(node.table, folder).used_bytes / MB


def test_each_edit_adds_its_new_bytes_and_only_those_are_trash(node):
    for label, new_bytes in enumerate((MB, 3 * MB, 0), 1):
        edit(node, label, new_bytes)
    assert folder_quotas.usage(node.table, "top")[:2] == (104 * MB, 4 * MB)


def test_a_version_counts_the_edits_of_those_before_it_that_are_gone_up_to_its_size(node):
    rows = [edit(node, label, 30 * MB) for label in range(1, 6)]
    evict(node, rows[0])
    assert used_mb(node) == 250
    evict(node, *rows[1:4])
    assert used_mb(node) == 200


def test_the_oldest_version_that_is_left_counts_in_full(node):
    first = node.table.shown_at("top/file")
    second, _ = edit(node, 1, MB), edit(node, 2, MB)
    evict(node, first)
    assert used_mb(node) == 101
    evict(node, second)
    assert used_mb(node) == 100


def test_two_edits_of_one_base_count_both(node):
    base = node.table.shown_at("top/file")
    edit(node, 1, 2 * MB)
    edit(node, 2, 2 * MB, "top/copy", base)
    assert used_mb(node) == 104


def test_a_version_counts_in_full_where_its_base_is_not(node):
    edit(node, 1, MB)
    node.move("top/file", "other/file")
    assert (used_mb(node), used_mb(node, "other")) == (101, 100)


def test_a_quota_takes_edits_until_their_new_bytes_fill_it(node):
    node.set_policy("top", {"quota_bytes": 103 * MB})
    for label in range(1, 4):
        edit(node, label, MB)
    with pytest.raises(QuotaError):
        edit(node, 4, MB)
    assert node.table.shown_at("top/file").content == large(3)


def test_a_mark_that_was_copied_to_another_content_saves_nothing(node):
    node.put("top/file", large(2), edit(node, 1, MB).facts)
    assert used_mb(node) == 201


@pytest.mark.parametrize("mark", ["", "a b c d", "{family} 1 2 {end}", "{family} -1 -1 {end}", "{family} 1 1 {end} 5"])
def test_a_malformed_mark_saves_nothing(node, mark):
    text = mark.format(family=large(0).root.hex(), end=large(1).root[-8:].hex())
    node.put("top/file", large(1), encode_facts(Facts(meta={"patch of": text})))
    assert used_mb(node) == 200


def test_a_shortened_version_does_not_hide_the_size_of_a_longer_one(node):
    base, short = node.table.shown_at("top/file"), large(1, 2 * MB)
    node.put("top/file", short, encode_facts(Facts(meta=patches.describe(short, 0, base))))
    assert used_mb(node) == 100
    edit(node, 2, MB, "top/copy", base)
    evict(node, base)
    assert used_mb(node) == 100


def test_evicting_an_edit_makes_room_only_for_what_it_added(node):
    for label in range(1, 6):
        edit(node, label, MB)
    node.release(list(node.rows().values()))
    node.pool.now += 8 * DAY_MS
    node.set_policy("top", {"quota_bytes": 106 * MB})
    with pytest.raises(QuotaError):
        node.put("top/other", large("other", 50 * MB))
    node.put("top/other", large("other", 4 * MB))
    assert (used_mb(node), len(node.rows())) == (106, 4)
