"""10,000 files on one page: found by the server, shown in pages, renewed in place."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from page.contrast import SCRIPT_FINDS_FAINT_TEXT
from page.status import NOW_MS, ScriptedNode, ServedPage, node, status

from ralnode.api import ClusterStatus, EventLine, Health, Liveness

pytestmark = pytest.mark.release(reason="it starts a browser and nodes of its own; CI runs test_page.py")

MANY = 10_000


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServedPage]:
    with ServedPage(ScriptedNode(status(MANY)), tmp_path_factory.mktemp("page")) as made:
        yield made


@pytest.fixture
def desk(chromium: Any, served: ServedPage, watch: Any) -> Iterator[Any]:
    context = watch.follow(chromium.new_context(viewport={"width": 1200, "height": 900}))
    page = context.new_page()
    page.goto(f"{served.address}/files")
    yield page
    context.close()


def names(page: Any) -> list[str]:
    found: list[str] = page.locator(".file .name").all_inner_texts()
    return found


def test_one_of_ten_thousand_is_found_by_the_server(desk: Any) -> None:
    assert desk.locator(".pager", has_text="of 10,000").count() == 1
    desk.fill("#q", "FILE-07777")
    desk.press("#q", "Enter")
    desk.wait_for_url("**q=FILE-07777**")
    assert names(desk) == ["file-07777.bin"]
    desk.get_by_role("link", name="Show all").click()
    desk.wait_for_url(lambda address: "q=" not in address)
    assert len(names(desk)) > 20


def test_pages_go_on_and_back_and_keep_their_order(desk: Any) -> None:
    desk.get_by_role("link", name="Largest first").click()
    desk.wait_for_url("**order=size**")
    assert names(desk)[0] == "file-00096.bin"
    desk.get_by_role("link", name="By name").click()
    desk.wait_for_url("**/files")
    first = names(desk)
    assert first[0] == "file-00000.bin"
    desk.get_by_role("link", name="Next").click()
    desk.wait_for_url("**page=2**")
    assert names(desk)[0] == f"file-{len(first):05}.bin"
    desk.get_by_role("link", name="Previous").click()
    desk.wait_for_url(lambda address: "page=" not in address)
    assert names(desk) == first


def test_a_change_is_seen_without_loading(desk: Any, served: ServedPage) -> None:
    before = served.node.status()
    lost = replace(before.entries[4], health=Health.UNAVAILABLE)
    served.node.set_status(replace(before, entries=(*before.entries[:4], lost, *before.entries[5:])))
    desk.locator(".file", has_text="file-00004.bin").locator("text=cannot be opened").wait_for()
    served.node.set_status(before)
    desk.locator("text=cannot be opened").wait_for(state="detached")


def troubled() -> ClusterStatus:
    """Every state that a node or a file can be in, at once."""
    well = status(8)
    nodes = (
        node("attic", activity="downloading", missing_bytes=10**9, receive_bytes_per_second=5e7),
        node("cellar", used_bytes=95 * 10**10, activity="full"),
        node("closet", liveness=Liveness.SUSPECT),
        node("desk", disk_free_bytes=10**11, version="0.2.0", planner="random/1"),
        node("garage", liveness=Liveness.DEAD, last_seen_seconds=200.0, repair_in_seconds=300.0),
        node("shed", draining=True, activity="drained"),
    )
    lost = replace(well.entries[0], health=Health.UNAVAILABLE)
    bare = replace(well.entries[1], health=Health.NO_ROOM)
    late = replace(well.entries[2], health=Health.REPAIRING)
    lines = (EventLine(NOW_MS, "warning", "node garage does not answer"), EventLine(NOW_MS, "error", "planner failed"))
    return replace(
        well, nodes=nodes, entries=(lost, bare, late, *well.entries[3:]), events=lines, plan_agreement=False,
        deficit_bytes=10**9,
    )  # fmt: skip


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_every_trouble_has_contrast_and_fits_a_phone(
    chromium: Any, served: ServedPage, watch: Any, scheme: str
) -> None:
    size = {"width": 320, "height": 700}
    context = watch.follow(chromium.new_context(color_scheme=scheme, viewport=size, is_mobile=True))
    page = context.new_page()
    before = served.node.status()
    try:
        for health in Health:
            served.node.set_status(replace(troubled(), health=health, sentence=f"It is {health.value}."))
            for tab in ("files", "overview", "machines/12D3KooWattic"):
                page.goto(f"{served.address}/{tab}")
                assert page.evaluate(SCRIPT_FINDS_FAINT_TEXT) == [], (tab, health)
                assert page.evaluate("document.documentElement.scrollWidth") <= 320
    finally:
        served.node.set_status(before)
        context.close()


def test_faint_text_would_be_found(desk: Any) -> None:
    desk.evaluate("document.querySelector('h1').style.color = '#c8c8c8'")
    (found,) = desk.evaluate(SCRIPT_FINDS_FAINT_TEXT)
    assert "too few copies" in found


def test_select_all_covers_every_page_until_one_entry_is_unticked(desk: Any) -> None:
    sent = "[...new FormData(document.getElementById('picked')).keys()]"
    desk.check("input[name=all]")
    assert (desk.inner_text("#picked b"), desk.evaluate(sent)) == ("10,000 selected on all pages", ["all"])
    desk.get_by_label("Select file-00001.bin").uncheck()
    assert (desk.inner_text("#picked b"), desk.evaluate(sent)) == ("199 selected on this page", ["pick"])
    desk.keyboard.press("Escape")
    assert not desk.is_visible("#picked")
