"""Which messages a series of statuses is worth, on a clock that the test moves."""

from dataclasses import replace

import pytest
from page.status import NOW_MS, node, status

from ralnode.api import Health, Liveness
from ralnode.api.laptop import LaptopReport
from ralnode.api.problems import (
    DISK_FILLED,
    MOUNT_LOST,
    NAMES_STUCK,
    OFFSITE_OVERDUE,
    READ_ONLY,
    SCANNING,
    UNSTORED,
    WAITING,
    WATCH_MISSING,
    Problem,
)
from ralnode_service_notify.incidents import Incidents
from ralnode_service_notify.model import NotifyOptions

DEAD = {"liveness": Liveness.DEAD}
WELL = "ralnode: all is well again"
OFFLINE = "ralnode: cellar is offline"


class Story:
    def __init__(self):
        self.now, self.told, self.incidents, self.last = 0, {}, None, None

    def goes(self, minutes, health=Health.HEALTHY, deficit=lambda _now: 0, stored=None, **changes):
        """Let time pass in this state. Returns the titles of the messages."""
        nodes = tuple(node(name, **changes.get(name, {})) for name in ("attic", "cellar", "desk"))
        titles = []
        for _ in range(int(minutes * 12)):
            self.now += 5
            seen = replace(
                status(1), nodes=nodes, health=health, health_without_problems=stored,
                deficit_bytes=deficit(self.now), unix_ms=NOW_MS + self.now * 1000,
            )  # fmt: skip
            self.incidents = self.incidents or Incidents(NotifyOptions(), seen, self.now)
            self.incidents.observe(seen, self.now)
            if due := self.incidents.due(self.told):
                self.told = {key: text for key, text in {**self.told, **due.changes}.items() if text is not None}
                self.last = due.message or self.last
                titles += [due.message.title] if due.message else []
        return titles

    def restart(self):
        self.incidents = None


@pytest.fixture
def story():
    return Story()


def shrinking(now):
    return 10**9 - now


def test_reboots_are_not_reported(story):
    for _ in range(5):
        assert story.goes(9, Health.TOO_FEW_MACHINES, cellar=DEAD) == []
        assert story.goes(20, Health.CHECKING) + story.goes(1) == []


@pytest.mark.slow
def test_a_dead_machine_is_one_message_and_its_return_another_once_the_files_are_safe(story):
    assert story.goes(1, Health.REPAIRING, cellar=DEAD) + story.goes(8.9, Health.TOO_FEW_MACHINES, cellar=DEAD) == []
    assert story.goes(3000, Health.TOO_FEW_MACHINES, cellar=DEAD) == [OFFLINE]
    assert story.goes(100, Health.UNCOPIED, shrinking) == []
    assert story.goes(60) == [WELL]
    assert story.told == {} and "Resolved: cellar is offline." in story.last.text


@pytest.mark.slow
def test_a_machine_that_stays_dead_is_reported_although_its_copies_were_replaced(story):
    assert story.goes(2, Health.REPAIRING, cellar=DEAD) + story.goes(600, cellar=DEAD) == [OFFLINE]


def test_the_end_of_a_repair_is_no_message_but_later_trouble_is(story):
    assert story.goes(30, Health.REPAIRING, shrinking, cellar=DEAD) + story.goes(60, cellar=DEAD) == [OFFLINE]
    assert story.goes(60, Health.NO_ROOM, cellar=DEAD) == ["ralnode: some files are not safe"]
    assert story.goes(60, cellar=DEAD) == ["ralnode: resolved: some files are not safe"]
    assert story.last.problems == ("cellar is offline",)


def test_an_announced_absence_is_reported_only_when_it_is_overdue(story):
    away = {**DEAD, "away_until_ms": NOW_MS + 120 * 60_000}
    assert story.goes(129, Health.UNAVAILABLE, cellar=away) == []
    assert story.goes(60, Health.UNAVAILABLE, cellar=away) == [f"{OFFLINE} (and 1 more)"]


def test_an_announced_absence_hides_no_other_death(story):
    away = {**DEAD, "away_until_ms": NOW_MS + 120 * 60_000}
    assert story.goes(60, Health.UNAVAILABLE, cellar=DEAD, desk=away) == [f"{OFFLINE} (and 1 more)"]
    assert story.last.problems == ("cellar is offline", "some files cannot be opened")


@pytest.mark.parametrize("gone", [{"liveness": Liveness.LEFT}, {**DEAD, "draining": True, "activity": "drained"}])
def test_a_drained_machine_may_be_off(story, gone):
    assert story.goes(60, cellar=gone) == []


def test_machines_that_die_together_share_a_message_but_not_one_that_reboots_just_then(story):
    assert story.goes(1, cellar=DEAD) + story.goes(60, cellar=DEAD, desk=DEAD) == [f"{OFFLINE} (and 1 more)"]
    assert story.goes(0.5, desk=DEAD) + story.goes(5) == [WELL]
    assert story.goes(9, cellar=DEAD) + story.goes(3, cellar=DEAD, desk=DEAD) + story.goes(60, cellar=DEAD) == [OFFLINE]


