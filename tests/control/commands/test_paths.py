"""Files by name, with real nodes: added again, replaced, removed, brought back, moved."""

import asyncio
import os
from collections.abc import AsyncIterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from pools.home_nodes import Home, add, know_each_other, whole
from pools.local_adds import add_path
from samples.memory_dags import MemoryDag, MemorySource, folder_of
from waits import until

from ralnode.api import NotFoundError, RalnodeError, RefusedError, UnavailableError, UsageError
from ralnode.blocks.writer import GroupWriter
from ralnode.control.commands.registry import dispatch
from ralnode.core import limits
from ralnode.dag import cid, pb, unixfs
from ralnode.dag.build import Built
from ralnode.dag.cid import short_keys
from ralnode.dag.profile import V1_2025
from ralnode.dag.tree import TreeBuilder
from ralnode.engine import engine
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.blockmap.content_set import HIDDEN
from ralnode.engine.events import BlocksGone
from ralnode.files.ingest import AddOptions
from ralnode.files.ingest.publish import added_by_root
from ralnode.namespace.write.add_rules import origin_prefix
from ralnode.node.node import Node

pytestmark = pytest.mark.slow

SIZE_BYTES = 3_000_000


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Home:
    monkeypatch.setattr(engine, "_SETTLING_SECONDS", 1.0)
    return Home(tmp_path / "home")


@pytest.fixture
async def attic(home: Home) -> AsyncIterator[Node]:
    async with home.node("attic") as node:
        yield node


@pytest.fixture
def photos(tmp_path: Path) -> Path:
    folder = tmp_path / "photos"
    (folder / "2026").mkdir(parents=True)
    (folder / "a.jpg").write_bytes(b"a")
    (folder / "b.jpg").write_bytes(b"b")
    (folder / "2026" / "c.jpg").write_bytes(b"c")
    return folder


async def run(node: Node, name: str, path: str = "", **params: Any) -> Any:
    return await dispatch(node, name, {"path": path, **params} if path else params, None)


async def tree(node: Node) -> dict[str, bytes]:
    """Every file that people see, with its content."""
    paths = await node.namespace_db.read(lambda txn: [path for path, row in txn.everything() if row.content.root])
    return {path: await whole(node, path) for path in paths}


async def publish(node: Node, path: Path, **options: Any) -> Any:
    from_here = {"origin": f"{origin_prefix(node.engine.me)}{path}", **options}
    return await node.publish(await add_path(node.ingest, path, AddOptions(**from_here)))


# --- adding -----------------------------------------------------------------------------------------------------------


async def test_the_same_again_makes_new_versions_of_what_changed_and_keeps_what_is_missing(
    attic: Node, photos: Path
) -> None:
    assert (await publish(attic, photos)).new_count == 3
    again = await publish(attic, photos)
    assert (again.same_count, again.changed_count, again.new_count) == (3, 0, 0)
    (photos / "a.jpg").write_bytes(b"A")
    (photos / "b.jpg").unlink()
    changed = await publish(attic, photos)
    assert (changed.changed_count, changed.same_count, changed.missing_count, changed.removed_count) == (1, 1, 1, 0)
    assert await tree(attic) == {"photos/2026/c.jpg": b"c", "photos/a.jpg": b"A", "photos/b.jpg": b"b"}
    assert [line["what"] for line in (await run(attic, "log", "photos/a.jpg"))["versions"]] == ["changed", "added"]
    assert (await publish(attic, photos, mirrors=True)).removed_count == 1
    assert set(await tree(attic)) == {"photos/2026/c.jpg", "photos/a.jpg"}
    await run(attic, "undelete", "photos/b.jpg")
    assert await whole(attic, "photos/b.jpg") == b"b"


