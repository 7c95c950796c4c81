"""The page shows the history of renamed files and folders, and to each user only what that user could read before."""

import html
import re

import pytest

from ralnode.namespace.query import deleted_files
from ralnode_ui_web.text_format import version

pytestmark = pytest.mark.slow


def addresses(page, pattern):
    return [html.unescape(each) for each in re.findall(pattern, page.text)]


async def earlier_contents(browser, path):
    """Download each earlier version that a file's page offers."""
    links = addresses(await browser.get(f"/files/{path}"), r'href="([^"]+)">Download<span class="unseen"> the version')
    return [(await browser.get(link)).text for link in links]


async def press(browser, url, number=0):
    """Press one of a page's buttons that bring something back."""
    forms = re.findall(r'action="/actions/undelete">(.*?)</form>', (await browser.get(url)).text)
    fields = re.findall(r'name="(\w+)" value="([^"]*)"', forms[number])
    return await browser.post("/actions/undelete", {name: html.unescape(value) for name, value in fields})


async def test_a_user_finds_versions_trash_and_past_states_under_the_new_name(house):
    teen = await house.add_user("teen", write=["family"])
    await house.put("family/trip/plan", b"first")
    await house.put("family/gone", b"gone")
    then_ms = (await house.tree.stat("family/gone")).written_ms
    await house.put("family/trip/plan", b"second")
    await house.tree.remove("family/gone")
    await house.tree.rename("family/trip/plan", "family/trip/route")
    await house.tree.rename("family", "home")

    assert await earlier_contents(teen, "home/trip/route") == ["first"]
    (gone,) = addresses(await teen.get("/trash/home"), r'<a class="name" href="([^"]+)"')
    assert (await teen.get(gone)).text == "gone"
    assert (await teen.get(f"/content/{version('home/trip/plan', then_ms)}")).text == "first"
    assert [line.path for line in await house.tree.sorted_listing("home", time_ms=then_ms)] == ["trip", "gone"]
    assert (await house.tree.folder_sizes(["home"], then_ms))["home"].file_count == 2
    assert await house.tree.count_later("home", then_ms) == 1
    assert (await house.tree.trash("home")).folder_bytes == len("first") + len("gone")
    for url in ("/trash/home", "/files/home/trip/route"):
        assert (await press(teen, url)).status == 303
    assert [(await teen.get(f"/content/home/{each}")).text for each in ("gone", "trip/route")] == ["gone", "first"]


@pytest.mark.parametrize("moved", ["private/rome/diary", "private/rome"])
async def test_a_move_into_a_shared_folder_shows_its_users_nothing_of_the_past(house, moved):
    admin, teen = await house.add_user("parent", admin=True), await house.add_user("teen", write=["family"])
    await house.put("private/rome/deleted", b"secret")
    await house.put("private/rome/diary", b"secret")
    then_ms = (await house.tree.stat("private/rome/diary")).written_ms
    await house.put("private/rome/diary", b"harmless")
    await house.tree.remove("private/rome/deleted")
    await house.tree.rename(moved, moved.replace("private", "family"))
    path, reference = "family/rome/diary", version("family/rome/diary", then_ms)

    assert await earlier_contents(admin, path) == ["secret"]
    assert await earlier_contents(teen, path) == []
    for url in (f"/files/{path}", f"/api/v1/versions/{path}", "/api/v1/versions/family", "/trash", "/api/v1/trash"):
        page = await teen.get(url)
        assert page.status == 200 and not re.search("private/|rome/deleted", page.text)
    assert (await teen.get(f"/content/{reference}")).status == 404
    for source in ({}, {"source": "private/rome/diary"}, {"source": "family/../private/rome/diary"}):
        assert (await teen.post("/actions/undelete", {"path": reference, "confirmed": "yes", **source})).status >= 400
    assert (await teen.get(f"/content/{path}")).text == "harmless"
    assert (await press(admin, f"/files/{path}")).status == 303
    assert (await teen.get(f"/content/{path}")).text == "secret"


async def test_a_deleted_file_whose_name_is_in_use_comes_back_once_beside_it(house, monkeypatch):
    monkeypatch.setattr(deleted_files, "SAVE_PAUSE_MS", 0)
    teen = await house.add_user("teen", write=["family"])
    for data in (b"older", b"newer"):
        await house.put("family/note.txt", data)
        await house.tree.remove("family/note.txt")
    await house.put("family/note.txt", b"present")
    older = (await house.tree.trash()).deleted[1]
    assert (await press(teen, "/trash/family", 1)).status == 303
    again = {"path": older.path, "deleted_unix_ms": older.deleted_unix_ms, "confirmed": "yes"}
    assert (await teen.post("/actions/undelete", again)).status == 409
    assert [each.path for each in await house.tree.list("family")] == ["family/note (2).txt", "family/note.txt"]
    assert (await teen.get("/content/family/note%20(2).txt")).text == "older"


async def test_a_bookmark_leads_to_the_new_name_only_who_may_read_both(house):
    admin = await house.add_user("parent", admin=True)
    teen = await house.add_user("teen", write=["family"])
    for path in ("family/trip/plan", "family/diary", "private/gift"):
        await house.put(path, path.encode())
    await house.tree.rename("family/trip", "family/rome")
    await house.tree.rename("family/diary", "private/secret")
    await house.tree.rename("private/gift", "family/parcel")

    assert (await teen.get("/files/family/trip")).headers["location"] == "/files/family/rome"
    assert (await teen.get("/files/family/trip/plan")).headers["location"] == "/files/family/rome/plan"
    assert (await admin.get("/files/family/diary")).headers["location"] == "/files/private/secret"
    for path in ("family/diary", "private/gift"):
        page = await teen.get(f"/files/{path}")
        assert page.status == 404 and not re.search("private/secret|parcel", page.text)
