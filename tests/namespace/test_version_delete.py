"""Versions as S3 defines them, on real tables: against a plain list, and where machines disagree."""

import random
from contextlib import closing, suppress

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts, OccupiedError, limits
from ralnode.api.policy import QuotaError
from ralnode.namespace.model.encodings import HIDE_MARKERS
from ralnode.namespace.model.hide_markers import original_of
from ralnode.namespace.model.rows import DAY_MS, NEVER, decode_facts, encode_facts
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.query.timeline import deletion, kept_names, timeline
from ralnode.namespace.retention import eviction
from ralnode.namespace.retention.holds import find_holds
from ralnode.namespace.write.restore import restore_as_of
from ralnode.namespace.write.version_delete import add_deletion, delete_versions

PATH = "b/d/k"


@pytest.fixture
def pool():
    with closing(Tables(2, 2, 2)) as made:
        yield made


def about(step):
    return step.id, step.is_deletion, step.time_ms, b"" if step.is_deletion else step.row.content.root


def steps(node):
    found = timeline(node.table, PATH)
    assert deletion(node.table, PATH) == (found[0] if found and found[0].is_deletion else None)
    return list(map(about, found))


def put(node, label, facts=b""):
    row = node.put(PATH, content(label), facts)
    return row, False, node.table.value("clock"), content(label).root


def delete(node):
    return about(node.change(lambda batch: add_deletion(batch, PATH)))


def take(node, *chosen):
    node.change(lambda batch: delete_versions(batch, PATH, lambda step: about(step) in chosen))


def marks(node):
    return [row for row in node.table.rows("1") if row.path.startswith(HIDE_MARKERS)]


def confirm(node):
    roots = {row.content.root for row in node.rows().values()}
    node.release([row for hold in find_holds(node.table, [""]) for row in hold.released_by(roots)])


def current(node):
    row = node.table.shown_at(PATH)
    return row.content.root if row else b""


@pytest.mark.slow
@pytest.mark.release_cases(spare=3)
@pytest.mark.parametrize("seed", range(30))
def test_a_timeline_is_a_list_and_the_owner_keeps_every_moment(pool, seed):
    dice, model, moments, node = random.Random(seed), [], {}, pool.nodes[0]
    for _ in range(40):
        before, node = node, dice.choice([each for each in pool.nodes if each is not node])
        node.pull(before)
        action = dice.choice(["put", "put", "delete", "take", "take"])
        if action == "take" and model:
            chosen = dice.sample(model[:4], dice.randint(1, min(2, len(model))))
            take(node, *chosen)
            model = [each for each in model if each not in chosen]
        else:
            model.insert(0, delete(node) if action == "delete" else put(node, dice.randrange(3)))
        assert steps(node) == model
        assert current(node) == (model[0][3] if model else b"")
        assert kept_names(node.table, "b", "", 10) == (["d/"] if model else [])
        moments[node.table.value("clock")] = current(node)
    for each in dice.sample(model, len(model)):
        take(node, each)
    assert (steps(node), current(node), kept_names(node.table, "", "", 10)) == ([], b"", [])
    for time_ms, root in moments.items():
        assert [row.content.root for row in ReadTransaction(node.table).at(PATH, time_ms)] == ([root] if root else [])
    time_ms, root = next(each for each in moments.items() if each[1])
    node.change(lambda batch: restore_as_of(batch, "b", time_ms, trash_later=True))
    assert [each[3] for each in steps(node)] == [root]


@pytest.mark.slow
@pytest.mark.release_cases(spare=3)
@pytest.mark.parametrize("seed", range(30))
def test_machines_that_were_apart_agree_and_can_empty_the_timeline(pool, seed):
    dice = random.Random(seed)
    for _ in range(40):
        node, action = dice.choice(pool.nodes), dice.choice(["put", "put", "delete", "take", "take", "pull", "pull"])
        if action == "pull":
            node.pull(dice.choice([each for each in pool.nodes if each is not node]))
        elif action == "take" and steps(node):
            take(node, dice.choice(steps(node)[:3]))
        elif action == "delete":
            delete(node)
        else:
            put(node, 0)
    pool.meet()
    node, found = pool.nodes[0], steps(pool.nodes[0])
    assert all(steps(each) == found for each in pool.nodes)
    assert len({each[:2] for each in found}) == len(found)
    assert current(node) == (found[0][3] if found else b"")
    for each in dice.sample(found, len(found)):
        take(node, each)
    assert (steps(node), current(node), kept_names(node.table, "", "", 10)) == ([], b"", [])


