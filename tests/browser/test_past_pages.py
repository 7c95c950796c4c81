"""The earlier states and the snapshots of a folder, on a desk and on a phone."""

import pytest
from command_line.cli_process import PROGRAMS, Cli

from ralnode.util.wall_clock import format_instant

pytestmark = pytest.mark.release(reason="it starts a browser and nodes of its own; CI runs test_page.py")


@pytest.mark.parametrize("width", [1366, 390])
def test_an_admin_restores_a_partial_past_and_a_snapshot(cluster, page, tmp_path, width):
    notes, command = f"notes{width}", cluster.first.client.command
    cli = Cli(next(iter(PROGRAMS.values())), tmp_path, cluster.first.folder / "node.sock")
    (tmp_path / notes / "attachments").mkdir(parents=True)

    def save(text, *names):
        for name in names:
            (tmp_path / notes / name).write_text(f"{text} {name} {width}")
        cli.ok("add", "--replace", notes)

    def look(selector, picture):
        page.wait_for_selector(selector)
        page.screenshot(path=tmp_path / f"{picture}.png")
        assert page.evaluate("document.documentElement.scrollWidth") <= width

    save("old", "notes.db", "search index.db", "attachments/plan.txt")
    then = format_instant(command("log", {"path": notes})["versions"][0]["born_unix_ms"])
    page.set_viewport_size({"width": width, "height": 800})
    page.goto(f"{cluster.address}/files/{notes}")
    page.click("summary:has-text('More')")
    look("a:text('Snapshots')", "menu")
    page.click("a:text('Snapshots')")
    page.fill("#name", "before-upgrade")
    page.click("text=Add snapshot")
    page.wait_for_selector("text=Added the snapshot")
    save("new", "notes.db", "search index.db", "notes.db-wal")
    command("empty_trash", {"path": f"{notes}/search index.db"})

    page.goto(f"{cluster.address}/files/{notes}?at={then}")
    look("text=1 file of that time is no longer kept", "partial")
    page.click("text=Another time")
    look("#sheet .moments a", "moments")
    page.click("#sheet a:text('Back')")
    page.click("text=Download folder as it was")
    look("[name=partial]", "download")
    page.check("[name=partial]")
    with page.expect_download() as download:
        page.click("button:text('Download')")
    assert download.value.suggested_filename == f"{notes} (incomplete).zip"
    page.click("text=Back to the folder")
    page.click("summary:text('Restore')")
    page.click("text=Restore this state")
    look("#sheet [name=partial]", "question")
    page.check("#sheet [name=partial]")
    page.click("#sheet button:text('Restore')")
    page.wait_for_selector("text=Brought back")

    page.goto(f"{cluster.address}/snapshots?path={notes}")
    look(".file", "snapshots")
    page.click(".file .name")
    look("text=attachments", "snapshot")
    page.click("text=Restore this folder")
    look("text=1 later file goes", "restore")
    page.click("button:text('Restore')")
    page.wait_for_selector(f"text=Restored {notes}@before-upgrade")
    assert len(command("list", {"path": notes})["entries"]) == 3
