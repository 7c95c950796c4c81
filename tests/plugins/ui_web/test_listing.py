"""Everyday use of a listing without scripts: where a member starts, the search, the orders, the pages, and text."""

import re

import pytest
from page.nodes import href, page_of, put
from pools.home_nodes import Home
from pools.household import household

from ralnode.api import Facts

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
