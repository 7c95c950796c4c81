"""An upload can be cancelled, outlasts every view of the page, and never ends without saying what is missing."""

import re
from urllib.parse import parse_qs, urlsplit

import pytest
from waits import wait_for

PASSWORD = "a long password"
SCRIPT_DROPS_FILES = """(count) => {
  const transfer = new DataTransfer();
  for (let number = 0; number < count; number++) transfer.items.add(new File(["x" + number], `${number}.txt`));
  document.body.dispatchEvent(new DragEvent("drop", {dataTransfer: transfer, bubbles: true, cancelable: true}));
}"""


@pytest.fixture
def folder(page, cluster, request):
    """The name of a new folder, which the page shows."""
    name = re.sub(r"\W", "_", request.node.name)[-24:]
    wait_for(
        lambda: page.request.post(page.url, form={"do": "folder", "name": name}, headers={"Origin": cluster.address}).ok
    )
    page.goto(f"{cluster.address}/files/{name}")
    return name


def hold_uploads(page, passing=()):
    """Keep back the PUT of each file whose name is not in `passing`. Return the list of their routes."""
    held = []

    def hold(route):
        if route.request.method == "PUT" and parse_qs(urlsplit(route.request.url).query)["name"][0] not in passing:
            held.append(route)
        else:
            route.continue_()

    page.route("**/actions/upload?*", hold)
    return held


def wait_until_held(page, held, count):
    wait_for(lambda: page.title() and len(held) >= count)  # Playwright hears of requests only during a call


def stored(cluster, folder):
    return sorted(each["path"] for each in cluster.first.client.command("list", {"path": folder})["entries"])


def missing(page):
    page.locator("#missing").wait_for()
    return page.locator("#missing .names").inner_text().splitlines()


def test_cancel_says_what_arrived_and_what_did_not(page, cluster, folder):
    held = hold_uploads(page, ["0.txt", "1.txt"])
    page.evaluate(SCRIPT_DROPS_FILES, 8)
    wait_until_held(page, held, 3)
    late = next(route for route in held if "name=2.txt" in route.request.url)
    assert page.request.put(late.request.url, data=b"x2", headers={"Origin": cluster.address}).ok  # without an answer
    page.get_by_role("button", name="Cancel").click()
    page.get_by_text("Cancelled: 3 added, 5 not added").wait_for()
    assert stored(cluster, folder) == ["0.txt", "1.txt", "2.txt"]
    page.get_by_text("Show what was added").click()
    assert sorted(page.locator("#tray .names").inner_text().split()) == [f"{folder}/{each}.txt" for each in range(3)]
    assert missing(page) == [f"{folder}/{each}.txt" for each in range(3, 8)]
    page.unroute("**/actions/upload?*")
    page.evaluate(SCRIPT_DROPS_FILES, 8)
    page.locator(".uploads .done", has_text="8 added").wait_for()
    assert page.locator("#missing").is_hidden() and len(stored(cluster, folder)) == 8


def test_every_view_keeps_the_tray_and_works(page, cluster, folder):
    held = hold_uploads(page)
    page.evaluate(SCRIPT_DROPS_FILES, 2)
    wait_until_held(page, held, 2)
    page.evaluate("window.isSamePage = true")

    def reach(link, selector):
        link.click()
        page.locator(selector).first.wait_for()
        assert page.evaluate("window.isSamePage") and page.get_by_text("Adding 1 of 2").is_visible()

    reach(page.get_by_role("link", name="Deleted files"), "h1:text('Deleted from')")
    reach(page.locator(".tabs").get_by_text("Overview"), ".tabs [aria-current]:text('Overview')")
    with page.expect_request(lambda request: "/live" in request.url):
        reach(page.locator("main a[href^='/machines/']:not([href$=add]):visible").first, "a[href*='/actions/drain']")
    assert page.locator("link[href*='overview.css']").count() == 1
    reach(page.locator(".tabs").get_by_text("Users"), "#rights:not([hidden])")
    reach(page.locator("a.me"), "a[href='/account/keys']")
    reach(page.locator("footer").get_by_text("Connecting"), ".manual")
    page.fill(".manual [name=q]", "trash")
    reach(page.locator(".manual .search button"), "h1:text('with “trash”')")
    page.go_back()
    page.get_by_label("Your pool").wait_for()
    reach(page.locator(".tabs").get_by_text("Files"), "#list")
    assert page.locator("link[href*='overview.css']").count() == 0
    reach(page.get_by_role("link", name="letters.tar", exact=True), ".one")
    with page.expect_popup():
        page.get_by_role("link", name="Download", exact=True).click()
    page.unroute("**/actions/upload?*")  # the script repeats a request that the node has never heard of
    page.locator(".uploads .done", has_text="2 added").wait_for()


