"""A link follows a move, and then opens exactly the files that it opened before."""

import random
from contextlib import ExitStack, closing
from dataclasses import replace

import pytest
from names.damaged_names import NOW, meet, peer, put

from ralnode.namespace.model import shared_links
from ralnode.namespace.model.encodings import LINK_MOVES
from ralnode.namespace.model.rows import DAY_MS
from ralnode.namespace.model.shared_links import SharedLink, add_link, find_through, links_in, remove_link
from ralnode.namespace.model.users import make_user, write_user
from ralnode.namespace.renames.links import ending_links, move_with_links
from ralnode.namespace.renames.rights import effect_of, grantees_in

ASKED = SharedLink("ab" * 32, "pool", "album", NOW, NOW + 500 * DAY_MS)


@pytest.fixture
def machines():
    with ExitStack() as stack:
        attic, barn = (stack.enter_context(closing(peer(name))) for name in "ab")
        put(attic, "album/1", "album/2", "album/day/3")
        yield attic, barn


@pytest.fixture
def attic(machines):
    return machines[0]


def share(names, path="album", **fields):
    names.change(lambda batch: add_link(batch, replace(ASKED, path=path, **fields)), NOW)


def grant(names, user, *folders):
    names.change(lambda batch: write_user(batch, make_user(user, user, "", folders, (), is_admin=False)), NOW)


def move(names, old, new):
    """Move as `mv` does, and check that exactly the announced links end."""
    before = [link for link in links_in(names.txn) if find_through(names.txn, link)]
    effect = effect_of(names.table, grantees_in(names.table), old, new)
    announced = {link.id for link in ending_links(names.txn, [effect], before)}
    names.change(lambda batch: move_with_links(batch, effect), NOW)
    after = {link.id for link in links_in(names.txn) if find_through(names.txn, link)}
    assert announced == {link.id for link in before} - after


def opened(names):
    """List the files that the only link opens."""
    return sorted(
        path
        for link in links_in(names.txn)
        for path, row in names.txn.everything()
        if row.content.root
        and f"{path}/".startswith(f"{link.path}/")
        and find_through(names.txn, link, path[len(link.path) + 1 :])
    )


def test_a_folder_is_followed_through_a_chain_and_back_without_its_later_files(machines):
    attic, barn = machines
    share(attic)
    link = ASKED
    for old, new in (("album", "rome"), ("rome", "trips/rome"), ("trips", "old"), ("old/rome", "album")):
        put(attic, f"{link.path}/2", f"{link.path}/day/later")
        attic.change(lambda batch: batch.move(old, new), NOW)  # noqa: B023
        meet(attic, barn)
        (link,) = links_in(barn.txn)
        assert link.path.startswith(new) and opened(barn) == [f"{link.path}/1", f"{link.path}/day/3"]


@pytest.mark.parametrize("path", ["album/1", "album/day"])
def test_a_link_into_a_renamed_folder_follows(attic, path):
    share(attic, path)
    before = opened(attic)
    move(attic, "album", "rome")
    assert opened(attic) == [each.replace("album", "rome") for each in before]


def test_a_file_is_followed_only_if_somebody_asks_for_the_move(attic):
    share(attic, "album/1")
    move(attic, "album/1", "one")
    assert opened(attic) == ["one"]
    attic.change(lambda batch: batch.move("one", "one~"), NOW)
    assert not opened(attic)


def test_a_changed_file_does_not_take_its_link_along(attic):
    share(attic, "album/1")
    put(attic, "album/1", now=NOW + 1)
    move(attic, "album", "rome")
    assert [link.path for link in links_in(attic.txn)] == ["album/1"]


def test_within_a_linked_folder_a_renamed_file_stays_open_but_a_moved_one_does_not(attic):
    share(attic)
    put(attic, "album/day/later", "album/later")
    for old, new in (("day", "night"), ("1", "one"), ("later", "late"), ("2", "private/2")):
        move(attic, f"album/{old}", f"album/{new}")
    assert opened(attic) == ["album/night/3", "album/one"]
    move(attic, "album", "rome")
    assert opened(attic) == ["rome/night/3", "rome/one"]


def test_older_files_in_the_new_place_stay_closed(attic):
    put(attic, "rome/secret", "rome/day/secret")
    put(attic, "album/4")
    share(attic)
    move(attic, "album", "rome")
    assert opened(attic) == ["rome/1", "rome/2", "rome/4", "rome/day/3"]


