"""A change of attributes alone never displaces an edit, revives a file, or costs a file."""

import itertools
import random
from contextlib import closing
from dataclasses import replace

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts
from ralnode.namespace.integrity import repair_state
from ralnode.namespace.integrity.checksums import digest_of
from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.model.rows import AMENDMENT, DAY_MS, Content, Kind, decode_facts, encode_facts
from ralnode.namespace.retention.holds import find_holds
from ralnode.namespace.write.add_wins import note_added
from ralnode.namespace.write.restore import restore_deleted

pytestmark = pytest.mark.slow

OLD, EDIT, FOLDER = content("old"), content("edit"), Content(Kind.FOLDER)


@pytest.fixture
def pool():
    with closing(Tables(2, 2, 2)) as tables:
        tables.nodes[0].put("d/f", OLD)
        tables.meet()
        yield tables


def chmod(node, path="d/f", mode=0o600):
    """Change attributes as a mount does, which may thin out the replaced row."""
    row = node.table.shown_at(path)
    facts = replace(decode_facts(row.facts if row else b""), mtime_ms=node.pool.now, mode=mode, meta={})
    node.put(path, row.content if row else FOLDER, encode_facts(facts), may_amend=True)
    if row and row.content.root:
        node.evict([row])


def files(node):
    return {path: row.content for path, row in node.names.txn.everything("") if row.content != FOLDER}


def settled(pool):
    pool.meet()
    assert len({digest_of(node.table.db) for node in pool.nodes}) == 1
    assert all(files(node) == files(pool.nodes[0]) for node in pool.nodes)
    return files(pool.nodes[0])


def delete_long_ago(node):
    node.delete("d/f")
    node.pool.now += 40 * DAY_MS
    node.expire(node.pool.now)


REMOVALS = {
    "edit": lambda node: node.put("d/f", EDIT),
    "delete": lambda node: node.delete("d/f"),
    "move": lambda node: node.move("d", "e"),
    "erase": lambda node: node.erase("d/f"),
    "expiry": delete_long_ago,
}


@pytest.mark.parametrize("removal", REMOVALS)
@pytest.mark.parametrize("early_count", [0, 2])
@pytest.mark.parametrize("pulls", [[(0, 1)], [(1, 0), (2, 1)], [(2, 0), (2, 1), (0, 1)]], ids=["home", "away", "two"])
def test_attributes_yield_to_a_concurrent_edit_or_removal(pool, removal, early_count, pulls):
    home, laptop, _ = pool.nodes
    for _ in range(early_count):
        chmod(laptop)
    REMOVALS[removal](home)
    for _ in range(2 - early_count):
        chmod(laptop)
    expected = files(home)
    for one, other in pulls:
        pool.nodes[one].pull(pool.nodes[other])
        assert files(home) == expected
    assert settled(pool) == expected
    assert bool(list(home.names.txn.files_by_deletion(""))) == (removal in ("delete", "expiry"))


def test_the_old_content_is_held_until_the_edit_has_its_copies(pool):
    home, laptop, _ = pool.nodes
    home.put("d/f", EDIT)
    chmod(laptop)
    home.pull(laptop)
    assert "d/f" in home.told.notes[0]
    (hold,) = find_holds(home.table, [""])
    assert not hold.released_by({OLD.root})
    assert [row.content for row in hold.released_by({EDIT.root})] == [OLD]


def test_a_deleted_folder_stays_away_and_can_be_restored_whole(pool):
    home, laptop, _ = pool.nodes
    home.put("d/sub/g", EDIT)
    home.put("d/empty", FOLDER)
    before = settled(pool)
    home.delete("d")
    pool.now += DAY_MS
    for path in ("d/f", "d", "d/sub", "d/empty") * 2:
        chmod(laptop, path)
    settled(pool)
    assert not laptop.table.exists("d")
    home.change(lambda batch: restore_deleted(batch, "d"))
    assert settled(pool) == before


def test_a_deleted_folder_keeps_its_mode_if_a_new_file_keeps_it(pool):
    home, laptop, _ = pool.nodes
    home.delete("d")
    chmod(laptop, "d", 0o700)
    laptop.put("d/new", EDIT)
    assert settled(pool) == {"d/new": EDIT}
    assert decode_facts(home.table.shown_at("d").facts).mode == 0o700