def test_a_version_keeps_its_id_after_its_first_row_and_all_marks_have_gone(pool):
    node, facts = pool.nodes[0], Facts(5, etag="e", meta={"a": "b"}, mode=0o600)
    first = put(node, 1, encode_facts(facts))
    take(node, put(node, 2))
    confirm(node)
    confirm(node)
    node.expire(pool.now + 31 * DAY_MS)
    assert (steps(node), marks(node), len(node.rows())) == ([first], [], 1)
    assert decode_facts(node.table.shown_at(PATH).facts) == facts
    node.move(PATH, "b/other")
    moved = node.table.shown_at("b/other")
    assert original_of(moved) == (moved.id, moved.born)


def test_a_mark_stays_while_its_row_is_held_and_goes_with_a_shorter_keep(pool):
    node = pool.nodes[0]
    first, second = put(node, 1), put(node, 2)
    take(node, first)
    node.release([row for hold in find_holds(node.table, [""]) for row in hold.released_by(set())])
    node.set_policy("b", {"keep_seconds": 2 * 86_400})
    node.expire(pool.now + 3 * DAY_MS)
    assert (steps(node), len(node.rows())) == ([second], 2)
    confirm(node)
    confirm(node)
    node.expire(pool.now + 3 * DAY_MS)
    assert (steps(node), marks(node), len(node.rows())) == ([second], [], 1)


def test_versions_that_leave_after_a_day_make_no_deletion(pool):
    node = pool.nodes[0]
    put(node, 0)
    put(node, 1)
    take(node, put(node, 2))
    node.put(PATH, content("added"), keeps=True)
    for label in range(3, 8):
        put(node, label)
    confirm(node)
    count = len(steps(node))
    node.expire(pool.now + 2 * DAY_MS)
    assert len(steps(node)) < count
    assert not any(each[1] for each in steps(node))


def test_a_file_does_not_come_back_where_a_folder_is(pool):
    node = pool.nodes[0]
    version, marker = put(node, 1), delete(node)
    node.put(f"{PATH}/inner", content(2))
    with pytest.raises(OccupiedError):
        take(node, marker)
    take(node, marker, version)
    assert not steps(node)


def test_under_a_keep_that_is_set_no_flood_of_rewrites_costs_a_version(pool):
    node = pool.nodes[0]
    node.put("b/file", content("other"))
    node.set_policy("b", {"keep_seconds": 30 * 86_400, "quota_bytes": 1000})
    for label in range(20):
        with suppress(QuotaError):
            put(node, label)
        confirm(node)
    assert [each[3] for each in steps(node)] == [content(label).root for label in reversed(range(9))]
    pool.now += 29 * DAY_MS
    node.expire(pool.now)
    assert (len(steps(node)), list(eviction.find_victims(node.table, pool.now, PATH))) == (9, [])


def test_a_program_cannot_move_a_shorter_keep_over_one_that_is_set(pool):
    node = pool.nodes[0]
    node.put("b/scratch/file", content(1))
    node.set_policy("b", {"keep_seconds": 30 * 86_400})
    node.set_policy("b/scratch", {"keep_seconds": 0})
    node.move("b/scratch", "b/d", may_shorten=False)
    assert node.policy(PATH).keep_seconds == 30 * 86_400
    assert all(row.ended == NEVER or row.path.startswith("b/scratch") for row in node.rows().values())


def test_deletions_of_missing_files_are_bounded_until_some_expire(pool, monkeypatch):
    monkeypatch.setattr(limits, "BLANK_DELETIONS_MAX", 3)
    node, other = pool.nodes[:2]

    def delete_missing(on):
        return [bool(on.change(lambda batch, path=f"b/{n % 2}": add_deletion(batch, path))) for n in range(5)]

    put(other, 1)
    assert (delete_missing(node), len(list(node.table.rows("1")))) == ([True] * 3 + [False] * 2, 3)
    assert node.change(lambda batch: add_deletion(batch, PATH)) is None
    pool.meet()
    assert current(node) == content(1).root  # a write that had not arrived stays, as it does with a marker
    assert (delete(node)[1], current(node)) == (True, b"")
    assert not any(delete_missing(other))
    pool.now += 31 * DAY_MS
    node.expire(pool.now)
    assert sum(delete_missing(node)) == 3


@pytest.mark.parametrize("start", ["", "a", "a-b", "a-b/", "a.txt", "a/", "a/x", "b"])
def test_kept_names_are_in_byte_order_from_any_start(pool, start):
    node = pool.nodes[0]
    for path in ("top/a/x", "top/a-b/x", "top/a.txt", "top/b/deep/x"):
        node.put(path, content(path))
    expected = [name for name in ("a-b/", "a.txt", "a/", "b/") if name >= start]
    assert kept_names(node.table, "top", start, 10) == expected


def test_a_deleted_file_whose_last_version_was_evicted_still_begins_with_a_deletion(pool):
    node = pool.nodes[0]
    first = node.put(PATH, content(1))
    last = node.put(PATH, content(2))
    confirm(node)
    node.delete(PATH)
    node.evict([node.table.by_id(last)])
    assert [(step.id, step.is_deletion) for step in timeline(node.table, PATH)] == [(first, True), (first, False)]
