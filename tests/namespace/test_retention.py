"""The six rules of retention on three real tables that write, part and meet at random.

The model knows only what users did and when. Whenever a version loses its content, it must name the rule that allows it.
"""

import os
import random
from collections import Counter
from contextlib import closing, suppress
from dataclasses import dataclass

import pytest
from names.name_tables import Tables, content

from ralnode.api import NotFoundError
from ralnode.api.policy import QuotaError
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, NEVER, Content, Kind
from ralnode.namespace.retention import eviction
from ralnode.namespace.retention.holds import find_holds

KEEP_MS = {"plain": 30 * DAY_MS, "quota": 30 * DAY_MS, "long": 60 * DAY_MS, "short": HOUR_MS}
QUOTA_BYTES = 500
PATHS = [f"{folder}/{name}" for folder in KEEP_MS for name in "ab"]


@dataclass
class End:
    time: int
    how: str


class Life:
    def __init__(self, pool, seed):
        self.pool, self.dice = pool, random.Random(seed)
        self.written, self.ends, self.deletions, self.confirmed = {}, {}, [], set()
        self.reasons, self.gone = Counter(), set()
        first = pool.nodes[0]
        for folder in KEEP_MS:
            first.put(folder, Content(Kind.FOLDER))
        first.set_policy("quota", {"quota_bytes": QUOTA_BYTES})
        for folder in ("long", "short"):
            first.set_policy(folder, {"keep_seconds": KEEP_MS[folder] // 1000})
        pool.meet()

    def step(self, path):
        node = self.dice.choice(self.pool.nodes)
        action = self.dice.choice(["rewrite"] * 5 + ["pull"] * 6 + ["confirm"] * 3 + ["add", "delete", "room", "tend"])
        self.pool.now += self.dice.choice([1000] * 25 + [2 * HOUR_MS, DAY_MS, 8 * DAY_MS])
        before, date = node.rows(), node.table.value("expired")
        getattr(self, action)(node, path)
        after = node.rows()
        assert not node.told.erased, "rule 5: blocks become cache"
        assert action in ("tend", "pull") or node.table.value("expired") == date, "rule 5: the date stays"
        for row in before.values():
            if row.id not in after:
                self.explain(row, action, path)
            elif action != "pull" and row.ended == NEVER != after[row.id].ended:
                self.ends.setdefault(row.content.root, []).append(End(after[row.id].ended, action))

    def rewrite(self, node, path, keeps=False):
        new, before = content(len(self.written)), node.rows()
        try:
            node.put(path, new, keeps=keeps)
        except QuotaError:
            assert node.rows() == before
            assert self.quota_used(node) + new.size_bytes > QUOTA_BYTES
            self.reasons["refused"] += 1
        else:
            self.written[new.root] = (path, node.table.value("clock"))
            assert not path.startswith("quota/") or self.quota_used(node) <= QUOTA_BYTES, "rule 6"

    def quota_used(self, node):
        return 100 * len({row.content.root for row in node.rows().values() if row.path.startswith("quota/")})

    def add(self, node, path):
        self.rewrite(node, path, keeps=True)

    def delete(self, node, path):
        with suppress(NotFoundError):
            node.delete(path)
            self.deletions.append((path, self.pool.now))

    def pull(self, node, _path):
        node.pull(self.dice.choice([each for each in self.pool.nodes if each is not node]))

    def confirm(self, node, _path, share=0.5):
        self.confirmed |= {row.content.root for row in node.rows().values() if self.dice.random() < share}
        node.release([row for hold in find_holds(node.table, [""]) for row in hold.released_by(self.confirmed)])

    def room(self, node, path):
        victims = list(eviction.find_victims(node.table, self.pool.now, path))
        node.evict([row for each in victims[:2] for row in each.rows], path)

    def tend(self, node, _path):
        node.evict(eviction.find_overdue(node.table, self.pool.now))
        node.expire(self.pool.now // DAY_MS * DAY_MS)

    def explain(self, row, action, path):
        root, folder = row.content.root, row.path.partition("/")[0]
        assert root in self.ends, "a file that nobody deleted or replaced has gone"
        if root in self.gone:
            return
        self.gone.add(root)
        end = self.ends[root][0]
        age, makes_room = self.pool.now - end.time, action in ("room", "rewrite", "add")
        events = [*(self.written[each] for each in self.confirmed), *self.deletions]
        assert any(where == row.path and time >= end.time for where, time in events), "rule 4"
        assert action not in ("rewrite", "add") or folder == "quota", "rule 6"
        is_between = any(self.is_between(row.path, each) for each in self.ends[root])
        reasons = {
            "expired": age >= KEEP_MS[folder],
            "intermediate": is_between and age >= DAY_MS,
            "same file": is_between and makes_room and path == row.path,
            "room": makes_room and age >= 7 * DAY_MS and folder in ("plain", "quota"),
        }
        assert any(reasons.values()), (row, action, age / DAY_MS)
        self.reasons[next(name for name, holds in reasons.items() if holds)] += 1

    def is_between(self, path, end):
        ends = [each for root, found in self.ends.items() if self.written[root][0] == path for each in found]
        times = [each.time for each in ends if each.how == "rewrite" and each.time // DAY_MS == end.time // DAY_MS]
        return end.how == "rewrite" and min(times) < end.time < max(times)


def live(seed):
    with closing(Tables(2, 2, 2)) as pool:
        life = Life(pool, seed)
        for path in life.dice.choices(PATHS, k=8):
            for _ in range(25):
                life.step(path)
        pool.meet()
        first = pool.nodes[0]
        assert all(node.rows() == first.rows() for node in pool.nodes)
        life.confirm(first, "", share=1)
        pool.now += 62 * DAY_MS
        life.tend(first, "")
        pool.meet()
        for node in pool.nodes:
            assert {row.content.root for row in node.rows().values()} == life.written.keys() - life.ends.keys()
        return life.reasons


@pytest.mark.slow
@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("first", range(0, int(os.environ.get("RALNODE_RETENTION_SEEDS", "40")), 20))
def test_nothing_goes_unless_a_rule_allows_it_and_all_trash_goes_in_the_end(first):
    reasons = sum(map(live, range(first, first + 20)), Counter())
    assert reasons.keys() == {"expired", "intermediate", "same file", "room", "refused"}


@pytest.mark.parametrize("settings", [{}, {"keep_seconds": 365 * 86_400}])
def test_a_moved_folder_does_not_shorten_the_history_at_its_new_path(settings):
    with closing(Tables(2)) as pool:
        (node,) = pool.nodes
        node.put("home/docs/thesis", content(1))
        node.put("home/scratch/file", content(2))
        node.set_policy("home/docs", settings)
        node.set_policy("home/scratch", {"keep_seconds": 0, "copies": 3})
        node.move("home/scratch", "home/tmp")
        assert node.policy("home/tmp").keep_seconds == 0
        node.delete("home/docs")
        node.move("home/tmp", "home/docs")
        assert "home/docs/thesis" not in {row.path for row in eviction.find_overdue(node.table, pool.now)}
        assert node.policy("home/docs").copies == 3
        assert "--keep" in node.told.notes[0]


def test_a_hold_outlasts_a_move_under_a_short_keep():
    with closing(Tables(2)) as pool:
        (node,) = pool.nodes
        node.put("docs/plan", content(1))
        node.set_policy("docs", {"keep_seconds": 0})
        node.put("docs/plan", content(2))
        node.move("docs/plan", "docs/final")
        node.evict(eviction.find_overdue(node.table, pool.now))
        (hold,) = find_holds(node.table, [""])
        assert not hold.released_by(set())
        node.release(hold.released_by({content(2).root}))
        node.evict(eviction.find_overdue(node.table, pool.now))
        assert [row.path for row in node.rows().values()] == ["docs/final"]


@pytest.mark.parametrize("ending", ["confirmed", "deleted"])
def test_a_hold_outlasts_a_move_for_as_long_as_the_moved_file_lacks_its_copies(ending):
    with closing(Tables(2)) as pool:
        (node,) = pool.nodes

        def kept_after_a_year(*confirmed):
            for _ in range(3):
                node.release([row for hold in find_holds(node.table, [""]) for row in hold.released_by(set(confirmed))])
                pool.now += 120 * DAY_MS
                node.expire(pool.now)
            return {row.content for row in node.rows().values()}

        node.put("a/plan", content(1))
        node.put("a/plan", content(2))
        node.move("a", "b")
        node.move("b/plan", "c")
        assert kept_after_a_year() == {content(1), content(2)}
        if ending == "confirmed":
            assert kept_after_a_year(content(2).root) == {content(2)}
        else:
            node.delete("c")
            assert kept_after_a_year() == set()
