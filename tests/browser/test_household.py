"""Two users and an admin, each on the page of another machine, keep their own files and never meet the others'."""

from pathlib import Path

import pytest
from waits import wait_for

PASSWORD = "a long password"
WIDTHS = {"parent": 1366, "teen": 390, "guest": 1366}


def add_user(page, address, name):
    page.goto(f"{address}/account")
    page.click("a:text('Users')")
    page.fill("#name", name)
    page.fill("#password", PASSWORD)
    page.fill("#password-again", PASSWORD)
    if name == "parent":
        page.check("[name=admin]")
    else:
        page.click("#typed-rights summary")
        page.fill("#write", f"home/{name}")
        page.check("[name=new_folders]")
    page.click("text=Add user")
    page.wait_for_selector(f"text=Added the user {name}")


def sign_in(page, address, name):
    page.goto(f"{address}/files" + f"/home/{name}" * (name != "parent"))
    page.fill("#name", name)
    page.fill("#password", PASSWORD)
    page.click("main button")


@pytest.mark.release(reason="CI tests users in access/, and uploads in the other tests of the browser")
def test_each_uploads_shares_and_restores_and_no_user_finds_the_other(chromium, cluster, page, watch, tmp_path):
    for name in WIDTHS:
        add_user(page, cluster.address, name)
    browsers = {}
    for (name, width), node in zip(WIDTHS.items(), cluster.demo.nodes[1:], strict=True):
        wait_for(lambda node=node: len(node.client.command("user_list")["users"]) == 3)
        own = watch.follow(chromium.new_context(viewport={"width": width, "height": 800})).new_page()
        address, file = f"http://127.0.0.1:{node.ports.page}", tmp_path / f"diary-of-{name}.txt"
        browsers[name] = own, address
        sign_in(own, address, name)
        file.write_text(f"written by {name}")
        own.set_input_files("#add-files", file)
        own.click(f"#list a:text('{file.name}')")
        own.wait_for_url(f"**/{file.name}")
        file_url = own.url

        own.click("main a[href^='/actions/remove']")
        own.click("#sheet button:text('Delete')")
        own.wait_for_selector("text=It is in the trash")
        own.goto(f"{address}/trash")
        own.click(f"button:has-text('Bring back'):has-text('{file.name}')")
        own.wait_for_selector("text=Brought back")

        own.click("header >> text=Manual")
        own.click("article >> text=Connecting your device")
        own.click("aside >> text=Create an access key")
        own.wait_for_selector("h2:text('New access key')")

        own.goto(file_url)
        own.click("main a[href^='/account/links']")
        own.fill("#password", "for the visitor")
        own.click("text=Create link")
        assert own.evaluate("document.documentElement.scrollWidth") <= width
        with watch.follow(chromium.new_context()) as context:
            visitor = context.new_page()
            visitor.goto(own.inner_text(".secret"))
            assert file.name not in visitor.content()
            visitor.fill("#password", "for the visitor")
            visitor.click("button")
            with visitor.expect_download() as download:
                visitor.click("a:text('Download')")
            assert Path(download.value.path()).read_text() == f"written by {name}"

    wait_for(lambda: all(len(node.client.command("link_list")["links"]) == 3 for node in cluster.demo.nodes))
    for name, (own, address) in browsers.items():
        seen = ""
        for path in ("/files", "/files/home", "/files?q=diary", "/trash", "/account/links", "/details"):
            own.goto(address + path)
            seen += own.content()
        assert {each for each in WIDTHS if each in seen} == (set(WIDTHS) if name == "parent" else {name})
        own.context.close()
