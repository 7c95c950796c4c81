"""Whole nodes under a wrong clock: they find each other, name the clock, and keep the history."""

from random import Random

import pytest
from pools.status_words import words_of
from simulator.chaos_schedule import ChaosSchedule
from simulator.simulation import NodeSpec, cluster

from ralnode.api import Health
from ralnode.api.problems import CLOCK_WRONG, NAMES_STUCK
from ralnode.engine.events import ProblemsChanged
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS
from ralnode.testing.clock import START_UNIX_MS

IN_1970, IN_2100 = -START_UNIX_MS, 77 * 365 * DAY_MS
OFFSETS_MS = (IN_1970, -DAY_MS, -HOUR_MS, HOUR_MS, DAY_MS, 20 * DAY_MS, IN_2100)
pytestmark = pytest.mark.slow


def rows_of(node):
    return {row.id: (row.born, row.ended, row.kept_until) for row in node.disk.table.rows("r.root != x''")}


def pool_with_history(hosts, parts):
    c = cluster(1, [NodeSpec(host=host) for host in hosts], parts)
    c.run(15)
    for name, replaces in (("gone", False), ("plan", False), ("plan", True)):
        assert c.add_source("n0", 2 + replaces, name=name, replaces=replaces)
        c.run(3)
    assert c["n0"].remove("gone")
    c.run(70)
    return c


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize(
    ("hosts", "offset_ms", "at_start"),
    [
        ("abc", IN_1970, True),
        ("abc", IN_2100, False),
        ("ab", -HOUR_MS, True),
        ("ab", DAY_MS, True),
        ("aab", IN_2100, True),
        ("aab", -DAY_MS, False),
    ],
)
def test_a_machine_with_a_wrong_clock_is_named_and_changes_no_row(hosts, offset_ms, at_start, parts):
    c = pool_with_history(hosts, parts)
    wrong, right = c.up()[: hosts.count("a")], c.up()[hosts.count("a") :]
    history, date_ms = rows_of(right[0]), right[0].engine.content_set.expired_ms
    c.partition([node.name for node in wrong], [node.name for node in right])
    for node in wrong:
        node.skew_ms = offset_ms
        if at_start:
            c.crash(node.name)
            c.restart(node.name)
    c.run(70)
    assert "clock" in words_of(wrong[0].engine.status(wrong[0].now))
    c.heal()
    c.run(70)
    assert not wrong[0].remove("plan")
    status = right[0].engine.status(right[0].now)
    assert status.health is Health.AT_RISK
    assert {node.name for node in status.nodes if CLOCK_WRONG in (each.kind for each in node.problems)} == {
        node.name for node in wrong
    }
    for node in wrong:
        node.skew_ms = 0
    c.settle()
    for node in c.up():
        assert (rows_of(node), node.engine.content_set.expired_ms) == (history, date_ms)
        assert "clock" not in words_of(node.engine.status(node.now))


def test_changes_that_wait_for_a_wrong_clock_are_no_second_finding(parts):
    c = pool_with_history("abc", parts)
    wrong = c["n0"]
    wrong.skew_ms = -32 * DAY_MS
    assert c.add_source("n1", 2, name="film")
    c.run(60)
    wrong.send_event(ProblemsChanged(tuple(wrong.engine.problems())))
    c.run(10)
    for node in c.up():
        status = node.engine.status(node.now)
        assert "clock" in words_of(status) and "cannot be taken in" not in words_of(status)
    problems = [each for line in wrong.engine.status(wrong.now).nodes for each in line.problems]
    assert [(each.kind, each.is_consequence, "malformed" in each.text) for each in problems] == [
        (NAMES_STUCK, True, False)
    ]


def test_machines_that_all_start_in_1970_meet_and_change_nothing(parts):
    c = pool_with_history("abc", parts)
    history = rows_of(c["n0"])
    for node in c.up():
        c.crash(node.name)
        node.skew_ms = IN_1970
        c.restart(node.name)
    c.run(70)
    for node in c.up():
        assert len(node.engine.live()) == 3
        assert "clock says 1970-01-01" in node.engine.status(node.now).sentence
        assert not node.remove("plan")
        assert rows_of(node) == history


def test_a_node_that_has_run_on_confirms_the_time_of_its_restarted_sibling(parts):
    c = pool_with_history("aa", parts)
    c.crash("n0")
    c["n0"].skew_ms = IN_2100
    c.partition(["n0"], ["n1"])
    c.restart("n0")
    assert c.add_source("n0", 2, name="from the future")
    c.run(5)
    c.crash("n0")
    c["n0"].skew_ms = 0
    c.restart("n0")
    c.heal()
    c.run(70)
    c.settle()
    assert "from the future" in c["n1"].tree()
    assert c["n0"].engine.content_set.latest_ms <= c["n0"].now.unix_ms


class WithWrongDates(ChaosSchedule):
    """The usual accidents, while the clock of n0 is set to the past and the future."""

    def __init__(self, pool, rng):
        super().__init__(pool, rng)
        kept = (self._add, self._remove, self._move, self._crash, self._restart, self._partition, self._heal)
        self._acts = [*((weight, act) for weight, act in self._acts if act in kept), (8, self._set_clock)]

    def _set_clock(self):
        node = self.cluster["n0"]
        node.skew_ms = self._rng.choice((0, *OFFSETS_MS))
        if is_restarted := node.is_up and self._rng.random() < 0.5:
            self.cluster.crash("n0")
            self.cluster.restart("n0")
        return f"n0's clock is {node.skew_ms / DAY_MS:+.2f} days off{' at its start' * is_restarted}"


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("seed", range(3))
def test_history_and_dates_outlast_wrong_clocks_among_other_accidents(seed, parts):
    c = pool_with_history(("ab", "abc", "abbc")[seed % 3], parts)
    history = rows_of(c["n1"])
    faults = WithWrongDates(c, Random(seed))
    faults.play(20)
    for node in c.nodes.values():
        if not node.is_up:
            c.restart(node.name)
    c.heal()
    c.run(130)
    c.settle()
    for node in c.up():
        rows = rows_of(node)
        for row, (born, ended, until) in history.items():
            assert rows[row][0] == born, faults.log
            assert rows[row][1:] == (ended, until) or ended > node.now.unix_ms, faults.log
        assert node.engine.content_set.expired_ms <= node.now.unix_ms, faults.log
        assert not node.engine.clock_fault(node.now), faults.log
