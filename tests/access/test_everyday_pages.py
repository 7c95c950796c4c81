"""The everyday pages say who is signed in, and leave out what the household does not use."""

import re

import pytest
from waits import until

pytestmark = pytest.mark.slow


async def test_every_file_page_names_the_user_and_only_admins_get_the_users_tab(house):
    await house.put("own/a.txt")
    for name, rights in (("parent", {"admin": True}), ("teen", {"write": ["own"]})):
        browser = await house.add_user(name, **rights)
        for url in ("/files", "/files/own/a.txt", "/trash"):
            header = (await browser.get(url)).text.partition("</header>")[0]
            assert f">{name}<" in header
            assert ('href="/account/users"' in header) == (name == "parent")


async def test_ipfs_appears_on_the_everyday_pages_once_the_network_may_read(house):
    await house.put("own/a.jpg")
    parent = await house.add_user("parent", admin=True)
    for url in ("/files", "/files/own/a.jpg", "/machines"):
        assert not re.search(r"\b(IPFS|CID|S3|readers=lan)\b", (await parent.get(url)).text), url
    assert "readers=lan" in (await parent.get(f"/machines/{(await house.run('status'))['me']}")).text
    await house.run("share", readers="lan")

    async def warns():
        return "Stop sharing with your network" in (await parent.get("/machines")).text

    await until(warns)
    assert "CID" in (await parent.get("/files/own/a.jpg")).text
