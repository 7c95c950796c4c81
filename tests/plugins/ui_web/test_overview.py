"""The overview draws only what each disk has said, and shows each visitor only what their role allows."""

import asyncio
import re
from dataclasses import replace

import pytest
from page.nodes import page_of, put, running
from page.status import NOW_MS, ScriptedNode, entry, node, status
from waits import until

from ralnode.api import Health, Liveness, NotFoundError
from ralnode.api.offsite import OffsiteStatus
from ralnode.api.problems import READ_ONLY, Problem
from ralnode_ui_web import survey
from ralnode_ui_web.fragments import View, fragments_of
from ralnode_ui_web.history import RecentSamples
from ralnode_ui_web.pages import Page, make_templates
from ralnode_ui_web.text_format import marked

DAY_MS = 86_400_000


class AnsweringNode(ScriptedNode):
    """A node whose commands return, raise or await what `answers` has for (command, node name)."""

    def __init__(self, now, answers):
        super().__init__(now)
        self.answers = answers
        self.asked = []

    async def command(self, name, params, node=None):
        key = (name, (node or "").removeprefix("12D3KooW"))
        self.asked.append(key)
        answer = self.answers.get(key) or await super().command(name, params, node)
        if isinstance(answer, Exception):
            raise answer
        return await answer() if callable(answer) else answer


async def page_for(now, answers):
    asking = survey.Survey(AnsweringNode(now, answers))
    await asking.ask_all(now, is_admin=True)
    await asking.stop()
    return Page(now, RecentSamples(), asking)


def holdings(names, **more):
    nothing = {"stored_bytes": 0, "missing_bytes": 0}
    held = {name: {"stored_bytes": stored, "missing_bytes": missing} for name, (stored, missing) in names.items()}
    return {"names": held, "others": nothing, "trash": nothing, "grid": "", **more}


@pytest.mark.parametrize(
    "answer",
    [
        NotFoundError("an older release"),
        lambda: asyncio.Event().wait(),
        {"names": "junk"},
        holdings({"film": (-1, 0)}),
        holdings({"film": (1, 0)}, age_seconds=float("nan")),
        holdings({"film": (10**400, 0)}),
    ],
    ids=["older", "silent", "malformed", "negative", "not a number", "enormous"],
)
async def test_a_disk_without_a_usable_answer_is_unknown_and_delays_no_other(answer):
    now = replace(status(0, 2), entries=(entry(1, name="film"),))
    page = await page_for(now, {("holdings", "attic"): holdings({"film": (3, 4)}), ("holdings", "cellar"): answer})
    film, trash = page.map.rows
    assert (film.cells[0].stored_bytes, film.cells[0].missing_bytes) == (3, 4)
    assert film.cells[1] is trash.cells[1] is None


async def test_all_bars_of_the_map_have_one_scale():
    now = replace(status(0, 2), entries=(entry(1, name="film"), entry(2, name="photos")))
    answers = {
        ("holdings", "attic"): holdings({"film": (600, 200), "photos": (200, 0)}),
        ("holdings", "cellar"): holdings({"film": (400, 0), "photos": (0, 0)}),
    }
    pool_map = (await page_for(now, answers)).map
    assert [pool_map.bar_percent(size_bytes) for size_bytes in (800, 400, 200)] == [100, 50, 25]


async def test_the_answer_of_a_disk_ends_when_it_goes_offline():
    now = status(1, 2)
    asking = survey.Survey(AnsweringNode(now, {}))
    await asking.ask_all(now, is_admin=False)
    later = replace(now, nodes=(now.nodes[0], replace(now.nodes[1], liveness=Liveness.DEAD)))
    known, unknown = Page(later, RecentSamples(), asking).map.rows[0].cells
    assert known and unknown is None


async def test_an_old_count_shows_its_age_and_leaves_a_new_name_unknown():
    now = replace(status(0, 1), entries=tuple(entry(number) for number in range(12)))
    page = await page_for(now, {("holdings", "attic"): holdings({"file-00010.bin": (5, 0)}, age_seconds=40.0)})
    assert [row.name for row in page.map.rows[9:]] == ["file-00002.bin", "2 others", "Trash"]
    assert [row.name for row in page.map.rows if row.cells[0]] == ["file-00010.bin", "Trash"]
    assert page.map.age_seconds >= 40


