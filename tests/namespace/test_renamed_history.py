"""The trash, the versions and the past states of files and folders, also after they were renamed."""

from contextlib import closing
from functools import partial

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts
from ralnode.api.access import User
from ralnode.api.past import MixedRestoreError
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, NEVER, Content, Kind, decode_facts, encode_facts
from ralnode.namespace.model.users import user_grant, write_user
from ralnode.namespace.query.moments import FollowedPast
from ralnode.namespace.renames import records
from ralnode.namespace.renames.records import RECORD_PATH, moves_in
from ralnode.namespace.snapshots import catalogue, changes
from ralnode.namespace.snapshots.erasure import erase_everywhere, snapshots_reached
from ralnode.namespace.write import lineage
from ralnode.namespace.write.erase_deleted import erase_deleted
from ralnode.namespace.write.restore import restore_as_of, restore_deleted

LABELS = {content(label).root: label for label in ("one", "two", "three", "gone", "other", "same")}


@pytest.fixture
def pool():
    with closing(Tables(2, 2)) as made:
        yield made


@pytest.fixture
def node(pool):
    return pool.nodes[0]


def write(node, path, *labels):
    """Write some versions, each an hour before the next change."""
    for label in labels:
        node.put(path, content(label), keeps=True)
        node.pool.now += HOUR_MS


def delete(node, path):
    node.delete(path)
    deleted_ms = node.table.value("clock")
    node.pool.now += HOUR_MS
    return deleted_ms


def files(node):
    return {path: LABELS[row.content.root] for path, row in node.names.txn.everything() if row.content.root}


def trash(node, folder="", words=""):
    return [each.path for each in node.names.txn.deleted(folder, 100, words)]


def versions(node, path):
    return {LABELS[each.row.content.root] for each in node.names.txn.history(path, 100)}


def kept(node):
    return {LABELS[row.content.root] for row in node.rows().values()}


def restore(node, path, *arguments):
    return node.change(lambda batch: restore_deleted(batch, path, *arguments))


def grant(node, name, *folders, may_write=False):
    user = User(name, name, user_grant(folders, folders if may_write else (), is_admin=False), "hash")
    node.change(lambda batch: write_user(batch, user))


# --- the trash --------------------------------------------------------------------------------------------------------


def test_a_deleted_file_stays_listed_when_its_name_is_used_again_and_comes_back_beside_it(node):
    write(node, "x/f.txt", "gone")
    delete(node, "x/f.txt")
    write(node, "x/f.txt", "one", "two")
    assert trash(node) == ["x/f.txt"]
    assert restore(node, "x/f.txt").numbered == ["x/f (2).txt"]
    assert (files(node), trash(node)) == ({"x/f.txt": "two", "x/f (2).txt": "gone"}, [])


def test_a_name_that_is_taken_within_a_minute_is_a_save(node):
    write(node, "x/f", "one")
    node.delete("x/f")
    node.pool.now += 59_000
    write(node, "x/f", "two")
    assert trash(node) == []


def test_a_file_that_was_brought_back_leaves_the_trash(node):
    write(node, "x/f", "one")
    delete(node, "x/f")
    restore(node, "x/f")
    write(node, "x/f", "two")
    assert trash(node) == []


def test_a_file_whose_name_a_folder_has_taken_comes_back_beside_it(node):
    write(node, "x/f", "gone")
    delete(node, "x/f")
    write(node, "x/f/inner", "one")
    assert trash(node) == ["x/f"]
    restore(node, "x/f")
    assert (files(node), trash(node)) == ({"x/f/inner": "one", "x/f (2)": "gone"}, [])


def test_no_file_comes_back_beside_a_granted_folder(node):
    write(node, "home/kid", "gone")
    delete(node, "home/kid")
    write(node, "home/kid/f", "one")
    grant(node, "kid", "home/kid", may_write=True)
    assert restore(node, "home/kid").taken == ["home/kid"]
    assert files(node) == {"home/kid/f": "one"}


