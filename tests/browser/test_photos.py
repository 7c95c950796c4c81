"""Folders of photos in a real pool, as their owner and the visitor of a link handle them on a desk and a phone."""

from __future__ import annotations

import zipfile
from pathlib import Path
from typing import Any

import pytest
from samples.photos import HEIC, encoded, needs_libheif, quarters
from waits import wait_for

pytestmark = pytest.mark.release(reason="it starts a browser and nodes of its own; CI runs test_page.py")


@pytest.mark.needs_plugin("watch")
def test_on_a_phone_sharp_photos_begin_in_the_top_quarter(
    chromium: Any, cluster: Any, signed_in: Path, watch: Any
) -> None:
    size = {"width": 390, "height": 760}
    context = watch.follow(chromium.new_context(storage_state=signed_in, viewport=size, is_mobile=True))
    for name, data in {"a.jpg": encoded(quarters()), "b.heic": HEIC}.items():
        form = {"folder": "photos", "file": {"name": name, "mimeType": "application/octet-stream", "buffer": data}}
        assert context.request.post(
            f"{cluster.address}/actions/upload", multipart=form, headers={"Origin": cluster.address}
        ).ok
    page = context.new_page()
    page.goto(f"{cluster.address}/files/photos")
    page.wait_for_function(
        "() => [...document.querySelectorAll('.thumb')].filter(e => e.naturalWidth == 560).length == 2"
    )
    first = page.locator(".thumb").first.bounding_box()
    assert first["y"] < 760 / 4 and first["width"] * 3 <= 560
    assert page.is_visible("#q") and page.is_visible("#add")
    context.close()


def names(page: Any) -> list[str]:
    page.wait_for_load_state()
    page.wait_for_selector("main:not([aria-busy])")
    found: list[str] = page.locator(".file .name").all_inner_texts()
    return found


def download_selection(page: Any) -> list[str]:
    with page.expect_download() as download:
        page.get_by_role("button", name="Download").click()
    with zipfile.ZipFile(download.value.path()) as archive:
        return archive.namelist()


@pytest.mark.needs_plugin("watch")
@pytest.mark.parametrize(("width", "has_scripts"), [(1366, True), (390, False)])
def test_photos_are_selected_copied_shared_and_downloaded(
    chromium: Any, cluster: Any, signed_in: Path, watch: Any, width: int, has_scripts: bool
) -> None:
    options = {"viewport": {"width": width, "height": 768}, "java_script_enabled": has_scripts}
    owner = watch.follow(chromium.new_context(storage_state=signed_in, **options)).new_page()
    photos, data = [f"DSC{number}.jpg" for number in range(8, 13)], encoded(quarters())
    for name in photos:
        upload = f"{cluster.address}/actions/upload?folder={width}/trip&name={name}"
        assert owner.request.put(upload, data=data, headers={"Origin": cluster.address}).ok
    owner.goto(f"{cluster.address}/files/{width}/trip")
    owner.check("input[name=all]")
    assert download_selection(owner) == photos
    owner.get_by_role("button", name="Clear").click()
    owner.get_by_label("Select DSC11.jpg").click()
    owner.get_by_label("Select DSC9.jpg").click(modifiers=["Shift"])
    chosen = photos[1:4] if has_scripts else ["DSC9.jpg", "DSC11.jpg"]
    owner.get_by_role("button", name="Copy").click()
    owner.locator(".picker").get_by_role("link", name=str(width)).click()
    owner.get_by_role("link", name="trip").wait_for()
    owner.get_by_label("Into a new folder").fill("best")
    owner.get_by_role("button", name="Copy here").click()
    owner.locator(".flash", has_text=f"to {width}/best").wait_for()
    assert names(owner) == photos

    link = cluster.first.client.command("link_add", {"path": f"{width}/best"})["url"].partition("/s/")[2]
    visitor = watch.follow(chromium.new_context(**options)).new_page()
    visitor.goto(f"{cluster.address}/s/{link}")
    assert names(visitor) == chosen
    wait_for(lambda: visitor.locator(".thumb").first.evaluate("image => image.naturalWidth") == 560)
    visitor.get_by_label("Select DSC11.jpg").check()
    assert visitor.evaluate("document.documentElement.scrollWidth") <= width
    assert download_selection(visitor) == ["DSC11.jpg"]
    visitor.get_by_role("link", name="DSC9.jpg", exact=True).click()
    if has_scripts:
        visitor.keyboard.press("ArrowRight")
        wait_for(lambda: visitor.locator(f"#viewer img[alt='{chosen[1]}']").evaluate("image => image.naturalWidth"))
    else:
        visitor.get_by_role("link", name="Next").click()
        visitor.wait_for_url(f"**/{chosen[1]}")
    for each in (owner, visitor):
        each.context.close()


