"""A node gives back the room in which it remembered files that have left the pool, and can fill the room that it offers."""

from dataclasses import replace

import pytest
from pools.home_nodes import Home, add, know_each_other, whole
from pools.local_adds import add_path
from waits import until

from ralnode.api import Health
from ralnode.blocks import list_cache
from ralnode.files.ingest import AddOptions, departed_adds, file_index
from ralnode.files.ingest.previous_adds import KEY_PREFIX

pytestmark = pytest.mark.slow
MB = 1_000_000


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setattr(departed_adds, "_PAUSE_SECONDS_MIN", 0.05)
    monkeypatch.setattr(departed_adds, "_PAUSE_FACTOR", 0)
    monkeypatch.setattr(departed_adds, "_PAGE_ENTRIES", 2)
    monkeypatch.setattr(list_cache, "FRAME_FILES", 10)
    return Home(tmp_path / "home")


def make_album(top, count=5):
    (top / "album").mkdir(parents=True)
    for number in range(count):
        (top / "album" / str(number)).write_text(f"photo {number}")
    return top / "album"


async def add_and_remember(node, path):
    options = AddOptions(name=path.name, origin=f"a:{path}", is_explicit=True)
    added = await add_path(node.ingest, path, options)
    await node.publish(replace(added, previous_adds=node.ingest.previous_adds(options)))


def remembered(node):
    return node.file_index.keys_with_entries(KEY_PREFIX)


async def erase(node, path):
    await node.namespace_db.remove(lambda batch: batch.erase(path))


async def test_a_pool_forgets_departed_files_and_takes_all_that_it_then_offers(home, tmp_path):
    async with home.node("a", "30 MB") as a, home.node("b", "30 MB") as b:
        make_album(tmp_path.joinpath("album", *["x" * 220] * 4), 400)  # long paths fill the index quickly
        await add_and_remember(a, tmp_path / "album")
        await until(lambda: know_each_other(a, b) and b.status().health is Health.HEALTHY)
        lists = [node.data.path / list_cache.FILE for node in (a, b)]
        index_files = [a.data.path / f"{file_index.FILE}{suffix}" for suffix in ("", "-wal")]
        await until(lambda: all(path.exists() for path in lists))
        assert sum(path.stat().st_size for path in index_files) > MB / 2
        await erase(a, "album")
        await until(lambda: not any(path.exists() for path in lists))
        await until(lambda: sum(path.stat().st_size for path in index_files) < MB / 10)

        room_bytes = min([(await node.storage.measure()).room_bytes for node in (a, b)])
        await until(lambda: room_bytes - 7 * MB < a.status().storable_bytes < room_bytes)
        offered_bytes = a.status().storable_bytes
        assert offered_bytes > 10 * MB
        await add(a, tmp_path / "film", offered_bytes)
        await until(
            lambda: b.status().health in (Health.HEALTHY, Health.FULL) and b.engine.me.copy_bytes >= offered_bytes
        )
        for node in (a, b):
            assert (await node.storage.measure()).used_bytes <= 30 * MB


@pytest.mark.parametrize("fate", ["in the trash", "moved", "one file copied", "replaced"])
async def test_an_add_is_remembered_while_the_pool_has_its_destination_or_any_of_its_contents(home, tmp_path, fate):
    async with home.node("a") as a:
        await add_and_remember(a, make_album(tmp_path))
        keys = remembered(a)
        if fate == "in the trash":
            await a.namespace_db.change(lambda batch: batch.delete("album"))
        elif fate == "moved":
            await a.namespace_db.change(lambda batch: batch.move("album", "elsewhere"))
        elif fate == "one file copied":
            (tmp_path / "copy").write_text("photo 4")
            await add(a, tmp_path / "copy")
            await erase(a, "album")
        else:
            await add(a, tmp_path / "other", 10, to="album")
            for file in (tmp_path / "album").iterdir():
                await erase(a, f"album/{file.name}")
        await a.departed_adds.prune()
        assert len(keys) == 1 and remembered(a) == keys


async def test_a_single_file_is_remembered_until_it_has_left_the_trash(home, tmp_path):
    async with home.node("a") as a:
        (tmp_path / "note").write_text("note")
        await add_and_remember(a, tmp_path / "note")
        await a.namespace_db.change(lambda batch: batch.delete("note"))
        await a.departed_adds.prune()
        assert remembered(a)
        await erase(a, "note")
        await until(lambda: not remembered(a))


@pytest.mark.parametrize("doubt", ["behind", "loading", "gaps"])
async def test_nothing_is_forgotten_while_the_names_may_be_incomplete(home, tmp_path, monkeypatch, doubt):
    async with home.node("a") as a:
        await add_and_remember(a, make_album(tmp_path))
        patches = {
            "behind": (a.catch_up, "is_behind", lambda: True),
            "loading": (type(a.engine.content_set), "is_partial", True),
            "gaps": (departed_adds, "has_gaps", lambda _table: True),
        }
        with monkeypatch.context() as patch:
            patch.setattr(*patches[doubt])
            await erase(a, "album")
            await a.departed_adds.prune()
            assert remembered(a)
        if doubt == "gaps":
            await a.departed_adds.prune()
        await until(lambda: not remembered(a))


async def test_a_forgotten_folder_can_be_added_again_and_is_then_remembered(home, tmp_path):
    async with home.node("a") as a:
        album = make_album(tmp_path)
        await add_and_remember(a, album)
        await erase(a, "album")
        await until(lambda: not remembered(a))
        await add_and_remember(a, album)
        await a.departed_adds.prune()
        assert remembered(a)
        assert await whole(a, "album/4") == b"photo 4"


@pytest.mark.parametrize("damaged", ['{"/album", "album"]', '["/album"]', "7"])
async def test_a_damaged_key_in_the_file_index_does_not_stop_a_pass(home, tmp_path, damaged):
    async with home.node("a") as a:
        await add_and_remember(a, make_album(tmp_path))
        (key,) = remembered(a)
        a.file_index.update(KEY_PREFIX + damaged, [a.file_index.get(key, b"0")])
        await erase(a, "album")
        await a.departed_adds.prune()
        assert remembered(a) == [KEY_PREFIX + damaged]


async def test_a_pass_creates_no_file_index(home):
    async with home.node("a") as a:
        await a.departed_adds.prune()
        assert not (a.data.path / file_index.FILE).exists()