def test_each_deleted_file_of_one_name_is_an_item_of_its_own(node):
    write(node, "x/stays", "other")
    times = []
    for label in ("one", "two", "three"):
        write(node, "x/f", label)
        times.append(delete(node, "x/f"))
    assert trash(node) == ["x/f"] * 3
    assert node.change(lambda batch: erase_deleted(batch, "x/f", times[1])).file_count == 1
    assert kept(node) == {"other", "one", "three"}
    restore(node, "x/f", times[0])
    assert (files(node)["x/f"], trash(node)) == ("one", ["x/f"])


def test_erasing_a_deleted_file_spares_the_later_file_of_its_name(node):
    write(node, "f", "one", "gone")
    deleted_ms = delete(node, "f")
    write(node, "f", "two", "three")
    node.change(lambda batch: erase_deleted(batch, "f", deleted_ms))
    assert kept(node) == {"two", "three"}


@pytest.mark.parametrize("earlier", ["x/f", "x/sub/f", "x/sub"])
def test_a_folder_comes_back_without_what_was_deleted_before_one_command_removed_it(node, earlier):
    write(node, "x/sub/f" if "sub" in earlier else "x/f", "gone")
    write(node, "x/g", "one")
    node.delete(earlier)
    node.delete("x")
    assert [each.file_count for each in node.names.txn.deleted("", 10)] == [1]
    restore(node, "x")
    assert files(node) == {"x/g": "one"}
    assert len(trash(node)) == 1


def test_a_folder_that_was_emptied_and_then_removed_comes_back_whole(node):
    for path in ("x/f", "x/sub/g"):
        write(node, path, "one")
    for path in ("x/sub/g", "x/sub", "x/f", "x"):
        node.delete(path)
    restore(node, "x")
    assert files(node).keys() == {"x/f", "x/sub/g"}


@pytest.mark.parametrize("days", [8, 45])
def test_a_returning_machine_does_not_put_a_renamed_folder_into_the_trash(pool, days):
    attic, laptop = pool.nodes
    for path, label in (("x/f", "one"), ("x/edited", "two"), ("deleted", "gone")):
        write(attic, path, label)
    pool.meet()
    attic.move("x", "y")
    attic.delete("deleted")
    pool.now += (days - 1) * DAY_MS
    write(attic, "y/edited", "three")
    pool.now += DAY_MS
    attic.expire(pool.now)
    pool.meet()
    assert set(trash(laptop)) == {"deleted"}


# --- a file's versions ------------------------------------------------------------------------------------------------


def test_versions_follow_a_file_through_renames_and_moves(node):
    grant(node, "kid", "b")
    write(node, "a/f", "one", "two")
    node.move("a/f", "a/g")
    write(node, "a/g", "three")
    node.move("a", "b/a")
    node.move("b/a/g", "h")
    assert versions(node, "h") == {"one", "two", "three"}


def test_versions_of_an_earlier_file_of_a_former_name_do_not_follow(node):
    write(node, "f", "gone")
    delete(node, "f")
    write(node, "f", "one", "two")
    node.move("f", "g")
    assert versions(node, "g") == {"one", "two"}


def test_equal_files_that_move_together_keep_their_own_versions(node):
    grant(node, "kid", "y")
    write(node, "x/a/f", "one", "same")
    write(node, "x/b/f", "two", "same")
    node.move("x", "y")
    assert not moves_in(node.table).all
    assert (versions(node, "y/a/f"), versions(node, "y/b/f")) == ({"one", "same"}, {"two", "same"})
    node.erase("y/a/f")
    assert kept(node) == {"two", "same"}


@pytest.mark.parametrize("erased", ["y", "y/f"])
@pytest.mark.parametrize("has_record", [True, False])
def test_an_erase_reaches_the_versions_under_earlier_names(node, erased, has_record):
    if not has_record:
        grant(node, "kid", "y")
    write(node, "x/e", "one", "two")
    node.move("x/e", "x/f")
    write(node, "x/f", "three")
    node.move("x", "y")
    node.erase(erased)
    assert kept(node) == set()


@pytest.mark.parametrize(("erased", "other"), [("f~", "f"), ("f", "f~")])
def test_an_erase_spares_and_names_the_versions_of_another_present_file(node, erased, other):
    write(node, "f", "one", "two")
    node.move("f", "f~")
    write(node, "f", "three")
    assert node.change(lambda batch: (batch.erase(erased), batch.sharing_files)[1]) == [other]
    assert versions(node, other) >= {"one", "two"}
    assert ("three" in kept(node)) == (other == "f")


