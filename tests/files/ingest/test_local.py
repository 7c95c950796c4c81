"""Adding local files and folders: the same CIDs as everybody's, all blocks there, nothing else."""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path

import pytest
from harness.privileges import as_plain_user
from names.described import leaves_of, root_of
from pools.local_adds import add_path
from samples.folder_dags import Tree, build_tree
from stand_ins.memory_storage import MemoryStorage
from waits import until, watching

from ralnode.api import Held, LocalError, NotFoundError, StorageFullError, UsageError
from ralnode.api.limits import KIB, MIB
from ralnode.dag.profile import POC_TOOL, V0_2015, V1_2025, Profile
from ralnode.dag.walk import enumerate_dag, run
from ralnode.files.ingest import AddOptions, UploadEntry
from ralnode.files.ingest.ingest import uploaded_totals
from ralnode.testing.content import Blocks, build_file, content, key_stream

TINY = Profile("tiny", chunk_bytes=10_000, max_links=5, hamt_fanout=16, hamt_threshold_bytes=300)
PROFILES = [V1_2025, V0_2015, POC_TOOL, TINY]
TREE: Tree = {
    "a.bin": content("a", 3 * MIB + 5),
    "b/c/deep.txt": b"deep",
    "b/copy.bin": content("a", 3 * MIB + 5),
    "empty": b"",
    "hollow/inner": None,
    "link@": b"b/c/deep.txt",
    "ä/中 文.txt": b"unicode",
    **{f"many/{number:03}": b"%d" % number for number in range(300)},
}


def write_tree(top: Path, tree: Tree) -> None:
    top.mkdir()
    for path, data in tree.items():
        local_path = top / path.removesuffix("@")
        local_path.parent.mkdir(parents=True, exist_ok=True)
        if data is None:
            local_path.mkdir()
        elif path.endswith("@"):
            local_path.symlink_to(data.decode())
        else:
            local_path.write_bytes(data)


async def holds(storage: MemoryStorage, blocks: Blocks) -> bool:
    return [await storage.get(key) for key in blocks] == list(blocks.values())


@pytest.mark.parametrize("profile", PROFILES, ids=lambda profile: profile.name)
@pytest.mark.parametrize("size", [0, 1, 1000, 256 * KIB, 256 * KIB + 1, 5 * MIB, 9 * MIB + 1])
async def test_file_becomes_the_dag_that_everybody_makes_of_it(
    bench, tmp_path: Path, profile: Profile, size: int
) -> None:
    file = tmp_path / "film.mkv"
    data = content("film", size)
    file.write_bytes(data)
    added = await add_path(bench.ingest, file, AddOptions(profile=profile), bench.progress.append)
    blocks: Blocks = {}
    built = build_file(blocks, data, profile)
    dag = run(enumerate_dag(built.cid), blocks.get)
    (ingested,) = added.files
    assert (added.target.path, ingested.built) == ("film.mkv", built)
    assert await bench.held(added) == {Held.CACHED: len(dag.leaves)}
    assert await holds(bench.storage, blocks)
    assert bench.storage.usage().block_count == len(blocks)
    assert leaves_of(added) == list(dag.leaves)


@pytest.mark.parametrize("profile", PROFILES, ids=lambda profile: profile.name)
async def test_folder_becomes_the_dag_that_everybody_makes_of_it(bench, tmp_path: Path, profile: Profile) -> None:
    write_tree(tmp_path / "tree", TREE)
    added = await add_path(bench.ingest, tmp_path / "tree", AddOptions(profile=profile, copies=3, priority=7))
    blocks: Blocks = {}
    built = build_tree(blocks, TREE, profile)
    assert root_of(added, profile) == built.cid
    assert (added.target.path, added.target.copies, added.target.priority) == ("tree", 3, 7)
    assert added.size_bytes == built.content_bytes
    assert await bench.held(added) == {Held.CACHED: added.leaf_count}


async def test_link_that_is_named_is_followed_and_links_below_are_kept(bench, tmp_path: Path) -> None:
    write_tree(tmp_path / "real", {"x": b"x", "out@": b"/nowhere"})
    (tmp_path / "alias").symlink_to("real")
    added = await add_path(bench.ingest, tmp_path / "alias", AddOptions())
    assert root_of(added) == build_tree({}, {"x": b"x", "out@": b"/nowhere"}).cid
    assert added.target.path == "alias"


