"""Taking access away works on a full disk, and names the machines on which it is not in force yet."""

import pytest
from pools.home_nodes import Home, know_each_other
from pools.household import household
from waits import NEVER_SECONDS, until

from ralnode.api import PeerError, StorageFullError
from ralnode.control.commands import revocation

pytestmark = pytest.mark.slow


async def grant_access(house, name):
    """Add a user, a key and a link, and return the commands that take them away."""
    await house.add_user(name, write=["own"])
    await house.key(name, "read")
    return [
        ("token", {"action": "remove", "name": name}),
        ("link_remove", {"link": await house.link("own")}),
        ("user_set", {"name": name, "password": "another password"}),
        ("user_remove", {"name": name}),
    ]


async def test_access_is_taken_away_on_a_full_disk(house, tmp_path, monkeypatch):
    def count_reserves():
        return len(list(tmp_path.rglob("ballast.*")))

    def write_once_there_is_room(*arguments):
        if count_reserves() == full_count:
            raise StorageFullError("the disk is full")
        return write(*arguments)

    commands, write = await grant_access(house, "teen"), house.node.namespace_db.store.write
    monkeypatch.setattr(house.node.namespace_db.store, "write", write_once_there_is_room)
    for command, params in commands:
        full_count = count_reserves()
        await house.run(command, **params)
    assert not house.node.users.all() and not house.node.api.program_keys()


async def test_a_machine_that_is_online_but_takes_no_changes_is_named(tmp_path, monkeypatch):
    async def refuse(*_arguments):
        raise PeerError("the names that another node has sent are dated ahead")

    home = Home(tmp_path)
    async with household(home) as attic, household(home, "desk") as desk:
        await until(lambda: know_each_other(attic.node, desk.node))
        first, second = await grant_access(attic, "guest"), await grant_access(attic, "teen")
        await attic.key("phone", "read", folder="own", user="teen")
        own_link = await attic.link("own", user="teen")
        monkeypatch.setattr(revocation, "CONFIRM_SECONDS", NEVER_SECONDS)
        for command, params in first:
            assert "desk" not in str(await attic.run(command, **params))
        assert list(desk.node.users.all()) == ["teen"]

        monkeypatch.setattr(revocation, "CONFIRM_SECONDS", 0.1)
        monkeypatch.setattr(desk.node.namespace_db, "merge", refuse)
        assert "desk" not in str(await attic.run("token", action="remove", name="teen.phone", user="teen"))
        assert "desk" not in str(await attic.run("link_remove", link=own_link, user="teen"))
        for command, params in second:
            assert "may still allow the old access: desk." in str(await attic.run(command, **params))
