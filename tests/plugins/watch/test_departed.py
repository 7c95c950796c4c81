"""Files that have left a watched folder cost nothing in a scan, and are forgotten once they have left the pool too."""

import os
import shutil
import sqlite3
from contextlib import closing

import pytest
from waits import until

from ralnode.files.ingest import file_index
from ralnode.files.ingest.file_index import IndexEntry, Presence
from ralnode.localfs.model import FILE, Stamp
from ralnode.namespace.integrity import repair_state
from ralnode.namespace.model.rows import DAY_MS, Dot
from ralnode_watch import pruning
from ralnode_watch.replication import ReplicationChecker

pytestmark = pytest.mark.slow

DAY_SECONDS = 86_401


def departed(lab):
    with closing(sqlite3.connect(lab.node.data.path / file_index.FILE)) as db:
        found = db.execute("SELECT parent, name FROM files WHERE presence != 0")
        return {file_index.join_local(parent, name).decode() for parent, name in found}


async def change(lab, how, *paths):
    await lab.node.namespace_db.change(lambda batch: getattr(batch, how)(*paths))


async def expire_trash(lab):
    await lab.node.namespace_db.change(lambda batch: batch.rows.expire(batch.clock + 45 * DAY_MS))


async def depart(lab, *names):
    """Delete files on the disk, and let the watcher confirm that the pool has them."""
    await until(lab.node.engine.is_listed)
    for name in names:
        (lab.path / name).unlink()
    await lab.settle()
    await lab.wait(11)


async def seed_departed(lab, count, inode, birth_ns=1, presence=Presence.GONE):
    """Give the index many departed files that had one inode in turn, and whose version has left the pool."""
    await lab.store({"seed": b"seed"})
    version = lab.node.file_index.get(lab.folder.index_key, b"seed").version
    await depart(lab, "seed")
    await change(lab, "erase", "seed")
    await expire_trash(lab)
    entries = [
        IndexEntry(b"%06d" % n, FILE, Stamp(1, n, inode, n), birth_ns * (n + 1), b"%d" % n, version, presence)
        for n in range(count)
    ]
    lab.node.file_index.update(lab.folder.index_key, entries, [b"seed"])


@pytest.fixture
def loaded(monkeypatch):
    """The entries that are read from the index."""
    entries, make = [], file_index._entry
    monkeypatch.setattr(file_index, "_entry", lambda columns: entries.append(make(columns)) or entries[-1])
    return entries


async def count_steps(lab, work):
    steps = []
    lab.node.file_index._db.set_progress_handler(lambda: steps.append(1), 1)
    await work
    lab.node.file_index._db.set_progress_handler(None, 1)
    return len(steps)


async def test_a_start_a_rescan_and_a_new_file_load_no_departed_entry(lab, loaded):
    await lab.store({"here": b"here"})
    await seed_departed(lab, 300, (lab.path / "here").stat().st_ino)
    here = lab.node.file_index.get(lab.folder.index_key, b"here")
    lab.node.file_index.update(lab.folder.index_key, [here._replace(path=b"x", birth_ns=-1, presence=Presence.GONE)])
    loaded.clear()
    lab.start()
    await lab.store({"here": b"edited"})
    await lab.wait(301)
    await lab.store({"here": b"here"})
    assert await lab.watcher.count_originals({"here"}, accepts=False) == 1
    assert await lab.watcher.count_uncopied() == 0
    assert {entry.path for entry in loaded} == {b"here"}


@pytest.mark.parametrize("is_of_old_release", [False, True])
@pytest.mark.parametrize("has_birth_times", [True, False])
async def test_storing_a_file_takes_no_steps_for_the_files_that_had_its_inode(
    lab, monkeypatch, has_birth_times, is_of_old_release
):
    if not has_birth_times:
        monkeypatch.setattr("ralnode_watch.files.birth_ns", lambda _place: 0)
    await lab.store({"log": b"0"})
    inode = (lab.path / "log").stat().st_ino
    await seed_departed(lab, 1, inode, int(has_birth_times))  # Both measurements then include the lookup.
    new_steps = await count_steps(lab, lab.store({"log": b"1"}))
    await seed_departed(lab, 1000, inode, int(has_birth_times))
    if is_of_old_release:
        lab.node.file_index._db.executescript("DROP INDEX by_inode; CREATE INDEX by_inode ON files(inode);")
        lab.node.file_index._disconnect()
        lab.node.file_index.state("")
    assert await count_steps(lab, lab.store({"log": b"2"})) <= 1.1 * new_steps