async def test_what_came_from_elsewhere_is_replaced_only_when_that_is_asked_for(
    attic: Node, photos: Path, tmp_path: Path
) -> None:
    await publish(attic, photos)
    other = tmp_path / "other" / "photos"
    other.mkdir(parents=True)
    (other / "x.jpg").write_bytes(b"x")
    before = await tree(attic)
    with pytest.raises(RefusedError, match=rf"photos was added from attic:{photos}\. Nothing was changed.*photos-2"):
        await publish(attic, other)
    assert await tree(attic) == before
    await publish(attic, other, name="photos-2")
    assert await tree(attic) == {**before, "photos-2/x.jpg": b"x"}
    await publish(attic, other, replaces=True, mirrors=True)
    assert await tree(attic) == {"photos/x.jpg": b"x", "photos-2/x.jpg": b"x"}
    await run(attic, "undelete", "photos")
    assert {path: data for path, data in (await tree(attic)).items() if path in before} == before


async def test_adding_into_a_folder_replaces_nothing_unasked(attic: Node, photos: Path, tmp_path: Path) -> None:
    await publish(attic, photos)
    (tmp_path / "new.jpg").write_bytes(b"new")
    (tmp_path / "a.jpg").write_bytes(b"another a")
    await publish(attic, tmp_path / "new.jpg", to="photos/2026")
    with pytest.raises(RefusedError, match=r"photos/a\.jpg is there already, with other content"):
        await publish(attic, tmp_path / "a.jpg", to="photos")
    assert await whole(attic, "photos/a.jpg") == b"a"
    await publish(attic, tmp_path / "a.jpg", to="photos", replaces=True)
    found = await tree(attic)
    assert (found["photos/a.jpg"], found["photos/2026/new.jpg"], found["photos/b.jpg"]) == (b"another a", b"new", b"b")
    with pytest.raises(RefusedError, match=r"photos/a\.jpg is no folder"):
        await publish(attic, tmp_path / "new.jpg", to="photos/a.jpg")


async def lose(node: Node, path: str) -> None:
    """All blocks of a file, as a failing disk does."""
    (row,) = await node.namespace_db.read(lambda txn: [row for _, row in txn.below(path)])
    keys = await node.storage.find(node.engine.table.leaves_of(row.content.root))
    await node.storage.delete(keys)
    await node.inbox.put(BlocksGone(short_keys(keys)))


def old(path: Path, data: bytes) -> Path:
    """Nobody is writing to it."""
    path.write_bytes(data)
    os.utime(path, (1_700_000_000, 1_700_000_000))
    return path


async def test_an_unchanged_file_whose_blocks_are_lost_is_read_again(attic: Node, tmp_path: Path) -> None:
    film = old(tmp_path / "film", bytes(SIZE_BYTES))
    await publish(attic, film)
    await lose(attic, "film")
    await publish(attic, film)
    assert await whole(attic, "film") == bytes(SIZE_BYTES)


async def test_what_was_added_by_reference_is_copied_when_it_is_added_without(attic: Node, tmp_path: Path) -> None:
    film = old(tmp_path / "film", bytes(SIZE_BYTES))
    await publish(attic, film, link=True)
    await publish(attic, film)
    film.unlink()
    assert await whole(attic, "film") == bytes(SIZE_BYTES)


async def test_a_folder_whose_path_no_other_machine_would_take_is_added_all_the_same(
    attic: Node, home: Home, tmp_path: Path
) -> None:
    """And its machine goes on telling the others of its files."""
    async with home.node("cellar") as cellar:
        odd = tmp_path / "new\nline"
        odd.mkdir()
        (odd / "a").write_bytes(b"a")
        await publish(attic, odd, name="fine")
        with pytest.raises(UsageError, match="the priority"):
            await publish(attic, odd, name="urgent", priority=500)
        await until(lambda: "fine" in cellar.engine.content_set.entries)


