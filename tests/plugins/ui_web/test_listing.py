"""Everyday use of a listing without scripts: where a member starts, the search, the orders, the pages, and text."""

import html
import re
import time
from urllib.parse import quote

import pytest
from page.forms import forms_to
from page.nodes import href, page_of, put, share
from pools.home_nodes import Home
from pools.household import household

from ralnode.api import Facts
from ralnode.api.finding import Search
from ralnode_ui_web.selection import name_hash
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


async def test_a_second_click_reverses_each_order_and_folders_stay_first_by_name(house):
    admin = await fill(house)
    for place in ("/files/top?", "/files/top?q=txt&", f"{await share(house.node, 'top')}?"):
        for order, label, reversed_label, first in (
            ("name", "By name", "Z to A", ["10.txt", "9.txt", "8.txt"]),
            ("new", "Latest first", "Oldest first", ["1.txt", "2.txt", "3.txt"]),
            ("size", "Largest first", "Smallest first", ["1.txt", "2.txt", "3.txt"]),
        ):
            forwards = await admin.get(f"{place}order={order}")
            backwards = await admin.get(href(forwards, label))
            assert names(backwards) == first
            assert names(await admin.get(href(backwards, reversed_label))) == names(forwards)
            assert f"/{first[1]}?" in href(await admin.get(href(backwards, first[0])), "Next")
    await house.put("top/a/file")
    await house.put("top/b/file")
    assert names(await admin.get("/files/top?order=-name")) == ["b", "a", "10.txt"]


async def test_the_first_the_last_and_any_page_are_one_step_away(house):
    admin = await fill(house)
    for place in ("/files/top", await share(house.node, "top")):
        second = await admin.get(f"{place}?order=size&page=2")
        assert names(await admin.get(href(second, "Last"))) == ["1.txt"]
        assert href(second, "First") == f"{place}?order=size"
        assert {"order": "size", "page": "2"} in forms_to(place, second)
    for number in range(7):
        await house.put(f"top/folder {number}/file")
    picker = await admin.get("/pick/top?do=move&item=1.txt&page=4")
    assert "folder 0" in picker.text and href(picker, "Cancel") == "/files/top?page=4"
    last = await admin.get(href(picker, "Last"))
    assert "folder 6" in last.text and href(last, "Cancel") == "/files/top?page=4"


async def test_a_change_returns_to_the_page_and_the_row_where_it_was_made(house):
    admin = await fill(house)
    place = "/files/top?q=txt&order=size&page=2"

    async def submit(answer, action, marker, **more):
        fields = next(form for form in forms_to(action, answer) if marker in form)
        return (await admin.post("/files/top", {**fields, **more})).headers["location"]

    listed = await admin.get(place)
    assert f'id="{name_hash("6.txt")}"' in listed.text
    deleted = await submit(listed, "/zip/top", "page", do="delete", ask="yes", pick=name_hash("5.txt"))
    assert deleted == f"{place}#{name_hash('6.txt')}"
    assert await submit(await admin.get(place), "/files/top", "deletion", do="undo") == f"{place}#{name_hash('5.txt')}"
    assert await submit(listed, "/files/top", "name", do="folder", name="new") == place

    file = await admin.get(href(listed, "5.txt"))
    assert await submit(await admin.get(href(file, "Move")), "/files/top", "to", to="other") == deleted
    question = await admin.get(href(await admin.get(href(listed, "6.txt")), "Delete"))
    (fields,) = forms_to("/actions/remove", question)
    assert (await admin.post("/actions/remove", fields)).headers["location"] == f"{place}#{name_hash('7.txt')}"

    assert names(await admin.get("/files/top?q=txt&order=size&page=4")) == ["2.txt", "1.txt"]
    (fields, *_) = forms_to("/actions/move", await admin.get(place))
    renamed = await admin.post("/actions/move", {**fields, "name": "tip"})
    assert renamed.headers["location"] == place.replace("top", "tip")


async def test_text_is_shown_in_its_own_encoding(house):
    text = "Grüße aus Köln, und à bientôt!\n"
    files = {f"{name}.txt": text.encode(name) for name in ("latin-1", "utf-16", "utf-16-be", "utf-8", "utf-8-sig")}
    files["cut.txt"] = (text + "€" * 30_000).encode()
    for name, data in {**files, "noise.txt": bytes(range(256)), "ascii.txt": b"plain"}.items():
        await house.put(f"texts/{name}", data)
    admin = await page_of(house.node)
    for place in ("/files/texts", await share(house.node, "texts")):
        for name in files:
            assert f'tabindex="0">{text}' in html.unescape((await admin.get(f"{place}/{name}")).text), name
        assert "<pre" not in (await admin.get(f"{place}/noise.txt")).text
    opened = await admin.get("/content/texts/latin-1.txt?show")
    assert opened.body.decode(opened.headers["content-type"].removeprefix("text/plain; charset=")) == text
    assert (await admin.get("/content/texts/utf-16-be.txt?show")).headers["content-type"].endswith("=utf-16be")
    assert (await admin.get("/content/texts/ascii.txt?show")).headers["content-type"] == "text/plain; charset=utf-8"