def test_an_erase_walks_once_through_the_versions_that_an_editor_has_left(node, monkeypatch):
    write(node, "f", "one")
    for number in range(50):
        node.move("f", "f~")
        node.put("f", content(number), keeps=True)
    checked = []
    is_chosen = lineage.is_chosen
    monkeypatch.setattr(lineage, "is_chosen", lambda table, key: checked.append(key) or is_chosen(table, key))
    node.erase("f")
    assert len(checked) < 10 * 50


def test_a_deleted_backup_does_not_keep_the_versions_of_an_erased_file(node):
    write(node, "f", "one", "two")
    node.move("f", "f~")
    node.put("f", content("three"))
    node.delete("f~")
    node.erase("f")
    assert {row.path for row in node.rows().values()} == {"f~"}


def test_erasing_a_folder_spares_the_versions_of_a_file_that_was_moved_out(node):
    write(node, "x/f", "one", "two")
    write(node, "x/g", "gone")
    node.move("x/f", "f")
    node.erase("x")
    assert kept(node) == {"one", "two"}


# --- a folder's history -----------------------------------------------------------------------------------------------


@pytest.fixture
def renamed(node):
    """Give `top/x` versions and trash, and rename it twice. Return a time before anything was replaced or deleted."""
    node.put("top/x/private", Content(Kind.FOLDER), encode_facts(Facts(1, mode=0o700), is_folder=True))
    write(node, "top/x/private/old", "gone")
    write(node, "top/x/f", "one")
    then_ms = node.pool.now - 1
    write(node, "top/x/f", "two")
    delete(node, "top/x/private")
    node.move("top/x", "top/y")
    node.move("top", "z")
    return then_ms


def test_the_trash_follows_a_folder_and_comes_back_there_with_its_modes(node, renamed):
    assert trash(node) == trash(node, "z/y") == ["z/y/private"]
    assert trash(node, "top") == []
    assert trash(node, words="old") == ["z/y/private/old"]
    restore(node, "z/y/private/old")
    assert (files(node), trash(node)) == ({"z/y/f": "two", "z/y/private/old": "gone"}, [])
    assert decode_facts(node.table.shown_at("z/y/private").facts).mode == 0o700


def test_a_new_folder_of_the_old_name_has_a_trash_of_its_own(node, renamed):
    write(node, "top/x/stays", "one")
    write(node, "top/x/f", "other")
    delete(node, "top/x/f")
    assert (trash(node, "top"), trash(node, "z")) == (["top/x/f"], ["z/y/private"])


def test_past_states_follow_a_folder_and_stay_under_its_old_name_too(node, renamed):
    for name in ("z/y", "top/x"):
        rows = node.names.txn.at(name, renamed)
        assert [row.path for row in rows if row.content.root] == [f"{name}/f", f"{name}/private/old"]
    moments = FollowedPast(node.table, "z/y", node.pool.now).moments()
    assert moments[0].time_unix_ms < renamed and all(each.is_whole for each in moments)
    node.change(lambda batch: restore_as_of(batch, "z/y", renamed, trash_later=False))
    assert files(node) == {"z/y/f": "one", "z/y/private/old": "gone"}


def test_a_new_folder_does_not_get_the_past_of_a_folder_that_had_its_name_for_a_while(node, renamed):
    write(node, "top/y/new", "other")
    assert not node.names.txn.at("top/y", renamed)


def test_a_renamed_folder_is_not_restored_to_a_moment_that_lacks_files(node, renamed):
    node.erase("z/y/private")
    assert FollowedPast(node.table, "z/y", node.pool.now).missing(renamed) == ["z/y/private/old"]
    with pytest.raises(MixedRestoreError):
        node.change(lambda batch: restore_as_of(batch, "z/y", renamed, trash_later=True))


@pytest.mark.parametrize("name", ["z/y", "top/x"])
def test_emptying_the_trash_works_under_both_names(node, renamed, name):
    node.empty_trash(name)
    assert kept(node) == {"two"}


