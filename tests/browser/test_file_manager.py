"""Files behaves like a file manager: no page is loaded, uploads go on, and keys and drags do what the buttons do."""

import base64
import io
import wave
from urllib.parse import urlencode

import pytest
from PIL import Image
from samples.photos import encoded
from waits import wait_for

pytestmark = pytest.mark.needs_plugin("watch")
peripheral = pytest.mark.release(reason="a failure would spoil the viewing of a file, but no file")

SCRIPT_RECORDS_VIDEO = """async () => {
  const canvas = Object.assign(document.createElement('canvas'), {width: 160, height: 90});
  const recorder = new MediaRecorder(canvas.captureStream(30), {mimeType: 'video/webm'});
  const recorded = new Promise((resolve) => { recorder.ondataavailable = ({data}) => resolve(data); });
  recorder.start();
  for (let frame = 0; frame < 20; frame++) {
    Object.assign(canvas.getContext('2d'), {fillStyle: `rgb(200 ${frame} 0)`}).fillRect(0, 0, 160, 90);
    await new Promise((resolve) => setTimeout(resolve, 40));
  }
  recorder.stop();
  return btoa(String.fromCharCode(...new Uint8Array(await (await recorded).arrayBuffer())));
}"""


@pytest.fixture
def open_with(page, cluster):
    """Return a function that stores files, opens a folder, and marks that page so that a new one would be noticed."""

    def open_folder(folder, files):
        for path, data in files.items():
            parent, _, name = f"{folder}/{path}".rpartition("/")
            url = f"{cluster.address}/actions/upload?{urlencode({'folder': parent, 'name': name})}"
            assert page.request.put(url, data=data, headers={"Origin": cluster.address}).ok
        # A video whose request is held would delay the event `load`.
        page.goto(f"{cluster.address}/files/{folder}", wait_until="domcontentloaded")
        page.evaluate("window.isSamePage = true")

    return open_folder


def shows(page, *names):
    listed = page.locator("#list .name")
    wait_for(lambda: listed.all_inner_texts() == list(names), explain=lambda: str(listed.all_inner_texts()))


def enter(page, name):
    page.locator("main").get_by_role("link", name=name, exact=True).click()
    page.locator(".crumbs b", has_text=name).wait_for()


def content(page, cluster, path):
    answer = page.request.get(f"{cluster.address}/content/{path}")
    return answer.body() if answer.ok else None


def choose(page, name, data):
    page.set_input_files("#add-files", {"name": name, "mimeType": "text/plain", "buffer": data})


def test_each_upload_keeps_its_folder_and_its_replace_while_folders_change(page, cluster, open_with):
    open_with("moving", {"one/same.txt": b"old", "two/same.txt": b"old"})
    held = []
    page.route("**/actions/upload?*", lambda route: held.append(route))
    enter(page, "one")
    page.get_by_label("Replace files").check()
    choose(page, "same.txt", b"for one")
    enter(page, "moving")
    enter(page, "two")
    assert not page.get_by_label("Replace files").is_checked()
    choose(page, "same.txt", b"for two")
    enter(page, "moving")
    assert sorted(page.locator(".uploads small").all_inner_texts()) == ["to moving/one", "to moving/two"]

    def refuse_both():
        while held:
            held.pop().fulfill(status=409, json={"error": "refused for now"})
        return page.get_by_text("0 added, 2 failed").is_visible()

    wait_for(refuse_both)
    page.unroute("**/actions/upload?*")
    page.get_by_label("Replace files").check()
    page.get_by_label("Retry all").click()
    page.get_by_text("2 added, 1 under a new name").wait_for()
    stored = [content(page, cluster, f"moving/{path}.txt") for path in ("one/same", "two/same", "two/same (2)", "same")]
    assert stored == [b"for one", b"old", b"for two", None]
    assert page.evaluate("window.isSamePage")