async def test_name_may_be_given(bench, tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(b"x")
    assert (await add_path(bench.ingest, tmp_path / "x", AddOptions(name="talks/1"))).target.path == "talks/1"
    with pytest.raises(UsageError, match="at most"):
        await add_path(bench.ingest, tmp_path / "x", AddOptions(name="n" * 1025))


async def test_names_that_are_no_text_are_escaped(bench, tmp_path: Path) -> None:
    folder = tmp_path / "odd\udcff"
    folder.mkdir()
    (folder / "\udcfe").touch()
    (folder / "good").touch()
    added = await add_path(bench.ingest, folder, AddOptions())
    assert added.target.path == "odd%FF~214c1a9b"
    assert [ingested.item.path for ingested in added.files if ingested.built] == [(b"good",), (b"\xfe",)]
    with pytest.raises(UsageError, match="no text"):
        await add_path(bench.ingest, tmp_path, AddOptions(name="\ud800"))


@pytest.mark.slow
async def test_progress_rises_to_the_total(bench, tmp_path: Path) -> None:
    write_tree(tmp_path / "t", {f"f{number}": content(f"{number}", 7 * MIB) for number in range(9)})
    await add_path(bench.ingest, tmp_path / "t", AddOptions(), bench.progress.append)
    done = [each.bytes_done for each in bench.progress]
    assert done == sorted(done)
    assert len(done) > 3
    assert bench.progress[-1].bytes_done == bench.progress[-1].bytes_total == 63 * MIB
    assert bench.progress[-1].files_done == 9


async def test_what_is_there_already_is_not_stored_twice(bench, tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(content("x", 3 * MIB))
    await add_path(bench.ingest, tmp_path / "x", AddOptions())
    used = bench.storage.usage().used_bytes
    (tmp_path / "y").write_bytes(content("x", 3 * MIB))
    await add_path(bench.ingest, tmp_path / "y", AddOptions())
    assert bench.storage.usage().used_bytes == used


async def test_no_reservation_or_checkpoint_is_left_after_an_add(bench, tmp_path: Path) -> None:
    write_tree(tmp_path / "tree", TREE)
    before = len(asyncio.all_tasks())
    await add_path(bench.ingest, tmp_path / "tree", AddOptions())
    assert bench.storage.usage().reserved_bytes == 0
    assert await bench.storage.load_state(b"ingest/") == {}
    assert len(asyncio.all_tasks()) == before


@pytest.mark.slow
async def test_two_concurrent_adds_do_not_mix(bench, tmp_path: Path) -> None:
    for name in "abcd":
        (tmp_path / name).write_bytes(content(name, 9 * MIB))
    added = await asyncio.gather(*(add_path(bench.ingest, tmp_path / name, AddOptions()) for name in "abcd"))
    assert [root_of(each) for each in added] == [build_file({}, content(name, 9 * MIB)).cid for name in "abcd"]


# --- refusals -------------------------------------------------------------------------------------------------------


async def test_more_than_fits_is_refused_before_anything_is_stored(make_bench, tmp_path: Path) -> None:
    bench = make_bench(capacity_bytes=10 * MIB)
    await bench.storage.open(lambda keys: None)
    (tmp_path / "x").write_bytes(content("x", 12 * MIB))
    with pytest.raises(
        StorageFullError, match=r"(?s)no room for x: 2.1 MB are missing. Nothing was stored.*capacity.*ralnode rm"
    ):
        await add_path(bench.ingest, tmp_path / "x", AddOptions())
    usage = bench.storage.usage()
    assert (usage.used_bytes, usage.reserved_bytes, usage.block_count) == (0, 0, 0)
    assert (await add_path(bench.ingest, tmp_path / "x", AddOptions(link=True))).size_bytes == 12 * MIB


async def test_refusal_of_a_linked_add_does_not_advise_to_link(make_bench, tmp_path: Path) -> None:
    bench = make_bench(capacity_bytes=100)
    await bench.storage.open(lambda keys: None)
    (tmp_path / "x").write_bytes(content("x", 12 * MIB))
    with pytest.raises(StorageFullError) as caught:
        await add_path(bench.ingest, tmp_path / "x", AddOptions(link=True))
    assert "--link" not in str(caught.value)


async def test_path_that_is_not_there_is_named(bench, tmp_path: Path) -> None:
    for path in (tmp_path / "nowhere", tmp_path / "loop"):
        if path.name == "loop":
            path.symlink_to("loop")
        with pytest.raises(NotFoundError, match=path.name):
            await add_path(bench.ingest, path, AddOptions())


async def test_pipe_in_a_folder_is_refused_and_named(bench, tmp_path: Path) -> None:
    write_tree(tmp_path / "t", {"x": b"x"})
    os.mkfifo(tmp_path / "t" / "pipe")
    with pytest.raises(UsageError, match="pipe"):
        await add_path(bench.ingest, tmp_path / "t", AddOptions())


async def test_file_that_may_not_be_read_is_named(bench, tmp_path: Path) -> None:
    files = {"x": b"x", "secret": b"y"}
    write_tree(tmp_path / "t", files)
    await add_path(bench.ingest, tmp_path / "t", AddOptions())  # imports what an add needs
    with as_plain_user() as folder:
        write_tree(folder / "t", files)
        (folder / "t" / "secret").chmod(0)
        with pytest.raises(LocalError, match=r"secret.*Permission denied"):
            await add_path(bench.ingest, folder / "t", AddOptions())


async def test_folders_too_deep_are_refused(bench, tmp_path: Path) -> None:
    local_path = tmp_path
    for _ in range(130):
        local_path = local_path / "d"
    local_path.mkdir(parents=True)
    with pytest.raises(UsageError, match="deep"):
        await add_path(bench.ingest, tmp_path / "d", AddOptions())


class InterferingStorage(MemoryStorage):
    """Does something to the user's files while an add is going on."""

    interfere = staticmethod(lambda: None)

    async def put(self, blocks, reservation=None, written=None, *, staged=False) -> None:  # type: ignore[no-untyped-def]
        self.interfere()
        await super().put(blocks, reservation, written, staged=staged)

    async def link(self, path, slices) -> None:  # type: ignore[no-untyped-def]
        self.interfere()
        await super().link(path, slices)


@pytest.mark.slow
@pytest.mark.parametrize("link", [False, True])
@pytest.mark.parametrize("change", ["append", "truncate", "touch", "replace"])
async def test_file_that_changes_while_it_is_read_is_refused(
    make_bench, tmp_path: Path, change: str, link: bool
) -> None:
    storage = InterferingStorage(1 << 30)
    await storage.open(lambda keys: None)
    bench = make_bench(storage)
    file = tmp_path / "log"
    file.write_bytes(content("log", 50 * MIB))

    def interfere() -> None:
        storage.interfere = lambda: None
        if change == "append":
            with file.open("ab") as out:
                out.write(b"more")
        elif change == "truncate":
            os.truncate(file, 49 * MIB)
        elif change == "touch":
            os.utime(file, ns=(1, 1))
        else:
            (tmp_path / "new").write_bytes(content("other", 50 * MIB))
            (tmp_path / "new").replace(file)

    storage.interfere = interfere
    with pytest.raises(LocalError, match="log changed while it was being read"):
        await add_path(bench.ingest, file, AddOptions(link=link))
    assert storage.usage().reserved_bytes == 0


@pytest.mark.slow
async def test_failing_disk_ends_the_add_with_its_error(bench, tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(content("x", 50 * MIB))
    bench.storage.faults.next_put = StorageFullError("the disk is full")
    with pytest.raises(StorageFullError, match="the disk is full"):
        await add_path(bench.ingest, tmp_path / "x", AddOptions())
    assert bench.storage.usage().reserved_bytes == 0


class Stuck(MemoryStorage):
    """Stores nothing until it is told to."""

    def __init__(self, capacity_bytes: int) -> None:
        super().__init__(capacity_bytes)
        self.go = asyncio.Event()
        self.asked = asyncio.Event()
        self.waiting_bytes = 0

    async def put(self, blocks, reservation=None, written=None, *, staged=False) -> None:  # type: ignore[no-untyped-def]
        self.waiting_bytes += sum(len(block.data) for block in blocks)
        self.asked.set()
        await self.go.wait()
        await super().put(blocks, reservation, written, staged=staged)


@pytest.mark.parametrize("copies", [-1, 0, 17])
async def test_copies_that_cannot_be_kept_are_refused(make_bench, tmp_path: Path, copies: int) -> None:
    bench = make_bench()
    (tmp_path / "x").write_bytes(b"x")
    with pytest.raises(UsageError, match=f"{copies} copies: from 1 to 16.*Nothing was stored"):
        await add_path(bench.ingest, tmp_path / "x", AddOptions(copies=copies))
    assert bench.storage.usage().block_count == 0


@pytest.mark.slow
async def test_slow_disk_stops_the_reading(make_bench) -> None:
    """Reading an upload pauses at the memory limit, however long the disk takes."""
    storage = Stuck(1 << 30)
    await storage.open(lambda keys: None)
    bench = make_bench(storage)
    sent_bytes = 0
    idle = asyncio.Event()

    async def chunks():  # type: ignore[no-untyped-def]
        nonlocal sent_bytes
        for chunk in key_stream("slow", 200 * MIB):
            sent_bytes += len(chunk)
            yield chunk
        idle.set()

    async def entries():  # type: ignore[no-untyped-def]
        yield UploadEntry("", "file", 200 * MIB, chunks=chunks())

    task = asyncio.create_task(bench.ingest.add_tree("slow", entries(), uploaded_totals(200 * MIB, 1), AddOptions()))
    with watching(task):
        await until(lambda: storage.asked.is_set() and sent_bytes >= 20 * MIB)
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(idle.wait(), 1)
    assert sent_bytes <= 60 * MIB
    storage.go.set()
    assert (await task).size_bytes == 200 * MIB


@pytest.mark.slow
async def test_cancelled_add_leaves_nothing_running(make_bench, tmp_path: Path) -> None:
    storage = Stuck(1 << 30)
    await storage.open(lambda keys: None)
    bench = make_bench(storage)
    (tmp_path / "x").write_bytes(content("x", 50 * MIB))
    before = len(asyncio.all_tasks())
    task = asyncio.create_task(add_path(bench.ingest, tmp_path / "x", AddOptions()))
    with watching(task):
        await until(storage.asked.is_set, pause_seconds=0.001)
    task.cancel()
    storage.go.set()  # what the store has taken it stores, and the room for it is reserved until then
    with pytest.raises(asyncio.CancelledError):
        await task
    assert len(asyncio.all_tasks()) == before
    assert storage.usage().reserved_bytes == 0
