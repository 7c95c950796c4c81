"""Everyday use of a listing without scripts: where a member starts, the search, the orders, the pages, and text."""

import re
import time
from urllib.parse import quote

import pytest
from page.nodes import href, page_of, put
from pools.home_nodes import Home
from pools.household import household

from ralnode.api import Facts
from ralnode.api.finding import Search
from ralnode_ui_web.text_format import version

pytestmark = pytest.mark.slow


@pytest.fixture
async def house(tmp_path):
    async with household(Home(tmp_path), settings="[ui.web]\nfiles_shown = 3\n") as house:
        yield house


async def fill(house):
    """Store the files 1 to 10 in `top`, each larger and later than the one before. Return an admin's client."""
    for number in range(1, 11):
        await put(house.node, f"top/{number}.txt", b"x" * number, Facts(number))
    return await page_of(house.node)


def names(answer):
    return re.findall(r'class="name"[^>]*>([^<]*)<', answer.text)


async def test_a_member_starts_in_their_folder_and_reaches_the_others(house):
    await house.put("family/news.txt")
    cases = {
        "ann": ({"write": ["home/ann"]}, "/files/home/ann"),
        "bob": ({"read": ["family"]}, "/files/family"),
        "cem": ({"write": ["home/cem", "family"]}, "/files"),
        "dan": ({"write": ["home/dan ü"], "read": ["family"]}, "/files/home/dan%20%C3%BC"),
    }
    for name, (rights, start) in cases.items():
        await house.add_user(name, **rights)
        member = await house.sign_in(name)
        assert (await member.get("/")).headers["location"] == start
    top = await member.get(href(await member.get(start), "All files"))
    assert names(await member.get(href(top, "family"))) == ["news.txt"]


async def test_every_search_of_the_page_ignores_accents_and_case(house):
    wanted = {"muller": ["Müller 1", "Mu\u0308ller 2"], "strasse": ["Straße"], "lodz*": ["Łódź"], "CAFÉ": ["cafe"]}
    for found in wanted.values():
        for name in found:
            await house.put(f"home/ann/{name}")
    await house.add_user("ann", write=["home/ann"])
    admin, ann = await page_of(house.node), await house.sign_in("ann")
    then = version("", int(time.time() * 1000) + 5000)[1:]

    async def check(client, place):
        for words, found in wanted.items():
            shown = names(await client.get(f"{place}q={quote(words)}"))
            assert sorted(name.rpartition("/")[2] for name in shown) == sorted(found), place

    await check(admin, "/files?")
    await check(admin, f"/files/home?at={then}&")
    await check(ann, "/files?")
    assert not (await house.node.tree.find("home", Search("muller"))).entries, "scripts pipe `find` into `rm`"
    await ann.post("/files/home/ann", {"do": "delete", "all": "5"})
    await check(ann, "/trash/home/ann?")
