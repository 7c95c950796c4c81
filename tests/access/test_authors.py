"""The trash and the versions name the user who made a change, and never anybody else."""

import asyncio
import os

import pytest
from page.uploads import Upload
from pools.home_nodes import add
from pools.household import PASSWORD

from ralnode.cli.render import files as render
from ralnode.util.acting_user import act_as

pytestmark = pytest.mark.slow

FILE = "family/plan.txt"


@pytest.fixture
async def ann(house):
    """Ann's browser. Bob may write to her folder too."""
    await house.put("family/other")
    await house.run("user_add", name="bob", password=PASSWORD, write=["family"])
    return await house.add_user("ann", write=["family"])


async def dav(house, name, method, path, body=None, **headers):
    answer = await house.webdav(name, PASSWORD, method, f"/{path}", body, **headers)
    assert answer.status < 300, answer.text
    return answer


async def changes(house, path=FILE):
    """Return what happened at a path and who did it, oldest first."""
    return [(line.what, line.user) for line in reversed((await house.tree.history(path)).versions)]


async def deleters(house):
    return {line.path: line.user for line in (await house.tree.trash()).deleted}


@pytest.mark.parametrize("size_bytes", [10, 3_000_000])
async def test_the_page_names_who_wrote_each_version_and_who_deleted_the_file(house, ann, size_bytes):
    await Upload(ann, data=os.urandom(size_bytes)).send()
    await dav(house, "bob", "PUT", FILE, os.urandom(size_bytes))
    current, earlier = (await ann.get(f"/files/{FILE}")).text.split("<h2>Earlier versions")
    assert "saved by bob" in current and "saved by ann" in earlier
    await dav(house, "bob", "DELETE", FILE)
    assert "by bob" in (await ann.get("/trash")).text
    assert (await ann.get("/api/v1/trash/family")).json["deleted"][0]["user"] == "bob"
    await ann.post("/actions/undelete", {"path": FILE, "confirmed": "yes"})
    await ann.post("/actions/remove", {"path": FILE, "confirmed": "yes"})
    assert await changes(house) == [
        ("added", "ann"), ("changed", "bob"), ("deleted", "bob"), ("added", "ann"), ("deleted", "ann"),
    ]  # fmt: skip
    log, trash = render.log(await house.tree.history(FILE)), render.trash(await house.tree.trash(), 0)
    assert "changed by bob" in log.renderables[0].columns[1].cells
    assert next(trash.renderables[0].columns[3].cells).endswith(" by ann")


async def test_an_admin_is_named_too(house, ann):
    admin = await house.add_user("eve", admin=True)
    await Upload(admin).send()
    await admin.post("/actions/move", {"path": FILE, "new": "family/new", "confirmed": "yes"})
    await admin.post("/actions/remove", {"path": "family/new", "confirmed": "yes"})
    assert await changes(house, "family/new") == [("added", "eve"), ("renamed", "eve"), ("deleted", "eve")]


async def test_the_actions_on_a_selection_name_their_user(house, ann):
    await ann.post("/files/family", {"do": "copy", "item": "other", "to": "family", "name": "a"})
    await ann.post("/files/family/a", {"do": "move", "item": "other", "to": "family", "name": "b"})
    await ann.post("/files/family/b", {"do": "delete", "item": "other"})
    assert await changes(house, "family/b/other") == [("added", "ann"), ("renamed", "ann"), ("deleted", "ann")]


async def test_a_copy_or_move_names_its_own_user(house, ann):
    await dav(house, "ann", "MKCOL", "family/a")
    await dav(house, "ann", "PUT", "family/a/f", b"text of Ann")
    await dav(house, "bob", "COPY", "family/a/f", Destination="/family/copy")
    await dav(house, "bob", "MOVE", "family/a", Destination="/family/b")
    assert "moved by bob" in (await ann.get("/files/family/b/f")).text
    await house.tree.rename("family/b", "family/c")
    await house.tree.copy(await house.tree.stat("family/copy"), "family/nobody's")
    assert await changes(house, "family/copy") == [("added", "bob")]
    assert await changes(house, "family/nobody's") == [("added", "")]
    assert await changes(house, "family/c/f") == [("added", "ann"), ("renamed", "bob"), ("renamed", "")]


async def test_a_change_without_a_user_inherits_no_name(house, ann):
    await house.key("phone", "write", folder="family", user="ann")
    await dav(house, "ann", "PUT", FILE, b"first")
    await house.tree.remove(FILE)
    assert await deleters(house) == {FILE: ""}
    await house.tree.restore(FILE)
    (key,) = house.node.api.program_keys().values()
    await house.webdav(key.name, key.secret, "PUT", f"/{FILE}", b"second")
    assert await changes(house) == [("added", "ann"), ("deleted", ""), ("added", ""), ("changed", "")]


async def test_a_task_that_a_request_starts_does_not_act_as_its_user(house):
    async def request():
        act_as("ann")
        await asyncio.create_task(house.put(FILE))

    await asyncio.create_task(request())
    assert await changes(house) == [("added", "")]


async def test_files_that_share_a_commit_keep_their_own_users(house):
    async def write(name):
        act_as(name)
        await house.put(f"family/{name}.txt")

    names = ["ann", "", "bob"]
    await asyncio.gather(*map(write, names))
    lines = (await house.tree.history("family")).versions
    assert {line.path: line.user for line in lines} == {f"family/{name}.txt": name for name in names}


async def test_a_deleted_folder_has_a_name_only_if_one_user_deleted_all_of_it(house, ann):
    for folder, names in {"family/one": ("ann", "ann"), "family/two": ("ann", "bob")}.items():
        for number, name in enumerate(names):
            await house.put(f"{folder}/{number}", f"{folder}{number}".encode())
            await dav(house, name, "DELETE", f"{folder}/{number}")
        await dav(house, "ann", "DELETE", folder)
    assert await deleters(house) == {"family/one": "ann", "family/two": ""}


async def test_gateways_and_links_show_no_name_and_clients_set_none(house, ann):
    await dav(house, "ann", "PUT", FILE, b"text of Ann")
    assert await changes(house) == [("added", "ann")]
    assert (await house.tree.stat(FILE)).facts.meta == {}  # every gateway and mount gets its attributes from these
    link = await house.link("family")
    for url in (link, f"{link}/plan.txt"):
        assert "by ann" not in (await house.browser().get(url)).text
    secret = await house.key("tool", "write", folder="family")
    answer = await house.s3("tool", secret, "PUT", f"/{FILE}", b"other", **{"x-amz-meta-written-by": "bob"})
    assert answer.status == 200
    assert (await changes(house))[-1] == ("changed", "")


async def test_an_add_of_the_unchanged_file_makes_no_version(house, ann, tmp_path):
    local = tmp_path / "plan.txt"
    local.write_bytes(b"mine")
    local.chmod(0o644)
    os.utime(local, ns=(0, 5_000_000))
    await Upload(ann).send()
    await add(house.node, local, to="family", replaces=True)
    assert await changes(house) == [("added", "ann")]
