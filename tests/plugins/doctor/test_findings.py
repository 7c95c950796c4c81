"""The status, the page and `doctor` name the same faults of the pool, with the same remedies."""

from dataclasses import replace

import pytest
from judged_pool import ANN, BOB, ME, NODES, Pool
from page_status import entry, node, status

from ralnode.api import Health, Instant, Liveness
from ralnode.api.problems import DISK_GONE, LEFT_OUT, Problem
from ralnode.engine.health.findings import find_shortages
from ralnode.engine.health.headline import HeadlineInputs
from ralnode.engine.health.replica_reports import ReplicaSummary
from ralnode_doctor import problems
from ralnode_doctor.finding import Target
from ralnode_ui_web.repairs import repairs

GB = 10**9
SHORT = ReplicaSummary(unplaced_bytes=5_000_000)
MIRROR = {each: {"planner": "mirror/1"} for each in NODES}
OTHER = {**MIRROR, BOB: {"planner": "random/1"}}


def judged(**inputs):
    pool = Pool()
    pool.status(**inputs)
    return pool.status(**inputs, now=Instant(20, 0))


def on_page(now):
    return " ".join(each.text for each in repairs(now))


def from_doctor(now):
    return [f"{each.found} {each.remedy}" for each in problems.check(Target(None, None, now))]


@pytest.mark.parametrize(
    ("inputs", "cause", "remedy"),
    [
        ({"copies": SHORT}, "no room for 5.0 MB", "`ralnode rm --now`"),
        ({"copies": SHORT, "records": {BOB: {"activity": "disk full"}}}, "bob's disk is full", "Make room there"),
        ({"copies": SHORT, "records": MIRROR, "is_planner_at_fault": True}, "`mirror` leaves", "`ralnode plan use`"),
        ({"copies": replace(SHORT, is_crowded=True)}, "disks of one machine", "`PlanNode.host`"),
        ({"off": [ANN, BOB]}, "until ann or bob is back", "`ralnode get FOLDER`"),
        ({"records": OTHER}, "bob uses the planner random/1", "`ralnode plan use NAME`"),
        ({"records": OTHER, "suspect": [BOB]}, "bob uses the planner random/1", "`ralnode plan use NAME`"),
        ({"records": {**MIRROR, BOB: {"planner": "mirror/2"}}}, "mirror/2", "Install the same version"),
        ({"records": MIRROR, "copies": ReplicaSummary((BOB,), other_options={BOB})}, "other options on bob", "settings"),
        ({"records": MIRROR, "copies": ReplicaSummary((BOB,), other_code={BOB})}, "other code on bob", "same files"),
    ],
)  # fmt: skip
def test_all_three_give_the_same_cause_and_remedy(inputs, cause, remedy):
    now = judged(**inputs)
    (text,) = from_doctor(now)
    assert cause in text and remedy in text
    assert text in on_page(now)
    assert text == f"{now.sentence} {now.details}".strip()


@pytest.mark.parametrize("inputs", [{"changing": {BOB}}, {"off": [BOB], "holders": [ME, ANN]}])
def test_a_machine_that_is_changing_over_or_offline_may_have_another_planner(inputs):
    now = judged(records=OTHER, **inputs)
    assert "planner" not in " ".join([now.sentence, on_page(now), *from_doctor(now)])


def test_the_page_and_doctor_give_the_same_remedy_for_the_problem_of_an_offline_machine():
    now = replace(status(0), nodes=(node("desk", liveness=Liveness.DEAD, problems=(Problem(LEFT_OUT),)),))
    for text in (on_page(now), *from_doctor(now)):
        assert "or run `ralnode forget " in text and Problem(LEFT_OUT).advice in text


def test_more_capacity_is_advised_only_where_it_helps():
    def finding(**changes):
        has_all = node("attic", copy_bytes=300 * GB)
        small = node("cellar", capacity_bytes=200 * GB, used_bytes=200 * GB, copy_bytes=200 * GB)
        entries = [entry(1, size_bytes=300 * GB, health=Health.NO_ROOM)]
        inputs = HeadlineInputs(Health.NO_ROOM, entries, unplaced_bytes=100 * GB)
        (found,) = find_shortages(inputs, [has_all, replace(small, **changes)])
        return found

    assert finding().remedy.endswith("The disk of cellar has room: raise its capacity to at least 315 GB.")
    assert repairs(replace(status(0), findings=(finding(),)))[0].link == "/machines/12D3KooWcellar"
    assert finding(disk_free_bytes=105 * GB).remedy.endswith("at least 305 GB."), "the margin never exceeds the disk"
    assert finding(disk_free_bytes=GB).node_id == finding(problems=(Problem(DISK_GONE),)).node_id == ""
