"""An empty folder can be uploaded, and goes through the trash as a file does."""

import pytest
from page.nodes import page_of, put
from page.uploads import Upload

from ralnode.control.commands.registry import run

pytestmark = pytest.mark.slow


@pytest.fixture
async def node(start_pool):
    (node,) = await start_pool("attic")
    await put(node, "family/note.txt", b"note")
    await node.tree.make_folder("family/plans")
    await node.tree.make_folder("family/plans/later")
    return node


async def trash(node, folder=""):
    return [(each.path, each.is_folder, each.file_count) for each in (await node.tree.trash(folder)).deleted]


@pytest.mark.parametrize("path", ["family/plans", "family/plans/later"])
async def test_a_deleted_empty_folder_is_in_the_trash_and_comes_back(node, path):
    admin = await page_of(node)
    await node.tree.remove(path)
    assert await trash(node) == [(path, True, 0)]
    assert f'name="path" value="{path}"' in (await admin.get("/trash/family")).text
    (item,) = (await node.tree.trash()).deleted
    fields = {"confirmed": "yes", "path": path, "deleted_unix_ms": str(item.deleted_unix_ms)}
    assert (await admin.post("/actions/undelete", fields)).status == 303
    assert await node.tree.is_folder("family/plans/later")
    assert await trash(node) == []


@pytest.mark.parametrize("has_file", [False, True])
@pytest.mark.parametrize("way", ["item", "empty", "now", "now, from the trash"])
async def test_a_folder_that_is_deleted_for_good_is_not_in_the_trash(node, way, has_file):
    if has_file:
        await put(node, "family/plans/a.txt", b"a")
    if way != "now":
        await node.tree.remove("family/plans")
        assert await trash(node) == [("family/plans", True, int(has_file))]
    if way == "item":
        (item,) = (await node.tree.trash()).deleted
        await run(node, "erase_deleted", {"path": item.path, "deleted_unix_ms": item.deleted_unix_ms})
    elif way == "empty":
        await node.tree.empty_trash("")
    else:
        await node.tree.remove("family/plans", for_good=True)
    assert await trash(node) == []


@pytest.mark.parametrize("erases_history", [False, True])
async def test_a_moved_folder_is_not_in_the_trash(node, erases_history):
    admin = await page_of(node)
    fields = {"do": "move", "item": "plans", "to": "other", "erase_history": "yes" if erases_history else "no"}
    assert (await admin.post("/files/family", fields)).status == 303
    assert await trash(node) == []


async def test_bringing_a_folder_back_prefers_its_deleted_files_to_an_empty_subfolder(node):
    await node.tree.remove("family/note.txt")
    await node.tree.remove("family/plans")
    assert (await node.tree.restore("family")).file_count == 1


async def test_an_uploaded_empty_folder_follows_a_rename_and_never_replaces_a_file(node):
    admin = await page_of(node)
    upload = Upload(admin, "empty", b"", kind="folder")
    await upload.ask()
    await run(node, "mv", {"old": "family", "new": "home"})
    assert (await upload.send()).status == 201
    assert await node.tree.is_folder("home/empty")
    refused = await Upload(admin, "note.txt", b"", "home", kind="folder", replace="yes").send()
    assert refused.status == 409 and "is a file" in refused.json["error"]


@pytest.mark.parametrize(
    "asked", [{"name": "a\tb.txt"}, {"name": "a.txt", "folder": "family/a\tb"}, {"name": "a\tb", "kind": "folder"}]
)
async def test_the_answer_to_an_upload_names_a_name_that_had_to_change(node, asked):
    answer = (await Upload(await page_of(node), data=b"", **asked).send()).json
    assert "a%09b" in answer["name"]
    assert answer["name"] in answer["note"]
