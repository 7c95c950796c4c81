"""The page never takes the last admin away, and a member keeps their folders through a time as admin."""

import asyncio
import re

import pytest
from page.forms import forms_to
from pools.household import PASSWORD

from ralnode.access.users import FOLDERS_MAX
from ralnode.api import UsageError
from ralnode.api.access import FULL_CONTROL, Right
from ralnode.namespace.model.encodings import USERS
from ralnode.namespace.model.folder_quotas import exempts_trash
from ralnode.namespace.model.moved_rights import move_row, rows_in_force
from ralnode.namespace.model.users import right_row_name
from ralnode_offsite.household_commands import RestoreUserParams, _saved_user, restore_user

pytestmark = pytest.mark.slow


def admins(house):
    return [name for name, user in house.node.users.all().items() if user.grant.has(Right.ADMIN)]


def folders(house):
    grant = house.node.users.named("teen").grant
    return grant.read, grant.write


async def test_the_page_keeps_the_last_admin(house):
    ann, _ = [await house.add_user(name, admin=True) for name in ("ann", "ben")]
    script = house.browser(await house.key("script", "admin"))
    await ann.post("/account/users/ben", {"was_admin": "yes"})
    for client in (ann, script):
        for url in ("/account/users/ann", "/account/users/ann/remove", "/account/users/ANN/remove"):
            refused = await client.post(url, {"was_admin": "yes", "write": "new"})
            assert refused.status >= 400 and (url != url.lower() or "the last admin" in refused.text)
    assert admins(house) == ["ann"] and not await house.tree.is_folder("new")
    assert (await ann.post("/account/users/ben/remove")).status == 303
    await house.run("user_remove", name="ann")  # the machine's owner can always add another
    assert admins(house) == []


async def test_one_admin_stays_when_two_are_taken_away_at_once(house, monkeypatch):
    async def remove_together(work):
        await both_have_begun.wait()
        return await remove(work)

    script = house.browser(await house.key("script", "admin"))
    for name in ("ann", "ben"):
        await house.run("user_add", name=name, password=PASSWORD, admin=True)
    both_have_begun, remove = asyncio.Barrier(2), house.node.namespace.remove
    with monkeypatch.context() as patch:
        patch.setattr(house.node.users, "_namespace", Intercepted(house.node.namespace, remove_together))
        answers = await asyncio.gather(
            script.post("/account/users/ann", {"was_admin": "yes"}), script.post("/account/users/ben/remove")
        )
    assert sorted(each.status for each in answers) == [200, 409] and len(admins(house)) == 1


class Intercepted:
    def __init__(self, namespace, remove):
        self._namespace, self.remove = namespace, remove

    def __getattr__(self, name):
        return getattr(self._namespace, name)


async def test_a_member_has_their_folders_again_after_a_time_as_admin(house):
    async def save(**edits):
        (form,) = forms_to("/account/users/teen", await parent.get("/account/users/teen"))
        assert (await parent.post("/account/users/teen", form | edits)).status == 303

    await house.put("photos/a")
    parent = await house.add_user("parent", admin=True)
    await house.add_user("teen", write=["own", "club"], read=["photos"])
    await save(admin="yes")
    assert house.node.users.named("teen").grant == FULL_CONTROL
    assert not await house.node.namespace.read(lambda txn: exempts_trash(txn.table, "own"))
    await save(password=PASSWORD, again=PASSWORD)
    await save(admin="")
    assert folders(house) == (("photos",), ("club", "own"))

    await house.run("user_set", name="teen", admin=True)
    line = (await house.run("user_set", name="teen", revoke=["club"]))["user"]
    assert (line["write"], line["kept_write"]) == ([], ["own"])
    await house.run("mv", old="own", new="mine", with_rights=True)
    saved = _saved_user(house.node.users.named("teen"))
    await house.run("user_remove", name="teen")
    await restore_user(house.node, RestoreUserParams(saved.name, saved.password_hash, True, saved.read, saved.write))
    await house.run("user_set", name="teen", admin=False, write=["more"])
    assert folders(house) == (("photos",), ("mine", "more"))


async def test_a_kept_folder_never_becomes_a_way_out_of_it(house):
    def rename_as_the_last_release_does(batch):
        row = rows_in_force(batch.table, USERS)[right_row_name(user_id, "write", "own")]
        move_row(batch, row, right_row_name(user_id, "write", "own@2020"), "own@2020")

    await house.add_user("teen", write=["own", "club"])
    await house.run("user_set", name="teen", admin=True)
    user_id = house.node.users.named("teen").id
    await house.run("mv", old="club", new="club@2020", with_rights=True)
    await house.node.namespace.change(rename_as_the_last_release_does)
    await house.run("user_set", name="teen", admin=False)
    assert folders(house) == ((), ("club",))


async def test_too_many_folders_are_refused_before_one_is_looked_up(house, monkeypatch):
    parent = await house.add_user("parent", admin=True)
    await house.run("user_add", name="teen", password=PASSWORD, write=["own"] * 1000)
    many = [f"f{number}" for number in range(FOLDERS_MAX + 1)]
    monkeypatch.setattr(house.node.users, "_resolve_folder", None)
    for command, params in [
        ("user_add", {"name": "guest", "password": PASSWORD, "read": many[:9], "write": many[9:]}),
        ("user_set", {"name": "teen", "write": many}),
        ("user_set", {"name": "teen", "revoke": many}),
    ]:
        with pytest.raises(UsageError, match="at most 32 folders"):
            await house.run(command, **params)
    for url in ("/account/users", "/account/users/teen"):
        form = {"name": "guest", "password": PASSWORD, "again": PASSWORD, "read": "\n".join(many)}
        assert "at most 32 folders" in (await parent.post(url, form)).text


async def test_the_list_of_all_keys_names_their_owners(house):
    parent = await house.add_user("parent", admin=True)
    await parent.post("/account/keys", {"name": "drive", "scope": "read"})
    await house.key("restic", "write")
    text = (await parent.get("/account/keys")).text
    assert re.findall(r"<b>(\w+)</b>\s.*owned by ([\w ]+)", text) == [("drive", "parent"), ("restic", "no user")]
