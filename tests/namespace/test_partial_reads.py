"""Queries that read only some versions answer exactly as the plain logic that reads them all."""

import os
import random
from contextlib import closing, suppress

import pytest
from names.name_tables import Tables, content

from ralnode.api import NotFoundError, OccupiedError
from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.hide_markers import END, hidden_parts
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, NEVER, STALE_MS, Content, Kind
from ralnode.namespace.model.table import within
from ralnode.namespace.model.trash import ENDED, count_rows
from ralnode.namespace.query import timeline
from ralnode.namespace.query.timeline import Step, _deleted, visible
from ralnode.namespace.retention.eviction import Victim, find_overdue, find_victims
from ralnode.namespace.retention.holds import held_within
from ralnode.namespace.retention.thinning import has_user_keep
from ralnode.namespace.write.version_delete import add_deletion, delete_versions, successor

SEED_COUNT = int(os.environ.get("RALNODE_ORACLE_SEEDS", "4"))
PATH = "top/file"


def whole_timeline(table, path):
    if path.startswith(HIDDEN):
        return []
    rows, shown = [row for row in table.ever_at(path) if row.content.kind is Kind.FILE], table.shown_at(path)
    present = [shown] if shown and shown.content.kind is Kind.FILE else []
    if present:
        present += [row for row in rows if row.ended == NEVER and row != shown and row.twin_key == present[0].twin_key]
    past = [row for row in rows if row.ended != NEVER]
    steps = [Step(row, False) for row in visible(table, [*present, *past])]
    steps += [Step(row, True) for row in _deleted([*past, *present]) if END not in hidden_parts(table, row)]
    steps.sort(
        key=lambda step: (step.row == shown and not step.is_deletion, step.time_ms, step.is_deletion, step.id),
        reverse=True,
    )
    if steps and not (present or steps[0].is_deletion):  # the successor has expired, or writes were concurrent
        last = Step(steps[0].row, True)
        steps = [last, *(step for step in steps if step != last)]
    return steps


def victims_among_all(table, now_ms, path, folder):
    policies, due = Policies(table), {row.id for row in find_overdue(table, now_ms)}
    stale_ms = table.ages(now_ms).date_before(STALE_MS)

    def rank(row):
        if row.id in due:
            return 0
        is_own_intermediate = row.path == path and row.is_intermediate
        if not (is_own_intermediate or row.ended <= stale_ms) or has_user_keep(policies, row.path):
            return NEVER
        return 0 if is_own_intermediate else row.ended

    where, values = within(folder)
    by_root = {}
    for row in table.rows(f"{ENDED} AND {where} ORDER BY r.ended", **values):
        if not row.is_held and rank(row) < NEVER:
            by_root.setdefault(row.content.root, []).append(row)
    return [
        Victim(root, rows[0].content.size_bytes, rows, max(map(rank, rows)))
        for root, rows in by_root.items()
        if len(rows) == count_rows(table, root, folder, len(rows) + 1)
    ]


def compare_victims(table, *search):
    """Victims of equal rank may come in any order, and so may rows that ended together."""

    def summary(victims):
        return sorted((each.rank, each.root, each.size_bytes, sorted(row.id for row in each.rows)) for each in victims)

    found = list(find_victims(table, *search))
    assert summary(found) == summary(victims_among_all(table, *search))
    assert [each.rank for each in found] == sorted(each.rank for each in found)


def change_at_random(pool, dice):
    node = dice.choice(pool.nodes)
    other = dice.choice([each for each in pool.nodes if each is not node])
    pool.now += dice.choice([-1] * 4 + [0] * 8 + [100_000, 3 * DAY_MS])
    steps = whole_timeline(node.table, PATH)
    chosen = dice.sample(steps[:5], min(len(steps), dice.randint(1, 2)))
    trash = [row for row in node.rows().values() if row.ended != NEVER]
    common = [
        lambda: node.put(PATH, content(dice.randrange(3))),
        lambda: node.put(PATH, content(dice.random()), keeps=dice.random() < 0.3),
        lambda: node.pull(other),
        lambda: node.change(lambda batch: add_deletion(batch, PATH)),
        lambda: node.change(lambda batch: delete_versions(batch, PATH, lambda step: step in chosen)),
    ]
    rare = [
        lambda: node.delete(PATH),
        lambda: node.move(*dice.sample([PATH, "top/other", "file"], 2)),
        lambda: node.put(PATH, Content(Kind.FOLDER)),
        lambda: node.evict(dice.sample(trash, min(len(trash), 2))),
        lambda: node.release(held_within(node.table, "")),
        lambda: node.release(held_within(node.table, "")),
        lambda: node.expire(pool.now),
        lambda: node.set_policy(dice.choice(["top", PATH]), {"keep_seconds": dice.choice([None, None, 0, 60])}),
    ]
    with suppress(NotFoundError, OccupiedError):
        dice.choice(3 * common + rare)()
    return node


def compare_timelines(table, path, dice):
    steps = whole_timeline(table, path)
    assert list(timeline.newest_steps(table, path)) == timeline.timeline(table, path) == steps
    times = [step.time_ms for step in steps]
    assert max(times[:2], default=0) == max(times, default=0)
    time_ms = dice.choice([0, *times]) - dice.randrange(2)
    assert list(timeline.steps_after(table, path, time_ms)) == [step for step in steps if step.time_ms > time_ms]
    chosen = [step for step in steps if dice.random() < 0.6]
    first = next((step for step in steps if step not in chosen), None)
    expected = first.row if first and first != steps[0] and not first.is_deletion else None
    assert successor(timeline.newest_steps(table, path), chosen.__contains__) == expected


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEED_COUNT))
@pytest.mark.release_cases(spare=1, reason="further seeds")
def test_timelines_and_victims_are_those_of_a_whole_read_after_every_random_change(seed, monkeypatch):
    monkeypatch.setattr(timeline, "_READ_GROWTH", 2 + seed % 3)
    monkeypatch.setattr("ralnode.namespace.retention.eviction.PAGE_ROWS_MIN", 1 + seed % 4)
    dice = random.Random(seed)
    with closing(Tables(2, 2, 2)) as pool:
        for _ in range(120):
            table = change_at_random(pool, dice).table
            shown_paths = {table.shown_path(row) for row in table.live_at(PATH)}
            for path in sorted({PATH, *shown_paths}):
                compare_timelines(table, path, dice)
            compare_victims(table, pool.now, dice.choice(["", PATH]), dice.choice(["", "top"]))
