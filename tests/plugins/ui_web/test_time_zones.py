"""The page shows and reads times in the zone that a visitor's browser names."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime, timedelta, timezone
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from page.client import Web
from page.nodes import page_of, put, running

from ralnode.api import EventLine

SUMMER_MS = 1_782_948_600_000  # 2026-07-01 23:30 UTC


async def log_as_seen_in(web: Web, zone: str, text: str = "it began") -> str:
    web.node.set_status(replace(web.node.now, events=(EventLine(SUMMER_MS, "info", text),)))
    admin = await web.admin()
    admin.cookies["ralnode-zone"] = zone
    return (await admin.get(f"/machines/{web.node.now.me}")).text


@pytest.mark.parametrize(
    ("zone", "shown"),
    [
        ("Europe/Berlin|60", "2026-07-02 01:30:00"),  # summer time, although the browser is in winter
        ("America/Los_Angeles|-480", "2026-07-01 16:30:00"),
        ("Asia/Unheard_Of|330", "2026-07-02 05:00:00 UTC+05:30"),
        ("Europe|60", "2026-07-02 00:30:00 UTC+01:00"),
    ],
)
async def test_a_time_is_shown_in_the_zone_of_the_visitor(web: Web, zone: str, shown: str) -> None:
    assert f">{shown}</time>" in await log_as_seen_in(web, zone)


@pytest.mark.parametrize("zone", ["", "nonsense", "Nowhere|9999", "<b>|60"])
async def test_a_time_has_a_label_if_the_zone_of_the_visitor_is_not_known(web: Web, zone: str) -> None:
    own_time = datetime.fromtimestamp(SUMMER_MS / 1000).astimezone()
    assert f">{own_time:%Y-%m-%d %H:%M:%S %Z}</time>" in await log_as_seen_in(web, zone)


async def test_a_time_in_a_sentence_of_the_node_is_shown_in_the_zone_of_the_visitor(web: Web) -> None:
    text = "a (from nas, 2026-07-01 23.30).txt is from 2026-07-01 23:30 UTC, not from 2026-13-01 23:30 UTC"
    shown = "a (from nas, 2026-07-01 23.30).txt is from 2026-07-02 08:30, not from 2026-13-01 23:30 UTC"
    assert shown in await log_as_seen_in(web, "Asia/Tokyo|540", text)


@pytest.mark.slow
async def test_a_typed_time_is_read_in_the_zone_of_the_visitor(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        await attic.api.tree.make_folder("letters")
        client = await page_of(attic)
        client.cookies["ralnode-zone"] = "Pacific/Honolulu|-600"
        tomorrow = datetime.now(timezone(timedelta(hours=-10))).date() + timedelta(days=1)
        shown = (await client.get(f"/files/letters?at={tomorrow}&clock=09:00")).text
        assert f"{tomorrow} 09:00:00." in shown
        assert f'value="letters@{tomorrow}T19:00:00.000Z"' in shown
        assert "time zone Pacific/Honolulu" in (await client.get("/files/letters?moments")).text


@pytest.mark.slow
async def test_the_warning_of_a_file_has_its_time_in_the_zone_of_the_visitor(tmp_path: Path, monkeypatch) -> None:
    async with running(tmp_path, "attic") as attic:
        await put(attic, "letter", b"text")
        warning = "The last whole version is from 2026-07-01 23:30 UTC: ralnode get letter"
        described = replace(await attic.api.tree.describe("letter"), warning=warning)
        monkeypatch.setattr(attic.api.tree, "describe", AsyncMock(return_value=described))
        client = await page_of(attic)
        client.cookies["ralnode-zone"] = "Asia/Tokyo|540"
        assert "is from 2026-07-02 08:30:" in (await client.get("/files/letter")).text
