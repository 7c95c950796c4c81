"""A node forgets its links into a folder before it loses access to that folder."""

import pytest
from pools.home_nodes import Home, add, know_each_other, whole
from waits import until

from ralnode.engine.blockmap.block_rows import LINKED
from ralnode_watch.replication import count_linked_only, unlink_if_copied

pytestmark = pytest.mark.slow


async def test_links_are_dropped_only_once_their_blocks_have_copies(tmp_path):
    home, film = Home(tmp_path), tmp_path / "films/film"
    film.parent.mkdir()
    async with home.node("laptop", "20 MB") as laptop:
        await add(laptop, film, 24_000_000, link=True)
        await until(lambda: laptop.engine.is_listed() and laptop.engine.table.count(LINKED))
        assert await unlink_if_copied(laptop, laptop.store, film.parent, laptop.note_unlinked) == 1
        assert await whole(laptop, "film") == film.read_bytes()
        async with home.node("nas") as nas, home.node("attic") as attic:
            await until(lambda: know_each_other(laptop, nas, attic))
            await until(lambda: count_linked_only(laptop), 200, equals=0, pause_seconds=0.1)
            assert laptop.engine.table.count(LINKED)
            assert await unlink_if_copied(laptop, laptop.store, film.parent, laptop.note_unlinked) == 0
            await until(lambda: not laptop.engine.table.count(LINKED))
            assert not [line for line in laptop.engine.events if " lost" in line.text]
            assert await whole(laptop, "film") == film.read_bytes()