@pytest.mark.parametrize("old", ["album", "album/1"])
@pytest.mark.parametrize("new", ["family/album", ".Trash-1000/files/album"])
def test_no_link_follows_to_other_readers_or_into_a_wastebasket(attic, old, new):
    grant(attic, "kid", "family")
    share(attic, old)
    move(attic, old, new)
    assert not opened(attic)


def test_a_link_keeps_its_owner_and_password_and_ends_with_the_right(attic):
    grant(attic, "kid", "album")
    share(attic, owner_id="kid", password_digest="cd")
    move(attic, "album", "rome")
    assert [(each.path, each.owner_id, each.password_digest) for each in links_in(attic.txn)] == [("rome", "kid", "cd")]
    grant(attic, "kid", "other")
    assert attic.change(shared_links.delete_disallowed_links, NOW)[0] == 1


def test_a_link_that_stays_behind_ends_when_the_right_of_its_owner_follows(attic):
    grant(attic, "kid", "album")
    share(attic, "album/1", owner_id="kid")
    put(attic, "album/1", now=NOW + 1)
    move(attic, "album", "rome")
    assert not links_in(attic.txn)


@pytest.mark.parametrize("folder", ["rome", "album/day"])
def test_no_move_revives_a_link_whose_owner_has_lost_the_right(attic, folder):
    grant(attic, "kid", "album")
    share(attic, owner_id="kid")
    grant(attic, "kid", folder)  # as on a machine that did not know the link, and so could not delete it
    attic.change(lambda batch: batch.move("album", "rome"), NOW)
    assert not opened(attic)


def test_a_revocation_during_the_rename_holds(machines):
    attic, barn = machines
    share(attic)
    meet(attic, barn)
    move(attic, "album", "rome")
    barn.change(lambda batch: remove_link(batch, ASKED.id), NOW)
    meet(attic, barn)
    assert not links_in(attic.txn) and not links_in(barn.txn)


def test_of_two_renames_at_once_the_link_takes_the_later(machines):
    attic, barn = machines
    share(attic)
    meet(attic, barn)
    move(attic, "album", "rome")
    put(barn, "album/later", now=NOW + 1000)
    move(barn, "album", "paris")
    meet(attic, barn)
    assert opened(attic) == opened(barn)
    assert len(opened(attic)) == 3 and not any("later" in path for path in opened(attic))


def test_a_folder_with_many_scattered_changes_is_followed_up_to_the_limit(attic, monkeypatch):
    paths = [f"album/photo {number:03}" for number in range(200)]
    put(attic, *paths)
    share(attic)
    put(attic, *paths[::2], now=NOW + 1)
    monkeypatch.setattr("ralnode.namespace.renames.links._MOVE_ROWS_MAX", 5)
    long_path = "/".join(["x" * 250] * 4)
    move(attic, "album", long_path)
    assert len(opened(attic)) == 103
    move(attic, long_path, "rome")
    assert not opened(attic)


def test_the_row_of_a_move_expires_with_its_link_and_cannot_be_written_again(attic):
    share(attic)
    move(attic, "album", "rome")
    (row,) = attic.table.rows("r.parent = :parent", parent=LINK_MOVES)
    assert row.until == ASKED.expires_unix_ms
    move(attic, "rome", "paris")
    attic.change(lambda batch: batch.bring_back([(row.path, row)]), NOW)
    assert opened(attic) == ["paris/1", "paris/2", "paris/day/3"]


def test_a_link_ends_if_its_file_is_replaced_or_its_last_file_leaves(attic):
    share(attic, "album/2")
    share(attic, "album/day", digest="cd" * 32)
    move(attic, "album/day/3", "album/2")
    assert not opened(attic)


@pytest.mark.parametrize("seed", range(8))
def test_no_series_of_moves_opens_other_content(machines, seed):
    chance = random.Random(seed)
    share(machines[0])
    shared = {row.content.root for _, row in machines[0].txn.everything("album")}
    for step in range(1, 25):
        names = chance.choice(machines)
        paths = [path for path, row in names.txn.everything() if row.content.root] or ["album/1"]
        path = chance.choice(paths)
        old = chance.choice([path, path.rpartition("/")[0] or path, path.partition("/")[0]])
        new = chance.choice([f"{old}{step}", f"new{step}", "album"])
        if step % 3 == 0:
            put(names, path if step % 2 else f"{path}-{step}", now=NOW + step)
        elif names.table.exists(old) and not names.table.exists(new):
            move(names, old, new)
        if step % 4 == 0:
            meet(*machines)
        assert {names.table.shown_at(each).content.root for each in opened(names)} <= shared