@pytest.mark.needs_plugin("watch")
def test_without_the_live_stream_an_upload_appears_unselected_and_sizes_line_up(page: Any, cluster: Any) -> None:
    upload = f"{cluster.address}/actions/upload?folder=mixed/inner&name=a"
    assert page.request.put(upload, data=b"x", headers={"Origin": cluster.address}).ok
    page.route("**/live?*", lambda route: route.abort())
    page.goto(f"{cluster.address}/files/mixed")
    page.check("input[name=all]")
    page.set_input_files("#add-files", {"name": "new.txt", "mimeType": "text/plain", "buffer": b"new"})
    assert not page.get_by_label("Select new.txt").is_checked()
    assert download_selection(page) == ["inner/", "inner/a"]
    assert len({each.bounding_box()["x"] for each in page.locator(".file .size").all()}) == 1
    assert (
        page.get_by_role("link", name="Download folder").bounding_box()["y"] < page.locator("#list").bounding_box()["y"]
    )


def swipe(page: Any, *fingers: tuple[int, int]) -> None:
    """Put fingers on the photo, and move each by its distance to the right and down."""
    session, box = page.context.new_cdp_session(page), page.locator("#viewer img").bounding_box()
    for kind, part in (("touchStart", 0), ("touchMove", 0.5), ("touchMove", 1)):
        points = [
            {"id": index, "x": 195 + right * part, "y": box["y"] + 50 + 60 * index + down * part}
            for index, (right, down) in enumerate(fingers)
        ]
        session.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": points})
    session.send("Input.dispatchTouchEvent", {"type": "touchEnd", "touchPoints": []})


@needs_libheif
@pytest.mark.needs_plugin("watch")
def test_the_owner_and_a_visitor_swipe_to_a_heic_photo_and_see_it(
    chromium: Any, cluster: Any, signed_in: Path, watch: Any
) -> None:
    phone = {"viewport": {"width": 390, "height": 760}, "is_mobile": True, "has_touch": True}
    page = watch.follow(chromium.new_context(storage_state=signed_in, **phone)).new_page()
    for name, data in {"a.jpg": encoded(quarters()), "b.heic": HEIC, "c.jpg": encoded(quarters())}.items():
        upload = f"{cluster.address}/actions/upload?folder=swiped&name={name}"
        assert page.request.put(upload, data=data, headers={"Origin": cluster.address}).ok
    secret = cluster.first.client.command("link_add", {"path": "swiped"})["url"].partition("/s/")[2]
    for folder in ("files/swiped", f"s/{secret}"):
        page.goto(f"{cluster.address}/{folder}")
        page.get_by_role("link", name="c.jpg", exact=True).click()
        wait_for(lambda: page.locator("#viewer img").evaluate("image => image.naturalHeight"))
        swipe(page, (120, 10))
        wait_for(lambda: page.locator("#viewer img[alt='b.heic']").evaluate("image => image.naturalHeight") == 1600)
        for fingers in ([(20, 0)], [(80, 150)], [(120, 0), (120, 0)]):  # a slip, scrolling, and two fingers
            swipe(page, *fingers)
        assert page.inner_text("#viewer .title") == "b.heic"
        swipe(page, (-120, 0))
        page.locator("#viewer img[alt='c.jpg']").wait_for()
    page.context.close()
