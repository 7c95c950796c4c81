"""Which moves a returning machine follows, and what becomes of its deletions. access/test_rename_and_writes.py has its
writes and settings.
"""

from contextlib import closing
from itertools import pairwise

import pytest
from names.name_tables import Tables, content

from ralnode.api.access import User
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS
from ralnode.namespace.model.users import user_grant, write_user
from ralnode.namespace.renames import heard_moves
from ralnode.namespace.renames.heard_moves import mark_now
from ralnode.namespace.renames.present_names import follow


@pytest.fixture
def pool():
    """Two machines that have known the folder `album` for some hours."""
    with closing(Tables(2, 2)) as made:
        for path in ("album/a", "album/b", "album/sub/c"):
            made.nodes[0].put(path, content(path.rpartition("/")[2]))
        made.meet()
        made.now += 2 * HOUR_MS
        yield made


def assert_files(pool, **labels_by_folder):
    """Each keyword is a folder, with `__` for a slash, and has the one-letter names of its files."""
    pool.meet()
    expected = {f"{folder.replace('__', '/')}/{name}" for folder, names in labels_by_folder.items() for name in names}
    for node in pool.nodes:
        assert {path for path, row in node.names.txn.everything() if row.content.root} == expected


def notes_on_return(laptop, attic):
    laptop.pull(attic)
    return " | ".join(laptop.told.notes)


@pytest.mark.parametrize("days", [0, 8, 45, 360])
def test_an_edit_reaches_the_new_name_after_any_absence_within_a_year(pool, days):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    pool.now += days * DAY_MS
    attic.expire(pool.now)
    laptop.put("album/a", content("edited"))
    laptop.put("album/d", content("d"))
    pool.meet()
    shown = {path: row.content for path, row in attic.names.txn.everything() if row.content.root}
    assert shown.keys() == {"photos/a", "photos/b", "photos/d", "photos/sub/c"}
    assert not attic.table.exists("album")
    assert shown["photos/a"] == content("edited")


def test_an_own_folder_of_the_same_name_follows_no_foreign_move(pool):
    attic, laptop = pool.nodes
    attic.put("new/t", content("taxes"))
    attic.move("new", "taxes")
    laptop.put("new/p", content("poem"))
    assert_files(pool, album="ab", album__sub="c", taxes="t", new="p")


def test_a_folder_that_was_deleted_and_made_again_is_another_folder(pool):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    laptop.delete("album")
    laptop.put("album/p", content("poem"))
    assert_files(pool, album="p")


def test_a_folder_whose_only_file_was_saved_for_days_is_still_known(pool):
    attic, laptop = pool.nodes
    attic.move("album/sub", "album/vault")
    for label in range(5):
        laptop.put("album/sub/c", content(label))
    pool.now += 3 * DAY_MS
    laptop.release(list(laptop.rows().values()))
    laptop.expire(pool.now)
    assert_files(pool, album="ab", album__vault="c")


def test_the_late_files_of_two_swapped_folders_are_not_mixed(pool):
    attic, laptop = pool.nodes
    attic.put("other/a", content("other"))
    pool.meet()
    for old, new in (("album", "t"), ("other", "album"), ("t", "other")):
        attic.move(old, new)
    for folder in ("album", "other"):
        laptop.put(f"{folder}/a", content(f"edit in {folder}"))
    assert_files(pool, other="ab", other__sub="c", album="a")
    assert attic.table.shown_at("other/a").content == content("edit in album")
    assert attic.table.shown_at("album/a").content == content("edit in other")


def move_to_fewer_copies(attic):
    attic.put("scratch/s", content("s"))
    attic.set_policy("scratch", {"copies": 1})
    attic.move("album", "scratch/album")


def move_to_a_shorter_keep(attic):
    attic.put("scratch/s", content("s"))
    attic.set_policy("scratch", {"keep_seconds": 0})
    attic.move("album", "scratch/album")


def move_to_other_readers(attic):
    user = User("1d", "kid", user_grant(("family",), (), is_admin=False), "hash")
    attic.change(lambda batch: write_user(batch, user))
    attic.move("album", "family/album")


def move_and_delete(attic):
    attic.move("album", "photos")
    attic.delete("photos")


UNFOLLOWED = {
    "fewer copies": move_to_fewer_copies,
    "a shorter keep": move_to_a_shorter_keep,
    "other readers": move_to_other_readers,
    "a deleted folder": move_and_delete,
    "GNOME's wastebasket": lambda attic: attic.move("album", ".Trash-1000/files/album"),
    "a home's wastebasket": lambda attic: attic.move("album", "ann/.local/share/Trash/files/album"),
    "Windows' wastebasket": lambda attic: attic.move("album", "$RECYCLE.BIN/album"),
    "erased history": lambda attic: attic.move_without_history("album", "photos"),
}