def test_back_and_reload_work_and_a_change_of_folder_clears_the_selection(page, cluster, open_with):
    open_with("history", {"inner/same.txt": b"1", "same.txt": b"2"})
    page.get_by_label("Select same.txt").check()
    enter(page, "inner")
    assert page.url == f"{cluster.address}/files/history/inner" and page.title().startswith("inner")
    assert page.locator("#picked").is_hidden()
    page.go_back()
    shows(page, "inner", "same.txt")
    assert page.locator("#picked").is_hidden() and page.evaluate("window.isSamePage")
    page.go_forward()
    shows(page, "same.txt")
    page.reload()
    shows(page, "same.txt")


def test_keys_rename_search_and_delete_and_undo_brings_back(page, cluster, open_with):
    open_with("keys", {"a.txt": b"a", "b.txt": b"b"})
    page.keyboard.press("Delete")  # nothing is selected
    page.get_by_label("Select a.txt").check()
    page.keyboard.press("F2")
    page.keyboard.type("b\n")
    page.locator("#sheet .problem").wait_for()
    page.keyboard.press("Escape")
    assert content(page, cluster, "keys/b.txt") == b"b"
    page.keyboard.press("F2")
    page.keyboard.type("c\n")
    shows(page, "b.txt", "c.txt")

    page.get_by_label("Select b.txt").check()
    page.keyboard.press("/")
    page.keyboard.press("Delete")  # this one belongs to the search field
    page.get_by_label("Select c.txt").check()
    page.keyboard.press("Delete")
    shows(page)
    page.get_by_role("button", name="Undo").click()
    shows(page, "b.txt", "c.txt")
    assert content(page, cluster, "keys/c.txt") == b"a" and page.evaluate("window.isSamePage")


def test_entries_are_dragged_onto_a_folder_and_never_replace_a_file(page, cluster, open_with):
    open_with("drags", {"box/a.txt": b"in the box", "a.txt": b"a", "b.txt": b"b", "c.txt": b"c"})
    box = page.locator(".file[data-kind=folder]")
    page.get_by_role("link", name="a.txt", exact=True).drag_to(box)
    page.locator("#sheet .problem", has_text="two of a.txt").wait_for()
    page.locator("#sheet").get_by_label("Close").click()
    for name in ("b.txt", "c.txt"):
        page.get_by_label(f"Select {name}").check()
    page.get_by_role("link", name="b.txt", exact=True).drag_to(box)
    shows(page, "box", "a.txt")
    assert [content(page, cluster, f"drags/box/{name}.txt") for name in "abc"] == [b"in the box", b"b", b"c"]


@peripheral
def test_the_viewer_turns_through_previews_and_loads_an_original_only_on_zoom(page, cluster, open_with):
    photo = encoded(Image.new("RGB", (3000, 2000), "teal"))
    open_with("photos", {"1.jpg": photo, "2.jpg": photo, "broken.jpg": b"no photo", "notes.txt": b"text"})
    asked = []
    page.on("request", lambda request: "/content/" in request.url and asked.append(request.url.split("/")[-1]))
    image = page.locator("#viewer img")
    page.get_by_role("link", name="1.jpg", exact=True).click()
    wait_for(lambda: image.evaluate("each => each.naturalWidth") == 2048)
    page.keyboard.press("ArrowRight")
    page.locator("#viewer img[alt='2.jpg']").wait_for()
    wait_for(lambda: image.evaluate("each => each.naturalWidth") == 2048)
    assert asked == ["1.jpg?show&preview=all", "2.jpg?show&preview=all"]
    image.click()
    wait_for(lambda: image.evaluate("each => each.naturalWidth") == 3000)
    page.get_by_role("button", name="Next").click()
    page.locator("#viewer .problem").wait_for()
    page.keyboard.press("Escape")
    wait_for(lambda: not page.evaluate("history.state?.isViewer"))
    page.get_by_role("link", name="1.jpg", exact=True).click()
    page.go_back()
    page.locator("#viewer").wait_for(state="hidden")
    assert page.url == f"{cluster.address}/files/photos" and page.evaluate("window.isSamePage")


