"""A machine that may lack changes does not pass off its last state as a later moment."""

import asyncio
import logging
import tempfile
import time
from pathlib import Path

import pytest
from page.nodes import page_of
from waits import until

from ralnode.api import Liveness
from ralnode.api.past import PastState
from ralnode.catch_up import states
from ralnode.cli.main import main
from ralnode.control.app import control_app
from ralnode.control.server import serve_control
from ralnode.files.tree import node_tree
from ralnode.util.wall_clock import format_instant

pytestmark = pytest.mark.slow


def now():
    return format_instant(time.time_ns() // 1_000_000)


async def warnings_about(node, moment, capsys):
    """Return for each way of reading a moment whether it says that changes may be missing."""
    page = await page_of(node)
    texts = [(await page.get(f"/files/notes?at={moment}")).text.partition('<div class="bar">')[2]]
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as folder:
        socket = Path(folder, "socket")
        commands = [
            ["ls", f"notes@{moment}"],
            ["ls", f"notes/one@{moment}"],
            ["ls", "-R", f"notes@{moment}"],
            ["get", f"notes@{moment}", "-o", f"{folder}/notes"],
            ["get", f"notes/one@{moment}", "-o", f"{folder}/one"],
        ]
        async with serve_control(control_app(node, logging.getLogger("test"), lambda _: None), socket):
            for command in commands:
                capsys.readouterr()
                assert await asyncio.to_thread(main, ["--socket", str(socket), *command]) == 0
                texts.append("".join(capsys.readouterr()))
    return ["may lack changes made since" in text for text in texts]


async def test_only_a_moment_after_the_last_contact_is_doubted(pool, monkeypatch, capsys):
    a, b = await pool.start_together("a", "b")
    await pool.write(b, "one")
    await until(lambda: "notes" in a.engine.content_set.entries)
    await until(lambda: b.identity.id in a.catch_up.contact.heard_peers())
    earlier = now()
    assert not any(await warnings_about(a, now(), capsys))
    a.catch_up.renew_contact()
    await pool.stop("b")  # a cannot tell this from a cut cable
    await until(lambda: not a.engine.live_others())
    assert await warnings_about(a, now(), capsys) == [True] * 6
    assert not any(await warnings_about(a, earlier, capsys))

    await pool.write(a, "two")
    await pool.stop("a")
    monkeypatch.setattr(states, "SEARCH_SECONDS", 0.1)
    b = await pool.start("b")
    await until(lambda: not b.catch_up.is_behind())
    assert await warnings_about(b, now(), capsys) == [True] * 6
    assert not any(await warnings_about(b, earlier, capsys))
    assert "may lack changes made since" in (await (await page_of(b)).get("/files/notes?moments")).text


async def test_a_moment_stays_in_doubt_until_the_changes_of_a_returned_peer_have_arrived(pool):
    a, b = await pool.start_together("a", "b")
    await until(lambda: b.identity.id in a.catch_up.contact.heard_peers())
    may_answer = pool.hold_pulls(b)
    await b.namespace_db.change(lambda batch: batch.put("notes/one", node_tree._FOLDER))
    with pytest.MonkeyPatch.context() as cut_cable:
        cut_cable.setattr(a.engine, "live_others", list)
        cut_cable.setattr(a.engine, "liveness", lambda _peer: Liveness.DEAD)
        a.catch_up.renew_contact()
    while_cut_off = PastState("notes", time.time_ns() // 1_000_000 + 1)
    await asyncio.sleep(0.01)
    a.catch_up.renew_contact()
    assert a.catch_up.mark_unheard(while_cut_off).unheard_since
    may_answer.set()
    await until(lambda: not a.catch_up.mark_unheard(while_cut_off).unheard_since)
    assert [item.path for item in await a.api.tree.list("notes")] == ["notes/one"]
