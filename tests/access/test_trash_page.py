"""The trash can be searched and its folders opened, and a search of the files also finds deleted ones."""

import html
import re
from urllib.parse import quote

import pytest

pytestmark = pytest.mark.slow

TRIP = "home/teen/<b>trip #1?"


async def links(browser, url):
    """Return the address of each listed name."""
    answer = await browser.get(url)
    assert answer.status == 200, answer.text
    found = re.findall(r'<a class="name" href="(.*?)">(.*?)</a>', answer.text)
    return {html.unescape(name): html.unescape(href) for href, name in found}


@pytest.fixture
async def teen(house):
    """A user with a deleted folder, beside a deleted file of somebody else."""
    browser = await house.add_user("teen", write=["home/teen"])
    for path in (f"{TRIP}/Rome/Café.txt", f"{TRIP}/Rome/map", f"{TRIP}/plan", "home/teen/café", "home/teen2/café"):
        await house.put(path, path.encode())
    await house.tree.remove(TRIP)
    await house.tree.remove("home/teen2")
    return browser


async def test_one_file_of_a_deleted_folder_is_opened_and_brought_back(house, teen):
    trip = await links(teen, (await links(teen, "/trash"))[TRIP])
    assert trip.keys() == {"Rome", "plan"}
    rome = await links(teen, trip["Rome"])
    assert (await teen.get(rome["map"])).text == f"{TRIP}/Rome/map"
    page = (await teen.get(trip["Rome"])).text
    assert "<b>trip" not in page and 'href="/files/home/teen"' in page  # the way back leads to a folder that exists
    await teen.post("/actions/undelete", {"path": f"{TRIP}/Rome/map", "confirmed": "yes"})
    assert (await links(teen, trip["Rome"])).keys() == {"Café.txt"}


async def test_a_search_looks_inside_deleted_folders_and_only_within_the_users_rights(house, teen):
    deleted, words = f"{TRIP}/Rome/Café.txt", quote("CAFE\u0301")
    assert (await links(teen, f"/trash?q={words}")).keys() == {deleted}
    assert (await links(teen, "/trash?q=*.txt")).keys() == {deleted}
    assert (await links(teen, "/trash?q=rome")).keys() == {f"{TRIP}/Rome"}
    await house.put("home/teen/Straße")
    await house.tree.remove("home/teen/Straße")
    assert (await links(teen, "/trash/home/teen?q=STRASSE")).keys() == {"Straße"}
    assert await links(teen, "/trash?q=teen") == {}
    assert (await links(teen, f"/files?q={words}")).keys() == {"home/teen/café", deleted}
    assert (await teen.get(f"/trash/home/teen2?q={words}")).status == 404
    parent = await house.add_user("parent", admin=True)
    assert (await links(parent, f"/trash?q={words}")).keys() == {deleted, "home/teen2/café"}
    assert "Empty the trash" not in (await parent.get(f"/trash?q={words}")).text  # it would erase more than is listed
    guest = await house.add_user("guest", read=["home/teen"])
    assert "Bring back" not in (await guest.get(f"/files?q={words}")).text


async def test_a_long_trash_continues_on_further_pages(teen, monkeypatch):
    monkeypatch.setattr("ralnode_ui_web.trash_views.PAGE_ITEMS", 2)
    first, second = [await links(teen, f"/trash?q=a&page={number}") for number in (1, 2)]
    assert (len(first), len(second), len(first | second)) == (2, 1, 3)
    assert await links(teen, "/trash?q=a&page=99") == second
    assert 'href="/trash?q=a&amp;page=2"' in (await teen.get("/files?q=a")).text
