"""A watched folder follows when its target, or a folder above that, is renamed in the pool."""

import os
import shutil

import pytest
from pools.home_nodes import Home, know_each_other, whole
from pools.spawned_pool import write_tree
from pools.watch_lab import Lab
from waits import until, wait_for

from ralnode.internal.system.folder_list import read_folders
from ralnode.namespace.model.rows import NEVER, Kind
from ralnode.namespace.renames.bookmarks import read_bookmark, write_bookmark
from ralnode_watch.messages import UnwatchParams, WatchParams
from ralnode_watch.model import Reason
from ralnode_watch.publisher import Publisher
from ralnode_watch.registry import FolderRegistry

pytestmark = pytest.mark.slow


async def rename(node, old, new):
    await node.namespace_db.change(lambda batch: batch.move(old, new))


async def files(node):
    rows = await node.namespace_db.read(lambda names: dict(names.everything("")))
    return {path: await whole(node, path) for path, row in rows.items() if row.content.kind is Kind.FILE}


async def drop_ended_rows(node):
    await node.namespace_db.change(lambda batch: batch.rows.expire(batch.clock + 30 * 86_400_000))


def notes(node):
    return [line.text for line in node.engine.events if "now goes to" in line.text]


@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize(
    ("renames", "to"),
    [
        ([("home/docs", "home/papers")], "home/papers"),
        ([("home", "house"), ("house/docs", "papers")], "papers"),
        ([("home", "house"), ("house", "home")], "home/docs"),
    ],
)
async def test_changes_on_the_disk_act_under_the_new_name(lab, monkeypatch, renames, to, is_stopped):
    lab.start(to="home/docs")
    large = os.urandom(300_000)
    await lab.store({"same": large, "edited": b"1", "sub/moved": b"m", "deleted": b"d"})
    if is_stopped:
        lab.stop()
    for old, new in renames:
        await rename(lab.node, old, new)
    if is_stopped:
        lab.start()
    read, publish = [], Publisher.publish
    monkeypatch.setattr(Publisher, "publish", lambda self, batch: read.extend(batch) or publish(self, batch))
    await lab.settle()
    await lab.watcher.refresh_target()
    assert (lab.watcher.folder.to, read, lab.left_out()) == (to, [], {})
    assert notes(lab.node) == ([] if to == "home/docs" else [f"{lab.path} now goes to /{to} in the pool"])

    (lab.path / "sub").rename(lab.path / "other")
    (lab.path / "deleted").unlink()
    await lab.store({"edited": b"2", "new": b"n"})
    expected = {"same": large, "edited": b"2", "other/moved": b"m", "deleted": b"d", "new": b"n"}
    assert await files(lab.node) == {f"{to}/{name}": data for name, data in expected.items()}
    assert lab.left_out() == {}
    assert await lab.watcher.count_originals({to}, accepts=False) == 4


async def test_a_batch_follows_renames_between_its_reading_and_its_commit(lab, monkeypatch):
    lab.start(to="a")
    await lab.store({"edited": b"1", "sub/moved": b"m"})
    expand = Publisher._expand_folders

    async def rename_first(*arguments):
        monkeypatch.undo()
        await rename(lab.node, "a", "b")
        await rename(lab.node, "b", "c")
        return await expand(*arguments)

    monkeypatch.setattr(Publisher, "_expand_folders", rename_first)
    (lab.path / "sub").rename(lab.path / "other")
    await lab.store({"edited": b"2", "new": b"n"})
    assert await files(lab.node) == {"c/edited": b"2", "c/other/moved": b"m", "c/new": b"n"}
    assert not await lab.node.namespace_db.read(lambda names: names.table.exists("a") or names.table.exists("c/sub"))


async def test_a_file_that_was_kept_beside_another_stays_itself_after_its_former_name_has_expired(lab):
    lab.start(to="a")
    await lab.edit_in_pool("a/plan", b"theirs")
    await lab.store({"plan": b"mine"})
    await rename(lab.node, "a", "b")
    await lab.settle()
    await drop_ended_rows(lab.node)
    await lab.store({"plan": b"edited"})
    assert await files(lab.node) == {"b/plan": b"theirs", "b/plan (from pi)": b"edited"}


