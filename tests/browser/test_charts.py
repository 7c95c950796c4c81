"""The charts of the overview are legible on a desk and on a phone, in both colour schemes."""

from dataclasses import replace
from itertools import combinations

import pytest
from page.contrast import SCRIPT_FINDS_FAINT_TEXT
from page.status import ScriptedNode, ServedPage, status
from samples.usage_days import GB, days_of

pytestmark = [pytest.mark.slow, pytest.mark.release(reason="it concerns a feature that stores no user's files")]

_GROWTH = days_of(None if 70 < day < 85 else 100 + 3 * day + 200 * (day > 110) for day in range(150))
HISTORIES = {
    "too early to say": days_of([120]),
    "full in about 3 months": [*(replace(day, capacity_bytes=600 * GB) for day in _GROWTH[:60]), *_GROWTH[60:]],
    "not filling up": days_of([300] * 730),
}
SCRIPT_LISTS_BOXES = "all => all.map(each => each.getBoundingClientRect().toJSON())"


@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("width", [1366, 390])
def test_every_chart_has_two_legible_axes(chromium, watch, tmp_path, width, scheme):
    node = ScriptedNode(replace(status(3, 2), deficit_bytes=420_000_000, readers="lan"))
    context = chromium.new_context(viewport={"width": width, "height": 900}, color_scheme=scheme)
    with ServedPage(node, tmp_path) as served, watch.follow(context):
        page = context.new_page()
        for number, (words, days) in enumerate(HISTORIES.items()):
            node.usage_days = days
            page.goto(f"{served.address}/details")
            page.screenshot(path=tmp_path / f"{width}-{scheme}-{number}.png", full_page=True)
            assert words in page.inner_text("#usage")
            for panel in ("#usage", "#copies"):
                assert page.locator(f"{panel} .time-axis text").count() >= 3
                assert page.locator(f"{panel} .size-axis text").count() >= 2
            labels = page.eval_on_selector_all(".chart text", SCRIPT_LISTS_BOXES)
            assert all(box["left"] > 0 and box["right"] < width and box["height"] >= 11 for box in labels)
            for a, b in combinations(labels, 2):
                assert a["right"] <= b["left"] or b["right"] <= a["left"] or abs(a["top"] - b["top"]) >= a["height"]
            assert page.evaluate("document.documentElement.scrollWidth") <= width
        assert page.evaluate(SCRIPT_FINDS_FAINT_TEXT) == []
