"""A user is offered only what they can do, and is told only what concerns them."""

import pytest
from pools.household import PASSWORD

from ralnode.api import NotFoundError, OccupiedError
from ralnode.api.access import FULL_CONTROL, Grant
from ralnode.api.damaged import DamagedFile, DamagedPage
from ralnode_ui_web.confined_tree import ConfinedTree

pytestmark = pytest.mark.slow


async def test_no_message_tells_a_user_to_run_a_command(house):
    teen = await house.add_user("teen", write=["own"])
    for path in ("own/a", "own/b", "own/safe/c"):
        await house.put(path)
    await house.tree.set_policy("own/safe", {"copies": 3})
    for url, fields, reason in [
        ("/actions/move", {"path": "own/a", "new": "own/b"}, "is there already. Nothing was changed."),
        ("/actions/move", {"path": "own/a", "new": "c"}, "whole path, such as own/c"),
        ("/actions/move", {"path": "own/safe/c", "new": "own/c"}, "instead of 3"),
        ("/actions/undelete", {"path": "own/a"}, "Nothing was deleted"),
        ("/actions/undelete", {"path": "own", "time": "2020-01-01"}, "Nothing is kept"),
        ("/account/links", {"path": "own/a"}, "only on this machine"),
    ]:
        answer = await teen.post(url, {**fields, "confirmed": "yes"})
        text = (await teen.get("/files") if answer.status == 303 else answer).text
        assert reason in text, fields
        assert not any(f"ralnode {command}" in text for command in ("mv", "set", "log", "password")), fields


def test_a_refusal_without_its_command_keeps_its_class_and_the_name_of_the_file():
    reason = "1. Notes: ralnode tips is there already. Nothing was changed"
    error = OccupiedError(f"{reason}. To replace it: ralnode mv --replace")
    shown = Grant().redact(error)
    assert (type(shown), str(shown)) == (OccupiedError, reason)
    assert FULL_CONTROL.redact(error) is error


async def test_the_forms_offer_what_works_and_keep_what_was_typed(house):
    await house.put("photos/rome/a")
    guest = await house.add_user("guest", read=["photos"])
    assert 'value="write"' not in (await guest.get("/account/keys")).text
    for folder in ("photos/rome/a", "photos/roem"):
        refused = await guest.post("/account/keys", {"name": "tv", "scope": "read", "folder": folder})
        assert refused.status == 400 and 'value="tv"' in refused.text and f'value="{folder}"' in refused.text
    assert not house.node.api.program_keys()
    assert (await guest.post("/account/keys", {"name": "tv", "scope": "read", "folder": "photos/rome/"})).status == 200
    assert 'value="1h" selected' in (await guest.post("/account/links", {"path": "photos/roem", "expires": "1h"})).text
    teen = await house.add_user("teen", write=["own"])
    refused = await teen.post("/account/keys", {"name": "my tv", "scope": "read", "folder": "own"})
    assert 'value="read" selected' in refused.text


async def test_a_user_sees_their_own_quota_and_not_a_common_one(house):
    teen = await house.add_user("teen", write=["home/teen"])
    await house.tree.set_policy("home", {"quota_bytes": 9_000_000})
    await house.tree.set_policy("home/teen", {"quota_bytes": 5_000_000})
    text = (await teen.get("/account")).text
    assert "of its 5" in text and "of its 9" not in text
    asked = b'<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>'
    drive = await house.webdav("teen", PASSWORD, "PROPFIND", "/", asked, Depth="0")
    (own,) = (each for each in (await house.tree.policy("home/teen")).quotas if each.folder == "home/teen")
    assert f">{own.quota_bytes - own.used_bytes}<" in drive.text


async def test_the_list_of_damaged_files_names_no_machine(house, monkeypatch):
    async def damaged(path, *_):
        return DamagedPage(path, 1, (DamagedFile("own/a", 1, ("garage",)),), "", True)

    teen = await house.add_user("teen", write=["own"])
    monkeypatch.setattr(house.node.api.tree, "damaged", damaged)
    for url in ("/api/v1/damaged", "/api/v1/damaged/own"):
        text = (await teen.get(url)).text
        assert "own/a" in text and "garage" not in text


async def test_the_dashboard_opens_the_files_for_a_user_who_may_not_see_the_machines(house):
    await house.put("photos/a")
    guest = await house.add_user("guest", read=["photos"])
    assert (await guest.get("/dashboard")).headers["location"] == "/files"


async def test_a_search_finds_only_the_files_of_granted_folders(house):
    for path in ("home/teen/own-note", "home/teen2/foreign-note", "top-note"):
        await house.put(path)
    teen = ConfinedTree(house.tree, Grant(read=("home/teen",)), lambda: False)
    for folder, path in (("home/teen", "own-note"), ("", "home/teen/own-note")):
        found = await teen.search(folder, "note")
        assert [line.path for line in found.entries] == [path]
    for folder in ("home/teen2", "home/teen/..", "missing"):
        with pytest.raises(NotFoundError):
            await teen.search(folder, "note")
    without_folders = ConfinedTree(house.tree, Grant(), lambda: False)
    assert not (await without_folders.search("", "note")).entries