@pytest.mark.parametrize("has_birth_times", [True, False])
async def test_a_departed_file_that_returns_under_another_name_moves_in_the_pool(lab, monkeypatch, has_birth_times):
    if not has_birth_times:
        monkeypatch.setattr("ralnode_watch.files.birth_ns", lambda _place: 0)
    await lab.store({"old": b"content"})
    os.link(lab.path / "old", lab.base / "away")
    await depart(lab, "old")
    await lab.wait(DAY_SECONDS)
    (lab.base / "away").rename(lab.path / "new")
    await lab.settle()
    assert (await lab.pool(), departed(lab)) == ({"new": b"content"}, set())


async def test_many_departed_entries_are_confirmed_and_pruned_page_by_page(lab, loaded, monkeypatch):
    monkeypatch.setattr(pruning, "_PAGE_ENTRIES", 100)
    monkeypatch.setattr("ralnode_watch.replication._PAGE_ENTRIES", 100)
    await lab.store({"000000 kept": b"kept"})
    await depart(lab, "000000 kept")
    await seed_departed(lab, 250, 7, presence=Presence.GONE_UNCONFIRMED)
    counts, incomplete = [], ReplicationChecker._incomplete
    monkeypatch.setattr(ReplicationChecker, "_incomplete", lambda *all: counts.append(len(loaded)) or incomplete(*all))
    lab.start()
    await lab.settle()
    loaded.clear()
    await lab.wait(11)
    assert counts[:3] == [100, 200, 250]

    lab.seconds += pruning.FIRST_PASS_SECONDS
    for left_count in (152, 52, 1):
        await lab.watcher.step()
        assert len(departed(lab)) == left_count
    loaded.clear()
    await lab.wait(DAY_SECONDS / 2)
    assert not loaded, "the next pass is a day later"


async def test_the_index_gives_the_space_of_forgotten_files_back(lab, monkeypatch):
    monkeypatch.setattr(pruning, "_PAGE_ENTRIES", 5000)
    monkeypatch.setattr("ralnode.namespace.write.compaction._FREE_BYTES_MIN", 1)
    await seed_departed(lab, 2000, 7)
    path = lab.node.data.path / file_index.FILE
    lab.node.file_index._db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    full_bytes = path.stat().st_size
    await lab.wait(DAY_SECONDS)
    assert departed(lab) == set() and path.stat().st_size < full_bytes / 4


@pytest.mark.parametrize("how", ["delete", "erase"])
async def test_what_has_left_the_disk_and_the_pool_is_forgotten_and_stored_again_if_it_returns(lab, how):
    await lab.store({"day/photo": b"photo", "here": b"here"})
    (lab.path / "day/link").symlink_to("photo")
    await lab.settle()
    await depart(lab, "day/photo", "day/link")
    (lab.path / "day").rmdir()
    await lab.settle()
    await change(lab, how, "day")
    await change(lab, how, "here")
    await expire_trash(lab)
    assert departed(lab) == {"day", "day/photo", "day/link"}
    await lab.wait(DAY_SECONDS)
    assert (departed(lab), lab.left_out()) == (set(), {"here": "removed"})
    await lab.store({"day/photo": b"photo"})
    assert await lab.pool() == {"day/photo": b"photo"}


@pytest.mark.parametrize("kind", ["file", "link"])
@pytest.mark.parametrize("fate", ["live", "in the trash", "moved", "moved and in the trash", "replaced"])
async def test_an_entry_stays_while_the_pool_has_something_of_its_file(lab, kind, fate):
    if kind == "link":
        (lab.path / "a").symlink_to("target")
    await lab.store({"a": b"content"} if kind == "file" else {})
    await depart(lab, "a")
    if fate.startswith("moved"):
        await change(lab, "move", "a", "b")
        await expire_trash(lab)
    if fate.endswith("in the trash"):
        await change(lab, "delete", "b" if "moved" in fate else "a")
    if fate == "replaced":
        await change(lab, "erase", "a")
        await lab.edit_in_pool("a", b"other")
    await lab.wait(DAY_SECONDS)
    assert departed(lab) == {"a"}