async def test_a_folder_with_files_that_have_no_blocks_stays_as_it_came(attic: Node) -> None:
    """Made with `ipfs add --inline`."""
    tree, blocks = TreeBuilder(V1_2025), []
    for name in (b"a.txt", b"b.txt"):
        blocks += tree.add((name,), Built(b"\x01\x55\x00\x05hello", 5, 5))
    built, last = tree.finish()
    async with GroupWriter(attic.storage, staged=True) as writer:
        await writer.add([*blocks, *last])
        await writer.finish()
    await attic.publish(added_by_root(built.cid, await attic.dag.walk(built.cid), AddOptions("came")))
    with pytest.raises(RefusedError, match=r"a\.txt has no block of its own.*Nothing was changed"):
        await run(attic, "rm", "came/b.txt")
    assert await whole(attic, "came/a.txt") == b"hello"


@pytest.mark.needs_plugin("import")
async def test_dates_and_permissions_that_kubo_keeps_come_along(attic: Node) -> None:
    """`ipfs add --preserve-mtime --preserve-mode`."""
    from ralnode_import.pull.puller import Puller  # noqa: PLC0415 - the plugin may be absent

    script = pb.encode([], unixfs.encode_leaf(b"hello") + b"\x38\xed\x03\x42\x02\x08\x07")
    run_me = MemoryDag(cid.make(cid.DAG_PB, script), {cid.make(cid.DAG_PB, script): script}, b"hello")
    trip = folder_of({"run-me": run_me})
    puller = Puller(attic.writes, [MemorySource(trip.blocks)])
    for root, name in ((run_me.root, "run-me"), (trip.root, "trip")):
        await attic.publish(await puller.pull(root, ["ipfs"], AddOptions(name), lambda _progress: None))
    for path in ("run-me", "trip/run-me"):
        found = await attic.namespace.reader.open(path)
        assert (found.mtime_ms, found.is_executable) == (7000, True)
    assert (await attic.tree.stat("run-me")).facts.mtime_ms == 7000


# --- removing and bringing back ---------------------------------------------------------------------------------------


async def test_equal_contents_under_two_names_are_two_files(attic: Node, tmp_path: Path) -> None:
    for name in ("one", "two"):
        (tmp_path / name).write_bytes(b"same" * 1000)
        await publish(attic, tmp_path / name)
    await run(attic, "rm", "one", now=True)
    assert await tree(attic) == {"two": b"same" * 1000}
    await run(attic, "mv", old="two", new="three")
    await run(attic, "rm", "three")
    assert await tree(attic) == {}
    await run(attic, "undelete", "three")
    assert await tree(attic) == {"three": b"same" * 1000}


async def test_removed_files_can_be_brought_back_until_they_are_deleted_for_good(attic: Node, photos: Path) -> None:
    await publish(attic, photos)
    before = await tree(attic)
    removed = await run(attic, "rm", "photos/2026")
    assert (removed["file_count"], removed["size_bytes"], removed["is_for_good"]) == (1, 1, False)
    await run(attic, "rm", "photos")
    assert await tree(attic) == {}
    with pytest.raises(NotFoundError):
        await run(attic, "rm", "photos")
    assert [line["path"] for line in (await run(attic, "trash"))["deleted"]] == ["photos"]
    assert (await run(attic, "undelete", "photos"))["file_count"] == 2, "one file was deleted before its folder"
    assert (await run(attic, "undelete", "photos"))["file_count"] == 1
    assert await tree(attic) == before
    with pytest.raises(RefusedError, match="nothing was deleted"):
        await run(attic, "undelete", "photos/a.jpg")
    await run(attic, "rm", "photos", now=True)
    with pytest.raises(RefusedError, match="is in the trash"):
        await run(attic, "undelete", "photos")
    await until(lambda: attic.storage.usage().block_count == 0)


