"""What only a browser shows of a listing: its scroll position, its ticks, its widths and its colours."""

import io
from urllib.parse import urlencode

import pytest
from PIL import Image, ImageStat
from waits import wait_for

pytestmark = [
    pytest.mark.needs_plugin("watch"),
    pytest.mark.release(reason="a failure would annoy a visitor, but spoil no file"),
]


def store(page, cluster, folder, files):
    for name, data in files.items():
        url = f"{cluster.address}/actions/upload?{urlencode({'folder': folder, 'name': name})}"
        assert page.request.put(url, data=data, headers={"Origin": cluster.address}).ok
    page.goto(f"{cluster.address}/files/{folder}")


def is_in_sight(page, locator):
    return 0 <= locator.bounding_box()["y"] < page.viewport_size["height"]


@pytest.mark.parametrize("has_scripts", [True, False])
def test_deleting_and_undoing_keep_the_row_in_sight(chromium, cluster, signed_in, watch, has_scripts):
    size = {"width": 1200, "height": 500}
    context = watch.follow(
        chromium.new_context(storage_state=signed_in, viewport=size, java_script_enabled=has_scripts)
    )
    page = context.new_page()
    store(page, cluster, f"long-{has_scripts}", {f"{number}.txt": b"x" for number in range(40)})
    page.goto(f"{page.url}?order=-name&q=txt&page=1")  # as the forms spell it, and not as the links do
    page.get_by_label("Select 12.txt").check()
    page.get_by_role("button", name="Delete", exact=True).click()
    page.get_by_label("Select 12.txt").wait_for(state="detached")
    undo = page.get_by_role("button", name="Undo")
    wait_for(lambda: is_in_sight(page, page.get_by_label("Select 13.txt")) and is_in_sight(page, undo))
    undo.click()
    wait_for(lambda: is_in_sight(page, page.get_by_label("Select 12.txt")))
    assert page.locator("#list .name").first.inner_text() == "39.txt"
    context.close()


def test_replace_stays_ticked_until_the_folder_changes(page, cluster):
    store(page, cluster, "ticked", {"a.txt": b"a"})
    replace = page.get_by_label("Replace files")
    replace.check()
    page.get_by_role("link", name="Latest first").click()
    page.locator(".orders [aria-current]", has_text="Latest first").wait_for()
    assert replace.is_checked()
    page.get_by_role("link", name="All files").click()
    page.locator("#list").get_by_role("link", name="ticked").click()
    page.locator(".crumbs b").wait_for()
    assert not replace.is_checked()


def test_the_search_box_has_room_for_words_on_a_phone(page, cluster):
    page.set_viewport_size({"width": 390, "height": 760})
    store(page, cluster, "narrow", {"a.txt": b"a"})
    assert page.locator("#q").bounding_box()["width"] >= 160


@pytest.mark.parametrize("theme", ["light", "dark"])
def test_black_and_white_both_stand_out_behind_a_transparent_picture(page, cluster, theme):
    encoded = io.BytesIO()
    Image.new("RGBA", (200, 200)).save(encoded, "PNG")
    page.emulate_media(color_scheme=theme)
    store(page, cluster, f"clear-{theme}", {"logo.png": encoded.getvalue()})

    def check(selector):
        picture = page.locator(selector)
        wait_for(lambda: picture.evaluate("each => each.naturalWidth") == 200)
        (brightness,) = ImageStat.Stat(Image.open(io.BytesIO(picture.screenshot())).convert("L")).mean
        assert 110 < brightness < 200, selector

    check(".thumb")
    page.get_by_role("link", name="logo.png", exact=True).click()
    check("#viewer img")
    page.locator("#viewer .details").click()
    check(".preview")


def test_the_page_of_a_file_stays_after_cancel_and_leads_to_its_row_after_delete(page, cluster):
    store(page, cluster, "cancelled", {f"{number}.bin": b"x" for number in range(25)})
    page.get_by_role("link", name="24.bin").click()
    page.get_by_role("link", name="Delete", exact=True).click()
    page.get_by_role("link", name="Cancel", exact=True).click()
    page.locator("#sheet").wait_for(state="hidden")
    assert page.url.endswith("/24.bin")
    page.get_by_role("link", name="Delete", exact=True).click()
    page.locator("#sheet .buttons button").click()
    assert is_in_sight(page, page.get_by_label("Select 23.bin"))
