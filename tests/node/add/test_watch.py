"""The watched folder: what lies there is added by reference, what changes gets a new version, what is gone stays and is named."""

import asyncio
import os
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from lone_writes import lone_writes
from named_files import Machine, MakeMachine

from ralnode.api import Block, BlockKey, Held, NodeInfo, RefusedError, Source
from ralnode.api.filenames import escape_name
from ralnode.api.limits import GIB
from ralnode.core.blocktable import ABSENT, BlockTable
from ralnode.dag import cid
from ralnode.names.adding import Outcome
from ralnode.names.writing import WriteRules
from ralnode.node.add import Added
from ralnode.node.add import watch as module
from ralnode.node.add.ingest import Ingest
from ralnode.node.add.publishing import publish
from ralnode.node.add.watch import Seeder
from ralnode.node.blocks.index import DagIndex
from ralnode.testing.content import content
from ralnode.testing.memory_storage import MemoryStorage

LATER = 3600 * 10**9


class Pool:
    """A node without its loop: its table of names, its store, and what was said."""

    def __init__(self, folder: Path, storage: MemoryStorage, machine: Machine) -> None:
        self.folder = folder
        self.storage = storage
        self.machine = machine
        machine.names.rules = WriteRules(default_copies=3)
        self.keeper = machine.keeper
        self.dag = DagIndex(storage)
        self.writes = lone_writes(storage, self.dag, machine.keeper)
        self.ingest = Ingest(self.writes)
        me = NodeInfo(machine.id, "pi", GIB)
        self.table = BlockTable()
        self.engine = SimpleNamespace(files=machine.files, me=me, table=self.table)
        self.gone: list[BlockKey] = []
        self.log: list[str] = []
        self.refuse = False
        self.now_ns = time.time_ns() + LATER
        """Everything was written long ago, unless a test says otherwise."""

    async def _prepare(self, _added: Added) -> None:
        if self.refuse:
            raise RefusedError("this machine's clock is wrong")

    async def publish(self, added: Added) -> Outcome:
        (outcome,) = await publish(self.writes, [added], self._prepare)
        self.log.append(f"+{outcome.path}")
        for found in self.machine.told[-1].blocks:
            source = self.machine.files.get(found.root)
            assert source is not None and found.leaves is not None
            self.table.put(source, found.leaves, found.held, is_certain=True)
        return outcome

    async def lost(self, keys: Sequence[BlockKey]) -> None:
        self.gone += keys
        self.table.set_held(cid.short_keys(keys), ABSENT)

    def source(self, path: str) -> Source:
        return next(source for source in self.machine.files.all() if source.name == path)

    async def linked_count(self, source: Source) -> int:
        return (await self.storage.held((await self.dag.leaf_keys(source)).keys)).count(Held.LINKED)

    def say(self, level: str, text: str) -> None:
        self.log.append(f"{level}: {text}")

    def seeder(self) -> Seeder:
        return Seeder(self.folder, self, lambda: self.now_ns)  # type: ignore[arg-type]

    async def started(self) -> Seeder:
        """As after a start, without the background."""
        made = self.seeder()
        await made._book.load()
        return made

    def names(self) -> dict[str, int]:
        return {name: entry.size_bytes for name, entry in self.machine.files.entries.items()}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    made = tmp_path / "sources"
    made.mkdir()
    (made / "film").write_bytes(content("film", 3_000_000))
    (made / "album").mkdir()
    (made / "album" / "one").write_bytes(content("one", 10_000))
    (made / "album" / "two").write_bytes(b"")
    (made / ".hidden").write_text("no")
    return made


@pytest.fixture
async def storage() -> MemoryStorage:
    made = MemoryStorage(GIB)
    await made.open(lambda keys: None)
    return made


@pytest.fixture
def pool(folder: Path, storage: MemoryStorage, attic: Machine) -> Iterator[Pool]:
    made = Pool(folder, storage, attic)
    yield made
    made.ingest.close()


