"""The confirmations of renames, moves and deletions that concern other people or another machine's watched folder."""

import pytest
from command_line.cli_process import PROGRAMS, Cli
from waits import wait_for

pytestmark = pytest.mark.release(reason="it starts a browser and nodes of its own; CI runs test_page.py")


@pytest.mark.parametrize("width", [1366, 390])
def test_an_admin_renames_a_shared_folder_moves_a_file_out_and_deletes_watched_photos(cluster, page, tmp_path, width):
    family, household, watching = f"family{width}", f"Household{width}", cluster.demo.nodes[1]
    command = cluster.first.client.command
    (tmp_path / family).mkdir()
    for name in ("salary.txt", "one.txt", "two.txt"):
        (tmp_path / family / name).write_text(f"{name} {width}")
    Cli(next(iter(PROGRAMS.values())), tmp_path, watching.folder / "node.sock").ok("watch", "add", family)
    wait_for(lambda: len(command("list", {"path": family})["entries"]) == 3)
    command("user_add", {"name": f"teen{width}", "password": "a long password", "write": [family]})
    command("token", {"action": "add", "name": f"phone{width}", "scopes": ["write"], "folder": family})
    command("link_add", {"path": family})
    page.set_viewport_size({"width": width, "height": 800})

    def confirm(text, picture):
        page.wait_for_selector(f"article li:has-text('{text}')")
        page.screenshot(path=tmp_path / f"{picture}.png")
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        page.click("article.sheet button")
        page.wait_for_selector("article.sheet", state="hidden")

    page.goto(f"{cluster.address}/files/{family}")
    page.click("summary:has-text('More')")
    page.click("summary:text('Rename')")
    page.fill("#new", household)
    page.click("button:text('Rename')")
    confirm("will have the same access", "rename")
    page.screenshot(path=tmp_path / "renamed.png")
    assert [household] in [user["write"] for user in command("user_list")["users"]]

    page.click("#list a:text('salary.txt')")
    page.click("main a:text('Move')")
    page.click(".picker .crumbs a")
    page.wait_for_selector(".picker [name=to][value='']", state="attached")
    page.fill("#name", f"papers{width}")
    page.click("text=Move here")
    page.check("[name=erase_history]")
    confirm("can still read it", "move")
    page.wait_for_selector("text=was erased")

    page.click("#list a:text('one.txt')")
    page.click("main a[href^='/actions/remove']")
    confirm(f"stays on {watching.name}", "delete")
    page.check("#list [name=pick]")
    page.keyboard.press("Delete")
    confirm(f"stays on {watching.name}", "delete-selection")

    def reasons():
        files = watching.client.command("left_out", {"all": True})["files"]
        return [each["reason"] for each in files if family in each["path"]]

    wait_for(lambda: reasons() == ["deleted"] * 2)
    wait_for(lambda: cluster.status()["health"] == "healthy")
