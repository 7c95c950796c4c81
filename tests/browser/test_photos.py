"""A folder of photos on a phone, from a real pool."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from photos import HEIC, encoded, quarters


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
    assert not page.is_visible("#q")
    page.click("label[for=tools]")
    assert page.is_visible("#q") and page.is_visible("#add")
    context.close()
