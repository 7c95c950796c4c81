"""An interrupted add resumes where it stopped, and never trusts a checkpoint that is out of date."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from pathlib import Path

import cbor2
import pytest
from names.described import root_of
from pools.local_adds import add_path
from samples.folder_dags import build_tree
from stand_ins.memory_storage import MemoryStorage

from ralnode.api import Block, Held, StorageError, UsageError
from ralnode.api.limits import MIB
from ralnode.dag import cid as cids
from ralnode.dag.build import Leaf
from ralnode.dag.profile import V0_2015, V1_2025, Profile
from ralnode.files.ingest import AddOptions, UploadEntry, UploadFile
from ralnode.files.ingest.ingest import uploaded_totals
from ralnode.files.ingest.resume import Checkpoints, forget_stale_checkpoints
from ralnode.localfs import dag_assembly
from ralnode.localfs.model import FILE, Item, Stamp
from ralnode.testing.content import build_file, content, key_stream

BIG = 90 * MIB


class FailingStorage(MemoryStorage):
    """Fails once, after so many bytes were handed to it."""

    left_bytes: int | None = None

    async def put(self, blocks, reservation=None, written=None, *, staged=False) -> None:  # type: ignore[no-untyped-def]
        self._use(sum(len(block.data) for block in blocks))
        await super().put(blocks, reservation, written, staged=staged)

    async def link(self, path, slices) -> None:  # type: ignore[no-untyped-def]
        self._use(sum(piece.length for piece in slices))
        await super().link(path, slices)

    def _use(self, size_bytes: int) -> None:
        if self.left_bytes is not None:
            self.left_bytes -= size_bytes
            if self.left_bytes < 0:
                self.left_bytes = None
                raise StorageError("the plug was pulled")


@pytest.fixture
async def failing_bench(make_bench):  # type: ignore[no-untyped-def]
    storage = FailingStorage(1 << 30)
    await storage.open(lambda keys: None)
    return make_bench(storage)


def write_big(path: Path, seed: str = "big") -> None:
    with path.open("wb") as out:
        for chunk in key_stream(seed, BIG):
            out.write(chunk)


def expected(profile: Profile, seed: str = "big") -> bytes:
    return build_file({}, content(seed, BIG), profile).cid


@pytest.mark.slow
@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize(
    ("profile", "link"), [(V1_2025, False), (V0_2015, False), (V1_2025, True)], ids=["v1", "v0", "linked"]
)
async def test_big_file_goes_on_at_its_last_checkpoint(
    failing_bench, tmp_path: Path, profile: Profile, link: bool
) -> None:
    write_big(tmp_path / "big")
    options = AddOptions(profile=profile, link=link)
    failing_bench.storage.left_bytes = 86 * MIB
    with pytest.raises(StorageError, match="plug"):
        await add_path(failing_bench.ingest, tmp_path / "big", options)
    again = failing_bench.again()
    added = await add_path(again.ingest, tmp_path / "big", options, again.progress.append)
    assert added.reused_bytes == 64 * MIB
    assert root_of(added) == expected(profile)
    assert await again.held(added) == {Held.LINKED if link else Held.CACHED: added.leaf_count}
    assert again.progress[-1].bytes_done == BIG
    notes = await failing_bench.storage.load_state(b"ingest/")
    assert [name for name in notes if not name.startswith(b"ingest/file/")] == []
    assert len(notes) == link


@pytest.mark.slow
async def test_finished_files_of_a_folder_are_not_read_again(failing_bench, tmp_path: Path) -> None:
    top = tmp_path / "t"
    top.mkdir()
    tree = {f"{number:02}": content(f"{number}", 5 * MIB) for number in range(16)}
    for name, data in tree.items():
        (top / name).write_bytes(data)
    failing_bench.storage.left_bytes = 70 * MIB
    with pytest.raises(StorageError, match="plug"):
        await add_path(failing_bench.ingest, top, AddOptions())
    added = await add_path(failing_bench.again().ingest, top, AddOptions())
    assert 20 * MIB <= added.reused_bytes <= 70 * MIB
    assert root_of(added) == build_tree({}, tree).cid
    assert await failing_bench.held(added) == {Held.CACHED: added.leaf_count}
    assert await failing_bench.storage.load_state(b"ingest/") == {}


@pytest.mark.slow
@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("change", ["content", "profile", "spoilt note", "half a note", "link"])
async def test_mismatched_checkpoint_is_not_used(failing_bench, tmp_path: Path, change: str) -> None:
    write_big(tmp_path / "big")
    failing_bench.storage.left_bytes = 86 * MIB
    with pytest.raises(StorageError, match="plug"):
        await add_path(failing_bench.ingest, tmp_path / "big", AddOptions())
    options, seed = AddOptions(), "big"
    if change == "content":
        write_big(tmp_path / "big", seed := "other")
        os.utime(tmp_path / "big", ns=(9, 9))
    elif change == "profile":
        options = AddOptions(profile=V0_2015)
    elif change == "link":
        options = AddOptions(link=True)
    else:
        notes = await failing_bench.storage.load_state(b"ingest/part/")
        spoilt = b"\xff" if change == "spoilt note" else cbor2.dumps([1, 36, b"x" * 36, bytes(8)])
        await failing_bench.storage.save_state(dict.fromkeys(notes, spoilt))
    added = await add_path(failing_bench.again().ingest, tmp_path / "big", options)
    assert added.reused_bytes == 0
    assert root_of(added) == expected(options.profile, seed)


async def test_the_checkpoints_of_a_changed_file_are_not_followed_by_those_of_its_old_content(
    failing_bench, monkeypatch
):
    monkeypatch.setattr(dag_assembly, "CHECKPOINT_BYTES", MIB)
    checkpoints = Checkpoints(failing_bench.storage, V1_2025, link=False)
    for mtime_ns, leaf_count in ((1, 3), (2, 1)):
        item, leaves = Item((), FILE, Stamp(4 * MIB, mtime_ns), "desk:/vault"), []
        for number in range(leaf_count):
            data = content(f"{mtime_ns} {number}", MIB)
            leaves.append(Leaf(cids.make(cids.RAW, data), MIB, MIB))
            await failing_bench.storage.put([Block(leaves[-1].cid, data)])
            output = dag_assembly.AssemblerOutput(checkpoints=[dag_assembly.Checkpoint(item, number, leaves[-1:])])
            await failing_bench.storage.save_state(await checkpoints.documents([output]))
        assert await checkpoints.leaves(item) == leaves


@pytest.mark.slow
async def test_checkpoint_of_evicted_blocks_is_detected(failing_bench, tmp_path: Path) -> None:
    write_big(tmp_path / "big")
    failing_bench.storage.left_bytes = 86 * MIB
    with pytest.raises(StorageError, match="plug"):
        await add_path(failing_bench.ingest, tmp_path / "big", AddOptions())
    first_leaf = build_file(blocks := {}, content("big", MIB)).cid
    assert await failing_bench.storage.delete([first_leaf]) == 1
    added = await add_path(failing_bench.again().ingest, tmp_path / "big", AddOptions())
    assert root_of(added) == expected(V1_2025)
    assert await failing_bench.held(added) == {Held.CACHED: 90}
    assert await failing_bench.storage.get(first_leaf) == blocks[first_leaf]


@pytest.mark.slow
async def test_interrupted_add_needs_room_only_for_the_rest(make_bench, tmp_path: Path) -> None:
    storage = FailingStorage(112 * MIB)
    await storage.open(lambda keys: None)
    bench = make_bench(storage)
    write_big(tmp_path / "big")
    storage.left_bytes = 86 * MIB
    with pytest.raises(StorageError, match="plug"):
        await add_path(bench.ingest, tmp_path / "big", AddOptions())
    await storage.close()
    await storage.open(lambda keys: None)
    assert (await add_path(bench.again().ingest, tmp_path / "big", AddOptions())).size_bytes == BIG


# --- uploads --------------------------------------------------------------------------------------------------------


async def upload(bench, seed: str, offset: int, *, size: int = BIG, piece_bytes: int = 3_000_001, **options):  # type: ignore[no-untyped-def]
    data = content(seed, BIG)

    async def chunks() -> AsyncIterator[bytes]:
        for start in range(offset, len(data), piece_bytes):
            yield data[start : start + piece_bytes]

    async def entries() -> AsyncIterator[UploadEntry]:
        yield UploadEntry("", "file", size, origin=f"host:/home/{seed}", mtime_ns=5, offset=offset, chunks=chunks())

    return await bench.ingest.add_tree(
        seed, entries(), uploaded_totals(BIG, 1, here_bytes=offset), AddOptions(**options)
    )


async def interrupted_upload(bench, seed: str = "big") -> int:  # type: ignore[no-untyped-def]
    bench.storage.left_bytes = 86 * MIB
    with pytest.raises(StorageError, match="plug"):
        await upload(bench, seed, 0)
    (offset,) = await bench.again().ingest.resume_offsets([UploadFile(f"host:/home/{seed}", BIG, 5)])
    return offset


@pytest.mark.slow
async def test_upload_resumes_at_the_offset_from_the_node(failing_bench) -> None:
    offset = await interrupted_upload(failing_bench)
    assert offset == 64 * MIB
    added = await upload(failing_bench.again(), "big", offset)
    assert root_of(added) == expected(V1_2025)
    assert added.reused_bytes == offset
    assert await failing_bench.held(added) == {Held.CACHED: 90}


@pytest.mark.slow
async def test_upload_may_begin_again_all_the_same(failing_bench) -> None:
    await interrupted_upload(failing_bench)
    added = await upload(failing_bench.again(), "big", 0)
    assert (root_of(added), added.reused_bytes) == (expected(V1_2025), 0)


@pytest.mark.slow
async def test_offset_is_only_for_the_same_file_and_profile(failing_bench) -> None:
    await interrupted_upload(failing_bench)
    files = [
        UploadFile("host:/home/big", BIG + 1, 5), UploadFile("host:/home/big", BIG, 6),
        UploadFile("host:/home/other", BIG, 5), UploadFile("", BIG, 5), UploadFile("host:/home/big", 10, 5),
    ]  # fmt: skip
    assert await failing_bench.ingest.resume_offsets(files) == [0] * 5
    assert await failing_bench.ingest.resume_offsets(
        [UploadFile("host:/home/big", BIG, 5)], AddOptions(profile=V0_2015)
    ) == [0]


@pytest.mark.slow
@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("offset", [1, 64 * MIB - 1, MIB, 89 * MIB, BIG])
async def test_offset_that_the_node_did_not_offer_is_refused(failing_bench, offset: int) -> None:
    await interrupted_upload(failing_bench)
    with pytest.raises(UsageError, match="cannot continue"):
        await upload(failing_bench.again(), "big", offset)


@pytest.mark.slow
async def test_finished_file_of_an_interrupted_folder_need_not_be_sent_again(failing_bench) -> None:
    data = {"a": content("a", 21 * MIB), "b": content("b", 60 * MIB)}

    async def entries(offsets: dict[str, int]) -> AsyncIterator[UploadEntry]:
        for name, each in data.items():

            async def chunks(name: str = name, each: bytes = each) -> AsyncIterator[bytes]:
                yield each[offsets[name] :]

            yield UploadEntry(
                name, "file", len(each), origin=f"h:/{name}", mtime_ns=1, offset=offsets[name], chunks=chunks()
            )

    failing_bench.storage.left_bytes = 70 * MIB
    with pytest.raises(StorageError, match="plug"):
        await failing_bench.ingest.add_tree("t", entries({"a": 0, "b": 0}), uploaded_totals(81 * MIB, 2), AddOptions())
    files = [UploadFile(f"h:/{name}", len(each), 1) for name, each in data.items()]
    offsets = dict(zip(data, await failing_bench.ingest.resume_offsets(files), strict=True))
    assert offsets["a"] == 21 * MIB
    added = await failing_bench.again().ingest.add_tree(
        "t", entries(offsets), uploaded_totals(81 * MIB, 2), AddOptions()
    )
    assert root_of(added) == build_tree({}, data).cid
    assert added.reused_bytes == sum(offsets.values())
    assert await failing_bench.storage.load_state(b"ingest/") == {}


# --- what may come in an upload -------------------------------------------------------------------------------------


async def send(bench, *listed: UploadEntry):  # type: ignore[no-untyped-def]
    async def entries() -> AsyncIterator[UploadEntry]:
        for each in listed:
            yield each

    return await bench.ingest.add_tree("t", entries(), uploaded_totals(100, len(listed)), AddOptions())


async def pieces(*listed: bytes) -> AsyncIterator[bytes]:
    for each in listed:
        yield each


async def test_uploaded_folder_is_the_local_one(bench) -> None:
    added = await send(
        bench,
        UploadEntry("", "directory"),
        UploadEntry("d", "directory"),
        UploadEntry("d/x", "file", 3, chunks=pieces(b"a", b"", b"bc")),
        UploadEntry("d/e", "file", 0),
        UploadEntry("h", "directory"),
        UploadEntry("l", "symlink", target="d/x"),
    )
    assert root_of(added) == build_tree({}, {"d/x": b"abc", "d/e": b"", "h": None, "l@": b"d/x"}).cid
    assert await bench.held(added) == {Held.CACHED: 2}


@pytest.mark.parametrize(
    ("size", "sent"), [(3, b""), (3, b"ab"), (3, b"abcd"), (0, b"x"), (5_000_000, b"x" * 4_999_999)]
)
async def test_file_that_is_not_as_long_as_announced_is_refused(bench, size: int, sent: bytes) -> None:
    with pytest.raises(UsageError, match="was announced with"):
        await send(bench, UploadEntry("x", "file", size, chunks=pieces(sent)))


@pytest.mark.parametrize(
    "entry",
    [UploadEntry("../x", "file"), UploadEntry("a//b", "file"), UploadEntry("/x", "file"), UploadEntry("a/..", "directory"),
     UploadEntry("x\0", "file"), UploadEntry("x", "device"), UploadEntry("x", "file", -1), UploadEntry("d/" * 200, "directory"),
     UploadEntry("n" * 2000, "file"), UploadEntry("./x", "symlink", target="y"),
     UploadEntry("\ud800", "file"), UploadEntry("x", "symlink", target="\ud800"), UploadEntry("x", "file", origin="\ud800")],
    ids=lambda entry: f"{entry.path[:9]!r} {entry.kind}",
)  # fmt: skip
async def test_entry_that_cannot_be_is_refused(bench, entry: UploadEntry) -> None:
    with pytest.raises(UsageError):
        await send(bench, entry)
    assert bench.storage.usage().reserved_bytes == 0


async def test_upload_that_breaks_off_publishes_nothing(bench) -> None:
    async def torn() -> AsyncIterator[bytes]:
        yield b"ab"
        raise ConnectionResetError

    with pytest.raises(ConnectionResetError):
        await send(bench, UploadEntry("x", "file", 5, chunks=torn()))
    assert bench.storage.usage().reserved_bytes == 0


@pytest.mark.slow
async def test_what_is_gone_after_a_day_is_neither_promised_nor_remembered(failing_bench) -> None:
    await interrupted_upload(failing_bench)
    await forget_stale_checkpoints(failing_bench.storage)
    assert len(await failing_bench.storage.load_state(b"ingest/")) == 2
    first = cids.make(cids.RAW, content("big", BIG)[:MIB])
    await failing_bench.storage.release([first])
    await failing_bench.storage.delete([first])
    assert await failing_bench.again().ingest.resume_offsets([UploadFile("host:/home/big", BIG, 5)]) == [0]
    await forget_stale_checkpoints(failing_bench.storage)
    assert not await failing_bench.storage.load_state(b"ingest/")


async def test_a_small_file_by_itself_costs_no_commits_for_a_checkpoint(bench, monkeypatch) -> None:  # type: ignore[no-untyped-def]
    saved: list[bytes] = []

    async def save_state(items) -> None:  # type: ignore[no-untyped-def]
        saved.extend(items)

    async def chunks() -> AsyncIterator[bytes]:
        yield b"small"

    async def entries() -> AsyncIterator[UploadEntry]:
        yield UploadEntry("", "file", 5, origin="/home/ann/small", chunks=chunks())

    monkeypatch.setattr(bench.storage, "save_state", save_state)
    added = await bench.ingest.add_tree("small", entries(), uploaded_totals(5, 1), AddOptions())
    assert (await bench.held(added), saved) == ({Held.CACHED: 1}, [])