async def test_every_entry_is_added_by_reference(pool: Pool, storage: MemoryStorage) -> None:
    assert not await (await pool.started()).look(full=True)
    assert pool.names() == {"film": 3_000_000, "album": 10_000}
    film = pool.source("film")
    assert film.copies == 3
    assert await pool.linked_count(film) == film.leaf_count
    assert storage.usage().used_bytes < 10_000, "the content was not copied"


async def test_what_was_seeded_before_is_not_added_again_after_a_restart(pool: Pool) -> None:
    await (await pool.started()).look(full=True)
    pool.log.clear()
    again = await pool.started()
    await again.look(full=True)
    await again.look(full=False)
    assert pool.log == []


async def test_a_changed_file_gets_a_new_version(pool: Pool, folder: Path) -> None:
    seeder = await pool.started()
    await seeder.look(full=True)
    pool.log.clear()
    (folder / "film").write_bytes(content("remake", 2_000_000))
    (folder / "album" / "one").write_bytes(b"1")
    await seeder.look(full=False)
    assert pool.log == ["+album", "+film"]
    assert pool.names() == {"film": 2_000_000, "album": 1}
    versions = await pool.keeper.look(lambda looking: looking.versions_below("film"))
    assert {row.content.size_bytes for row in versions} == {2_000_000, 3_000_000}


async def test_a_change_inside_a_folder_is_seen(pool: Pool, folder: Path) -> None:
    seeder = await pool.started()
    await seeder.look(full=True)
    (folder / "album" / "three").write_bytes(b"3")
    (folder / "album" / ".hidden").write_bytes(b"4")
    await seeder.look(full=False)
    assert pool.names() == {"film": 3_000_000, "album": 10_001}


async def test_a_touched_file_with_the_same_content_goes_on_being_offered(pool: Pool, folder: Path) -> None:
    seeder = await pool.started()
    await seeder.look(full=True)
    os.utime(folder / "film", ns=(1, 1))
    await seeder.look(full=False)
    film = pool.source("film")
    assert await pool.linked_count(film) == film.leaf_count


async def test_what_is_gone_from_the_folder_stays_in_the_pool_and_is_named(pool: Pool, folder: Path) -> None:
    """An unmounted disk must not empty the pool."""
    seeder = await pool.started()
    await seeder.look(full=True)
    pool.log.clear()
    (folder / "film").unlink()
    await seeder.look(full=False)
    assert "film" in pool.names()
    (said,) = pool.log
    assert "film is gone from the sources folder and is no longer offered from here" in said
    assert "ralnode rm film" in said
    film = pool.source("film")
    assert pool.gone == list(await pool.dag.leaf_keys(film))
    assert await pool.linked_count(film) == 0
    (folder / "film").write_bytes(content("film", 3_000_000))
    await seeder.look(full=False)
    assert await pool.linked_count(film) == film.leaf_count


async def test_own_copies_survive_when_the_file_goes(pool: Pool, folder: Path, storage: MemoryStorage) -> None:
    seeder = await pool.started()
    await seeder.look(full=True)
    film = pool.source("film")
    key = (await pool.dag.leaf_keys(film))[0]
    data = await storage.get(key)
    assert data is not None
    await storage.put([Block(key, data)])
    (folder / "film").unlink()
    await seeder.look(full=False)
    assert await storage.get(key) == data


async def test_a_renamed_entry_goes_on_being_offered(pool: Pool, folder: Path) -> None:
    seeder = await pool.started()
    await seeder.look(full=True)
    (folder / "film").rename(folder / "movie")
    await seeder.look(full=False)
    await seeder.look(full=True)
    assert set(pool.names()) == {"movie", "album", "film"}, "what it was called before stays until the user removes it"
    movie = next(source for source in pool.machine.files.all() if source.size_bytes == 3_000_000)
    assert await pool.linked_count(movie) == movie.leaf_count


async def test_a_missing_folder_changes_nothing(pool: Pool, folder: Path) -> None:
    seeder = await pool.started()
    await seeder.look(full=True)
    pool.log.clear()
    folder.rename(folder.with_name("away"))
    await seeder.look(full=True)
    await seeder.look(full=True)
    assert len(pool.names()) == 2
    (said,) = pool.log
    assert "No such file or directory. What was already added stays" in said
    folder.with_name("away").rename(folder)
    await seeder.look(full=True)
    assert len(pool.log) == 1