async def test_files_that_the_pool_had_edited_or_moved_do_not_count_as_removed(lab):
    lab.start(to="a")
    await lab.store({"edited": b"e", "moved": b"m"})
    await lab.edit_in_pool("a/edited", b"in the pool")
    await rename(lab.node, "a/moved", "a/there")
    await lab.edit_in_pool("a/there", b"in the pool too")
    await rename(lab.node, "a", "b")
    assert await lab.watcher.count_originals({"b/edited"}, accepts=False) == 1
    await lab.settle()
    assert lab.left_out() == {}


async def test_a_file_under_the_former_name_does_not_stand_for_a_removed_one(lab):
    lab.start(to="a")
    await lab.store({"early": b"e", "late": b"l", "other": b"o"})
    await lab.remove_in_pool("a/early")
    await rename(lab.node, "a", "b")
    await lab.remove_in_pool("b/late")
    for name in ("early", "late"):
        await lab.edit_in_pool(f"a/{name}", b"unrelated")
    await lab.settle()
    assert lab.left_out() == {"early": Reason.REMOVED, "late": Reason.REMOVED}
    assert await lab.watcher.count_originals({"a"}, accepts=False) == 0


async def test_a_move_into_a_wastebasket_is_not_followed(lab):
    lab.start(to="a")
    await lab.store({"old": b"o"})
    await rename(lab.node, "a", ".Trash-1000/a")
    await lab.store({"new": b"n"})
    assert await files(lab.node) == {".Trash-1000/a/old": b"o", "a/new": b"n"}


async def test_a_top_level_directory_follows_until_it_leaves_the_disk(lab):
    await lab.store({"scans/bill": b"1", "other/x": b"x"})
    await rename(lab.node, "scans", "archive/taxes")
    await lab.store({"scans/bill": b"2", "scans/new": b"n"})
    followed = {"archive/taxes/bill": b"2", "archive/taxes/new": b"n", "other/x": b"x"}
    assert await files(lab.node) == followed
    assert notes(lab.node) == [f"{lab.path}/scans now goes to /archive/taxes in the pool"]
    assert set(lab.watcher.top_names()) == {"archive", "other"}
    await lab.remove_in_pool("archive/taxes/new")
    await lab.settle()
    assert lab.left_out() == {"scans/new": Reason.REMOVED}

    shutil.rmtree(lab.path / "scans")
    await lab.settle()
    await lab.store({"scans/letter": b"l"})
    assert (await files(lab.node)).keys() - followed.keys() == {"scans/letter"}


async def test_a_directory_that_gets_the_new_name_on_the_disk_too_is_not_stored_again(lab):
    await lab.store({"a/f": b"f"})
    await rename(lab.node, "a", "b")
    (lab.path / "a").rename(lab.path / "b")
    await lab.settle()
    await lab.store({"b/f": b"edited"})
    assert await files(lab.node) == {"b/f": b"edited"}


async def test_another_directory_with_the_new_name_is_kept_apart(lab):
    await lab.store({"a/f": b"f"})
    await rename(lab.node, "a", "b")
    await lab.store({"b/f": b"another"})
    assert await files(lab.node) == {"b/f": b"f", "b (from pi)/f": b"another"}


async def test_two_folders_whose_targets_come_to_overlap_keep_each_others_files(lab, tmp_path):
    lab.start(to="a")
    other = Lab(lab.node, tmp_path / "second", to="b")
    try:
        await lab.store({"f": b"first"})
        await other.store({"g": b"g"})
        await rename(lab.node, "a", "b/a")
        await other.store({"a/f": b"second"})
        await lab.store({"f": b"edited"})
        assert await files(lab.node) == {"b/g": b"g", "b/a/f": b"edited", "b/a/f (from pi)": b"second"}
    finally:
        other.stop()