@pytest.mark.parametrize("path", ["d/f", "d", "link"])
def test_of_concurrent_changes_of_attributes_the_latest_stands(pool, path):
    pool.nodes[0].put("link", Content(Kind.LINK), encode_facts(Facts(target="d")))
    before = settled(pool)
    for mode, node in enumerate(pool.nodes):
        chmod(node, path, mode)
    assert settled(pool) == before
    assert decode_facts(pool.nodes[0].table.shown_at(path).facts).mode == 2


@pytest.mark.parametrize("way", ["upload", "twin", "add", "move", "save"])
@pytest.mark.parametrize("removal", ["delete", "expiry"])
def test_content_that_was_written_again_survives_with_new_attributes(pool, way, removal):
    home, laptop, third = pool.nodes
    REMOVALS[removal](home)
    if way == "add":
        laptop.change(lambda batch: note_added(batch, "d", {batch.table.shown_at("d/f").id}))
    chmod(laptop)
    if way == "move":
        laptop.move("d", "e")
        laptop.move("e", "d")
    elif way == "save":
        laptop.put("d/temp", OLD)
        laptop.move("d/temp", "d/f", is_rewrite=True)
    elif way != "add":
        (third if way == "twin" else laptop).put("d/f", OLD)
        laptop.pull(third)
    chmod(laptop)
    assert settled(pool) == {"d/f": OLD}


def test_attributes_do_not_yield_to_an_upload_of_the_same_content(pool):
    home, laptop, _ = pool.nodes
    home.put("d/f", OLD)
    chmod(laptop)
    assert settled(pool) == {"d/f": OLD}
    assert decode_facts(home.table.shown_at("d/f").facts).mode == 0o600


def test_a_version_stays_if_a_user_has_deleted_its_conflict_copy(pool):
    home, laptop, _ = pool.nodes
    home.put("d/f", EDIT)
    chmod(laptop)
    laptop.pull(home)
    laptop.delete(*files(laptop).keys() - {"d/f"})
    assert settled(pool) == {"d/f": OLD}


def test_a_row_that_a_damaged_table_has_lost_does_not_count_as_removed(pool):
    home, laptop, _ = pool.nodes
    row = home.table.shown_at("d/f")
    home.change(lambda batch: batch.rows.drop([batch.rows.key(row)]))
    repair_state.DotSet({row.id.writer: [(1, 1)]}).store(home.table, repair_state.GAPS)
    chmod(laptop)
    home.names.merge(laptop.names.delta_for({}), pool.now, {})
    assert settled(pool) == {"d/f": OLD}


def test_a_lost_amendment_that_comes_back_after_a_repair_stays(pool):
    home, laptop, _ = pool.nodes
    chmod(laptop)
    home.pull(laptop)
    row = home.table.shown_at("d/f")
    home.change(lambda batch: batch.rows.drop([batch.rows.key(row)]))
    repair_state.DotSet({row.id.writer: [(1, 1)]}).store(home.table, repair_state.GAPS)
    home.change(lambda batch: repair_state.close_gaps(batch, ()))
    assert settled(pool) == {"d/f": OLD}


@pytest.mark.parametrize("text", ["", "x", "x y", "x é-1", "x AA==-z", "x" * 2010])
def test_a_malformed_mark_or_one_without_room_makes_an_ordinary_row(pool, text):
    home, is_long = pool.nodes[0], len(text) > 100
    home.put("d/f", OLD, encode_facts(Facts(meta={"long" if is_long else AMENDMENT: text})), may_amend=is_long)
    assert settled(pool) == {"d/f": OLD}
    assert not origins_of(home.table.shown_at("d/f"))


@pytest.mark.parametrize("seed", range(20))
@pytest.mark.release_cases(spare=5, reason="further seeds")
def test_any_changes_of_attributes_and_merges_leave_the_files_of_the_only_editor(pool, seed):
    choices, home = random.Random(seed), pool.nodes[0]
    expected = files(home)
    for step in range(80):
        pool.now += choices.choice([5, 5, 5, 9 * DAY_MS])
        node, other = choices.choice(list(itertools.permutations(pool.nodes, 2)))
        path, action = choices.choice(["d/f", "d/g"]), choices.randrange(12)
        if action < 4 and node.table.exists(path):
            chmod(node, path)
        elif action == 4:
            home.put(path, content(step))
            expected[path] = content(step)
        elif action == 5 and expected.pop(path, None):
            home.delete(path)
        elif action == 6:
            node.empty_trash()
        elif action == 7:
            node.expire(pool.now)
        else:
            node.pull(other)
        assert files(home) == expected
    assert settled(pool) == expected