def sign_in(page, cluster, name):
    page.context.clear_cookies()
    page.goto(f"{cluster.address}/sign-in")
    page.fill("#name", name)
    page.fill("#password", PASSWORD)
    page.click("main button")
    page.locator("a.me", has_text=name).wait_for()


def test_only_the_same_user_is_told_which_of_5000_files_did_not_arrive(page, cluster):
    for name in ("ann", "bob"):
        cluster.first.client.command("user_add", {"name": name, "password": PASSWORD, "write": [name]})
    sign_in(page, cluster, "ann")
    page.goto(f"{cluster.address}/files/ann")
    held = hold_uploads(page, ["0.txt", "1.txt"])
    page.evaluate(SCRIPT_DROPS_FILES, 5000)
    wait_until_held(page, held, 3)
    other = page.context.new_page()
    other.goto(f"{cluster.address}/manual")
    other.locator("#missing[data-is-reviewed]").wait_for(state="attached")
    assert other.locator("#missing").is_hidden(), "the upload is still running in the first tab"
    page.close()
    other.reload()
    other.get_by_text("4,995 files did not arrive, and 3 may not have").wait_for()
    unsure = [f"ann/{each}.txt (may have arrived)" for each in (2, 3, 4)]
    assert missing(other) == unsure + [f"ann/{each}.txt" for each in range(5, 5000)]
    sign_in(other, cluster, "bob")
    other.locator("#missing[data-is-reviewed]").wait_for(state="attached")
    assert "4999" not in other.content()
    sign_in(other, cluster, "ann")
    other.get_by_role("button", name="Dismiss").click()
    other.reload()
    other.locator("#missing[data-is-reviewed]").wait_for(state="attached")
    assert other.locator("#missing").is_hidden()


@pytest.fixture
def tree(tmp_path):
    (tmp_path / "trip" / "empty" / "inner").mkdir(parents=True)
    (tmp_path / "trip" / "a\tb.txt").write_text("a")
    return tmp_path / "trip"


def test_a_dropped_folder_keeps_its_empty_folders_and_lists_a_changed_name(page, cluster, folder, tree):
    browser = page.context.new_cdp_session(page)
    for kind in ("dragEnter", "dragOver", "drop"):
        data = {"items": [], "files": [str(tree)], "dragOperationsMask": 1}
        browser.send("Input.dispatchDragEvent", {"type": kind, "x": 600, "y": 600, "data": data})
    page.locator(".uploads .done", has_text="2 added, 1 under a new name").wait_for()
    assert f"kept as {folder}/trip/a%09b" in page.inner_text(".uploads .renamed")
    assert stored(cluster, f"{folder}/trip/empty") == ["inner"]


def test_a_chosen_folder_keeps_a_backslash_and_says_that_it_lacks_empty_folders(page, cluster, folder, tree):
    (tree / "a\tb.txt").rename(tree / "back\\slash.txt")
    page.set_input_files("#add-folder", tree)
    page.locator(".uploads .done", has_text="1 added").wait_for()
    assert stored(cluster, f"{folder}/trip") == ["back\\slash.txt"]
    assert "leaves out empty folders" in page.inner_text(".uploads")


def test_a_long_change_shows_its_progress(page, cluster, folder):
    page.evaluate(SCRIPT_DROPS_FILES, 1)
    page.get_by_label("Select 0.txt").check()
    held = []

    def hold_change(route):
        """Let the listing's refreshes pass, which may follow the upload at any time."""
        if route.request.method == "POST":
            held.append(route)
        else:
            route.continue_()

    page.route(lambda url: f"/files/{folder}" in url, hold_change)
    page.route("**/progress", lambda route: route.fulfill(json={"done": 1200, "total": 5000}))
    page.keyboard.press("Delete")
    page.get_by_text("1,200 of 5,000 done").wait_for()
    held[0].continue_()
    page.get_by_text("Deleted 0.txt").wait_for()
    page.locator(".working").wait_for(state="detached")
