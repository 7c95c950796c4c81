"""Escaped names, equivalent spellings, and folders that stay."""

from contextlib import closing

import pytest
from hypothesis import given
from hypothesis import strategies as st
from names.name_tables import Tables, content

from ralnode.api import OccupiedError
from ralnode.namespace.model.rows import Content, Kind, check_path
from ralnode.namespace.model.spelling import resolve
from ralnode.namespace.query.deleted_folders import deleted_folders
from ralnode.namespace.write.add_rules import AddTarget, NewFile, add
from ralnode.util.filenames import escape_name, escape_target, escape_typed, unescape_name

NFC, NFD = "K\xf6ln", "Ko\u0308ln"
PIECES = [b"a", b".", b"%", b"41", b"~", b"\\", b"\xf6", b"\xc3", b"\xb6", b"\n", b"\xe2\x80\xae", b"\xed\xa0\x80"]


@pytest.fixture
def pool():
    with closing(Tables(2, 2)) as made:
        yield made


@pytest.fixture
def node(pool):
    return pool.nodes[0]


def add_folder(node, *paths, origin="here", **options):
    files = [NewFile(path, content(path)) for path in paths]
    node.change(lambda w: add(w, files, AddTarget("d", origin, **options)))


@pytest.mark.slow
@given(st.lists(st.sampled_from(PIECES), max_size=9).map(b"".join))
def test_escaping_is_reversible_also_for_names_that_look_escaped(raw):
    for _ in range(3):
        name = escape_name(raw)
        check_path(f"x{name}")
        assert unescape_name(name) == raw
        assert escape_typed(name) == name
        assert unescape_name(escape_target(b"../" + raw)) == b"../" + raw
        raw = name.encode()


@pytest.mark.parametrize(
    "name", ["50%", "K%F6ln.jpg", "a\\xf6", "a%0A~00000000", "%2E%2E~9608161c", "\ufffd", "\u240a", NFD]
)
def test_names_that_releases_stored_stand_for_themselves(name):
    assert (escape_name(name.encode()), unescape_name(name)) == (name, name.encode())


@pytest.mark.parametrize(
    ("stored", "typed"),
    [
        (f"{NFD}/x/{NFC}", f"{NFC}/x/{NFD}"),
        (f"{NFD} {NFC}/{NFC} {NFD}", f"{NFC} {NFC}/{NFD} {NFD}"),
        ("Vi\xea\u0323t", "Vi\u1ec7t"),
        ("\u1112\u1161\u11ab", "\ud55c"),
        (escape_name(b"Icon\r"), "Icon\r"),
    ],
)
def test_each_name_is_found_by_another_spelling_and_in_the_trash_only_on_request(node, stored, typed):
    node.put(stored, content(1))
    assert resolve(node.table, typed) == stored
    node.delete(stored.partition("/")[0])
    assert resolve(node.table, typed) == escape_typed(typed)
    assert resolve(node.table, typed, with_trash=True) == stored


def test_an_exact_match_wins_and_of_two_others_none_is_guessed(node):
    add_folder(node, NFC + NFC, NFD + NFD)
    for path in (f"d/{NFC}{NFC}", f"d/{NFD}{NFD}", f"d/{NFC}{NFD}"):
        assert resolve(node.table, path) == path


def test_a_lookup_takes_no_more_steps_in_a_large_folder(node):
    def steps(count):
        add_folder(node, NFD, *(f"{NFD}{number}{'/x' * (number % 2)}" for number in range(count)))
        taken = []
        node.table.db.set_progress_handler(lambda: taken.append(1), 1)
        assert resolve(node.table, f"d/{NFC}", with_trash=True) == f"d/{NFD}"
        node.table.db.set_progress_handler(None, 1)
        return len(taken)

    assert steps(10) >= steps(1000)


def test_finding_a_deleted_folder_takes_no_more_steps_among_many_other_files(node):
    def steps(count):
        add_folder(node, f"other {count}", *map(str, range(count)))
        node.put(f"top {count}/empty", Content(Kind.FOLDER))
        node.delete(f"top {count}/empty")
        node.put(f"top {count}/moved", Content(Kind.FOLDER))
        node.move(f"top {count}/moved", "elsewhere")
        add_folder(node, f"later {count}", *map(str, range(count)))
        taken = []
        node.table.db.set_progress_handler(lambda: taken.append(1), 1)
        assert [row.path for row in deleted_folders(node.table, f"top {count}")] == [f"top {count}/empty"]
        node.table.db.set_progress_handler(None, 1)
        return len(taken)

    assert 2 * steps(10) > steps(1000)


@pytest.mark.parametrize("above", ["", "b/"])
def test_no_second_spelling_escapes_a_quota_but_the_folder_can_be_respelled(node, above):
    node.put(f"{above}{NFC}/a", content(1))
    node.set_policy(above + NFC, {"quota_bytes": 10**7})
    with pytest.raises(OccupiedError, match="has settings"):
        node.move(f"{above}{NFC}/a", f"{above}{NFD}/a")
    node.move(above + NFC, above + NFD)
    assert node.policy(above + NFD).quota_bytes == 10**7
    node.delete(above + NFD)
    with pytest.raises(OccupiedError, match="has settings"):
        node.put(f"{above}{NFC}/b", content(2))


@pytest.mark.parametrize("action", [["delete"], ["erase"], ["move", "elsewhere"]])
def test_a_folder_stays_until_it_is_deleted(node, action):
    node.put("d/inbox/a", content(1))
    getattr(node, action[0])("d/inbox/a", *action[1:])
    for folder in ("d/inbox", "d"):
        assert node.table.exists(folder)
        node.delete(folder)
        assert not node.table.exists(folder)


def test_a_folder_stays_when_two_nodes_each_remove_half(pool, node):
    add_folder(node, "a", "b")
    pool.meet()
    node.delete("d/a")
    pool.nodes[1].delete("d/b")
    pool.meet()
    assert [[path for path, _ in each.names.txn.everything()] for each in pool.nodes] == [["d"]] * 2


def test_a_mirror_removes_folders_and_an_emptied_name_is_free_again(node):
    add_folder(node, "gone/deep/a", "kept/b")
    add_folder(node, "kept/c", mirrors=True)
    assert not node.table.exists("d/gone")
    node.delete("d/kept/c")
    add_folder(node, "kept", origin="there")
    assert (node.table.shown_at("d/kept").content, node.names.txn.origin("d")) == (content("kept"), "there")
