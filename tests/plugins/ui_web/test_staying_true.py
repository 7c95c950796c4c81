"""What the overview and a machine's page show follows the pool, or says that it does not."""

import asyncio
import html
import re
from contextlib import asynccontextmanager
from dataclasses import replace
from unittest.mock import Mock

import pytest
from page.status import NOW_MS, entry, node, status
from waits import LIMIT_SECONDS

from ralnode.api import EventLine, Health, Liveness, UnavailableError
from ralnode.api.problems import READ_ONLY, Problem
from ralnode_ui_web import status_views, survey
from ralnode_ui_web.zones import clock

CELLAR = "/machines/12D3KooWcellar"
ERROR = EventLine(NOW_MS - 660_000, "error", "6 blocks are on no machine that is online")


@pytest.fixture(autouse=True)
def no_pause_between_questions(monkeypatch):
    monkeypatch.setattr(survey, "_BUSY_SECONDS", 0.0)


@asynccontextmanager
async def following(client, path):
    """Open a page, and yield a function that returns what its stream sends up to a pattern."""
    url = html.unescape(re.search(r'data-live="([^"]+)"', (await client.get(path)).text)[1])
    cookies = "; ".join(f"{name}={value}" for name, value in client.cookies.items())
    reader, writer = await asyncio.open_connection("127.0.0.1", client.port)
    writer.write(f"GET {url} HTTP/1.1\r\nHost: 127.0.0.1:{client.port}\r\nCookie: {cookies}\r\n\r\n".encode())

    async def sent_until(pattern):
        sent = ""
        async with asyncio.timeout(LIMIT_SECONDS):
            while not re.search(pattern, sent, re.DOTALL):
                piece = await reader.read(1 << 16)
                assert piece, sent
                sent += piece.decode()
        return sent

    try:
        await sent_until("retry:")
        yield sent_until
    finally:
        writer.close()
        await writer.wait_closed()


def set_cellar(web, **changes):
    web.node.set_status(replace(web.node.status(), nodes=(node("attic"), node("cellar", **changes))))


@pytest.mark.slow
async def test_the_buttons_of_a_machine_follow_its_drain_its_death_and_its_end(web):
    async with following(await web.admin(), CELLAR) as sent_until:
        set_cellar(web, draining=True)
        assert "/actions/drain" not in await sent_until("/actions/undrain.*data: beat")
        set_cellar(web, liveness=Liveness.DEAD)
        assert "/actions/stop" not in await sent_until("/actions/forget.*data: beat")
        web.node.set_status(replace(web.node.status(), nodes=(node("attic"),)))
        sent = await sent_until("no longer part of your pool.*data: beat")
        assert "data: choices\n" in sent and "/actions/" not in sent


@pytest.mark.slow
async def test_the_page_of_a_machine_follows_a_running_check(web, monkeypatch):
    progress = {"state": "running", "checked_count": 1, "total_count": 4}
    usual = web.node.command

    async def command(name, params, peer_id=None):
        return dict(progress) if name == "verify" else await usual(name, params, peer_id)

    monkeypatch.setattr(web.node, "command", command)
    async with following(await web.admin(), CELLAR) as sent_until:
        progress["state"] = "done"
        set_cellar(web)
        assert "do=pause" not in await sent_until("do=start")


@pytest.mark.slow
async def test_a_viewer_is_streamed_nothing_that_an_admin_has_asked_a_machine(web):
    await (await web.admin()).get(CELLAR)
    async with following(await web.viewer(), CELLAR) as sent_until:
        set_cellar(web, draining=True, zone="loft")
        sent = await sent_until("loft.*data: beat")
    assert "/actions/" not in sent and "data folder" not in sent


@pytest.mark.slow
async def test_a_node_that_cannot_tell_its_status_sends_no_sign_of_life(web, monkeypatch):
    monkeypatch.setattr(status_views, "_BEAT_SECONDS", 0.05)
    async with following(await web.admin(), "/overview") as sent_until:
        with monkeypatch.context() as patch:
            patch.setattr(web.node, "status", Mock(side_effect=UnavailableError("it is stopping")))
            await sent_until(": no status\n")
        await sent_until("data: beat")


async def test_the_list_of_planners_says_that_random_is_not_for_real_data(web):
    assert ">random (not for real data)<" in (await (await web.admin()).get("/overview")).text


async def test_a_disk_above_its_capacity_shows_by_how_much(web):
    set_cellar(web, capacity_bytes=20_000_000, copy_bytes=126_000_000)
    assert "<b>630 %</b>" in (await (await web.admin()).get("/overview")).text


@pytest.mark.parametrize(("changes", "is_over"), [
    ({}, True),
    ({"health": Health.REPAIRING}, True),
    ({"events": (replace(ERROR, unix_ms=NOW_MS - 60_000),)}, False),
    ({"details": "The pool's planner is missing on attic."}, False),
    ({"health": Health.CHECKING}, False),
    ({"health": Health.UNAVAILABLE, "entries": (entry(1, health=Health.UNAVAILABLE),)}, False),
    ({"nodes": (node("attic", warning="its clock is behind"), node("cellar"))}, False),
    ({"nodes": (node("attic", problems=(Problem(READ_ONLY),)), node("cellar"))}, False),
])  # fmt: skip
async def test_an_error_has_its_time_and_is_called_over_only_if_the_status_shows_no_fault(web, changes, is_over):
    web.node.set_status(replace(status(3, 2), **{"events": (ERROR,), **changes}))
    text = (await (await web.admin()).get("/overview")).text
    (item,) = re.findall(r"<li[^>]*><b>1 error in the last hour.*?</li>", text, re.DOTALL)
    assert clock(web.node.status().events[0].unix_ms) in item and ERROR.text in item
    assert ("now over" in item) == is_over == ('class="warning"' not in item)