ERASES = {
    "empty its trash": lambda node, path: node.empty_trash(path),
    "erase it": lambda node, path: node.erase(path),
    "move it without history": lambda node, path: node.move_without_history(path, "w"),
}


@pytest.mark.parametrize("path", ["top", "top/x"])
@pytest.mark.parametrize("how", ERASES)
def test_a_new_folder_of_the_old_name_erases_only_its_own_history(node, renamed, how, path):
    write(node, "top/x/f", "other", "three")
    ERASES[how](node, path)
    assert kept(node) - {"three"} == {"one", "two", "gone"}


@pytest.mark.parametrize("how", ERASES)
def test_a_former_parent_does_not_erase_the_history_of_a_folder_that_has_left(node, how):
    write(node, "top/x/f", "one", "two")
    write(node, "top/x/g", "gone")
    delete(node, "top/x/g")
    node.move("top/x", "x")
    ERASES[how](node, "top")
    assert (kept(node), trash(node, "x")) == ({"one", "two", "gone"}, ["x/g"])


def test_emptying_a_folder_with_a_quota_frees_the_trash_that_still_counts_for_it(node):
    write(node, "home/stays", "other")
    write(node, "home/x/f", "one", "two")
    node.move("home/x", "x")
    node.empty_trash("home")
    assert kept(node) == {"other", "one", "two"}
    node.set_policy("home", {"quota_bytes": 10**6})
    node.empty_trash("home")
    assert kept(node) == {"other", "two"}


def test_a_move_without_history_also_erases_the_history_that_had_followed(node, renamed):
    node.move_without_history("z/y", "w")
    assert kept(node) == {"two"}


def test_a_folder_that_is_often_replaced_by_its_subfolder_has_few_earlier_names(node):
    for number in range(12):
        write(node, f"app/release {number}/data/f", "one")
        write(node, f"app/release {number}/data/g", "gone")
        delete(node, f"app/release {number}/data/g")
        node.move(f"app/release {number}", "unpacked")
        node.delete("app")
        node.move("unpacked", "app")
    assert len(moves_in(node.table).earlier_names("app/data")) < 24
    assert "app/data/g" in trash(node, "app/data")


def test_swapped_folders_keep_their_own_trash(node):
    for folder, label in (("a", "one"), ("b", "two")):
        write(node, f"{folder}/stays", "other")
        write(node, f"{folder}/{label}", label)
        delete(node, f"{folder}/{label}")
    for old, new in (("a", "t"), ("b", "a"), ("t", "b")):
        node.move(old, new)
    assert (trash(node, "a"), trash(node, "b")) == (["a/two"], ["b/one"])


@pytest.mark.parametrize(
    ("granted", "new", "follows"),
    [
        ("family", "family/rome", False),
        ("private", "family/rome", False),
        ("family/rome/only trash", "family/rome", False),
        ("private/rome", "private/italy", True),
        ("elsewhere", "family/rome", True),
    ],
)
def test_history_follows_only_if_nobody_gains_or_loses_access(node, granted, new, follows):
    grant(node, "kid", granted)
    write(node, "private/rome/f", "one")
    write(node, "private/rome/only trash/g", "gone")
    then_ms = node.pool.now - 1
    delete(node, "private/rome/only trash")
    node.move("private/rome", new)
    assert bool(trash(node, new)) == bool(node.names.txn.at(new, then_ms)) == follows


def test_a_record_lasts_a_day_for_a_young_folder_and_otherwise_as_long_as_it_may_be_needed(node):
    def days_of_last_record():
        move = moves_in(node.table).all[-1]
        return round((move.until_ms - move.time_ms) / DAY_MS)

    node.put("build/f", content("one"))
    node.move("build", "out")
    assert days_of_last_record() == 1
    write(node, "docs/f", "one", "two")
    node.move("docs", "papers")
    assert days_of_last_record() == 366
    node.move("papers", "files")
    assert days_of_last_record() == 366
    node.pool.now += HOUR_MS
    node.put("files/build/f", content("one"))
    node.move("files/build", "files/out")
    assert days_of_last_record() == 1
    node.set_policy("files", {"keep_seconds": 1000 * 86_400})
    delete(node, "files/f")
    node.move("files", "archive")
    assert days_of_last_record() == 1000
    node.pool.now += 1001 * DAY_MS
    node.expire(node.pool.now)
    assert not moves_in(node.table).all