async def test_what_the_user_has_removed_is_not_added_again_until_it_changes(pool: Pool, folder: Path) -> None:
    seeder = await pool.started()
    await seeder.look(full=True)
    for path in ("film", "album/one"):
        await pool.keeper.change(lambda writing, path=path: writing.delete(path))  # type: ignore[misc]
    await seeder.look(full=True)
    await (await pool.started()).look(full=True)
    assert pool.names() == {"album": 0}
    os.utime(folder / "film", ns=(1, 1))
    (folder / "album" / "three").write_bytes(b"333")
    await seeder.look(full=False)
    assert pool.names() == {"album": 3}, "neither touching it nor a new file beside it brings it back"
    (folder / "film").write_bytes(content("director's cut", 4_000_000))
    (folder / "album" / "one").write_bytes(b"1")
    await seeder.look(full=False)
    assert pool.names() == {"film": 4_000_000, "album": 4}


async def test_two_machines_with_the_same_folder_do_not_replace_each_other_s_files(
    pool: Pool, tmp_path: Path, folder: Path, make_machine: MakeMachine
) -> None:
    """Both are called pi, as they came, and watch the same path."""
    await (await pool.started()).look(full=True)
    cellar, storage = make_machine("cellar"), MemoryStorage(GIB)
    await storage.open(lambda keys: None)
    await cellar.keeper.merge(await pool.keeper.news_for({}))
    other = Pool(folder, storage, cellar)
    (folder / "film").write_bytes(content("another film", 2_000_000))
    await (await other.started()).look(full=True)
    assert other.names() == {"film": 3_000_000, "film (from pi)": 2_000_000, "album": 10_000}
    (folder / "film").write_bytes(content("cut again", 1_000_000))
    await (await other.started()).look(full=True)
    other.ingest.close()
    assert other.names() == {"film": 3_000_000, "film (from pi)": 1_000_000, "album": 10_000}


async def test_a_machine_with_a_new_name_goes_on_with_its_files(pool: Pool, folder: Path) -> None:
    await (await pool.started()).look(full=True)
    pool.engine.me = NodeInfo(pool.machine.id, "renamed", GIB)
    (folder / "film").write_bytes(b"short")
    await (await pool.started()).look(full=True)
    assert pool.names() == {"film": 5, "album": 10_000}


async def test_a_fresh_file_is_left_to_grow_until_two_looks_agree(pool: Pool, folder: Path) -> None:
    pool.now_ns = time.time_ns()
    seeder = await pool.started()
    assert await seeder.look(full=True)
    assert pool.names() == {}
    (folder / "film").write_bytes(content("film", 4_000_000))
    assert await seeder.look(full=True), "still growing"
    assert pool.names() == {"album": 10_000}
    assert not await seeder.look(full=True)
    assert pool.names() == {"album": 10_000, "film": 4_000_000}


async def test_what_cannot_be_added_is_said_once_and_tried_again_later(pool: Pool, folder: Path) -> None:
    os.mkfifo(folder / "album" / "pipe")
    pool.refuse = True
    seeder = await pool.started()
    for full in (True, False, True, False):
        await seeder.look(full=full)
    assert [line.partition(": cannot add ")[2].partition(":")[0] for line in pool.log] == ["album", "film"]
    assert seeder.warning().startswith(f"album and 1 more in {folder} could not be added: ")
    (folder / "album" / "pipe").unlink()
    pool.refuse = False
    await seeder.look(full=True)
    assert not seeder.warning()
    assert set(pool.names()) == {"film", "album"}


async def test_equal_files_go_on_being_offered_until_both_are_gone(pool: Pool, folder: Path) -> None:
    (folder / "zz-copy").write_bytes(content("film", 3_000_000))
    seeder = await pool.started()
    await seeder.look(full=True)
    assert len(pool.names()) == 3
    (folder / "zz-copy").unlink()
    await seeder.look(full=False)
    await seeder.look(full=True)
    film = next(source for source in pool.machine.files.all() if source.size_bytes == 3_000_000)
    assert await pool.linked_count(film) == film.leaf_count


