"""A rename never undoes a revocation that another machine has made meanwhile."""

from contextlib import closing
from dataclasses import replace

import pytest
from names.name_tables import Tables

from ralnode.api.access import User
from ralnode.engine.events import GivenKey
from ralnode.namespace.model import moved_rights
from ralnode.namespace.model.access_keys import add_key, keys_in, remove_key
from ralnode.namespace.model.rows import DAY_MS, NEVER
from ralnode.namespace.model.users import user_grant, users_in, write_user
from ralnode.namespace.renames.rights import move_rights


def grant(node, *folders):
    node.change(lambda batch: write_user(batch, User("1d", "teen", user_grant((), folders, is_admin=False), "hash")))


def revoke(node):
    grant(node, "own")
    node.change(lambda batch: remove_key(batch, "phone"))


def rename(node, old, new):
    node.change(lambda batch: move_rights(batch, old, new))


def access(node):
    return users_in(node.table)["teen"].grant.write, [key.folder for key in keys_in(node.table).values()]


@pytest.fixture
def pool():
    with closing(Tables(2, 2, 2)) as made:
        grant(made.nodes[0], "family", "own")
        made.nodes[0].change(lambda batch: add_key(batch, "phone", GivenKey("write", "family", "salt", "")))
        made.meet()
        yield made


@pytest.mark.parametrize("days_apart", [0, 20])
@pytest.mark.parametrize("is_revoked_first", [True, False])
@pytest.mark.parametrize("listener", [0, 1])
def test_the_revocation_holds_from_the_first_merge(pool, listener, is_revoked_first, days_apart):
    attic, cellar, _ = pool.nodes
    if is_revoked_first:
        revoke(cellar)
    rename(attic, "family", "home")
    attic.change(lambda batch: write_user(batch, replace(users_in(batch.table)["teen"], password_hash="new")))
    rename(attic, "home", "house")
    assert access(attic) == (("house", "own"), ["house"])
    if not is_revoked_first:
        revoke(cellar)
    pool.now += days_apart * DAY_MS
    cellar.expire(pool.now)
    node = pool.nodes[listener]
    node.pull(pool.nodes[1 - listener])
    assert (node.told.users["teen"].grant.write, node.told.keys) == (("own",), {})
    pool.meet()
    assert list(map(access, pool.nodes)) == [(("own",), [])] * 3


def test_a_replaced_key_keeps_only_its_new_secret(pool):
    attic, cellar, _ = pool.nodes
    revoke(cellar)
    cellar.change(lambda batch: add_key(batch, "phone", GivenKey("read", "family", "pepper", "")))
    rename(attic, "family", "home")
    pool.meet()
    assert [keys_in(node.table)["phone"].salt for node in pool.nodes] == ["pepper"] * 3


def test_a_moved_right_lasts_until_it_is_revoked_and_then_leaves_no_row(pool):
    attic, cellar, _ = pool.nodes
    rename(attic, "family", "home")
    grant(cellar, "family", "own", "films")
    pool.meet()
    pool.now += 20 * DAY_MS
    cellar.expire(pool.now)
    pool.meet()
    assert list(map(access, pool.nodes)) == [(("films", "home", "own"), ["home"])] * 3
    revoke(cellar)
    pool.meet()
    assert list(map(access, pool.nodes)) == [(("own",), [])] * 3
    assert len(list(attic.table.rows(f"r.ended = {NEVER}"))) == len(["account", "password", "own"])


def test_the_old_name_can_be_granted_and_revoked_on_its_own(pool):
    attic, cellar, _ = pool.nodes
    rename(attic, "family", "home")
    pool.meet()
    for folders in (("family", "home"), ("home",)):
        grant(cellar, *folders)
        pool.meet()
        assert access(attic)[0] == folders


def test_a_new_right_on_the_old_name_does_not_save_the_moved_one(pool):
    attic, cellar, _ = pool.nodes
    revoke(cellar)
    rename(attic, "family", "last year")
    grant(attic, "family", "last year", "own")
    pool.meet()
    assert list(map(access, pool.nodes)) == [(("family", "own"), [])] * 3


@pytest.mark.parametrize("listener", [0, 1])
def test_a_revocation_after_a_rename_holds_against_another_rename(pool, listener):
    attic, cellar, _ = pool.nodes
    rename(attic, "family", "home")
    revoke(attic)
    rename(cellar, "family", "house")
    pool.nodes[listener].pull(pool.nodes[1 - listener])
    assert access(pool.nodes[listener]) == (("own",), [])


def test_each_of_two_new_names_can_be_revoked_on_its_own(pool):
    attic, cellar, _ = pool.nodes
    rename(attic, "family", "home")
    rename(cellar, "family", "house")
    pool.meet()
    grant(attic, "house", "own")
    assert access(attic)[0] == ("house", "own")
    grant(cellar, "home", "own")
    pool.meet()
    assert access(attic)[0] == ("own",)


def test_a_right_that_0_4_has_moved_ends_with_its_original(pool, monkeypatch):
    attic, cellar, _ = pool.nodes
    monkeypatch.setattr(moved_rights, "_list_originals", lambda _rows: {})
    rename(attic, "family", "home")
    rename(attic, "home", "house")
    pool.nodes[2].pull(attic)
    assert access(pool.nodes[2])[0] == ("house", "own")
    revoke(cellar)
    pool.meet()
    assert access(attic) == (("own",), [])