def test_a_move_decodes_no_record_that_ends_before_its_own(node, monkeypatch):
    for name in "ba":
        write(node, f"{name}/f", "one", "two")
    node.move("a", "x")
    monkeypatch.setattr(records, "move_in", pytest.fail)
    node.move("b", "y")


@pytest.mark.parametrize(
    "fields",
    [{"from": "x", "to": ".ralnode users"}, {"from": "x", "to": "x/y"}, {"from": "x", "to": "../y"}, {"to": "y"}],
)
def test_a_faulty_record_of_a_peer_is_ignored(pool, fields):
    attic, faulty = pool.nodes
    write(attic, "x/f", "one")
    pool.meet()
    facts = encode_facts(Facts(meta={**fields, "witnesses": "00.1 zz.² ."}))
    faulty.change(
        lambda batch: batch.rows.insert_ended(
            RECORD_PATH, Content(Kind.FOLDER), facts, batch.clock, batch.clock, NEVER - 1
        )
    )
    pool.meet()
    assert (files(attic), moves_in(attic.table).all) == ({"x/f": "one"}, [])


# --- snapshots --------------------------------------------------------------------------------------------------------


def snapshot_paths(node, path):
    snapshot = catalogue.find_snapshot(node.table, path, "before")
    return snapshot and [row.path for row in catalogue.files_in(node.table, snapshot, path).rows if row.content.root]


@pytest.fixture
def snapshot(node):
    write(node, "top/app/data/db", "one")
    write(node, "top/app/log", "two")
    node.change(partial(changes.add_snapshot, folder="top/app", name="before", random_id="1"))


def test_a_snapshot_follows_its_folder_for_longer_than_any_record(node, snapshot):
    node.move("top/app", "top/notes")
    node.move("top", "apps")
    node.pool.now += 400 * DAY_MS
    node.expire(node.pool.now)
    assert [each.reference for each in catalogue.all_snapshots(node.table)] == ["apps/notes@before"]
    assert snapshot_paths(node, "apps/notes") == ["apps/notes/data/db", "apps/notes/log"]
    assert snapshot_paths(node, "top/app") == ["top/app/data/db", "top/app/log"]


def test_a_renamed_subfolder_is_found_in_a_snapshot_under_its_present_name(node, snapshot):
    node.move("top/app/data", "top/app/state")
    assert snapshot_paths(node, "top/app/state") == ["top/app/state/db"]


def test_an_erase_reaches_a_snapshot_that_has_followed(node, snapshot):
    delete(node, "top/app/log")
    node.empty_trash()
    node.move("top/app", "notes")
    node.change(partial(erase_everywhere, path="notes/log"))
    assert snapshot_paths(node, "notes") == ["notes/data/db"]


@pytest.mark.parametrize("erased", ["top/app/state", "top/app/state/db"])
@pytest.mark.parametrize("is_set_aside", [False, True])
def test_an_erase_reaches_the_old_version_that_a_snapshot_has_in_a_renamed_subfolder(
    node, snapshot, erased, is_set_aside
):
    write(node, "top/app/data/db", "three")
    node.move("top/app/data", "top/app/state")
    if is_set_aside:
        write(node, "top/app/data/db", "one")
    assert bool(node.change(partial(snapshots_reached, path=erased))) or is_set_aside
    node.change(partial(erase_everywhere, path=erased))
    assert ("top/app/data/db" in snapshot_paths(node, "top/app")) == is_set_aside


def test_a_snapshot_that_is_removed_while_its_folder_is_renamed_stays_removed(pool, node, snapshot):
    pool.meet()
    other = pool.nodes[1]
    other.change(lambda batch: changes.remove_snapshot(batch, changes.snapshot_of(batch.table, "top/app", "before")))
    node.move("top/app", "notes")
    pool.meet()
    assert catalogue.all_snapshots(node.table) == []