async def test_lost_references_are_made_again_at_a_full_look(pool: Pool, storage: MemoryStorage) -> None:
    seeder = await pool.started()
    await seeder.look(full=True)
    film = pool.source("film")
    gone = [(await pool.dag.leaf_keys(film))[1]]
    await storage.delete(gone)
    await pool.lost(gone)
    await seeder.look(full=False)
    assert await pool.linked_count(film) == film.leaf_count - 1
    await seeder.look(full=True)
    assert await pool.linked_count(film) == film.leaf_count


async def test_names_of_any_bytes_become_names_that_can_be_told(pool: Pool, folder: Path) -> None:
    Path(os.fsdecode(os.fsencode(folder) + b"/caf\xe9")).write_bytes(b"x")
    (folder / "日本").write_bytes(b"y")
    Path(os.fsdecode(os.fsencode(folder) + b"/album/" + 100 * b"\xe9")).write_bytes(b"z")
    await (await pool.started()).look(full=True)
    assert {"film", "album", "日本"} <= set(pool.names())
    assert escape_name(b"caf\xe9") in pool.names()
    assert all(line.isprintable() for line in pool.log)
    assert any("left out of album, since their names are too long: %E9%E9" in line for line in pool.log)


async def test_one_odd_entry_does_not_keep_the_others_from_being_seeded(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    adds = pool.ingest.add_path

    async def add_path(path: Path, *rest: Any) -> Any:
        if path.name == "album":
            raise ZeroDivisionError
        return await adds(path, *rest)

    monkeypatch.setattr(pool.ingest, "add_path", add_path)
    seeder = await pool.started()
    await seeder.look(full=True)
    await seeder.look(full=True)
    assert set(pool.names()) == {"film"}
    assert pool.log == ["warning: cannot add album: this is a bug in ralnode: ZeroDivisionError()", "+film"]


async def test_changes_are_noticed_while_it_runs(pool: Pool, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "SETTLE_SECONDS", 0.05)
    monkeypatch.setattr(module, "WATCH_STEP_MS", 20)
    began = time.monotonic()
    async with pool.seeder(), asyncio.timeout(20):
        while len(pool.names()) < 2:
            await asyncio.sleep(0.01)
        (folder / "late").write_bytes(b"late")
        while len(pool.names()) < 3:
            await asyncio.sleep(0.01)
        stopping = time.monotonic()
    assert time.monotonic() - stopping < 4.0, "the watching thread must not hold up a stop"
    assert time.monotonic() - began < 20


async def test_a_removed_link_is_not_added_again_until_it_changes(pool: Pool, folder: Path) -> None:
    link = folder / "album" / "link"
    link.symlink_to("one")
    seeder = await pool.started()
    await seeder.look(full=True)
    await pool.keeper.change(lambda writing: writing.delete("album/link"))
    (folder / "album" / "three").write_bytes(b"333")
    await seeder.look(full=False)
    assert not await pool.keeper.look(lambda looking: looking.table.exists("album/link"))
    link.unlink()
    link.symlink_to("three")
    await seeder.look(full=False)
    assert await pool.keeper.look(lambda looking: looking.table.exists("album/link"))


async def test_a_failing_watch_is_reported_once_with_its_cause(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    seeder, attempts = await pool.started(), []

    async def failing(*_paths, **_options):
        attempts.append(await seeder.look(full=False))
        yield set()
        if len(attempts) == 3:
            raise asyncio.CancelledError
        raise ExceptionGroup("unhandled errors in a TaskGroup", [RuntimeError("Unable to decode path")])

    monkeypatch.setattr(module, "awatch", failing)
    monkeypatch.setattr(module, "WATCH_RETRY_SECONDS", 0)
    with pytest.raises(asyncio.CancelledError):
        await seeder._watch()
    (warning,) = (line for line in pool.log if "cannot watch" in line)
    assert warning.endswith("instead: Unable to decode path")