async def test_a_lost_bookmark_is_written_again(lab):
    lab.start(to="a")
    await lab.store({"old": b"o"})
    await rename(lab.node, "a", "b")
    await lab.settle()
    await lab.node.namespace_db.change(lambda batch: write_bookmark(batch.table, lab.folder.index_key, None))
    await lab.settle()
    await rename(lab.node, "b", "c")
    await lab.store({"new": b"n"})
    assert await files(lab.node) == {"c/old": b"o", "c/new": b"n"}


async def test_a_machine_that_was_apart_follows_although_it_stops_before_its_watcher_has_looked(tmp_path):
    home = Home(tmp_path)
    async with home.node("nas") as nas, home.node("pi") as pi:
        await until(lambda: know_each_other(nas, pi))
        lab = Lab(pi, tmp_path, to="a")
        await lab.store({"early": b"1"})
        lab.stop()
        await until(lambda: "a" in nas.engine.content_set.entries)
    async with home.node("nas") as nas:
        await rename(nas, "a", "b")
        delta = await nas.namespace_db.delta_for({})
    async with home.node("pi") as lab.node:
        lab.start()
        await lab.store({"late": b"2"})
        lab.stop()
        await lab.node.namespace_db.merge(delta)
    async with home.node("pi") as lab.node:
        lab.start()
        await lab.store({"early": b"3", "late": b"4", "new": b"5"})
        lab.stop()
        assert await files(lab.node) == {"b/early": b"3", "b/late": b"4", "b/new": b"5"}


@pytest.mark.parametrize("has_bookmark", [True, False])
async def test_the_list_shows_and_saves_the_new_target_even_while_the_disk_is_missing(lab, has_bookmark):
    node = lab.node
    lab.path.rmdir()
    await lab.edit_in_pool("a/f", b"f")
    registry = FolderRegistry(node)
    await registry.start()
    key = (await registry.add(WatchParams(str(lab.path), to="a"))).folder.index_key
    await registry.close()
    if not has_bookmark:  # An upgraded machine may hear of a move before it has started its watchers.
        await node.namespace_db.change(lambda batch: write_bookmark(batch.table, key, None))
    await rename(node, "a", "b")
    registry = FolderRegistry(node)
    await registry.start()
    try:
        assert node.watchers[0].folder.to == "b"
        await rename(node, "b", "c")
        await until(lambda: read_folders(node.data.path)[0].to == "c", seconds=20)
        assert (await registry.add(WatchParams(str(lab.path), to="c"))).folder.to == "c"
        await registry.remove(UnwatchParams(str(lab.path), force=True))
        assert await node.namespace_db.read(lambda names: read_bookmark(names.table, key)) is None
    finally:
        await registry.close()


async def test_a_vacated_folder_ends_later_than_its_files(lab):
    """A folder that ends in the same instant as its files would look as if one command had removed them all."""
    await lab.store({"a/f": b"f"})
    (lab.path / "a").rename(lab.path / "b")
    await lab.settle()
    (file,), folders = await lab.node.namespace_db.read(lambda names: list(map(names.table.ever_at, ("a/f", "a"))))
    assert folders
    assert all(file.ended < each.ended < NEVER for each in folders)


def test_real_machines_follow_a_rename_that_was_made_while_the_watching_one_was_off(spawn_pool):
    nas, desk = spawn_pool("nas", "desk")
    large = os.urandom(400_000)
    pictures = write_tree(desk.folder / "Pictures", {"large": large, "edited": b"1"})
    desk.run("watch", "add", pictures)
    write_tree(desk.watched, {"scans/bill": b"1"})
    wait_for(lambda: {"Pictures", "scans"} <= {each["path"] for each in nas.client.command("list", {})["entries"]})
    wait_for(lambda: all(each["state"] == "up to date" for each in desk.json("watch", "list")["folders"]))
    desk.kill()
    nas.run("mv", "Pictures", "Photos")
    nas.run("mv", "scans", "Taxes")
    desk.start()
    wait_for(lambda: b"Photos" in desk.run("watch", "list"))
    write_tree(pictures, {"edited": b"2"})
    write_tree(desk.watched, {"scans/new": b"n"})
    wait_for(lambda: nas.read("Photos") == {"large": large, "edited": b"2"})
    wait_for(lambda: nas.read("Taxes") == {"bill": b"1", "new": b"n"})
