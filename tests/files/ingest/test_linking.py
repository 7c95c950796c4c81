"""Adding by reference: no second copy, cheap to add again, honest about what cannot be linked."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import pytest
from names.described import leaves_of, root_of
from pools.local_adds import add_path
from samples.folder_dags import build_tree
from stand_ins.memory_storage import MemoryStorage

from ralnode.api import Held, LocalError, UsageError
from ralnode.api.limits import MIB
from ralnode.dag.profile import POC_TOOL, V0_2015, V1_2025, Profile
from ralnode.files.ingest import AddOptions
from ralnode.files.ingest.model import UploadEntry
from ralnode.files.ingest.part_sources import batched, linked_work
from ralnode.files.ingest.resume import Checkpoints
from ralnode.localfs.hashing import Hasher, Part, Span
from ralnode.localfs.model import PassedFile
from ralnode.testing.content import build_file, content

LINK = AddOptions(link=True)


def lend(path: Path) -> PassedFile:
    return PassedFile(os.open(path, os.O_RDONLY))


@pytest.mark.parametrize("profile", [V1_2025, POC_TOOL], ids=lambda profile: profile.name)
async def test_linked_file_takes_no_room_and_is_read_back(bench, tmp_path: Path, profile: Profile) -> None:
    data = content("film", 9 * MIB + 5)
    (tmp_path / "film").write_bytes(data)
    added = await add_path(bench.ingest, tmp_path / "film", AddOptions(link=True, profile=profile))
    blocks: dict[bytes, bytes] = {}
    assert root_of(added) == build_file(blocks, data, profile).cid
    count = added.leaf_count
    assert await bench.held(added) == {Held.LINKED: count}
    assert bench.storage.usage().used_bytes < 5000
    assert [await bench.storage.get(key) for key in blocks] == list(blocks.values())


async def test_folder_with_everything_in_it_is_linked(bench, tmp_path: Path) -> None:
    top = tmp_path / "t"
    (top / "d").mkdir(parents=True)
    (top / "d" / "x").write_bytes(b"x" * 100)
    (top / "empty").write_bytes(b"")
    (top / "link").symlink_to("d/x")
    (top / "same").write_bytes(b"x" * 100)
    added = await add_path(bench.ingest, top, LINK)
    assert root_of(added) == build_tree({}, {"d/x": b"x" * 100, "empty": b"", "link@": b"d/x", "same": b"x" * 100}).cid
    assert await bench.held(added) == {Held.LINKED: 2, Held.CACHED: 1}


async def test_profile_with_wrapped_leaves_cannot_be_linked(bench, tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(b"x")
    with pytest.raises(UsageError, match="wrap the content"):
        await add_path(bench.ingest, tmp_path / "x", AddOptions(link=True, profile=V0_2015))
    assert bench.storage.usage().block_count == 0


async def test_unchanged_files_are_not_read_again(bench, tmp_path: Path) -> None:
    top = tmp_path / "t"
    top.mkdir()
    for number in range(50):
        (top / f"{number}").write_bytes(content(f"{number}", 100_000))
    first = await add_path(bench.ingest, top, LINK)
    assert first.reused_bytes == 0
    second = await add_path(bench.again().ingest, top, LINK)
    assert root_of(second) == root_of(first)
    assert root_of(second) == root_of(first) and await bench.held(first) == {Held.LINKED: first.leaf_count}
    assert second.reused_bytes == 5_000_000


async def test_changed_file_is_read_again_and_the_others_are_not(bench, tmp_path: Path) -> None:
    top = tmp_path / "t"
    top.mkdir()
    for name in "abc":
        (top / name).write_bytes(content(name, 100_000))
    await add_path(bench.ingest, top, LINK)
    (top / "b").write_bytes(content("new", 100_000))
    os.utime(top / "b", ns=(5, 5))
    again = await add_path(bench.again().ingest, top, LINK)
    tree = {"a": content("a", 100_000), "b": content("new", 100_000), "c": content("c", 100_000)}
    assert root_of(again) == build_tree({}, tree).cid
    assert again.reused_bytes == 200_000


async def test_checkpoint_of_a_file_whose_blocks_are_gone_is_not_used(bench, tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(content("x", 3 * MIB))
    first = await add_path(bench.ingest, tmp_path / "x", LINK)
    keys = leaves_of(first)
    await bench.storage.delete(keys[1:2])
    second = await add_path(bench.again().ingest, tmp_path / "x", LINK)
    assert root_of(second) == root_of(first) and await bench.held(first) == {Held.LINKED: first.leaf_count}
    await bench.storage.delete([*keys, root_of(first)])
    third = await add_path(bench.again().ingest, tmp_path / "x", LINK)
    assert root_of(third) == root_of(first) and await bench.held(first) == {Held.LINKED: first.leaf_count}


async def test_linking_does_not_count_as_having_a_copy(bench, tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(content("x", 3 * MIB))
    await add_path(bench.ingest, tmp_path / "x", LINK)
    kept = await add_path(bench.again().ingest, tmp_path / "x", AddOptions())
    assert kept.reused_bytes == 0
    assert await bench.held(kept) == {Held.CACHED: 3}
    assert bench.storage.usage().used_bytes >= 3 * MIB


async def test_the_lent_file_is_read_and_refused_when_its_name_leads_elsewhere_by_then(tmp_path: Path) -> None:
    """Size, time and inode number may be those of a file on another disk, so they do not tell whose content is read."""
    (tmp_path / "mine").write_bytes(b"mine")
    entry = UploadEntry("", "file", 4, origin=str(tmp_path / "mine"), lent=lend(tmp_path / "mine"))
    hasher, read = Hasher(V1_2025, link=True), []

    async def hashing(work: Sequence[Span | Part]) -> list[Part]:
        read.append([span.lent for span in work if isinstance(span, Span)])
        (tmp_path / "mine").rename(tmp_path / "was mine")
        (tmp_path / "mine").write_bytes(b"them")
        return hasher.run(work)

    async def entries() -> AsyncIterator[UploadEntry]:
        yield entry

    work = linked_work(entries(), V1_2025, Checkpoints(MemoryStorage(MIB), V1_2025, link=True), failed={})
    jobs = batched(work, V1_2025, hashing)
    with pytest.raises(LocalError, match="changed while it was being read"):
        [await job async for job in jobs]
    assert read == [[entry.lent]]


async def test_linked_file_that_vanishes_is_retracted_when_it_is_read(bench, tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(content("x", 3 * MIB))
    added = await add_path(bench.ingest, tmp_path / "x", LINK)
    (tmp_path / "x").unlink()
    keys = leaves_of(added)
    assert await bench.storage.get_many(keys) == [None] * 3
    assert set(bench.lost) == set(keys)