async def test_a_quiet_pool_is_not_asked_again_until_its_status_changes(monkeypatch):
    monkeypatch.setattr(survey, "_BUSY_SECONDS", 0.0)
    now = status(1, 2)
    asked = AnsweringNode(now, {})
    asking = survey.Survey(asked)
    await asking.ask_all(now, is_admin=False)
    assert {name for name, _ in asked.asked} == {"holdings", "latest_files", "space"}
    asked.asked.clear()
    asking.refresh(now, is_admin=False)
    asking.refresh(replace(now, nodes=(now.nodes[0], replace(now.nodes[1], copy_bytes=1))), is_admin=False)
    await until(lambda: asked.asked)
    assert asked.asked == [("holdings", "cellar")]


def check(days_ago, **more):
    ended_unix_ms = NOW_MS - days_ago * DAY_MS
    counts = {"checked_count": 1, "total_count": 1, "checked_bytes": 1}
    return {"state": "done", **counts, "bad_count": 0, "ended_unix_ms": ended_unix_ms, "due_unix_ms": 0, **more}


PROTECTED = replace(
    status(1, 2), pool_url="http://ralnode.local:9080/", offsite=OffsiteStatus(2 * 86_400, 0, NOW_MS - DAY_MS)
)
ANSWERS = {
    ("notify_list", ""): {"targets": [{"kind": "ntfy", "failure": ""}, {"kind": "heartbeat", "failure": ""}]},
    ("verify", "attic"): check(1),
    ("verify", "cellar"): check(3),
    ("address_show", ""): {"machines": [{"id": "12D3KooWcellar", "name": "cellar", "is_standby": True}]},
}


@pytest.mark.parametrize(
    ("changes", "answers", "faults"),
    [
        ({}, {}, []),
        ({"nodes": (node("attic", host="one"), node("cellar", host="one"))}, {}, ["not set up"]),
        ({}, {("notify_list", ""): {"targets": []}}, ["not set up"]),
        ({}, {("notify_list", ""): {"targets": [{"kind": "ntfy", "failure": "refused"}]}}, ["delivery failed"]),
        ({}, {("notify_list", ""): {"targets": [{"kind": "heartbeat", "failure": ""}]}}, ["only a heartbeat"]),
        ({"nodes": (node("attic"), node("cellar", problems=(Problem(READ_ONLY),)))}, {}, ["cellar takes no copies"]),
        ({"nodes": (node("attic"), node("cellar", activity="disk full"))}, {}, ["cellar takes no copies"]),
        ({"offsite": OffsiteStatus(0, 0, NOW_MS - DAY_MS)}, {}, ["switched off"]),
        (
            {
                "nodes": (*PROTECTED.nodes, node("desk", liveness=Liveness.DEAD)),
                "offsite": replace(PROTECTED.offsite, machine="desk"),
            },
            {},
            ["desk is offline", "unknown for desk"],
        ),
        ({}, {("notify_list", ""): NotFoundError("no plugin")}, ["unknown"]),
        ({"offsite": None}, {}, ["not set up"]),
        ({"offsite": OffsiteStatus(86_400, NOW_MS)}, {}, ["not completed yet"]),
        ({"offsite": OffsiteStatus(86_400, 0, NOW_MS - 2 * DAY_MS)}, {}, ["overdue"]),
        ({}, {("verify", "cellar"): check(3, bad_count=1)}, ["damage on cellar"]),
        ({}, {("verify", "cellar"): check(3, state="failed")}, ["failed on cellar"]),
        ({}, {("verify", "cellar"): check(3, names="incomplete")}, ["failed on cellar"]),
        ({}, {("verify", "cellar"): check(3, state="stopped")}, ["unfinished on cellar"]),
        ({}, {("verify", "cellar"): check(3, state="idle", due_unix_ms=NOW_MS + 1)}, ["unfinished on cellar"]),
        ({}, {("verify", "cellar"): check(3, state="idle", due_unix_ms=NOW_MS + 9 * DAY_MS)}, []),
        ({}, {("verify", "cellar"): check(100)}, ["100 d ago"]),
        ({}, {("verify", "cellar"): check(0, ended_unix_ms=0)}, ["not set up"]),
        ({}, {("verify", "cellar"): check(0, ended_unix_ms=0, due_unix_ms=NOW_MS)}, ["1 of 2 checked"]),
        ({}, {("verify", "cellar"): {"state": 7}}, ["unknown for cellar"]),
        ({"pool_url": ""}, {}, ["not set up"]),
        (
            {"nodes": (node("attic"), node("cellar", liveness=Liveness.DEAD))},
            {},
            ["1 of 2 online", "unknown for cellar", "none is ready"],
        ),
    ],
)
async def test_a_protection_counts_only_on_evidence(changes, answers, faults):
    page = await page_for(replace(PROTECTED, **changes), ANSWERS | answers)
    assert len(page.protections) == 5
    assert [each.text for each in page.protections if each.state != "good"] == faults