@pytest.mark.slow
def test_copying_is_reported_only_when_it_makes_no_progress(story):
    assert story.goes(600, Health.UNCOPIED, shrinking) + story.goes(59, Health.UNCOPIED, lambda now: 10**9 + now) == []
    assert story.goes(5, Health.UNCOPIED, lambda now: 10**9 + now) == ["ralnode: some files are not safe"]


def test_a_short_recovery_does_not_end_a_problem(story):
    assert story.goes(11, cellar=DEAD) + story.goes(0.5) + story.goes(60, cellar=DEAD) == [OFFLINE]


def test_a_restart_neither_repeats_nor_ends_a_problem(story):
    missing, scanning = {"problems": (Problem(WATCH_MISSING),)}, {"problems": (Problem(SCANNING, is_transient=True),)}
    told = story.goes(11, Health.AT_RISK, stored=Health.HEALTHY, attic=missing)
    assert told == ["ralnode: on attic, 1 watched folder is missing"]
    story.restart()
    assert story.goes(0.5) + story.goes(30, Health.UNCOPIED, stored=Health.HEALTHY, attic=scanning) == []
    assert story.goes(60, Health.AT_RISK, stored=Health.HEALTHY, attic=missing) == []
    assert story.goes(2) == [WELL]


def test_switching_a_machine_off_does_not_resolve_its_problem(story):
    told = story.goes(11, Health.AT_RISK, stored=Health.HEALTHY, cellar={"problems": (Problem(READ_ONLY),)})
    assert told == ["ralnode: on cellar, 1 disk refuses writes"]
    assert story.goes(9, cellar=DEAD) == []
    assert story.goes(2) == [WELL]


def test_text_from_a_peer_stays_on_one_line(story):
    (title,) = story.goes(11, cellar={"problems": (Problem("a\r\nBcc: b\x1b"),)})
    assert title == "ralnode: on cellar, 1 problem (a??Bcc: b?)"


@pytest.mark.slow
@pytest.mark.parametrize("kind", [READ_ONLY, DISK_FILLED, NAMES_STUCK])
def test_a_machine_that_cannot_follow_the_pool_does_not_call_its_copying_stalled(story, kind):
    """The others see every copy, and would end that problem each time this machine tells it."""
    behind = {"problems": (Problem(kind),)}
    told = [f"ralnode: on attic, {Problem(kind).summary}"]
    assert story.goes(600, Health.AT_RISK, stored=Health.UNCOPIED, attic=behind) == told
    assert story.goes(11, Health.AT_RISK, stored=Health.NO_ROOM, attic=behind) == ["ralnode: some files are not safe"]


@pytest.mark.slow
def test_a_second_death_is_reported_in_a_pool_that_lacks_room_all_along(story):
    assert story.goes(20, Health.NO_ROOM) == ["ralnode: some files are not safe"]
    for _ in range(2):
        assert story.goes(60, Health.NO_ROOM, cellar=DEAD) == [OFFLINE]
        assert story.goes(60, Health.NO_ROOM) == ["ralnode: resolved: cellar is offline"]


@pytest.mark.slow
def test_work_that_should_end_by_itself_is_reported_after_an_hour_without_progress(story):
    def wait(minutes, count, **facts):
        problems = (Problem(WAITING, count, is_transient=True),)
        return story.goes(minutes, Health.UNCOPIED, stored=Health.HEALTHY, desk={"problems": problems, **facts})

    assert wait(50, 9) + wait(50, 8) + wait(50, 8, used_bytes=10**15) == []
    assert wait(200, 8, used_bytes=10**15) == ["ralnode: on desk, 8 watched files wait to be stored"]
    assert story.goes(5) == [WELL]


def test_an_overdue_offsite_copy_is_one_cause_whichever_machine_shows_it(story):
    overdue = {"problems": (Problem(OFFSITE_OVERDUE),)}
    told = story.goes(11, Health.AT_RISK, stored=Health.HEALTHY, attic=overdue)
    assert told == ["ralnode: the off-site copy is overdue"]
    assert story.goes(30, Health.AT_RISK, stored=Health.HEALTHY, cellar=overdue) == []
    assert story.goes(10) == [WELL]


def test_a_laptop_that_is_away_is_reported_only_for_the_files_that_it_took_along(story):
    away = {**DEAD, "laptop": LaptopReport()}
    assert story.goes(120, desk=away) == []
    unstored = {**away, "problems": (Problem(UNSTORED, 3),)}
    titles = story.goes(20, Health.AT_RISK, stored=Health.HEALTHY, desk=unstored)
    assert titles == ["ralnode: on desk, 3 files are not in the pool yet"]
    assert story.goes(20, desk=away) == [WELL]


def test_a_file_that_a_mount_has_not_stored_is_named(story):
    lost = {"problems": (Problem(MOUNT_LOST, text="logs/sensor.csv"),)}
    told = story.goes(11, Health.AT_RISK, stored=Health.HEALTHY, attic=lost)
    assert told == ["ralnode: on attic, 1 file in a mount has lost changes (logs/sensor.csv)"]
    more = {"problems": (Problem(MOUNT_LOST, 2, "notes, logs/sensor.csv"),)}
    told = story.goes(60, Health.AT_RISK, stored=Health.HEALTHY, attic=more)
    assert told == ["ralnode: on attic, 2 files in a mount have lost changes (notes, logs/sensor.csv)"]
    assert story.goes(5) == [WELL]
