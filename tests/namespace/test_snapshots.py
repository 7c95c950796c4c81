"""A snapshot keeps a folder's files on the real table of names, whatever happens to the folder."""

import itertools
from functools import partial

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts, NotFoundError, OccupiedError, RefusedError, limits
from ralnode.api.past import MixedRestoreError
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.namespace.model import folder_quotas
from ralnode.namespace.model.encodings import SNAPSHOT
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, PATH_BYTES_MAX, Content, Kind, encode_facts
from ralnode.namespace.query import published, totals
from ralnode.namespace.retention import eviction
from ralnode.namespace.snapshots import catalogue, changes
from ralnode.namespace.snapshots.erasure import erase_everywhere
from ralnode.namespace.snapshots.restore import restore_snapshot

FILES = {"app/db": "db", "app/logs/1": "log"}
_ids = itertools.count(1)


@pytest.fixture
def pool():
    tables = Tables(2, 2)
    for path, label in FILES.items():
        tables.nodes[0].put(path, content(label))
    tables.meet()
    yield tables
    tables.close()


def add(node, name="before", folder="app"):
    return node.change(
        partial(changes.add_snapshot, folder=folder, name=name, random_id=f"{next(_ids):06x}" + "0" * 10)
    )


def remove(node, name="before"):
    node.change(lambda batch: changes.remove_snapshot(batch, changes.snapshot_of(batch.table, "app", name)))


def erase(node, path):
    erasure = node.change(partial(erase_everywhere, path=path))
    return erasure, erasure.remaining


def read(node, name="before"):
    """Return the contents of a snapshot of `app` by path, and its erased files."""
    rows, past = catalogue.files_in(node.table, catalogue.find_snapshot(node.table, "app", name), "app")
    return {row.path: row.content for row in rows if row.content.root}, list(past.missing_paths)


def contents(files):
    return {path: content(label) for path, label in files.items()}


def engine_of(node):
    known = ContentSet()
    known.take(node.names.everything())
    return known


def test_a_snapshot_outlasts_a_keep_of_zero_the_trash_and_a_machine_that_had_not_heard_of_it(pool):
    attic, laptop = pool.nodes
    attic.set_policy("app", {"keep_seconds": 0})
    pool.meet()
    add(attic)
    laptop.put("app/db", content("later"))
    laptop.delete("app")
    laptop.empty_trash()
    pool.meet()
    pool.now += 400 * DAY_MS
    for node in pool.nodes:
        node.empty_trash()
        node.expire(pool.now)
    pool.meet()
    for node in pool.nodes:
        assert read(node) == (contents(FILES), [])
        assert totals.has_any_file(node.table)


def test_its_content_is_no_trash_no_part_and_no_victim_and_counts_for_no_quota(pool):
    attic = pool.nodes[0]
    add(attic)
    assert attic.told.sources and all(each.name in FILES and each.file_count == 1 for each in attic.told.sources)
    assert engine_of(attic).snapshot_entry() is None
    attic.delete("app/db")
    pool.now += 10 * DAY_MS
    known = engine_of(attic)
    assert (known.trash_bytes, known.snapshot_bytes, known.parts()) == (0, 100, [])
    assert not list(eviction.find_victims(attic.table, pool.now))
    attic.empty_trash()
    assert folder_quotas.usage(attic.table, "app").used_bytes == 100
    assert published.live_row_with_content(attic.table, content("db").root) is None, "a watch would follow it as a move"
    assert totals.count_by_content(attic.table, [content("db").root]) == {"old": 1}


def test_a_content_of_many_files_is_named_after_a_snapshot_only_when_no_file_has_it(pool):
    attic = pool.nodes[0]
    attic.change(lambda batch: [batch.put(f"app/same/{number}", content("same")) for number in range(200)])
    add(attic)
    (source,) = (each for each in attic.told.sources if each.root == content("same").root)
    assert (source.name.startswith("app/"), source.file_count) == (True, 200)
    attic.delete("app/same")
    assert [each.name.startswith(SNAPSHOT) for each in attic.told.sources] == [True]


