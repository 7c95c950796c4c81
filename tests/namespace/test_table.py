"""The table of names by examples: what people see, what is kept how long, and what is refused."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from operator import attrgetter
from pathlib import Path
from random import Random
from typing import Any

import pytest
from names.name_search import find_names

from ralnode.api import Facts, NotFoundError, PeerError, RefusedError, UsageError
from ralnode.encoding import dagcbor
from ralnode.files.tree.item_rows import summarize
from ralnode.namespace import store
from ralnode.namespace.integrity.checksums import DamagedError
from ralnode.namespace.model.folders import is_implied
from ralnode.namespace.model.rows import (
    AHEAD_MS_MAX,
    DAY_MS,
    HOUR_MS,
    KEEP_MS,
    NEVER,
    Content,
    Kind,
    decode_facts,
    encode_facts,
)
from ralnode.namespace.model.table import FILE, MEMORY, WAL_BYTES_KEPT, Table
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.retention.holds import find_holds
from ralnode.namespace.store import NamespaceStore
from ralnode.namespace.sync.delta import read_delta
from ralnode.namespace.write.add_rules import AddOutcome, AddTarget, NewFile, add

NOON = 20_000 * DAY_MS + 12 * HOUR_MS


def root(text: str) -> bytes:
    """As of a block, and `text_of` reads it."""
    return b"\x01\x55\x12\x20" + text.encode().ljust(32, b"\0")


def text_of(root: bytes) -> str:
    return root[4:].rstrip(b"\0").decode()


def content(text: str) -> Content:
    return Content(Kind.FILE, root(text), len(text))


class Machine:
    """Its table, and the time."""

    def __init__(self, name: str, table: Table | None = None, token: bytes = b"0000") -> None:
        self.name = name
        self.now = NOON
        self.names = NamespaceStore(table or MEMORY, name.encode() * 32, name, token)

    def do(self, what: str, *args: Any, **options: Any) -> Any:
        self.now += 1000
        return self.names.change(lambda batch: attrgetter(what)(batch)(*args, **options), self.now)[0]

    def put(self, *files: str) -> None:
        """As `path=text`."""
        for file in files:
            path, _, text = file.partition("=")
            self.do("put", path, content(text or path))

    def pull_from(self, other: Machine) -> None:
        self.now = max(self.now, other.now)
        self.names.merge(other.names.delta_for(self.names.version_vector()), self.now)

    def tree(self) -> dict[str, str]:
        return {path: text_of(row.content.root) for path, row in self.names.txn.everything() if not is_implied(row)}

    def kept(self, path: str) -> list[str]:
        """All versions, the newest first."""
        rows = sorted(self.names.txn.versions_at(path), key=lambda row: row.born, reverse=True)
        return [text_of(row.content.root) for row in rows]

    def add(self, place: AddTarget, **files: str) -> AddOutcome:
        self.now += 1000
        new = [NewFile(name.replace("_", "/"), content(text)) for name, text in files.items()]
        return self.names.change(lambda batch: add(batch, new, place), self.now)[0]


@pytest.fixture
def attic() -> Iterator[Machine]:
    machine = Machine("a")
    yield machine
    machine.names.close()


@pytest.fixture
def barn() -> Iterator[Machine]:
    machine = Machine("b")
    yield machine
    machine.names.close()


def meet(one: Machine, other: Machine) -> None:
    one.pull_from(other)
    other.pull_from(one)
    assert one.tree() == other.tree()
    assert one.names.vector_digest() == other.names.vector_digest()


# --- time -----------------------------------------------------------------------------------------------------------


def test_of_a_days_versions_the_first_and_the_latest_are_kept_for_a_month_and_all_while_they_are_held(
    attic: Machine,
) -> None:
    attic.put("plan=first", "plan=second", "plan=third", "plan=fourth")
    attic.names.expire_trash(attic.now + DAY_MS, attic.now)
    assert attic.kept("plan") == ["fourth", "third", "second", "first"]
    (hold,) = find_holds(attic.names.table, [""])
    attic.do("endings.release", hold.released_by({root("third")}))
    attic.names.expire_trash(attic.now + DAY_MS, attic.now)
    assert attic.kept("plan") == ["fourth", "third", "first"]
    attic.names.expire_trash(attic.now + 10 * KEEP_MS, attic.now)
    assert attic.kept("plan") == ["fourth", "third"], "the current version is not confirmed"


def test_what_was_deleted_is_kept_for_a_month_however_young(attic: Machine) -> None:
    attic.put("plan")
    attic.do("delete", "plan")
    attic.names.expire_trash(attic.now + KEEP_MS - HOUR_MS, attic.now + KEEP_MS)
    assert [each.path for each in attic.names.txn.deleted("", 10)] == ["plan"]
    changed = attic.names.expire_trash(attic.now + KEEP_MS, attic.now + KEEP_MS)
    assert attic.names.txn.deleted("", 10) == []
    assert changed.gone == (root("plan"),)
    assert not changed.erased, "its blocks become cache"


def test_the_clock_of_the_trash_never_goes_back(attic: Machine, barn: Machine) -> None:
    attic.names.expire_trash(NOON + DAY_MS, NOON)
    attic.names.expire_trash(NOON, NOON)
    assert attic.names.everything().expired_ms == NOON + DAY_MS
    barn.pull_from(attic)
    assert barn.names.everything().expired_ms == NOON + DAY_MS


def test_a_folder_that_went_file_by_file_comes_back_whole(attic: Machine) -> None:
    """As file managers delete it; what was deleted long before stays where it is."""
    attic.put("d/old", "d/a=1", "d/a", "d/b", "d/in/c")
    attic.do("delete", "d/old")
    attic.now += HOUR_MS
    for path in ("d/a", "d/b", "d/in/c"):
        attic.do("delete", path)
        attic.now += 5000
    (gone,) = attic.names.txn.deleted("", 10)
    assert (gone.path, gone.is_folder, gone.file_count) == ("d", True, 3)
    rows = attic.names.txn.deleted_last("d")
    attic.do("bring_back", [(row.path, row) for row in rows])
    assert attic.tree() == {"d/a": "d/a", "d/b": "d/b", "d/in/c": "d/in/c"}
    assert [each.path for each in attic.names.txn.deleted("", 10)] == ["d/old"]


def test_what_was_there_at_a_time_is_found(attic: Machine) -> None:
    attic.put("photos/a=old", "photos/b")
    then = attic.now
    attic.put("photos/a=new")
    attic.do("delete", "photos/b")
    assert [row.content.root for row in attic.names.txn.at("photos", then)] == [root("old"), root("photos/b")]
    assert [row.content.root for row in attic.names.txn.at("photos", attic.now)] == [root("new")]


def test_rows_that_a_wrong_clock_put_into_the_future_are_dated_again(attic: Machine, barn: Machine) -> None:
    attic.now += 300 * DAY_MS
    attic.put("plan")
    with pytest.raises(PeerError, match="dated ahead"):
        barn.names.merge(attic.names.delta_for({}), barn.now)
    assert barn.tree() == {}
    attic.now = barn.now
    changed = attic.names.redate(attic.now, 0, {attic.names.node})
    assert [entry and entry.changed_unix_ms for entry in changed.entries.values()] == [attic.now]
    meet(attic, barn)
    assert barn.tree() == {"plan": "plan"}


def test_a_machine_whose_clock_is_wrong_dates_nothing_by_hearing_of_it(attic: Machine, barn: Machine) -> None:
    barn.put("plan")
    attic.now += 300 * DAY_MS
    attic.pull_from(barn)
    assert attic.names.everything().latest_ms == barn.now


# --- two writers ----------------------------------------------------------------------------------------------------


def test_a_name_that_is_free_again_is_free_everywhere(attic: Machine, barn: Machine) -> None:
    """What stood beside it in a group of equal files must not take it on one machine only."""
    attic.put("plan=a")
    barn.now += 1000
    barn.put("plan=b")
    cellar = Machine("c")
    cellar.now += 2000
    cellar.put("plan=a")
    for _ in range(2):
        for one, two in ((attic, barn), (barn, cellar), (attic, cellar)):
            one.pull_from(two)
            two.pull_from(one)
    attic.do("delete", "plan")
    for _ in range(2):
        for one, two in ((attic, barn), (barn, cellar), (attic, cellar)):
            one.pull_from(two)
            two.pull_from(one)
    assert "plan" not in attic.tree()
    assert attic.tree() == barn.tree() == cellar.tree()
    cellar.names.close()


def test_of_two_who_write_one_file_the_later_has_the_name_and_the_other_is_a_conflict_copy(
    attic: Machine, barn: Machine
) -> None:
    attic.put("plan.odt=from attic")
    barn.now += HOUR_MS
    barn.put("plan.odt=from barn")
    meet(attic, barn)
    beside = "plan (from a, 2024-10-04 12.00).odt"
    assert attic.tree() == {"plan.odt": "from barn", beside: "from attic"}
    attic.do("delete", "plan.odt")
    assert attic.tree() == {beside: "from attic"}, "it never takes the plain name"
    meet(attic, barn)


def test_two_who_write_the_same_have_one_file(attic: Machine, barn: Machine) -> None:
    for machine in (attic, barn):
        machine.put("plan=same")
    meet(attic, barn)
    assert attic.tree() == {"plan": "same"}
    barn.do("delete", "plan")
    meet(attic, barn)
    assert attic.tree() == {}


def test_a_folder_keeps_its_name_against_a_file(attic: Machine, barn: Machine) -> None:
    attic.put("notes/today")
    barn.now += HOUR_MS
    barn.put("notes=a file")
    meet(attic, barn)
    assert attic.tree() == {"notes/today": "notes/today", "notes (from b, 2024-10-04 13.00)": "a file"}


def test_a_change_outlives_a_removal_made_elsewhere(attic: Machine, barn: Machine) -> None:
    attic.put("plan=old")
    barn.pull_from(attic)
    attic.put("plan=new")
    barn.do("delete", "plan")
    meet(attic, barn)
    assert attic.tree() == {"plan": "new"}


def test_deleting_for_good_leaves_conflict_copies_alone(attic: Machine, barn: Machine) -> None:
    attic.put("plan=first", "plan=from attic")
    barn.now += HOUR_MS
    barn.put("plan=from barn")
    meet(attic, barn)
    assert set(attic.do("erase", "plan")) == {root("first"), root("from barn")}
    beside = "plan (from a, 2024-10-04 12.00)"
    assert attic.tree() == {beside: "from attic"}
    meet(attic, barn)
    assert attic.do("erase", beside) == [root("from attic")]
    meet(attic, barn)
    assert barn.tree() == {}
    assert barn.names.everything().sources == ()


def test_what_is_deleted_for_good_is_not_under_its_former_name_either(attic: Machine) -> None:
    attic.put("secret", "other")
    attic.do("move", "secret", "private")
    attic.do("move", "private", "mine")
    assert attic.names.txn.deleted("", 10) == [], "what was renamed is not deleted"
    assert set(attic.do("erase", "mine")) == {root("secret")}
    assert attic.names.txn.deleted("", 10) == []
    assert attic.names.txn.deleted_last("secret") == []
    assert [source.name for source in attic.names.everything().sources] == ["other"]


def test_a_file_that_was_deleted_brought_back_and_renamed_is_not_in_the_trash(attic: Machine) -> None:
    attic.put("d/a")
    attic.do("delete", "d")
    attic.do("bring_back", [(row.path, row) for row in attic.names.txn.deleted_last("d")])
    attic.do("move", "d", "e")
    assert attic.names.txn.deleted("", 10) == []
    renamed, *_ = attic.names.txn.history("e", 10)
    assert (renamed.what, renamed.other) == ("renamed", "d/a")


def test_an_emptied_trash_frees_old_versions_too_and_others_hear_of_it(attic: Machine, barn: Machine) -> None:
    attic.put("plan=first", "plan=second", "film")
    attic.do("delete", "film")
    meet(attic, barn)
    assert attic.do("empty_trash") == 2
    meet(attic, barn)
    assert [source.root for source in barn.names.everything().sources] == [root("second")]
    assert barn.names.txn.deleted("", 10) == []


def test_both_files_of_a_clash_at_the_top_are_entries(attic: Machine, barn: Machine) -> None:
    attic.put("plan=a")
    barn.now += 1000
    barn.put("plan=longer")
    meet(attic, barn)
    beside = "plan (from a, 2024-10-04 12.00)"
    entries = attic.names.everything().entries
    assert {name: entry and (entry.size_bytes, entry.file_count) for name, entry in entries.items()} == {
        "plan": (6, 1),
        beside: (1, 1),
    }
    assert {source.entries for source in attic.names.everything().sources} == {("plan",), (beside,)}
    _, changed = attic.names.change(lambda batch: batch.delete(beside), attic.now + 1)
    assert changed.entries[beside] is None
    assert changed.entries["plan"]


def test_a_disk_that_was_set_back_uses_no_number_twice(attic: Machine, barn: Machine) -> None:
    attic.put("one")
    older = Table(MEMORY)
    attic.names.table.db.backup(older.db)
    attic.put("two", "three")
    barn.pull_from(attic)
    attic.names.close()
    restored = Machine("a", older)
    restored.put("four", "five", "six")
    for _ in range(2):
        meet(barn, restored)
    assert sorted(barn.tree()) == ["five", "four", "one", "six", "three", "two"]
    restored.names.close()


def test_after_a_start_a_disk_that_was_set_back_writes_under_a_new_name(attic: Machine, barn: Machine) -> None:
    """Whoever it meets first, and however often it starts before that."""
    attic.put("one")
    older = Table(MEMORY)
    attic.names.table.db.backup(older.db)
    attic.put("two", "three")
    barn.pull_from(attic)
    other = Machine("c")
    restored = Machine("a", older, b"0001")
    restored.put("four")
    meet(restored, other)
    again = Machine("a", restored.names.table, b"0002")
    again.put("five")
    for _ in range(2):
        for one, two in ((again, other), (again, barn), (other, barn)):
            meet(one, two)
    assert sorted(barn.tree()) == sorted(other.tree()) == ["five", "four", "one", "three", "two"]
    other.names.close()
    again.names.close()


def test_what_is_sent_while_a_change_is_refused_stays_sent(barn: Machine, tmp_path: Path) -> None:
    """Or the node would think that its disk was set back, and what it deletes next would come back."""
    attic = Machine("a", Table(tmp_path / FILE))
    with closing(attic.names), closing(Table(tmp_path / FILE, is_reader=True)) as second:

        def refused(_: object) -> None:
            frames: list[bytes] = []
            attic.names.write_delta(barn.names.version_vector(), second, frames.append)
            barn.names.merge(b"".join(frames), attic.now)
            raise RefusedError("no")

        attic.put("one")
        assert isinstance(attic.names.write([refused], attic.now)[0][0], RefusedError)
        attic.do("delete", "one")
        meet(barn, attic)
        assert attic.tree() == {}


def test_separate_files_in_one_change_move_the_clock_only_where_they_meet(attic: Machine) -> None:
    def write(*files: tuple[str, str]) -> int:
        attic.now += 1000
        _, changed = attic.names.change(
            lambda batch: [batch.put(path, content(text), is_separate=True) for path, text in files], attic.now
        )
        return changed.latest_ms - attic.now

    assert write(("a", "x"), ("b", "x"), ("c", "y")) == 0
    assert write(("a", "1"), ("d", "x"), ("e", "y"), ("c", "2"), ("c", "3")) == 3
    assert attic.kept("c") == ["3", "2", "y"]
    assert {each.what for each in attic.names.txn.history("", 100)} == {"added", "changed"}


def test_a_failed_merge_leaves_no_trace(attic: Machine, barn: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    attic.put("one")
    older = Table(MEMORY)
    attic.names.table.db.backup(older.db)
    attic.put("two", "three")
    barn.pull_from(attic)
    restored = Machine("a", older)
    restored.put("four")
    with monkeypatch.context() as patch, pytest.raises(OSError, match="full"):
        patch.setattr(store, "merge", lambda *_: (_ for _ in ()).throw(OSError("full")))
        restored.pull_from(barn)
    for _ in range(2):
        meet(barn, restored)
    assert sorted(barn.tree()) == ["four", "one", "three", "two"]
    restored.names.close()


# --- listing --------------------------------------------------------------------------------------------------------

ODD = ("a", "a b", "a-b/x", "a.b/c/d", "a0", "ab/c", "b", "ä/ö", "z (1)")


@pytest.mark.parametrize("folder", ["", "in", "in/side"])
@pytest.mark.parametrize("limit", [1, 2, 3, 100])
def test_pages_have_everything_once_in_the_order_of_bytes(attic: Machine, folder: str, limit: int) -> None:
    prefix = f"{folder}/" if folder else ""
    attic.put(*(prefix + name for name in ODD), "in.other", "in0", "in-between/x")
    expected = {name.partition("/")[0]: "/" in name for name in ODD}
    if not folder:
        expected |= {"in.other": False, "in0": False, "in-between": True}
    found: list[str] = []
    start = ""
    while page := attic.names.txn.page(folder, start, limit):
        assert len(page) <= limit
        found += [each.name + "/" * each.is_folder for each in page]
        start = page[-1].name + ("0" if page[-1].is_folder else "\x01")
        assert len(found) <= 2 * len(expected), "it never ends"
    assert found == sorted((name + "/" * is_folder for name, is_folder in expected.items()), key=str.encode)


@pytest.mark.slow
def test_pages_begin_anywhere(attic: Machine) -> None:
    """Whatever stands beside each other: files, folders that hold something, and made ones, which may be empty."""
    rng = Random(1)
    for _ in range(60):
        if attic.names.txn.stat("in") is not None:
            attic.do("delete", "in")
        made, names = set[str](), set[str]()
        for name in {"".join(rng.choices("a-/0", k=rng.randint(1, 4))).strip("/") for _ in range(8)} - {""}:
            with suppress(RefusedError, UsageError):
                if rng.random() < 0.3:
                    attic.do("put", f"in/{name}", Content(Kind.FOLDER))
                    made.add(name)
                else:
                    attic.put(f"in/{name}")
                names.add(name)
        folders = {name[:cut] for name in names for cut, char in enumerate(name) if char == "/"} | made
        tops = {name + "/" * (name in folders) for name in (each.partition("/")[0] for each in names)}
        for start in ("", *tops, *(top.strip("/") + end for top in tops for end in ("-", "0", "/\x01"))):
            for limit in (1, 2, 100):
                page = attic.names.txn.page("in", start, limit) if names else []
                found = [each.name + "/" * each.is_folder for each in page]
                assert found == sorted(top for top in tops if top >= start)[:limit]


# --- names that cannot be -------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "path", ["", "/a", "a//b", "a/", ".", "a/../b", "x" * 256, "a/" * 512 + "a", "a\0b", "\udcff", "a\nb", "\x1b[2J"]
)
def test_names_that_no_disk_or_door_can_take_are_refused(attic: Machine, path: str) -> None:
    with pytest.raises(UsageError, match="Nothing was changed"):
        attic.do("put", path, content("x"))
    assert attic.tree() == {}


def test_a_name_is_a_file_or_a_folder(attic: Machine) -> None:
    attic.put("notes/today", "plan")
    for path in ("notes", "plan/b", "plan/b/c"):
        with pytest.raises(RefusedError, match="Nothing was changed"):
            attic.do("put", path, content("x"))
    with pytest.raises(RefusedError):
        attic.do("move", "notes", "notes/inside")
    with pytest.raises(NotFoundError):
        attic.do("delete", "nothing")
    assert sorted(attic.tree()) == ["notes/today", "plan"]


def test_a_change_that_fails_halfway_leaves_nothing_behind(attic: Machine) -> None:
    attic.put("a/one", "a/two", "b/two/file")
    before = attic.names.vector_digest()
    with pytest.raises(RefusedError):
        attic.do("move", "a", "b")
    assert sorted(attic.tree()) == ["a/one", "a/two", "b/two/file"]
    assert attic.names.vector_digest() == before


# --- what `add` may replace -----------------------------------------------------------------------------------------

HOME = AddTarget("photos", "0123456789ab attic:/home/ann/photos")


def test_adding_again_from_the_same_place_makes_new_versions_and_removes_nothing(attic: Machine) -> None:
    assert attic.add(HOME, a="a", b="b", c_d="d").new_count == 3
    outcome = attic.add(HOME, a="a", b="changed", e="e")
    assert (outcome.new_count, outcome.changed_count, outcome.same_count, outcome.missing_count) == (1, 1, 1, 1)
    assert attic.tree() == {"photos/a": "a", "photos/b": "changed", "photos/c/d": "d", "photos/e": "e"}
    assert attic.kept("photos/b") == ["changed", "b"]
    mirrored = attic.add(AddTarget("photos", HOME.origin, mirrors=True), a="a")
    assert mirrored.removed_count == 3
    assert attic.tree() == {"photos/a": "a"}


def test_adding_something_else_under_a_name_in_use_is_refused_unless_it_replaces(attic: Machine) -> None:
    attic.add(HOME, a="a")
    with pytest.raises(RefusedError, match=r"was added from attic:/home/ann/photos\. .* --name photos-2"):
        attic.add(AddTarget("photos", "ba9876543210 barn:/photos"), a="other")
    assert attic.add(AddTarget("photos", "barn:/photos"), a="a").same_count == 1, "the very same is no other"
    with pytest.raises(RefusedError, match="photos/a is there already"):
        attic.add(AddTarget("photos/a", "barn:/x"), **{"": "other"})
    assert attic.add(HOME, a="a", b="b").new_count == 1, "and it does not become the place that files come from"
    attic.add(AddTarget("photos", "barn:/photos", replaces=True), a="other")
    assert attic.tree() == {"photos/a": "other", "photos/b": "b"}, "only a mirror removes files"
    attic.names.expire_trash(attic.now + 2 * DAY_MS, attic.now)
    assert attic.kept("photos/a") == ["other", "a"], "what an add replaces is kept for a month"


def test_a_folder_that_was_made_for_its_settings_takes_the_first_add(attic: Machine) -> None:
    attic.names.change(lambda batch: batch.put("photos", Content(Kind.FOLDER), b""), attic.now)
    with pytest.raises(RefusedError, match="photos is there already"):
        attic.add(HOME, **{"": "a file"})
    attic.add(HOME, a="a")
    assert attic.add(HOME, a="a", b="b").new_count == 1
    with pytest.raises(RefusedError, match="was added from attic"):
        attic.add(AddTarget("photos", "ba9876543210 barn:/photos"), a="other")


def test_an_empty_folder_takes_nothing_away(attic: Machine) -> None:
    """Its disk may not be mounted."""
    attic.add(HOME, a="a", b="b")
    before = attic.tree()
    empty = [NewFile("", Content(Kind.FOLDER))]
    outcome, _ = attic.names.change(lambda batch: add(batch, empty, HOME), attic.now)
    assert (outcome.missing_count, outcome.removed_count) == (2, 0)
    assert attic.tree() == before
    mirror = AddTarget(HOME.path, HOME.origin, mirrors=True)
    with pytest.raises(RefusedError, match=r"is its disk mounted\? To remove all of photos: ralnode rm photos"):
        attic.names.change(lambda batch: add(batch, empty, mirror), attic.now)
    assert attic.tree() == before


def test_what_went_into_a_folder_does_not_stand_for_all_of_it(attic: Machine) -> None:
    attic.put("albums/2025=old")
    attic.add(AddTarget("albums/2026", "0123456789ab attic:/2026"), a="a")
    with pytest.raises(RefusedError, match="albums is there already"):
        attic.add(AddTarget("albums", "0123456789ab attic:/2026", mirrors=True), a="a")


def test_a_file_that_was_deleted_for_good_while_it_was_added_is_refused(attic: Machine) -> None:
    """It was not read again, and its blocks are going."""
    attic.add(HOME, a="a", b="b")
    known = [NewFile(name, content(name), is_known=True) for name in "ab"]
    attic.do("erase", "photos/a")
    with pytest.raises(RefusedError, match=r"photos/a was deleted for good while it was added\. Nothing was changed"):
        attic.names.change(lambda batch: add(batch, known, HOME), attic.now)


@pytest.mark.parametrize("options", [(0, 0, ""), (2, 500, ""), (2, 0, "a\nb"), (2, 0, "x" * 9000)])
def test_options_that_others_would_refuse_are_refused_here(attic: Machine, options: tuple[int, int, str]) -> None:
    attic.put("plan")
    with pytest.raises(UsageError, match="Nothing was changed"):
        attic.do("settings.set_options", "plan", *options)


def test_what_a_move_replaces_is_kept_for_a_month(attic: Machine) -> None:
    attic.put("plan=mine", "draft=better")
    attic.do("move", "draft", "plan")
    attic.names.expire_trash(attic.now + 2 * DAY_MS, attic.now)
    assert attic.kept("plan") == ["better", "mine"]


def test_options_come_with_the_first_version_and_go_along(attic: Machine, barn: Machine) -> None:
    attic.add(AddTarget("photos", copies=3, priority=5), a="a")
    attic.do("move", "photos", "albums")
    meet(attic, barn)
    (source,) = barn.names.everything().sources
    assert (source.name, source.copies, source.priority, source.entries) == ("albums/a", 3, 5, ("albums",))


# --- what others may say --------------------------------------------------------------------------------------------


def framed(*values: Any) -> bytes:
    encoded = map(dagcbor.encode, values)
    return b"".join(len(each).to_bytes(4, "big") + each for each in encoded)


def delta_of(machine: Machine) -> tuple[list[Any], list[Any]]:
    """The head and the rows."""
    data, found = machine.names.delta_for({}), []
    while data:
        size = int.from_bytes(data[:4], "big")
        found.append(dagcbor.decode(data[4 : 4 + size]))
        data = data[4 + size :]
    head, rows = found
    return head, rows


def test_malformed_and_absurd_deltas_are_refused_whole(attic: Machine, barn: Machine) -> None:
    attic.put("one", "two")
    head, rows = delta_of(attic)
    good = framed(head, rows)
    read_delta(good, NOON + HOUR_MS)
    ahead = NOON + HOUR_MS
    heads: list[tuple[int, Any]] = [
        (0, 99), (1, NOON + AHEAD_MS_MAX + 2 * DAY_MS), (1, -1), (2, ahead + 2 * DAY_MS), (2, 0), (3, []), (3, [[b"short", "a", 1, 0]]),
        (3, 5), (4, [["x"]]), (5, [[1]]), (5, [1]),
    ]  # fmt: skip
    cells: list[tuple[int, Any]] = [
        (0, 7), (1, 0), (2, "a/../b"), (2, b"x"), (2, ""), (3, 9), (4, b"x" * 200), (4, b"no CID"), (4, b"\x01\x55\x00\x05hello"), (5, -1), (11, b"\xff"), (12, ahead + DAY_MS),
        (13, ahead + DAY_MS), (15, 2), (16, [0]), (16, [9, 1]),
    ]  # fmt: skip
    bad = [
        *(framed([*head[:at], value, *head[at + 1 :]], rows) for at, value in heads),
        *(framed(head, [rows[0], [*rows[1][:at], value, *rows[1][at + 1 :]]]) for at, value in cells),
        framed(head, [rows[0][:-1]]), framed(head, rows, [rows[0], 5]), b"", b"\x80", b"\0\0\0\1\x80", good[:-1], framed(head[:3], rows),
        good + b"\0\0\0\0",
    ]  # fmt: skip
    for number, data in enumerate(bad):
        with pytest.raises(PeerError):
            barn.names.merge(data, NOON)
        assert barn.tree() == {}, number
    assert barn.names.version_vector() == {}


def test_the_facts_of_a_file_survive_and_have_a_limit() -> None:
    facts = Facts(1234, True, "", "text/plain", "x-1", {"owner": "ann"})
    assert decode_facts(encode_facts(facts)) == facts
    assert decode_facts(encode_facts(Facts())) == Facts()
    assert decode_facts(dagcbor.encode([10**15])) == decode_facts(encode_facts(Facts(10**15)))  # from another machine
    with pytest.raises(ValueError, match="more than"):
        encode_facts(Facts(meta={"x": "y" * 3000}))
    with pytest.raises(ValueError, match="not allowed"):
        encode_facts(Facts(content_type="text/\x1b"))


def test_files_and_folders_are_found_at_any_depth_by_words_in_their_names(attic: Machine) -> None:
    attic.put("Reise/Köln 2026/Dom.jpg", "Reise/Köln 2026/dom alt.jpg", "Reise/plan.txt", "2026 KÖLN.txt")
    attic.do("put", "Reise/Köln leer", Content(Kind.FOLDER))

    def found(words: str, folder: str = "", limit: int = 9) -> list[str]:
        return sorted(find_names(attic.names.txn, folder, words, limit))

    assert found("köln 2026") == ["2026 KÖLN.txt", "Reise/Köln 2026"]
    assert found("köln", "Reise") == ["Reise/Köln 2026", "Reise/Köln leer"]
    assert found("DOM") == ["Reise/Köln 2026/Dom.jpg", "Reise/Köln 2026/dom alt.jpg"]
    assert found("reise", "Reise") == []
    assert len(found("o", limit=2)) == 2
    attic.do("delete", "Reise/Köln 2026")
    assert found("dom") == []
    attic.put("a/Straße 100%.txt", "a/strasse 1000.txt", "a b/x", "a/c_d/e/f")
    assert found("STRASSE") == found("straße") == ["a/Straße 100%.txt", "a/strasse 1000.txt"]
    assert (found("100%"), found("_"), found("x", "a")) == (["a/Straße 100%.txt"], ["a/c_d"], found("txt", "a"))


def test_a_search_finds_both_spellings_of_an_accent(attic: Machine) -> None:
    composed, decomposed = "K\u00f6ln", "Ko\u0308ln"
    paths = [f"linux/{composed}", f"mac/{decomposed}", f"mac/{decomposed} 2026"]
    attic.put(f"linux/{composed}", f"mac/{decomposed}", f"mac/{decomposed} 2026/Dom.jpg")
    for words in (composed, decomposed, composed.upper(), decomposed.upper()):
        assert sorted(find_names(attic.names.txn, "", words, 9)) == paths


@pytest.mark.slow
def test_the_log_of_a_large_change_is_given_back(tmp_path: Path) -> None:
    with closing(Table(tmp_path / FILE)) as table:
        table.set_value("large", bytes(3 * WAL_BYTES_KEPT))
        assert (tmp_path / f"{FILE}-wal").stat().st_size > 3 * WAL_BYTES_KEPT
        table.set_value("small", 1)
        assert (tmp_path / f"{FILE}-wal").stat().st_size <= WAL_BYTES_KEPT


def test_a_caller_that_changes_decoded_facts_changes_nobody_elses():
    data = encode_facts(Facts(1, content_type="text/plain", meta={"colour": "red"}, mode=0o600))
    decode_facts(data).meta["colour"] = "blue"
    assert decode_facts(data) == Facts(1, content_type="text/plain", meta={"colour": "red"}, mode=0o600)


def test_a_row_without_its_checksum_gets_no_summary() -> None:
    with closing(Table(MEMORY)) as table:
        table.db.execute("INSERT INTO writers VALUES(7, ?, 'attic', 1, 0)", (bytes(36),))
        row = (7, 1, 1, "", "a", 1, b"root", 1, 1, 1, 1, 0, 0, b"", 5, NEVER, NEVER, 0, "a")
        table.db.execute(f"INSERT INTO rows VALUES({', '.join('?' * len(row))})", row)
        with pytest.raises(DamagedError):
            summarize(ReadTransaction(table), "", "", 9, is_deep=False)
