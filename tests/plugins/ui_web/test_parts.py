"""The parts of the page by themselves: what each says of a status."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from page.status import NOW_MS, entry, node, sorted_lines, status

from ralnode.api import CheckStatus, EventLine, Health, Liveness, PlanChange
from ralnode.api.laptop import LaptopReport
from ralnode.api.problems import READ_ONLY, Problem
from ralnode.api.status import NodeWarning, PoolFinding
from ralnode.api.tree_answers import HolderLine, ListingLine
from ralnode_ui_web import blockmap, filelist, text_format, zones
from ralnode_ui_web.copies import Copies
from ralnode_ui_web.filelist import Query, page_of, short, state
from ralnode_ui_web.history import SAMPLES_MAX, RecentSamples
from ralnode_ui_web.nodecards import cards, missing, online_summary
from ralnode_ui_web.pages import moved
from ralnode_ui_web.repairs import repairs
from ralnode_ui_web.room import room

TB, GB = 10**12, 10**9


# --- words ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("part", "whole", "shown"), [(0, 9, 0), (1, 10_000, 1), (9_999, 10_000, 99), (5, 5, 100)])
def test_percents_are_never_rounded_to_all_or_nothing(part: int, whole: int, shown: int) -> None:
    assert text_format.percent(part, whole) == shown


def test_only_what_stands_between_backticks_becomes_markup() -> None:
    assert text_format.marked("run `ralnode add <b>`, <i>") == "run <code>ralnode add &lt;b&gt;</code>, &lt;i&gt;"


def test_a_clock_beyond_all_years_breaks_nothing() -> None:
    assert zones.iso(1 << 62).startswith("1970")


# --- nodes ----------------------------------------------------------------------------------------------------------


def test_what_other_data_take_of_a_disk_is_stated_and_not_drawn_as_free() -> None:
    tight = node(
        "attic",
        capacity_bytes=TB,
        used_bytes=0,
        copy_bytes=0,
        cache_bytes=0,
        disk_total_bytes=2 * TB,
        disk_free_bytes=TB // 4,
    )
    (card,) = cards(replace(status(3), nodes=(tight,)))
    assert dict(card.facts)["free"] == "250 GB"
    assert dict(card.facts)["other data on its disk"] == "1.8 TB"


@pytest.mark.parametrize(
    ("changes", "shown"),
    [
        ({}, ""),
        ({"missing_bytes": 12 * GB}, "12.0 GB to copy"),
        ({"missing_bytes": 12 * GB, "activity": "full"}, "no room for 12.0 GB"),
    ],
)
def test_a_machine_tells_what_it_has_yet_to_copy(changes: dict[str, Any], shown: str) -> None:
    assert missing(node("attic", **changes)) == shown


def test_this_nodes_card_tells_of_the_check_of_its_blocks() -> None:
    for check, shown in (
        (CheckStatus("paused", 1, 4), "25 % of its blocks (paused)"),
        (CheckStatus("idle", ended_unix_ms=NOW_MS - 600_000), "10 min ago"),
        (CheckStatus(), None),
    ):
        mine, others = cards(replace(status(3), check=check))[:2]
        assert mine.status.is_me and dict(mine.facts).get("last check") == shown
        assert "last check" not in dict(others.facts)


def test_a_node_that_is_away_counts_down_to_repair() -> None:
    away = node("cellar", liveness=Liveness.DEAD, last_seen_seconds=150.0, repair_in_seconds=450.0)
    now = replace(status(3), nodes=(node("attic"), node("shed"), away))
    card = cards(now)[2]
    assert card.absence == "offline for 2 min; other machines start replacing its copies in 8 min"
    assert (card.countdown_percent, card.tone, card.is_up) == (25, "down", False)


def test_a_machine_that_was_not_seen_since_the_start_was_seen_at_no_time() -> None:
    away = node("cellar", liveness=Liveness.DEAD, last_seen_seconds=0.0)
    card = cards(replace(status(500), nodes=(node("attic"), away)))[1]
    assert card.absence == "not seen since this machine started"


def test_this_node_comes_first_and_those_away_last() -> None:
    away = node("aaa", liveness=Liveness.DEAD)
    now = replace(status(3), nodes=(away, node("zzz"), node("attic"), node("bbb")))
    assert [card.status.name for card in cards(now)] == ["attic", "bbb", "zzz", "aaa"]


@pytest.mark.parametrize("url", ["javascript:alert(1)", "data:text/html,x", "//evil.example", "ftp://x"])
def test_only_web_addresses_become_links(url: str) -> None:
    assert cards(replace(status(1), nodes=(node("cellar", page_url=url),)))[0].page_url == ""


@pytest.mark.parametrize(
    ("url", "address", "is_link"),
    [
        ("http://127.0.0.1:9080/", "10.0.0.3:10090", False),
        ("http://localhost:9080/", "10.0.0.3:10090", False),
        ("http://127.0.0.1:9081/", "10.0.0.2:10091", True),  # several nodes on one machine
        ("http://10.0.0.3:9080/", "10.0.0.3:10090", True),
    ],
)
def test_a_page_that_answers_only_its_own_machine_is_no_link_on_others(url: str, address: str, is_link: bool) -> None:
    other = node("cellar", page_url=url, address=address)
    shown = cards(replace(status(1), nodes=(node("attic"), other)))[1].page_url
    assert shown == (url if is_link else "")


# --- copies, history ------------------------------------------------------------------------------------------------


def test_the_machine_that_lacks_most_comes_first() -> None:
    late = {"planned_count": 120, "missing_count": 20, "missing_bytes": GB}
    nodes = (node("attic", **late), node("cellar", **late | {"missing_bytes": 2 * GB}), node("desk"))
    shown = Copies(replace(status(500), nodes=nodes), RecentSamples())
    assert shown.sentence == "3.0 GB to copy, about 3 min left."
    assert [(queue.node, queue.left, queue.percent) for queue in shown.queues] == [
        ("cellar", "2.0 GB to copy", 83),
        ("attic", "1.0 GB to copy", 83),
    ]


@pytest.mark.parametrize(
    ("health", "awaited", "said"),
    [
        (Health.HEALTHY, (), "Every stored file has all its copies."),
        (Health.CHECKING, ("desk", "lap", "nas"), "Not known yet: waiting for desk, lap and nas."),
        (Health.CHECKING, (), "Not known yet: this machine is checking its files."),
        (Health.TOO_FEW_MACHINES, (), "Nothing is being copied at the moment. The top of this page says why."),
        (Health.UNAVAILABLE, (), "Nothing is being copied at the moment. The top of this page says why."),
    ],
)
def test_copies_are_complete_only_where_that_is_known(health: Health, awaited: tuple[str, ...], said: str) -> None:
    shown = Copies(replace(status(3), health=health, awaited=awaited), RecentSamples())
    assert (shown.sentence, shown.is_well) == (said, health is Health.HEALTHY)


def test_history_is_bounded_and_forgets_after_an_hour() -> None:
    history, now = RecentSamples(), status(3)
    for second in range(0, 9000, 2):
        history.note(replace(now, unix_ms=NOW_MS + second * 1000, deficit_bytes=second))
    samples = history.samples()
    assert len(samples) <= SAMPLES_MAX
    assert samples[0].unix_ms >= NOW_MS + (9000 - 3600 - 10) * 1000
    spark = history.deficit(NOW_MS + 9_000_000)
    assert spark is not None
    assert spark.highest == "9.0 kB"
    assert len(spark.chart.paths["measured"]) < 8000
    assert spark.chart.time_ticks == ((0, "60 min ago"), (50, "30 min ago"), (100, "now"))
    assert spark.chart.size_ticks == ((100, "0"), (50, "5 kB"), (0, "10 kB"))


def test_a_clock_that_goes_back_begins_the_history_anew() -> None:
    history, now = RecentSamples(), status(3)
    history.note(now)
    history.note(replace(now, unix_ms=now.unix_ms - 10**7))
    assert len(history.samples()) == 1


# --- files ----------------------------------------------------------------------------------------------------------


def test_a_map_is_as_high_as_there_are_copies() -> None:
    holders = [
        {"name": "attic", "copies": "9900", "there": "9909"},
        {"name": "cellar", "copies": "0000", "there": "0000"},
    ]
    (row,) = blockmap.rows(HolderLine(**{"node": "", **each}) for each in holders)
    assert (row.node, row.cells) == ("attic", 4)
    assert (row.copies, row.there) == ("M0 9V0h1V0h1V9h1V9h1V9z", "M0 9V0h1V0h1V9h1V0h1V9z")
    assert row.text == "attic has copies of about 50 % of it, and can send 75 %"


@pytest.mark.parametrize("health", Health)
def test_every_state_of_a_file_has_words(health: Health) -> None:
    assert state(entry(1, health=health)).text
    assert state(entry(1, copies=1)).text == "1 copy"


@pytest.mark.parametrize(
    "params",
    [{"page": "-1"}, {"page": "9" * 30}, {"page": "٣"}, {"order": "evil"}, {"q": "x" * 9000}],
)
def test_a_query_that_makes_no_sense_is_a_plain_one(params: dict[str, str]) -> None:
    query = Query.of("", params)
    assert query.page == 1
    assert query.order == "name"
    assert len(query.text) <= 200


def line(name: str, **changes: Any) -> ListingLine:
    return replace(ListingLine(name, "", 1, "file", "", 1), **changes)


async def first_page(*lines: ListingLine, order: str = "name") -> filelist.Page:
    return page_of(await sorted_lines(lines, order), Query(order=order), 100)


async def test_pages_beyond_the_last_are_the_last() -> None:
    shown = page_of(await sorted_lines([line(f"{number}") for number in range(250)]), Query(page=99), 100)
    assert (shown.query.page, shown.positions, shown.rows[0].name, shown.count) == (3, range(200, 250), "200", 250)


async def test_names_are_sorted_as_people_do_and_folders_come_first() -> None:
    names = ["0", "9", "010", "album", "Äpfel", "photo", "photo 9", "photo 9b", "photo 10", "Zoo", "\udcff\0"]
    shown = await first_page(*map(line, sorted(names)), line("photos", kind="directory"))
    assert [each.name for each in shown.rows] == ["photos", *names]


async def test_the_latest_and_the_largest_come_first_where_that_is_asked_for() -> None:
    lines = [line("a"), line("old", size_bytes=2**64 - 1, mtime_unix_ms=-5), line("new", mtime_unix_ms=5)]
    assert [each.name for each in (await first_page(*lines, order="new")).rows] == ["new", "a", "old"]
    assert [each.name for each in (await first_page(*lines, order="size")).rows] == ["old", "a", "new"]


async def test_a_folder_of_photos_is_shown_as_pictures() -> None:
    photos = [line("a.jpg"), line("b.PNG"), line("notes.txt")]
    shown = await first_page(*photos)
    assert shown.is_gallery
    assert not (await first_page(*photos, line("c"), line("d.png", kind="directory"))).is_gallery
    assert Query().picture(shown.rows[0]) != Query().picture(replace(shown.rows[0], size_bytes=2)), (
        "browsers keep it as long as the file is the same"
    )


def test_the_least_safe_come_first_among_those_that_need_attention() -> None:
    now = status(600)
    lost = replace(now.entries[7], health=Health.UNAVAILABLE)
    shown = short(replace(now, entries=(*now.entries, lost)))
    assert [each.name for each in shown] == ["file-00007.bin", "file-00499.bin"]


# --- room, repairs, plan, events ------------------------------------------------------------------------------------


def test_room_says_what_limits_it() -> None:
    big = node(
        "attic", capacity_bytes=10 * TB, used_bytes=0, cache_bytes=0, disk_free_bytes=10 * TB, disk_total_bytes=11 * TB
    )
    small = node("cellar", capacity_bytes=TB, used_bytes=0, cache_bytes=0, disk_free_bytes=TB // 2)
    shown = room(replace(status(3), nodes=(big, small), storable_bytes=TB, deficit_bytes=0))
    assert shown.storable == "1.0 TB"
    said = " ".join(shown.reasons)
    assert "2 machines are online, with room for 10.5 TB. Each file takes up twice its size" in said
    assert "9.0 TB on attic can't be used: no other machine has room for the second copy." in said
    assert "The disk of cellar has only 500 GB free" in said


def test_one_node_alone_is_told_that_copies_need_a_second() -> None:
    shown = room(replace(status(3), nodes=(node("attic"),), storable_bytes=0))
    assert (shown.storable, shown.copies) == ("", "2 copies")
    assert shown.reasons == ("Each copy needs its own machine, and only 1 machine is online.",)


def titles(**changes: object) -> list[str]:
    well = replace(status(3), deficit_bytes=0, events=())
    return [repair.title for repair in repairs(replace(well, **changes))]  # type: ignore[arg-type]


def test_a_healthy_cluster_needs_no_attention() -> None:
    assert titles() == []


def test_a_plan_tells_what_it_moved() -> None:
    change = PlanChange(NOW_MS, "rendezvous/1", "ab", ("shed has come",), 12, 3, 12_000_000)
    assert moved(change) == "12.0 MB to copy to this machine"
    assert moved(replace(change, missing_bytes=0)) == "nothing to copy to this machine"


def test_a_disk_that_is_offline_on_a_running_machine_is_named() -> None:
    nodes = (node("nas", host="nas"), node("nas-red", host="nas", liveness=Liveness.DEAD))
    assert titles(nodes=nodes) == ["nas-red does not run"]


def test_each_problem_is_named_with_its_remedy() -> None:
    lost = entry(1, health=Health.UNAVAILABLE)
    found = titles(
        health=Health.UNAVAILABLE,
        entries=(lost,),
        findings=(
            PoolFinding("data unavailable", "", ""),
            PoolFinding("planners differ", "", ""),
            PoolFinding("almost full", "", ""),
            PoolFinding("offline", "", ""),
        ),
        nodes=(
            node("attic", problems=(Problem(READ_ONLY),), used_bytes=95 * GB, capacity_bytes=100 * GB),
            node("cellar", disk_free_bytes=10 * GB, version="0.2.0"),
            node("desk", liveness=Liveness.DEAD, repair_in_seconds=100.0),
            node("shed", planner="random/1", warning="its clock is 2 h behind"),
        ),
        events=(EventLine(NOW_MS, "error", "the planner failed"),),
    )
    assert found == [
        "Some files cannot be opened",
        "shed needs attention",
        "On attic, 1 disk refuses writes",
        "Machines use different planners",
        "Almost no free space",
        "desk is offline",
        "cellar shares more space than its disk has",
        "1 error in the last hour",
        "Machines run different versions",
    ]


async def test_videos_count_towards_a_gallery_if_there_is_a_photo() -> None:
    lines = [line(name) for name in ("a.heif", "b.MOV", "c.mp4", "d.pdf")]
    assert (await first_page(*lines)).is_gallery
    assert not (await first_page(*lines[1:])).is_gallery


def test_an_absent_laptop_changes_nothing_on_the_page_but_its_own_card() -> None:
    report = LaptopReport(stored_unix_ms=NOW_MS - 3 * 3_600_000, is_stored=True)
    before = status(3, 2)
    after = replace(before, nodes=(*before.nodes, node("laptop", liveness=Liveness.DEAD, laptop=report)))
    for part in (repairs, room, online_summary):
        assert part(after) == part(before)
    card = cards(after)[-1]
    assert (card.state, card.laptop, card.absence) == ("away", "last stored 3 h ago", "")


def test_a_card_shows_the_stored_blocks_against_the_planned_ones() -> None:
    nodes = (node("attic", planned_count=1200, missing_count=150), node("cellar", planned_count=0))
    assert [card.blocks for card in cards(replace(status(0), nodes=nodes))] == [
        "1,050 of 1,200 planned blocks stored",
        "",
    ]


def test_the_warning_about_a_clone_names_no_second_command() -> None:
    cloned = node("attic", warnings=(NodeWarning("run `sudo ralnode install --new-node` on the copy", "clone"),))
    (repair,) = [each for each in repairs(replace(status(0), nodes=(cloned,))) if "--new-node" in each.text]
    assert (repair.subject, repair.command) == ("clone", "")