@pytest.mark.parametrize("move", UNFOLLOWED)
def test_no_late_or_running_write_follows_to(pool, move):
    attic, laptop = pool.nodes
    marks = [mark_now(node.table) for node in pool.nodes]
    UNFOLLOWED[move](attic)
    laptop.put("album/d", content("d"))
    pool.meet()
    assert attic.table.exists("album/d")
    for node, mark in zip(pool.nodes, marks, strict=True):
        assert follow(node.table, "album/next", mark) == "album/next"


def test_a_running_writer_follows_a_move_that_is_older_than_itself_but_arrives_later(pool):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    laptop.put("elsewhere", content("later"))
    before = mark_now(laptop.table)
    laptop.pull(attic)
    after = mark_now(laptop.table)
    assert (follow(laptop.table, "album/d", before), follow(laptop.table, "album/d", after)) == ("photos/d", "album/d")


def test_a_time_stands_for_the_moves_that_have_arrived_since_whatever_their_dates(pool, monkeypatch):
    attic, laptop = pool.nodes
    for arrival_ms, old, new in ((pool.now + DAY_MS, "album", "x"), (pool.now + 2 * DAY_MS, "x", "photos")):
        monkeypatch.setattr(heard_moves, "wall_ms", lambda: arrival_ms)  # noqa: B023 - it is called within this round
        attic.move(old, new)
        laptop.pull(attic)

    def moved_since(days):
        mark = laptop.table.heard_moves.mark_at(pool.now + int(days * DAY_MS))
        return [move.new for move in laptop.table.heard_moves.between(mark, mark_now(laptop.table))]

    assert [moved_since(days) for days in (0.5, 1.5, 2.5)] == [["x", "photos"], ["photos"], []]


def test_a_refused_change_leaves_no_move_to_follow(pool):
    attic, _ = pool.nodes
    mark = mark_now(attic.table)
    with pytest.raises(ZeroDivisionError):
        attic.change(lambda batch: (batch.move("album", "photos"), 1 / 0))
    attic.put("photos/p", content("p"))
    assert follow(attic.table, "album/d", mark) == "album/d"


# --- deletions --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_deleted_first", [True, False])
def test_deletions_follow_and_can_be_undone_under_the_new_name(pool, is_deleted_first):
    attic, laptop = pool.nodes
    steps = [
        lambda: (attic.move("album", "x"), attic.move("x", "photos")),
        lambda: (laptop.delete("album/a"), laptop.delete("album/sub")),
    ]
    for step in reversed(steps) if is_deleted_first else steps:
        step()
        pool.now += HOUR_MS
    assert "photos/a and photos/sub/c" in notes_on_return(laptop, attic)
    assert_files(pool, photos="b")
    assert not attic.table.exists("photos/sub") and not attic.table.exists("album")
    assert sorted(each.path for each in attic.names.txn.deleted("", 10)) == ["photos/a", "photos/sub"]


def test_an_erased_file_goes_to_the_trash_and_is_reported(pool):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    laptop.erase("album/a")
    assert "Erase them again: photos/a" in notes_on_return(laptop, attic)
    assert_files(pool, photos="b", photos__sub="c")


@pytest.mark.parametrize("is_edited_first", [True, False])
def test_a_file_that_the_other_side_has_changed_comes_back_and_is_reported(pool, is_edited_first):
    attic, laptop = pool.nodes
    if is_edited_first:
        attic.put("album/a", content("edited"))
    attic.move("album", "photos")
    if not is_edited_first:
        attic.put("photos/a", content("edited"))
    laptop.delete("album/a")
    assert "came back, because another machine had moved their folder: photos/a" in notes_on_return(laptop, attic)
    assert_files(pool, photos="ab", photos__sub="c")


@pytest.mark.parametrize("is_put_first", [True, False])
def test_a_deletion_never_takes_another_file_that_met_its_file_at_one_path(pool, is_put_first):
    attic, laptop = pool.nodes
    steps = [lambda: laptop.put("photos/a", content("other")), lambda: attic.move("album", "photos")]
    for step in steps if is_put_first else reversed(steps):
        step()
        pool.now += HOUR_MS
    attic.pull(laptop)
    attic.move("photos", "pictures")
    laptop.delete("album/a")
    laptop.pull(attic)
    pool.meet()
    for node in pool.nodes:
        assert content("other") in [row.content for _, row in node.names.txn.everything()]


