"""Refusals at the door: another's folder, a missing disk, a newer schema. Each changes nothing. What heals by itself instead is
in test_recovery.py."""

from __future__ import annotations

import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from ralnode.api import Held, StorageError
from ralnode.testing.store_under_test import keys_of, make_block, make_blocks

Open = Callable[..., Awaitable[Any]]


@pytest.fixture
async def filled(open_store: Open, tmp_path: Path) -> Path:
    """A closed store with ten blocks."""
    store = await open_store()
    await store.put(make_blocks(10, 20_000))
    await store.close()
    return tmp_path / "store"


def snapshot(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


async def refused(open_store: Open, folder: Path, match: str, **how: Any) -> None:
    before = snapshot(folder)
    with pytest.raises(StorageError, match=match) as caught:
        await open_store(**how)
    assert "Nothing was changed" in str(caught.value)
    assert snapshot(folder) == before


async def test_the_folder_of_another_node_is_refused(open_store: Open, filled: Path) -> None:
    await refused(open_store, filled, "belongs to another node.*rm .*/segments/NODE", node="somebody else")


async def test_a_node_that_lost_its_key_takes_over_its_blocks_by_the_command_that_the_refusal_names(
    open_store: Open, filled: Path
) -> None:
    (filled / "segments/NODE").unlink()
    assert (await open_store(node="new key")).usage().block_count == 10


async def test_a_damaged_marker_is_nobody_elses(open_store: Open, filled: Path) -> None:
    text = (filled / "segments/NODE").read_bytes()
    for damaged in (b"", text[:40], b"\xff" * 200):
        (filled / "segments/NODE").write_bytes(damaged)
        store = await open_store()
        assert store.usage().block_count == 10
        await store.close()
        assert (filled / "segments/NODE").read_bytes() == text


async def test_an_unmounted_segment_disk_is_not_an_empty_store(open_store: Open, filled: Path) -> None:
    (filled / "segments").rename(filled / "elsewhere")
    (filled / "segments").mkdir()
    await refused(open_store, filled, "10 blocks.*is a disk not mounted")
    (filled / "segments").rmdir()
    (filled / "elsewhere").rename(filled / "segments")
    store = await open_store()
    assert store.usage().block_count == 10


async def test_a_newer_schema_is_refused_in_the_words_of_the_manual(open_store: Open, filled: Path) -> None:
    with sqlite3.connect(filled / "index.db") as index:
        index.execute("UPDATE meta SET value = 4 WHERE name = 'schema'")
    index.close()
    with pytest.raises(StorageError) as caught:
        await open_store()
    assert str(caught.value) == (
        f"cannot open storage {filled / 'index.db'}: made by a newer ralnode (schema 4, this one knows 2). "
        "Nothing was changed. Upgrade ralnode, or point [node] data_dir elsewhere."
    )


async def test_a_newer_schema_is_not_rebuilt_over(make_store: Any, open_store: Open, filled: Path) -> None:
    with sqlite3.connect(filled / "index.db") as index:
        index.execute("UPDATE meta SET value = 4 WHERE name = 'schema'")
    index.close()
    with pytest.raises(StorageError, match="newer ralnode"):
        await make_store(filled).rebuild_index(lambda done, total: None)


async def test_two_stores_cannot_share_a_folder(open_store: Open, make_store: Any) -> None:
    store = await open_store()
    second = make_store(store._dir.data_dir)
    with pytest.raises(StorageError, match="another process has it open"):
        await second.open(lambda keys: None)
    with pytest.raises(StorageError, match="another process has it open"):
        await second.rebuild_index(lambda done, total: None)
    with pytest.raises(StorageError, match="open already"):
        await store.open(lambda keys: None)
    await store.close()
    await second.open(lambda keys: None)
    await second.close()


@pytest.mark.slow
def test_the_lock_holds_against_another_process_and_dies_with_it(tmp_path: Path) -> None:
    script = (
        "import sys, pathlib\nfrom ralnode_storage_sqlite.store_dir import StoreDir\nfrom ralnode_storage_sqlite.disk import Disk\n"
        "StoreDir(pathlib.Path(sys.argv[1]), bytes(32), Disk()).lock()\nprint('locked', flush=True)\nsys.stdin.read()\n"
    )
    run = [sys.executable, "-c", script, str(tmp_path)]
    with subprocess.Popen(run, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as first:
        assert first.stdout is not None
        assert first.stdout.readline() == b"locked\n"
        second = subprocess.run(run, capture_output=True, stdin=subprocess.DEVNULL, check=False)
        assert b"another process has it open" in second.stderr
        first.kill()
    third = subprocess.run(run, capture_output=True, stdin=subprocess.DEVNULL, check=True)
    assert third.stdout == b"locked\n"


async def test_a_folder_that_cannot_be_made_is_refused(open_store: Open, tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"")
    with pytest.raises(StorageError, match="Not a directory"):
        await open_store(data_dir=tmp_path / "file" / "store")


async def test_an_empty_index_without_its_marker_is_just_new(open_store: Open, tmp_path: Path) -> None:
    await (await open_store()).close()
    shutil.rmtree(tmp_path / "store/segments")
    store = await open_store()
    await store.put([make_block(1)])
    assert (tmp_path / "store/segments/NODE").read_text().startswith("this is a ralnode store")


async def test_bytes_behind_the_last_indexed_record_are_cut_off(open_store: Open, filled: Path) -> None:
    segment, orphan = filled / "segments/000001.car", filled / "segments/000002.car"
    size = segment.stat().st_size
    with segment.open("ab") as file:
        file.write(b"half a record" * 1000)
    orphan.write_bytes(b"a segment begun and never acknowledged")
    store = await open_store()
    assert segment.stat().st_size == size
    assert not orphan.exists()
    await store.put(make_blocks(2, 20_000, first_seed=50))
    assert await store.get_many(keys_of(make_blocks(10, 20_000))) == [b.data for b in make_blocks(10, 20_000)]


async def test_a_segment_cut_short_loses_just_the_blocks_behind_its_end(open_store: Open, filled: Path) -> None:
    """No crash of ours does this: the disk said that it had synced and had not."""
    blocks, lost = make_blocks(10, 20_000), []
    with (filled / "segments/000001.car").open("r+b") as file:
        file.truncate(3 * 20_000)
    store = await open_store(lost=lost)
    assert sorted(lost) == sorted(keys_of(blocks[2:]))
    assert await store.held(keys_of(blocks)) == [Held.COPY] * 2 + [Held.NO] * 8
    await store.put(blocks)
    await store.close()
    again = await open_store(lost=lost)
    assert await again.get_many(keys_of(blocks)) == [block.data for block in blocks]
    assert len(lost) == 8


INDEX_DAMAGE = {
    "a column's name": lambda data: data.replace(b"punched_bytes", b"qunched_bytes"),
    "the file's signature": lambda data: b"X" + data[1:],
    "the version for writing": lambda data: data[:18] + b"\x06" + data[19:],
}


def damage_index(folder, part):
    (folder / "index.db").write_bytes(INDEX_DAMAGE[part]((folder / "index.db").read_bytes()))


@pytest.mark.parametrize("part", INDEX_DAMAGE)
async def test_a_damaged_index_is_not_rebuilt_while_its_segments_are_unmounted(open_store, filled, part):
    damage_index(filled, part)
    damaged = (filled / "index.db").read_bytes()
    (filled / "segments").rename(filled / "elsewhere")
    for _ in range(2):
        with pytest.raises(StorageError, match=r"is a disk not mounted.*lost for good, run `ralnode rebuild-index`"):
            await open_store()
        assert (filled / "index.db").read_bytes() == damaged
        assert list((filled / "segments").iterdir()) == []


async def test_an_index_that_cannot_be_opened_names_the_command_that_mends_it(open_store, make_store, filled):
    damage_index(filled, "the version for writing")
    with pytest.raises(StorageError, match="run `ralnode rebuild-index`"):
        await open_store()
    assert await make_store(filled).rebuild_index(lambda done, total: None) == 10


async def test_an_index_that_a_power_cut_garbled_in_the_first_start_is_rebuilt(open_store, tmp_path, monkeypatch):
    def cut_power(connection, path, announce):
        raise OSError("the power is off")

    with monkeypatch.context() as patch:
        patch.setattr("ralnode_storage_sqlite.schema.prepare", cut_power)
        with pytest.raises(StorageError, match="the power is off"):
            await open_store()
    (tmp_path / "store/index.db").write_bytes(b"garbage" * 1000)
    assert (await open_store()).usage().block_count == 0