def test_it_keeps_the_copies_of_each_file_and_follows_a_new_setting(pool):
    attic, cellar = pool.nodes
    attic.set_policy("app", {"copies": 1})
    attic.set_policy("app/logs", {"copies": 3})
    add(attic)
    attic.move("app", "other")
    attic.delete("other")
    attic.empty_trash()
    pool.meet()

    def copies():
        return [engine_of(cellar).get(content(label).root).copies for label in ("db", "log")]

    assert copies() == [1, 3]
    for path, count in (("other", 4), ("other/logs", 2)):
        change = {"copies": count}
        attic.set_policy(path, change)
        attic.change(partial(changes.pass_on_options, path=path, change=change))
    pool.meet()
    assert copies() == [4, 2]


def test_a_removed_snapshot_leaves_nothing_even_on_a_machine_that_hears_late(pool):
    attic = pool.nodes[0]
    attic.set_policy("app/logs", {"copies": 3})
    snapshot = add(attic)
    attic.delete("app")
    attic.empty_trash()
    pool.meet()
    assert catalogue.own_bytes(attic.table, snapshot) == 200
    remove(attic)
    assert (len(attic.told.gone), attic.told.erased) == (2, frozenset()), "its blocks become cache"
    pool.now += 60 * DAY_MS
    attic.expire(pool.now)
    pool.meet()
    for node in pool.nodes:
        assert not [row for row in node.table.all_rows() if SNAPSHOT in row.path]
        assert list(Policies(node.table).within("")) == ["app/logs"]


def test_two_snapshots_that_got_one_name_at_once_both_stay_and_must_be_told_apart(pool):
    attic, cellar = pool.nodes
    first = add(attic)
    cellar.put("app/db", content("other"))
    second = add(cellar)
    pool.meet()
    assert [each.name for each in catalogue.all_snapshots(attic.table)] == [first.unique_name, second.unique_name]
    for attempt in (read, remove):
        with pytest.raises(RefusedError, match=rf"{first.unique_name} \(made on n0\) or {second.unique_name}"):
            attempt(attic)
    assert read(cellar, first.unique_name)[0] == contents(FILES)
    remove(attic, first.unique_name)
    assert read(attic)[0]["app/db"] == content("other")


def test_the_nearest_folder_with_that_name_serves_a_path(pool):
    attic = pool.nodes[0]
    outer, inner = add(attic), add(attic, folder="app/logs")
    found = [catalogue.find_snapshot(attic.table, path, "before") for path in ("app/db", "app/logs/1", "apple", "")]
    assert found == [outer, inner, None, None]
    with pytest.raises(NotFoundError):
        changes.snapshot_of(attic.table, "app/db", "before")


def test_a_snapshot_that_cannot_be_made_changes_nothing(pool, monkeypatch):
    attic = pool.nodes[0]
    add(attic)
    attic.put("app@taken", content("taken"))
    longest = "/".join(["deep", *["n" * 200] * 30])[: PATH_BYTES_MAX - 1] + "n"
    attic.put(longest, content("deep"))
    before = attic.names.vector_digest()
    for folder, name, error, words in (
        ("app", "before", OccupiedError, "already"),
        ("app", "taken", OccupiedError, "is called app@taken"),
        ("app/db", "x", RefusedError, "is a file"),
        ("none", "x", NotFoundError, "no folder"),
        ("deep", "x", RefusedError, "too long"),
    ):
        with pytest.raises(error, match=words):
            add(attic, name, folder)
    monkeypatch.setattr(limits, "NAME_ROWS_MAX", len(list(attic.table.all_rows())) + 2)
    with pytest.raises(RefusedError, match="has no room for these"):
        add(attic, "x")
    monkeypatch.setattr(changes, "SNAPSHOTS_MAX", 1)
    with pytest.raises(RefusedError, match="at most 1 snapshots"):
        add(attic, "x")
    assert attic.names.vector_digest() == before


def test_an_erase_reaches_each_version_in_the_snapshots_on_every_machine(pool):
    attic, cellar = pool.nodes
    add(attic)
    attic.put("app/db", content("later"))
    attic.empty_trash()
    pool.meet()
    erasure, remaining = erase(attic, "app/db")
    assert ([each.name for each in erasure.changed], erasure.removed, remaining) == (["before"], [], [])
    cellar.pull(attic)
    for node in pool.nodes:
        assert node.told.erased == {content("db").root, content("later").root}
        assert read(node) == (contents({"app/logs/1": "log"}), ["app/db"])
    assert not catalogue.snapshots_holding(attic.table, "app/db")