@pytest.fixture
async def useless(lab):
    """A lab with the entry `a`, of which the pool has nothing."""
    await lab.store({"a": b"content"})
    await depart(lab, "a")
    await change(lab, "erase", "a")
    await expire_trash(lab)
    return lab


@pytest.mark.parametrize("doubt", ["unconfirmed", "unseen number", "unseen writer", "a row without its content"])
async def test_an_entry_stays_unless_it_is_confirmed_and_its_version_is_known_to_have_gone(useless, doubt):
    index, key = useless.node.file_index, useless.folder.index_key
    await useless.store({"other": b"other"})
    await useless.wait(11)
    entry = index.get(key, b"a")
    changes = {
        "unconfirmed": {"presence": Presence.GONE_UNCONFIRMED},
        "unseen number": {"version": Dot(entry.version.writer, 1000)},
        "unseen writer": {"version": Dot(bytes(36), 1)},
        "a row without its content": {"version": index.get(key, b"other").version},
    }
    index.update(key, [entry._replace(path=b"b", **changes[doubt])])
    await useless.wait(DAY_SECONDS)
    assert departed(useless) == {"b"}


@pytest.mark.parametrize("doubt", ["damaged", "lost", "behind", "in doubt", "away"])
async def test_nothing_is_pruned_while_the_names_are_under_repair_or_may_be_behind(useless, monkeypatch, doubt):
    node = useless.node
    patches = {
        "damaged": (node.namespace_db.is_damaged, "is_set", lambda: True),
        "lost": (type(node.engine.content_set), "is_lost", property(lambda _: True, lambda *_: None)),
        "behind": (node.catch_up, "is_behind", lambda: True),
        "in doubt": (type(node.catch_up.contact), "is_in_doubt", property(lambda _: True, lambda *_: None)),
        "away": (node.engine, "is_away", lambda: True),
    }
    with monkeypatch.context() as patch:
        patch.setattr(*patches[doubt], raising=False)
        await useless.wait(DAY_SECONDS)
        assert departed(useless) == {"a"}
    await useless.wait(3)
    assert departed(useless) == set()


async def test_nothing_is_pruned_while_the_names_have_gaps(useless):
    gaps = repair_state.DotSet({bytes(36): [(1, 1)]})
    await useless.node.namespace_db.change(lambda batch: gaps.store(batch.table, repair_state.GAPS))
    await useless.wait(DAY_SECONDS)
    assert departed(useless) == {"a"}


def top_names(lab):
    return lab.node.file_index.state(lab.folder.index_key)["top_names"]


async def test_a_directory_is_forgotten_once_it_has_left_the_disk_the_pool_and_the_trash(lab):
    await lab.store({f"{top}/inner/file": top.encode() for top in ("gone", "on disk", "in pool", "in trash")})
    for top in ("gone", "in pool", "in trash"):
        shutil.rmtree(lab.path / top)
    await depart(lab)
    await change(lab, "erase", "gone")
    await change(lab, "erase", "on disk")
    await expire_trash(lab)
    await change(lab, "delete", "in trash")
    await lab.wait(DAY_SECONDS)
    assert set(top_names(lab)) == {"on disk", "in pool", "in trash"}
    await lab.store({"gone/again": b"again"})
    assert (await lab.pool())["gone/again"] == b"again"


async def test_a_directory_that_was_kept_apart_from_another_machines_folder_is_never_forgotten(lab):
    names = {"photos": "photos (from pi)"}
    lab.node.file_index.update(lab.folder.index_key, state={"is_adopting": False, "top_names": names | {"old": "old"}})
    await lab.settle()
    await depart(lab)
    await lab.wait(DAY_SECONDS)
    assert top_names(lab) == names