@peripheral
def test_videos_get_their_first_frames_one_request_at_a_time(page, cluster, open_with):
    video = base64.b64decode(page.evaluate(SCRIPT_RECORDS_VIDEO))
    held = []
    page.route("**/content/**", lambda route: held.append(route))
    open_with("videos", {f"{number}.webm": video for number in range(3)})
    page.wait_for_timeout(500)  # a second request would have begun by now
    assert len(held) == 1
    page.unroute("**/content/**")
    page.reload()
    page.locator("canvas.thumb").nth(2).wait_for()
    red = page.evaluate("document.querySelector('canvas').getContext('2d').getImageData(9, 9, 1, 1).data[0]")
    assert red > 150


@peripheral
def test_music_plays_on_through_its_folder_and_a_pdf_opens_in_a_new_tab(page, cluster, open_with):
    with wave.open(sound := io.BytesIO(), "wb") as writer:
        writer.setparams((1, 2, 8000, 0, "NONE", ""))
        writer.writeframes(bytes(16_000))
    open_with("music", {"1.wav": sound.getvalue(), "2.wav": sound.getvalue(), "inner/score.pdf": b"%PDF-1.4"})
    page.get_by_role("link", name="1.wav", exact=True).click()
    enter(page, "inner")
    page.locator("#player .title", has_text="2.wav").wait_for()
    link = page.get_by_role("link", name="score.pdf", exact=True)
    assert link.get_attribute("target") == "_blank"
    answer = page.request.get(cluster.address + link.get_attribute("href"))
    assert answer.headers["content-type"] == "application/pdf"


def test_an_admin_picks_the_folders_of_a_new_user(page, cluster, open_with):
    open_with("family", {"anna's #1/a.txt": b"a", "shared/inner/b.txt": b"b"})
    cluster.first.client.command("user_add", {"name": "parent", "password": "a long password", "admin": True})
    page.get_by_role("link", name="Users").click()
    page.get_by_role("button", name="family", exact=True).click()
    page.get_by_label("Access to family/anna's #1").select_option("write")
    page.get_by_label("Access to family/shared").select_option("read")
    page.get_by_role("button", name="shared", exact=True).click()
    assert (
        page.get_by_label("Access to family/shared/inner").locator("option:checked").inner_text()
        == "May read, as above"
    )
    page.fill("#name", "anna")
    for field in ("#password", "#password-again"):
        page.fill(field, "a long password")
    page.get_by_role("button", name="Add user").click()
    page.get_by_text("Added the user anna").wait_for()
    user = next(each for each in cluster.first.client.command("user_list")["users"] if each["name"] == "anna")
    assert (user["write"], user["read"]) == (["family/anna's #1"], ["family/shared"])


def test_back_to_a_folder_that_has_gone_keeps_the_page_and_its_address(page, cluster, open_with):
    open_with("moved/one", {"a.txt": b"a"})
    page.locator(".crumbs").get_by_role("link", name="moved").click()
    shows(page, "one")
    cluster.first.client.command("rm", {"path": "moved/one"})
    page.go_back()
    page.locator("#sheet", has_text="Not found").wait_for()
    page.wait_for_url("**/files/moved")
    assert page.evaluate("window.isSamePage")


def test_back_to_a_folder_that_was_renamed_shows_it_under_its_new_name(page, cluster, open_with):
    open_with("renamed/one", {"a.txt": b"a"})
    page.locator(".crumbs").get_by_role("link", name="renamed").click()
    shows(page, "one")
    cluster.first.client.command("mv", {"old": "renamed/one", "new": "renamed/two"})
    page.go_back()
    shows(page, "a.txt")
    page.wait_for_url("**/files/renamed/two")
    assert page.evaluate("window.isSamePage")


def test_a_refresh_that_fails_is_repeated_and_a_deleted_folder_says_so(page, cluster, open_with):
    open_with("flaky/one", {"a.txt": b"a", "inner/b.txt": b"b"})
    page.route("**/files/flaky/one", lambda route: route.fulfill(status=502, body="proxy"), times=2)
    script = "() => { const made = new DataTransfer(); made.items.add(new File(['c'], 'c.txt')); return made; }"
    page.dispatch_event("#list [data-kind=folder]", "drop", {"dataTransfer": page.evaluate_handle(script)})
    page.locator("#list [data-kind=folder]", has_text="2 files").wait_for()
    cluster.first.client.command("rm", {"path": "flaky/one"})
    page.get_by_text("This folder has been deleted").wait_for()
