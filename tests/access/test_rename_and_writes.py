"""What a machine writes before it hears of a folder's rename ends up in the renamed folder."""

from contextlib import closing

import pytest
from names.name_tables import Node, Tables, content

from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.query.queries import ReadTransaction


@pytest.fixture
def pool():
    with closing(Tables(2, 2, 2)) as made:
        made.nodes[0].put("family/list", content("first"))
        made.meet()
        yield made


def rename(node, old="family", new="home"):
    node.move(old, new)


def assert_files(pool, labels):
    pool.meet()
    for node in pool.nodes:
        found = {path: row.content for path, row in ReadTransaction(node.table).everything() if row.content.root}
        assert found == {path: content(label) for path, label in labels.items()}


def test_new_files_edits_and_folders_follow_through_two_renames(pool):
    attic, cellar, garage = pool.nodes
    cellar.put("family/list", content("edited"))
    rename(attic)
    rename(attic, "home", "house")
    cellar.put("family/empty", Content(Kind.FOLDER))
    garage.put("family/trip/photo", content("photo"))
    garage.set_policy("family/trip", {"copies": 3})
    assert_files(pool, {"house/list": "edited", "house/trip/photo": "photo"})
    assert [attic.table.exists(path) for path in ("family", "home", "house/empty")] == [False, False, True]
    assert attic.policy("house/trip/photo").copies == attic.copies[content("photo").root] == 3


def test_a_late_write_replaces_nothing_that_its_author_has_not_seen(pool):
    attic, cellar, _ = pool.nodes
    attic.put("family/list", content("theirs"))
    rename(attic)
    attic.put("home/trip", content("file"))
    cellar.put("family/list", content("mine"))
    cellar.put("family/trip/photo", content("photo"))
    cellar.pull(attic)
    assert any("gone or taken: family/trip/photo" in note for note in cellar.told.notes)
    expected = {"home/list": "theirs", "home/list (2)": "mine", "home/trip": "file", "family/trip/photo": "photo"}
    assert_files(pool, expected)


def test_only_a_write_that_knew_of_the_rename_uses_the_old_name_again(pool):
    attic, cellar, _ = pool.nodes
    rename(attic)
    cellar.put("family/late", content("late"))
    pool.meet()
    cellar.put("family/private", content("private"))
    assert_files(pool, {"home/list": "first", "home/late": "late", "family/private": "private"})


def test_a_new_folder_of_the_old_name_does_not_follow_a_concurrent_rename(pool):
    attic, cellar, _ = pool.nodes
    rename(cellar, new="house")
    cellar.put("family/private", content("private"))
    rename(attic)
    assert_files(pool, {"home/list": "first", "house/list": "first", "family/private": "private"})


@pytest.mark.parametrize("first", [1, 2])
def test_late_writes_that_conflict_with_each_other_are_both_kept(pool, first):
    attic, one, other = pool.nodes[0], pool.nodes[first], pool.nodes[3 - first]
    rename(attic)
    for node in pool.nodes[1:]:
        node.put("family/list", content("one" if node is one else "other"))
    one.pull(other)
    other.pull(one)
    one.pull(attic)
    other.pull(one)
    assert_files(pool, {"home/list": "one", "home/list (2)": "other"})


def test_a_machine_that_joins_keeps_its_own_folder_of_the_old_name_out_of_the_shared_one():
    with closing(Tables(2, 2)) as pool:
        attic, newcomer = pool.nodes
        attic.put("family/list", content("first"))
        newcomer.put("family/diary", content("draft"))
        rename(attic)
        newcomer.put("family/diary", content("private"))
        attic.pull(newcomer)
        assert_files(pool, {"home/list": "first", "family/diary": "private"})


def test_late_writes_follow_the_first_change_that_another_machine_makes(pool):
    attic, cellar, _ = pool.nodes
    attic.put("family/list", content("edited"))
    rename(cellar)
    assert_files(pool, {"home/list": "edited"})


def test_late_writes_follow_although_the_node_has_restarted(pool):
    attic, cellar, _ = pool.nodes
    rename(attic)
    cellar.put("family/late", content("late"))
    cellar.names._begin(cellar.table, b"next", 0)
    assert_files(pool, {"home/list": "first", "home/late": "late"})


def test_a_restored_node_leaves_what_it_once_wrote_under_the_old_name_on_purpose(pool):
    attic, cellar, _ = pool.nodes
    restored = Node(pool, 1, 2)
    restored.names._begin(restored.table, b"next", 0)
    restored.pull(attic)
    rename(attic)
    cellar.pull(attic)
    cellar.put("family/private", content("private"))
    pool.nodes.append(restored)
    assert_files(pool, {"home/list": "first", "family/private": "private"})


YEAR_SECONDS = 365 * 86_400


def test_settings_that_protect_files_follow_and_the_others_are_logged(pool):
    attic, cellar, _ = pool.nodes
    rename(attic)
    rename(attic, "home", "house")
    cellar.set_policy("family", {"keep_seconds": YEAR_SECONDS, "copies": 3, "quota_bytes": 5000, "sync": 1})
    cellar.set_policy("family/list", {"keep_seconds": 60, "priority": 1})
    cellar.pull(attic)
    assert [note.partition(" did not follow")[0] for note in cellar.told.notes] == [
        "the change of quota on family",
        "the change of keep and priority on family/list",
    ]
    pool.meet()
    policy = attic.policy("house/list")
    assert (policy.keep_seconds, policy.copies, policy.sync, policy.quota_bytes) == (YEAR_SECONDS, 3, True, 0)


def test_a_setting_that_the_rename_took_along_does_not_follow_again(pool):
    attic, cellar, _ = pool.nodes
    cellar.set_policy("family", {"keep_seconds": YEAR_SECONDS, "quota_bytes": 5000})
    pool.meet()
    rename(attic)
    attic.set_policy("home", {"keep_seconds": 60, "quota_bytes": None})
    cellar.pull(attic)
    assert (cellar.policy("home").keep_seconds, cellar.told.notes) == (60, ())


def test_the_removal_of_a_setting_is_logged(pool):
    attic, cellar, _ = pool.nodes
    cellar.set_policy("family", {"sync": 1})
    pool.meet()
    rename(attic)
    cellar.set_policy("family", {"sync": None})
    cellar.pull(attic)
    assert cellar.policy("home").sync
    assert "the change of sync on family did not follow" in cellar.told.notes[0]


def test_the_settings_of_a_new_folder_of_the_old_name_stay_there(pool):
    attic, cellar, garage = pool.nodes
    rename(cellar, new="house")
    cellar.put("family/private", content("private"))
    cellar.set_policy("family", {"sync": 1})
    garage.pull(cellar)
    rename(attic)
    pool.meet()
    assert [attic.policy(each).sync for each in ("family", "home", "house")] == [True, False, False]
