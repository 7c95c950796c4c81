"""A move changes two folders, so every entrance needs the right to write in both. A copy only reads its source."""

import pytest
from pools.home_nodes import whole
from pools.household import PASSWORD

pytestmark = pytest.mark.slow


async def by_webdav(house, browser, verb, old, folder):
    new = f"/{folder}/{old.rpartition('/')[2]}"
    return (await house.webdav("teen", PASSWORD, verb.upper(), f"/{old}", Destination=new)).status


async def by_selection(house, browser, verb, old, folder):
    parent, _, name = old.rpartition("/")
    return (await browser.post(f"/files/{parent}", {"do": verb, "item": name, "to": folder})).status


async def by_form(house, browser, verb, old, folder):
    return (await browser.post(f"/actions/{verb}", {"path": old, "new": folder, "confirmed": "yes"})).status


async def by_api(house, browser, verb, old, folder):
    return (await browser.send(f"/api/v1/actions/{verb}", {"path": old, "new": folder}, Origin=browser.origin)).status


async def names_in(house, folder):
    return {each.name for each in await house.tree.list(folder)}


@pytest.fixture
async def browser(house):
    """The browser of a user who may read `shared` and write in `own`."""
    for path in ("shared/file", "shared/folder/inner", "own/mine", "own/box/other"):
        await house.put(path)
    return await house.add_user("teen", read=["shared"], write=["own"])


async def test_no_entrance_moves_out_of_or_into_a_folder_that_may_only_be_read(house, browser):
    for entrance in (by_webdav, by_selection, by_form, by_api):
        for old, folder in (("shared/file", "own"), ("shared/folder", "own"), ("own/mine", "shared")):
            assert await entrance(house, browser, "move", old, folder) == 403, (entrance, old)
            assert await names_in(house, "shared") == {"file", "folder"}
            assert await names_in(house, "own") == {"mine", "box"}
        assert await entrance(house, browser, "move", "own/mine", "own/box") < 400, entrance
        await house.tree.move("own/box/mine", "own/mine")


async def test_a_copy_leaves_a_folder_that_may_only_be_read_but_does_not_enter_it(house, browser):
    for entrance, old in ((by_webdav, "shared/file"), (by_selection, "shared/folder")):
        assert await entrance(house, browser, "copy", old, "own") < 400, entrance
        assert await entrance(house, browser, "copy", "own/mine", "shared") == 403, entrance
    assert await names_in(house, "shared") == {"file", "folder"}
    assert await whole(house.node, "own/file") == await whole(house.node, "own/folder/inner") == b"text"


async def test_s3_moves_by_copying_and_deleting_and_so_needs_the_right_to_write_for_both(house, browser):
    reader = await house.key("tv", "read", user="teen", folder="shared")
    writer = await house.key("phone", "write", user="teen", folder="own")
    for name, secret in (("teen.tv", reader), ("teen.phone", writer)):
        assert (await house.s3(name, secret, "PUT", "/own/file", **{"x-amz-copy-source": "/shared/file"})).status == 403
        assert (await house.s3(name, secret, "DELETE", "/shared/file")).status == 403
    assert await names_in(house, "shared") == {"file", "folder"}
    assert await names_in(house, "own") == {"mine", "box"}


async def test_no_entrance_renames_a_granted_folder_without_the_right_to_write_in_its_parent(house, browser):
    """Otherwise a user could move the rights of others, and their own, to a name of their choice."""
    await house.add_user("kid", read=["own"])
    secret = await house.key("phone", "write", folder="own")
    own_secret = await house.key("tablet", "write", user="teen", folder="own")
    await house.run("user_set", name="teen", write=["free"])
    await house.tree.remove("free")
    for new in ("other", "free"):
        for fields in ({"name": new}, {"new": new}):
            assert (await browser.post("/actions/move", {"path": "own", "confirmed": "yes", **fields})).status == 403
        assert await by_api(house, browser, "move", "own", new) == 403
        for login in (("teen", PASSWORD), ("phone", secret), ("teen.tablet", own_secret)):
            assert (await house.webdav(*login, "MOVE", "/own", Destination=f"/{new}")).status in (403, 404)
    assert await names_in(house, "") == {"own", "shared"}
    assert house.node.users.named("kid").grant.read == ("own",)


async def test_a_move_through_s3_takes_no_right_along(house, browser):
    await house.add_user("kid", read=["own/box"])
    login = ("phone", await house.key("phone", "write", folder="own"))
    copied = await house.s3(*login, "PUT", "/own/case/other", **{"x-amz-copy-source": "/own/box/other"})
    assert (copied.status, (await house.s3(*login, "DELETE", "/own/box/other")).status) == (200, 204)
    assert house.node.users.named("kid").grant.read == ("own/box",)