async def test_only_an_admin_starts_at_the_overview_and_sees_its_checklist_health_and_buttons(web):
    admin, viewer = await web.admin(), await web.viewer()
    assert [(await each.get("/")).headers["location"] for each in (admin, viewer)] == ["/overview", "/files"]
    for address in ("/overview", "/machines", "/details"):
        for_admin, for_viewer = (await admin.get(address)).text, (await viewer.get(address)).text
        assert "pool-map" in for_admin and "pool-map" in for_viewer
        for private in ("Protections", "Disk health", "/actions/", "/machines/add"):
            assert private in for_admin and private not in for_viewer
    peer = next(each for each in web.node.status().nodes if not each.is_me)
    web.node.calls.clear()
    assert "Jobs" not in (await viewer.get(f"/machines/{peer.id}")).text
    assert web.node.calls == []


async def test_the_overview_shows_an_admin_which_disks_are_encrypted(web):
    now = web.node.status()
    web.node.set_status(replace(now, nodes=(now.nodes[0], replace(now.nodes[1], is_encrypted=True))))
    row = (await (await web.admin()).get("/overview")).text.partition(">Encrypted<")[2].partition("</tr>")[0]
    assert row.endswith("<td>no</td><td>yes</td>")
    assert ">Encrypted<" not in (await (await web.viewer()).get("/overview")).text


async def test_the_banner_of_the_files_names_an_offline_machine_of_a_healthy_pool(web):
    now = web.node.status()
    web.node.set_status(replace(now, nodes=(now.nodes[0], replace(now.nodes[1], liveness=Liveness.DEAD))))
    assert '<a class="offline" href="/overview">cellar is offline</a>' in (await (await web.admin()).get("/files")).text


@pytest.mark.slow
async def test_a_real_node_shows_its_latest_files_its_grid_and_its_jobs(tmp_path):
    async with running(tmp_path, "nas") as real:
        for path in ("a/first.txt", "b/gone.txt", "a/deep/<last>.txt", "a/.DS_Store"):
            await put(real, path, path.encode())
        await real.tree.remove("b")
        admin = await page_of(real)

        async def latest():
            text = (await admin.get("/overview")).text.partition('id="latest"')[2].partition("</ol>")[0]
            return re.findall(r">([^<]+)</a><span[^>]*>on nas", text) == ["a/deep/&lt;last&gt;.txt", "a/first.txt"]

        async def has_grid():
            text = (await admin.get(f"/machines/{real.status().me}")).text
            return text.count('<rect class="stored" x=') > 0 and "no record of a share" in text

        await until(latest)
        await until(has_grid)


def test_the_stream_of_a_machines_page_says_when_the_machine_dies():
    now = status(1, 2)
    dead = replace(now, nodes=(now.nodes[0], replace(now.nodes[1], liveness=Liveness.DEAD)))
    page = Page(dead, RecentSamples(), survey.Survey(None))
    parts = fragments_of(make_templates(), page, View("machine", now.nodes[1].id))
    assert 'class="state down"' in parts["state"] and "cellar is offline" in parts["truth"]


async def test_a_row_whose_copies_have_no_place_is_marked_and_a_dead_machine_keeps_its_column():
    nodes = (node("attic"), node("annex", liveness=Liveness.DEAD))
    now = replace(status(1, 2), nodes=nodes, entries=(entry(1, health=Health.NO_ROOM), entry(0)))
    pool_map = (await page_for(now, {})).map
    assert [row.fault for row in pool_map.rows] == ["no room for all copies", "", ""]
    assert [disk.label for disk in pool_map.disks] == ["annex", "attic"]


@pytest.mark.parametrize(("folder", "prefix"), [("/run/ralnode", "sudo "), ("/run/user/1000/ralnode", "")])
def test_the_page_of_a_system_service_writes_commands_with_sudo(monkeypatch, folder, prefix):
    monkeypatch.setenv("RUNTIME_DIRECTORY", folder)
    assert marked("Run `ralnode invite`.") == f"Run <code>{prefix}ralnode invite</code>."


async def test_the_map_takes_what_only_snapshots_hold_for_no_upload():
    snapshots = entry(1, name="snapshot content", health=Health.UNAVAILABLE)
    now = replace(status(0, 1), snapshots=snapshots)
    answer = holdings({}, others={"stored_bytes": 5, "missing_bytes": 0})
    row, _ = (await page_for(now, {("holdings", "attic"): answer})).map.rows
    assert (row.name, row.size_bytes, row.cells[0].stored_bytes) == ("Snapshots", snapshots.size_bytes, 5)
    assert row.fault
