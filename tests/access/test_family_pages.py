"""What the lists of users, links and keys say, and the question before a link or key ends."""

import re
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from page.nodes import href

pytestmark = pytest.mark.slow


def entries(answer):
    return re.findall(r"<li>(.*?)</li>", answer.text, re.DOTALL)


async def test_links_to_one_path_can_be_told_apart(house):
    await house.put("own/letter")
    teen = await house.add_user("teen", write=["own"])
    teen.cookies["ralnode-zone"] = "Asia/Tokyo|540"
    await house.link("own/letter", user="teen")
    await house.link("own/letter", user="teen", password="for the visitor")
    links = (await house.run("link_list"))["links"]
    for link, entry in zip(links, entries(await teen.get("/account/links")), strict=True):
        made = datetime.fromtimestamp(link["created_unix_ms"] / 1000, ZoneInfo("Asia/Tokyo"))
        assert f"made {made:%Y-%m-%d %H:%M:%S}<" in entry
        assert ("with a password" if link["has_password"] else "no password") in entry


async def test_a_link_or_key_ends_only_after_a_question(house):
    await house.put("own/letter")
    parent = await house.add_user("parent", admin=True)
    await house.link("own/letter")
    await house.key("phone", "read")
    await house.key("script", "view")
    for place, route in (("/account/links", "links"), ("/account/keys", "keys"), ("/account", "tokens")):
        shown = (await parent.get(place)).text
        (question,) = re.findall(r"<details(?![^>]* open).*?</details>", shown, re.DOTALL)
        assert shown.count(f"/{route}/remove") == question.count(f"/{route}/remove") == 1
        assert "cannot be undone" in question
        fields = dict(re.findall(r'name="(\w+)" value="([^"]*)"', question))
        assert (await parent.post(f"/account/{route}/remove", fields)).status == 303
        assert f"/{route}/remove" not in (await parent.get(place)).text


async def test_users_shows_use_and_quota_and_leads_to_the_quota(house):
    parent = await house.add_user("parent", admin=True)
    for name, folder in (("kid", "home/kid"), ("teen", "home/teen"), ("left", "gone"), ("uncle", "/")):
        await house.add_user(name, write=[folder])
    await house.tree.remove("gone")
    await house.put("home/kid/drawing", bytes(2000))
    await house.put("home/teen/song", bytes(3000))
    assert (await parent.post("/actions/set", {"path": "home/teen", "quota": "5 MB", "confirmed": "yes"})).status == 303
    answer = await parent.get("/account/users")
    shown = {name: entry for entry in entries(answer) for name in re.findall(r'/account/users/(\w+)"', entry)}
    assert "2.0 kB" in shown["kid"] and "no quota" in shown["kid"]
    assert "3.0 kB" in shown["teen"] and "of its 5.0 MB" in shown["teen"]
    assert "does not exist" in shown["left"] and "/settings" not in shown["left"]
    assert "5.0 kB" in shown["uncle"] and "/settings" not in shown["uncle"]
    assert href(answer, "Set a quota") == "/settings/home/kid#quota"
    assert 'name="quota" value="5' in (await parent.get(href(answer, "Change the quota").partition("#")[0])).text


async def test_a_new_key_shows_the_values_for_webdav_first(house):
    teen = await house.add_user("teen", write=["own"])
    answer = await teen.post("/account/keys", {"name": "phone", "scope": "write", "folder": "own"})
    assert re.findall("<h2>(WebDAV|S3),", answer.text) == ["WebDAV", "S3"]
