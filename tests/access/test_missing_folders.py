"""A user's right on a folder that does not exist gets a remark in the status, which names nobody and nothing."""

import pytest

pytestmark = pytest.mark.slow


async def remark(house):
    await house.node.missing_folders.refresh()
    status = house.node.status()
    return f"{status.sentence} {status.details}".partition("A user has a right")[2]


@pytest.mark.parametrize("remedy", ["revoke", "make"])
async def test_the_remark_leaves_the_health_alone_and_ends_with_either_remedy(house, remedy):
    await house.add_user("teen", write=["diary/secret"], read=["/"])
    await house.key("phone", "write", folder="not yet")
    assert not await remark(house)
    await house.tree.remove("diary")
    assert "`ralnode user list`" in await remark(house)
    assert (await house.run("user_list"))["users"][0]["missing"] == ["diary/secret"]
    status = house.node.status()
    house.node.missing_folders.remarks = ()
    assert house.node.status().health is status.health
    assert not any(word in status.sentence + status.details for word in ("teen", "diary"))
    if remedy == "revoke":
        await house.run("user_set", name="teen", revoke=["diary/secret"])
    else:
        await house.tree.make_folder("diary/secret")
    assert not await remark(house)


async def test_a_file_in_the_place_of_the_folder_is_remarked_on_the_page_but_a_kept_folder_is_not(house):
    admin = await house.add_user("parent", admin=True)
    await house.add_user("teen", write=["own"])
    await house.tree.rename("own", "mine")
    assert not await remark(house)
    await house.tree.remove("mine")
    await house.put("mine")
    assert await remark(house)
    assert "A user has a right on a folder that does not exist" in (await admin.get("/overview")).text
    await house.run("user_set", name="teen", admin=True)
    assert not await remark(house)
