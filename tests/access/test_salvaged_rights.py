"""Damage to one machine's table of names does not end a right or a key that has followed a rename."""

from contextlib import closing

import pytest
from names.damaged_names import NOW, meet, peer, pull, start

from ralnode.api.access import User
from ralnode.engine.events import GivenKey
from ralnode.namespace.model.access_keys import add_key, keys_in, remove_key
from ralnode.namespace.model.table import FILE
from ralnode.namespace.model.users import delete_user, user_grant, users_in, write_user
from ralnode.namespace.renames.rights import move_rights

pytestmark = pytest.mark.slow

GUEST = User("2e", "guest", user_grant((), (), is_admin=False), "hash")


def grant(batch, *folders):
    write_user(batch, User("1d", "teen", user_grant((), folders, is_admin=False), "hash"))


def access(names):
    return users_in(names.table)["teen"].grant.write, [key.folder for key in keys_in(names.table).values()]


@pytest.mark.parametrize("is_revoked", [False, True])
@pytest.mark.parametrize("lost", [b"family", b"home", b"house"])
def test_a_lost_row_is_no_revocation_and_undoes_none(tmp_path, lost, is_revoked):
    with closing(peer("b")) as other:
        with closing(start(tmp_path)) as names:
            names.change(lambda batch: grant(batch, "family"), NOW)
            names.change(lambda batch: add_key(batch, "phone", GivenKey("write", "family", "salt", "")), NOW)
            names.change(lambda batch: move_rights(batch, "family", "home"), NOW + 1)
            names.change(lambda batch: move_rights(batch, "home", "house"), NOW + 2)
            meet(names, other)
        if is_revoked:
            other.change(lambda batch: (grant(batch), remove_key(batch, "phone")), NOW + 3)
        file = tmp_path / FILE
        assert lost in file.read_bytes()
        file.write_bytes(file.read_bytes().replace(lost, lost.upper()))
        with closing(start(tmp_path)) as names:
            names.change(lambda batch: write_user(batch, GUEST), NOW + 4)
            names.change(lambda batch: delete_user(batch, GUEST), NOW + 5)  # any revocation applies the rules
            meet(names, other)
            assert access(names) == access(other) == (((), []) if is_revoked else (("house",), ["house"]))


def test_a_revocation_that_missed_the_rename_holds_once_the_gaps_are_filled(tmp_path):
    with closing(peer("b")) as other:
        with closing(start(tmp_path)) as names:
            names.change(lambda batch: grant(batch, "family", "films"), NOW)
            meet(names, other)
            names.change(lambda batch: move_rights(batch, "family", "home"), NOW + 1)
        other.change(lambda batch: grant(batch, "films"), NOW + 2)
        file = tmp_path / FILE
        file.write_bytes(file.read_bytes().replace(b"films", b"FILMS"))
        with closing(start(tmp_path)) as names:
            pull(names, other)
            assert access(names) == (("films",), [])