def test_a_late_file_does_not_replace_one_that_was_moved_away_from_its_name(pool):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    laptop.move("album/a", "photos/a")
    pool.now += HOUR_MS
    laptop.put("album/a", content("other"))
    laptop.pull(attic)
    pool.meet()
    for node in pool.nodes:
        shown = [row.content for _, row in node.names.txn.everything()]
        assert content("a") in shown and content("other") in shown


def test_a_deletion_does_not_follow_a_folder_into_a_wastebasket(pool):
    attic, laptop = pool.nodes
    attic.move("album", ".Trash-1000/files/album")
    laptop.delete("album/a")
    assert "came back" in notes_on_return(laptop, attic)
    assert laptop.table.exists(".Trash-1000/files/album/a")


def test_a_deletion_whose_proof_has_expired_is_only_reported(pool):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    pool.now += 45 * DAY_MS
    attic.expire(pool.now)
    laptop.delete("album/a")
    assert "came back, because another machine had moved their folder: photos/a" in notes_on_return(laptop, attic)
    assert_files(pool, photos="ab", photos__sub="c")


@pytest.mark.parametrize("is_deleted_first", [True, False])
def test_a_deletion_in_a_folder_that_moved_without_a_record_is_reported(pool, is_deleted_first):
    attic, laptop = pool.nodes
    steps = [lambda: move_to_other_readers(attic), lambda: laptop.delete("album/a")]
    for step in reversed(steps) if is_deleted_first else steps:
        step()
        pool.now += HOUR_MS
    attic.pull(laptop)
    assert "came back, because another machine had moved their folder: family/album/a" in notes_on_return(laptop, attic)
    assert_files(pool, family__album="ab", family__album__sub="c")


@pytest.mark.parametrize("is_erased_first", [True, False])
def test_a_machine_that_moved_a_file_without_a_record_reports_its_erasure_elsewhere(pool, is_erased_first):
    attic, laptop = pool.nodes
    steps = [lambda: move_to_other_readers(attic), lambda: laptop.erase("album/a")]
    for step in reversed(steps) if is_erased_first else steps:
        step()
        pool.now += HOUR_MS
    assert "had been moved here. Erase them again: family/album/a" in notes_on_return(attic, laptop)


def test_an_erasure_that_knew_of_the_move_is_not_reported(pool):
    attic, laptop = pool.nodes
    move_to_other_readers(attic)
    pool.meet()
    pool.now += HOUR_MS
    laptop.erase("album")
    assert notes_on_return(attic, laptop) == ""


def test_an_erasure_that_a_record_leads_to_its_file_is_left_to_the_machine_that_erased(pool):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    pool.now += HOUR_MS
    laptop.erase("album/a")
    assert notes_on_return(attic, laptop) == ""
    assert "Erase them again: photos/a" in notes_on_return(laptop, attic)


def test_an_old_deletion_does_not_end_a_file_that_was_brought_back_before_the_move(pool):
    attic, laptop = pool.nodes
    laptop.delete("album/a")
    pool.meet()
    attic.put("album/a", content("a"))
    attic.move("album", "photos")
    assert notes_on_return(laptop, attic) == ""
    assert_files(pool, photos="ab", photos__sub="c")


def test_a_late_rename_inside_the_folder_leaves_no_second_file(pool):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    laptop.move("album/a", "album/d")
    laptop.move("album/sub", "album/inner")
    assert_files(pool, photos="bd", photos__inner="c")


@pytest.mark.parametrize("is_renamed_twice", [False, True])
def test_two_machines_that_rename_one_folder_and_empty_the_trash_both_keep_it(pool, is_renamed_twice):
    for node, name in zip(pool.nodes, ("photos", "pictures"), strict=True):
        for old, new in pairwise(["album", f"{name} 0", name] if is_renamed_twice else ["album", name]):
            node.move(old, new)
        node.empty_trash()
    assert_files(pool, photos="ab", photos__sub="c", pictures="ab", pictures__sub="c")


def test_two_machines_that_rename_one_folder_at_once_both_keep_it(pool):
    attic, laptop = pool.nodes
    attic.move("album", "photos")
    laptop.move("album", "pictures")
    attic_delta = attic.names.delta_for(laptop.names.version_vector())
    attic.pull(laptop)
    laptop.names.merge(attic_delta, pool.now)
    assert_files(pool, photos="ab", photos__sub="c", pictures="ab", pictures__sub="c")