async def test_it_is_reported_when_what_comes_back_is_nowhere(
    attic: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ROOM_SECONDS", 0.01)
    (tmp_path / "film").write_bytes(bytes(SIZE_BYTES))
    await publish(attic, tmp_path / "film")
    await lose(attic, "film")
    await run(attic, "rm", "film")
    with pytest.raises(UnavailableError, match="1 of its files cannot be read now"):
        await run(attic, "undelete", "film")


def between(one_ms: int, other_ms: int) -> str:
    """Always with a fraction: a whole second would mean its end."""
    return datetime.fromtimestamp((one_ms + other_ms) / 2000).isoformat(timespec="microseconds")


async def test_the_log_leaves_out_changes_after_a_time_before_it_counts(attic: Node, tmp_path: Path) -> None:
    plan = tmp_path / "plan@home.txt"
    for text in (b"first", b"second"):
        plan.write_bytes(text)
        await publish(attic, plan)
        await asyncio.sleep(0.05)
    await run(attic, "rm", plan.name)
    deleted, changed, added = (await attic.tree.history(plan.name)).versions
    assert deleted.what == "deleted"
    when = between(added.born_unix_ms, changed.born_unix_ms)
    until = await attic.tree.history(f"{plan.name}@{when}", limit=1)
    assert (until.path, until.versions) == (plan.name, (added,))
    assert added.born_unix_ms <= until.until_unix_ms < changed.born_unix_ms
    with pytest.raises(NotFoundError, match="from that time or before"):
        await run(attic, "log", f"{plan.name}@2001-01-01")


async def test_an_old_version_is_read_and_brought_back_by_its_time(attic: Node, tmp_path: Path) -> None:
    plan = tmp_path / "plan@home.txt"
    for text in (b"first", b"second"):
        plan.write_bytes(text)
        await publish(attic, plan)
        await asyncio.sleep(0.05)
    versions = (await run(attic, "log", "plan@home.txt"))["versions"]
    when = between(versions[0]["born_unix_ms"], versions[1]["born_unix_ms"])
    assert await whole(attic, "plan@home.txt") == b"second"
    assert await whole(attic, f"plan@home.txt@{when}") == b"first"
    await run(attic, "undelete", f"plan@home.txt@{when}")
    assert await whole(attic, "plan@home.txt") == b"first"
    with pytest.raises(NotFoundError, match="neither part of a name nor a time"):
        await run(attic, "undelete", "plan@home.txt@soon")
    with pytest.raises(RalnodeError, match="plan@home"):
        await run(attic, "undelete", "plan@home.txt@2020-01-01")


async def test_a_node_without_any_block_of_it_brings_a_file_back(home: Home, attic: Node, tmp_path: Path) -> None:
    """The machines that have copies are asked before it is answered."""
    async with home.node("cellar") as cellar, home.node("shed") as shed:
        await until(lambda: know_each_other(attic, cellar, shed))
        await add(attic, tmp_path / "film", SIZE_BYTES)
        (film,) = attic.engine.content_set.all()
        await until(lambda: all(film.root in node.engine.table for node in (attic, cellar, shed)))
        await run(attic, "rm", "film")
        await until(lambda: not shed.engine.content_set.entries)
        keys = shed.engine.table.leaves_of(film.root)
        await shed.storage.delete(await shed.storage.find(keys))
        await run(shed, "undelete", "film")
        assert await whole(shed, "film") == (tmp_path / "film").read_bytes()
        await until(lambda: "film" in attic.engine.content_set.entries)
        assert COPY in attic.engine.table.held_of(keys) or COPY in cellar.engine.table.held_of(keys)


# --- moving -----------------------------------------------------------------------------------------------------------


async def test_moving_copies_no_block_and_replaces_nothing_unasked(attic: Node, photos: Path, tmp_path: Path) -> None:
    await publish(attic, photos, copies=3)
    (tmp_path / "film").write_bytes(b"film")
    await publish(attic, tmp_path / "film")
    stored = attic.storage.usage().block_count
    await run(attic, "mv", old="photos", new="albums")
    assert attic.engine.content_set.entries["albums"].copies == 3
    assert (await run(attic, "mv", old="film", new="albums"))["new"] == "albums/film", "into a folder, as mv does it"
    with pytest.raises(RefusedError, match=r"albums/b\.jpg is there already"):
        await run(attic, "mv", old="albums/a.jpg", new="albums/b.jpg")
    await run(attic, "mv", old="albums/a.jpg", new="albums/b.jpg", replaces=True)
    with pytest.raises(RefusedError, match="into itself"):
        await run(attic, "mv", old="albums", new="albums/2026")
    with pytest.raises(NotFoundError):
        await run(attic, "mv", old="nothing", new="something")
    with pytest.raises(UsageError, match="the pool itself"):
        await run(attic, "mv", old="/", new="something")
    with pytest.raises(RefusedError, match="belong to ralnode itself"):
        await run(attic, "mv", old="albums", new=f"{HIDDEN}x")
    await run(attic, "mv", old="albums/film", new="/")
    await run(attic, "mv", old="film", new="albums")
    assert await tree(attic) == {"albums/2026/c.jpg": b"c", "albums/b.jpg": b"a", "albums/film": b"film"}
    assert attic.storage.usage().block_count == stored


async def test_a_target_with_a_final_slash_is_a_folder(attic: Node, photos: Path) -> None:
    await publish(attic, photos)
    assert (await run(attic, "mv", old="photos/a.jpg", new="best/"))["new"] == "best/a.jpg"
    with pytest.raises(RefusedError):
        await run(attic, "mv", old="photos/b.jpg", new="best/a.jpg/", replaces=True)
    await run(attic, "mv", old="photos/b.jpg", new="best/")
    await run(attic, "mv", old="photos/", new="albums/")
    assert await tree(attic) == {"albums/2026/c.jpg": b"c", "best/a.jpg": b"a", "best/b.jpg": b"b"}


# --- names ------------------------------------------------------------------------------------------------------------

ODD = ["Ünï 日本 🎞.jpg", "100%.txt", "a'b\"c;--.txt", "-rf", "icon@2x.png", "what?#&.txt", "with  spaces ", "*", "\\x"]


async def test_files_with_odd_names_are_found_moved_and_removed(attic: Node, tmp_path: Path) -> None:
    folder = tmp_path / "odd"
    folder.mkdir()
    for name in ODD:
        (folder / name).write_bytes(name.encode())
    await publish(attic, folder)
    assert await tree(attic) == {f"odd/{name}": name.encode() for name in ODD}
    for name in ODD:
        await run(attic, "mv", old=f"odd/{name}", new=name)
        assert (await run(attic, "log", name))["versions"]
        await run(attic, "rm", name)
        await run(attic, "undelete", name)
        assert await whole(attic, name) == name.encode()


@pytest.mark.parametrize("name", ["a/../b", "a//b", "..", "x" * 300, "a/" * 600 + "b", "\0"])
async def test_names_that_cannot_be_are_refused_and_end_nothing(attic: Node, tmp_path: Path, name: str) -> None:
    (tmp_path / "film").write_bytes(b"film")
    await publish(attic, tmp_path / "film")
    with pytest.raises(UsageError, match="cannot be a name"):
        await run(attic, "mv", old="film", new=name)
    for command in ("show", "log", "rm", "undelete"):
        with pytest.raises(RalnodeError):
            await run(attic, command, name)
    with pytest.raises(RalnodeError):
        await run(attic, "rm", name, now=True)
    assert await tree(attic) == {"film": b"film"}


@pytest.mark.parametrize("name", ["\udcff", "new\nline"])
async def test_a_file_moved_to_an_odd_name_is_stored_escaped(attic: Node, tmp_path: Path, name: str) -> None:
    await add(attic, tmp_path / "film", 4)
    assert (await run(attic, "mv", old="film", new=name))["new"] != name
    assert await whole(attic, name) == (tmp_path / "film").read_bytes()


async def test_an_empty_folder_can_be_deleted_for_good(attic: Node) -> None:
    await attic.tree.mark_folder("bucket")
    await dispatch(attic, "preview", {"action": "remove", "path": "bucket", "now": True}, None)
    await dispatch(attic, "rm", {"path": "bucket", "now": True}, None)
    with pytest.raises(NotFoundError):
        await attic.tree.stat("bucket")
