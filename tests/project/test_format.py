"""The page about the disk is enough to read one: its script gets files back from a node's data folder, without ralnode."""

import os
import re
import sqlite3
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from disks.pulled_disks import Disks, Run, code, recover
from pools.home_nodes import Home
from pools.local_adds import add_path
from samples.memory_dags import SMALL, file_of, folder_of

from ralnode.api import Block, Facts
from ralnode.api.limits import MIB
from ralnode.dag import cid
from ralnode.dag.profile import Profile
from ralnode.encoding import dagcbor
from ralnode.files.ingest import AddOptions
from ralnode.namespace.model.rows import encode_facts
from ralnode.namespace.snapshots.changes import add_snapshot
from ralnode.namespace.write.batch import WriteBatch
from ralnode.testing.content import content
from ralnode_storage_sqlite.carfile import HEADER

pytestmark = pytest.mark.slow

LARGE = Profile("large", chunk_bytes=MIB, max_links=1024)


async def add(folder: Path, unfinished: Path, data: Path, home: Path) -> None:
    """By a real node that runs for as long as this takes. `unfinished` is stored, but the node stops before it has a name."""

    def upload(writing: WriteBatch) -> None:
        """Give a file the facts of an upload through S3."""
        row = writing.table.shown_at(f"{folder.name}/empty")
        writing.put(row.path, row.content, encode_facts(Facts(1, etag="abc")))

    async with Home(home).node("attic", **{"node.data_dir": str(data)}) as node:
        await node.publish(await add_path(node.ingest, folder, AddOptions(folder.name)))
        await node.namespace_db.change(upload)
        await node.namespace_db.change(partial(add_snapshot, folder=folder.name, name="left-out", random_id="0" * 16))
        await add_path(node.ingest, unfinished, AddOptions(unfinished.name))


def tree(folder: Path) -> dict[str, bytes | str | None]:
    found: dict[str, bytes | str | None] = {}
    for path in sorted(folder.rglob("*")):
        name = str(path.relative_to(folder))
        found[name] = str(path.readlink()) if path.is_symlink() else path.read_bytes() if path.is_file() else None
    return found


async def test_the_script_of_the_page_reads_a_pulled_disk(tmp_path: Path) -> None:
    photos = tmp_path / "photos"
    (photos / "2026 été").mkdir(parents=True)
    (photos / "film.mp4").write_bytes(content("film", 3_500_000))
    (photos / "empty").touch()
    (photos / "2026 été" / "a & b.txt").write_text("hello")
    (photos / "newest").symlink_to("film.mp4")
    for name in ("K\udcf6ln.jpg", "Icon\r", "50%25~00000000.txt"):
        (photos / name).write_text("odd")
    (photos / "to\tit").symlink_to("./K\udcf6ln.jpg")
    (photos / "nothing yet").mkdir()
    os.utime(photos / "film.mp4", (1_500_000_000, 1_500_000_000))
    (tmp_path / "unfinished").write_bytes(content("unfinished", 1_500_000))
    await add(photos, tmp_path / "unfinished", tmp_path / "data", tmp_path)

    before = tree(tmp_path / "data")
    for _ in range(2):  # the second time into what the first has written
        done = recover(tmp_path / "out", tmp_path / "data")
        assert (done.exit_code, done.out, done.err) == (0, "", "")
    assert tree(tmp_path / "data") == before
    assert [each.name for each in (tmp_path / "out").iterdir()] == ["photos"]
    assert tree(tmp_path / "out" / "photos") == tree(photos)
    assert (tmp_path / "out/photos/film.mp4").stat().st_mtime == 1_500_000_000
    assert not (tmp_path / "out/photos/empty").stat().st_mode & 0o111
    with closing(sqlite3.connect(tmp_path / "data" / "index.db")) as index:
        kinds = {kind: size_bytes for kind, _, size_bytes in index.execute(code("sql"))}
    assert kinds.keys() == {"copy", "staged"}
    assert kinds["copy"] > 3_500_000 > kinds["staged"] > 1_500_000


def files_in(folder: Path) -> dict[str, bytes | str | None]:
    return {name: data for name, data in tree(folder).items() if data is not None}


def listed(run: Run, target: Path) -> set[str]:
    return set(re.findall(f"^'{target}/(.*)': ", run.out, re.MULTILINE))


