"""References into a file that is rewritten, also when its size, modification time and inode stay the same."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import pytest

from ralnode.api import Block, FileSlice, Held, Storage
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V1_2025

Open = Callable[..., Awaitable[Storage]]
A, B, C = (make_leaf(V1_2025, letter * 100)[1] for letter in (b"a", b"b", b"c"))


def write(path: Path, blocks: Sequence[Block], mtime_ns: int = 0) -> list[FileSlice]:
    path.write_bytes(b"".join(block.data for block in blocks))
    os.utime(path, ns=(0, mtime_ns))
    return [FileSlice(block.key, 100 * at, 100) for at, block in enumerate(blocks)]


async def test_a_rewrite_with_the_same_stamp_replaces_the_references(open_store: Open, tmp_path: Path) -> None:
    path, lost = tmp_path / "file", []
    store = await open_store(lost=lost)
    await store.link(path, write(path, [A, B]))
    await store.link(path, write(path, [B, C]))
    assert await store.held([A.key]) == [Held.NO]
    assert await store.get_many([A.key, B.key, C.key]) == [None, B.data, C.data]
    assert lost == [A.key]


async def test_a_new_file_does_not_rely_on_a_twin_that_was_rewritten(open_store: Open, tmp_path: Path) -> None:
    old, new, lost = tmp_path / "old", tmp_path / "new", []
    store = await open_store(lost=lost)
    await store.link(old, write(old, [A]))
    write(old, [B])
    await store.link(new, write(new, [A]))
    assert (await store.get(A.key), lost) == (A.data, [])


async def test_chmod_a_hard_link_and_other_chunks_keep_the_references(open_store: Open, tmp_path: Path) -> None:
    path, store, whole = tmp_path / "file", await open_store(), make_leaf(V1_2025, A.data + B.data)[1]
    await store.link(path, write(path, [A, B]))
    path.chmod(0o400)
    (tmp_path / "twin").hardlink_to(path)
    await store.link(path, [FileSlice(whole.key, 0, 200)])
    assert await store.get_many([A.key, B.key, whole.key]) == [A.data, B.data, whole.data]


@pytest.mark.parametrize(("copied", "edited", "warns"), [([A], [B], False), ([], [A, B], False), ([], [B], True)])
async def test_an_edit_warns_only_of_blocks_that_are_gone(
    open_store: Open,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    copied: list[Block],
    edited: list[Block],
    warns: bool,
) -> None:
    path, store = tmp_path / "file", await open_store()
    await store.link(path, write(path, [A]))
    await store.put(copied)
    await store.link(path, write(path, edited, mtime_ns=10**9))
    assert ("has changed since" in caplog.text) == warns


async def test_links_into_a_folder_that_is_given_up_leave_no_warning_and_no_quarantine(open_store, tmp_path, caplog):
    folder, lost, unlinked = tmp_path / "home/docs", [], []
    folder.mkdir(parents=True)
    store = await open_store(lost=lost)
    await store.link(folder / "file", write(folder / "file", [A, B]))
    await store.link(tmp_path / "home/docs2", write(tmp_path / "home/docs2", [C]))
    await store.put([B])
    await store.unlink_folder(folder, unlinked.extend)
    assert await store.held([A.key, B.key, C.key]) == [Held.NO, Held.COPY, Held.LINKED]
    assert (unlinked, lost) == ([A.key], [])
    await store.close()
    (folder / "file").unlink()  # the folder is now empty, like one that the service no longer sees
    store = await open_store()
    assert not [report async for report in store.verify()][-1].quarantined
    assert str(folder) not in caplog.text


async def test_a_suspended_link_outlasts_the_giving_up_of_its_folder(open_store, tmp_path):
    disk, store = tmp_path / "docs/disk", await open_store()
    disk.mkdir(parents=True)
    await store.link(disk / "file", write(disk / "file", [A]))
    (disk / "file").rename(tmp_path / "unplugged")
    assert await store.get(A.key) is None
    unlinked = []
    await store.unlink_folder(disk.parent, unlinked.extend)
    assert not unlinked
    (tmp_path / "unplugged").rename(disk / "file")
    assert [report async for report in store.verify()][-1].recovered_count == 1
    assert await store.get(A.key) == A.data