def test_an_erase_follows_a_move_but_only_names_another_file_with_that_content(pool):
    attic = pool.nodes[0]
    attic.put("app/twin", content("db"))
    add(attic)
    attic.move("app/db", "moved")
    _, remaining = erase(attic, "moved")
    assert (read(attic)[1], remaining) == (["app/db"], ["app/twin@before"])


def test_a_snapshot_goes_with_its_erased_folder_and_others_stay_whole(pool):
    attic = pool.nodes[0]
    attic.put("apple/a", content("a"))
    add(attic)
    other = add(attic, folder="apple")
    erasure, _ = erase(attic, "app")
    assert ([each.reference for each in erasure.removed], erasure.file_count) == (["app@before"], 2)
    assert catalogue.all_snapshots(attic.table) == [other]


@pytest.mark.parametrize("next_change", [partial(add, name="next"), partial(remove, name="other")])
def test_a_removed_snapshot_stays_removed_although_another_machine_erased_a_file_in_it(pool, next_change):
    attic, cellar = pool.nodes
    removed = add(attic)
    add(attic, "other")
    pool.meet()
    remove(attic)
    erase(cellar, "app/db")
    pool.meet()
    for node in pool.nodes:
        assert [each.reference for each in catalogue.all_snapshots(node.table)] == ["app@other"]
    next_change(attic)
    pool.meet()
    assert not cellar.table.has_below(removed.top)


def test_content_that_was_written_into_a_snapshot_during_its_removal_can_be_removed(pool):
    attic, cellar = pool.nodes
    path = add(attic).copy_of("app/expanded")
    pool.meet()
    remove(attic)
    cellar.change(lambda batch: batch.rows.insert_live(path, content("expanded"), b""))
    pool.meet()
    (left,) = catalogue.all_snapshots(attic.table)
    attic.change(lambda batch: changes.remove_snapshot(batch, changes.snapshot_of(batch.table, left.folder, left.name)))
    assert not catalogue.all_snapshots(attic.table)


def restore(node, path="app", *, partial=False, may_discard=False):
    snapshot = catalogue.find_snapshot(node.table, path, "before")
    return node.change(
        lambda batch: restore_snapshot(batch, snapshot, path, partial=partial, may_discard=may_discard, skipped=set())
    )


def present(node):
    return {path: (row.content, row.facts) for path, row in node.names.txn.below("app")}


def test_a_restore_gives_exactly_the_folder_of_the_snapshot_long_after_its_history_has_gone(pool):
    attic, cellar = pool.nodes
    attic.put("app/empty", Content(Kind.FOLDER))
    attic.put("app/link", Content(Kind.LINK), encode_facts(Facts(target="db")))
    attic.put("app/private", content("private"), encode_facts(Facts(5000, mode=0o600)))
    before = present(attic)
    add(attic)
    for path in ("app/empty", "app/link", "app/private", "app/logs"):
        attic.delete(path)
    for path in ("app/db", "app/db-wal", "app/logs", "app/link/file", "app/new/file"):
        attic.put(path, content(f"later {path}"))
    pool.now += 400 * DAY_MS
    attic.expire(pool.now)
    pool.meet()
    done = restore(cellar)
    assert (done.trashed, done.later) == (["app/db-wal", "app/link/file", "app/logs", "app/new/file"], [])
    pool.meet()
    assert present(attic) == before and not attic.table.exists("app/new")
    assert content("later app/db").root in {row.content.root for row in attic.rows().values()}


def test_a_restore_discards_files_whose_keep_is_zero_only_if_it_may(pool):
    attic = pool.nodes[0]
    attic.set_policy("app", {"keep_seconds": 0})
    before = present(attic)
    add(attic)
    attic.delete("app/db")
    restore(attic)
    for path in ("app/db", "app/db-wal"):
        attic.put(path, content("later"))
        with pytest.raises(RefusedError, match=f"1 file would go for good, because the keep is 0: {path}."):
            restore(attic)
        restore(attic, may_discard=True)
        assert present(attic) == before


def test_a_snapshot_with_an_erased_file_is_restored_only_in_part_and_on_request(pool):
    attic = pool.nodes[0]
    add(attic)
    erase(attic, "app/db")
    attic.put("app/db", content("later"))
    attic.delete("app/logs")
    with pytest.raises(MixedRestoreError, match="app/db"):
        restore(attic)
    assert not attic.table.exists("app/logs")
    assert restore(attic, partial=True).lost == ("app/db",)
    assert {path: each[0] for path, each in present(attic).items()} == contents({**FILES, "app/db": "later"})