def test_the_script_saves_what_the_disks_at_hand_have_and_lists_the_rest(tmp_path: Path) -> None:
    disks, out = Disks(tmp_path, 3), tmp_path / "out"
    files = {f"small/{number}": content(f"small {number}", 100 + 700 * number) for number in range(6)}
    for path, data in files.items():
        disks.add(path, [data], SMALL)
    files["film"] = content("film", 12 * 4096)
    disks.add("film", [files["film"][at : at + 4096] for at in range(0, 12 * 4096, 4096)], SMALL)
    disks.close()

    run = recover(out, *disks.folders[:2])
    assert (run.exit_code, run.err, listed(run, out)) == (1, "", {"small/2", "small/5", "film"})
    assert files_in(out) == {path: data for path, data in files.items() if path not in listed(run, out)}

    run = recover(out, *disks.folders)
    assert (run.exit_code, run.out, files_in(out)) == (0, "", files)


def test_a_file_whose_mode_is_null_stays_readable(tmp_path: Path) -> None:
    """A version that was brought back through S3 has such facts."""
    disks = Disks(tmp_path, 1)
    disks.add("note", [b"text"], SMALL)
    disks.close()
    with closing(sqlite3.connect(disks.folders[0] / "names.db")) as db, db:
        db.execute("UPDATE rows SET facts = ?", (dagcbor.encode([0, False, "", "", "", [], None]),))
    assert recover(tmp_path / "out", *disks.folders).exit_code == 0
    assert (tmp_path / "out/note").stat().st_mode & 0o400


def test_a_folder_that_came_by_cid_is_saved_without_its_lost_files(tmp_path: Path) -> None:
    inner = {name: file_of(content(name, 10_000)) for name in ("a", "lost", "z", "~~")}
    made, disks, out = folder_of(inner), Disks(tmp_path, 1), tmp_path / "out"
    lost = list(inner["lost"].blocks)[-1]
    top = made.blocks[made.root].replace(b"\x12\x02~~", b"\x12\x02..")  # a name that we would not write
    blocks = {**made.blocks, cid.make(cid.DAG_PB, top): top}
    disks.store(Block(key, data) for key, data in blocks.items() if key != lost)
    disks.name("album", cid.to_v0(cid.make(cid.DAG_PB, top)), kind=4)
    disks.close()
    run = recover(out, *disks.folders)
    assert (run.exit_code, listed(run, out)) == (1, {"album/lost", "album/.."})
    assert files_in(out) == {f"album/{name}": inner[name].content for name in "az"}


def test_damage_costs_only_the_blocks_that_no_other_disk_has(tmp_path: Path) -> None:
    files = {name: content(name, 300_000) for name in "abcdefgh"}
    one, other = Disks(tmp_path / "one", 1), Disks(tmp_path / "other", 1)
    for name, data in files.items():
        one.add(name, [data], LARGE)
    other.add("c", [files["c"]], LARGE)
    one.close()
    other.close()
    segment = one.folders[0] / "segments/000001.car"
    damaged = bytearray(segment.read_bytes())
    damaged[damaged.index(files["a"]) - 37] |= 0x40  # its length now reaches over the next records
    damaged[damaged.index(files["c"]) + 5] ^= 1
    segment.write_bytes(damaged[:-1])
    (other.folders[0] / "names.db").write_bytes(b"no database" * 100)

    run = recover(tmp_path / "out", *one.folders, *other.folders, tmp_path / "typo")
    assert (run.exit_code, run.err, listed(run, tmp_path / "out")) == (1, "", {"a", "h"})
    assert "other/disk0/names.db" in run.out and "typo/segments" in run.out
    assert files_in(tmp_path / "out") == {name: files[name] for name in "bcdefg"}


def test_a_record_is_found_wherever_the_window_of_the_scan_ends(tmp_path: Path) -> None:
    for shift in (0, 1, 3, 4, 5, 39):
        disks, out = Disks(tmp_path / str(shift), 1), tmp_path / str(shift) / "out"
        filler = bytes(MIB + 4 - shift - len(HEADER) - 39 - 1)  # the next CID begins `shift` before the second window
        disks.add("filler", [filler], LARGE)
        disks.add("edge", [b"edge"], LARGE)
        disks.close()
        assert recover(out, *disks.folders).exit_code == 0
        assert (out / "edge").read_bytes() == b"edge"


@pytest.mark.parametrize(("chunk_bytes", "count"), [(MIB, 128), (1024, 32_768)])
def test_the_script_holds_no_content_and_reads_each_byte_twice(tmp_path: Path, chunk_bytes: int, count: int) -> None:
    disks, profile = Disks(tmp_path, 2), Profile("test", chunk_bytes=chunk_bytes, max_links=1024)
    disks.add("film", (number.to_bytes(chunk_bytes) for number in range(count)), profile)
    disks.close()
    run = recover(tmp_path / "out", *disks.folders)
    assert (run.exit_code, (tmp_path / "out/film").stat().st_size) == (0, chunk_bytes * count)
    assert run.peak_bytes < 64 * MIB
    assert run.read_bytes < 2.5 * chunk_bytes * count
