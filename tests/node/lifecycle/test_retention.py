"""Retention on whole nodes: holds, trash that gives way to a repair, and trash that no machine has."""

import hashlib
import os
from contextlib import AsyncExitStack

import pytest
from names.name_tables import content
from pools.home_nodes import Home, add, know_each_other
from pools.status_words import words_of
from waits import until

from ralnode.api import Health
from ralnode.files.write import trash
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.retention.holds import find_holds

pytestmark = pytest.mark.slow
QUICK = {"node.repair_grace": "2s", "node.repair_grace_last_copy": "1s"}


def is_healthy(*nodes):
    return all(node.status().health is Health.HEALTHY and node.engine.copies().is_whole for node in nodes)


def has_all_copies(*nodes):
    """A repair evicts only the trash that it must, which may leave the pool full."""
    green = (Health.HEALTHY, Health.FULL)
    return all(node.status().health in green and node.engine.copies().is_whole for node in nodes)


async def held(node):
    await node.trash.release_holds()
    return len(await node.namespace_db.read(lambda txn: find_holds(txn.table, [""])))


async def test_a_version_is_held_while_a_member_that_is_off_lacks_its_successor(tmp_path):
    home = Home(tmp_path)
    async with home.node("attic") as attic:
        async with home.node("cellar") as cellar:
            await until(lambda: know_each_other(attic, cellar))
            await add(attic, tmp_path / "one", 1000, name="plan")
        await add(attic, tmp_path / "two", 1000, name="plan", replaces=True)
        assert await held(attic) == 1
        async with home.node("cellar") as cellar:
            await until(lambda: len(cellar.engine.content_set) == 2 and is_healthy(attic, cellar))
            assert await held(attic) == 0


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
async def test_trash_older_than_a_week_gives_way_to_a_repair(tmp_path, monkeypatch):
    monkeypatch.setattr(trash, "_CHECK_SECONDS", 0.5)
    monkeypatch.setattr("ralnode.namespace.retention.eviction.STALE_MS", 0)
    home = Home(tmp_path)
    async with home.node("a", "60 MB", **QUICK) as a, home.node("b", "60 MB", **QUICK) as b:
        async with home.node("c", "60 MB", **QUICK) as c:
            await until(lambda: know_each_other(a, b, c))
            await add(a, tmp_path / "film", 24_000_000)
            for number in range(6):
                await add(b, tmp_path / f"old{number}", 5_000_000)
                await b.api.command("rm", {"path": f"old{number}"})
            await until(lambda: len(a.engine.content_set) == 7 and is_healthy(a, b, c))
        await until(lambda: len(a.engine.active_plan.holders) == 2 and has_all_copies(a, b))
        kept = {source.name for source in a.engine.content_set.all()}
        assert {"film", "old5"} <= kept
        assert "old0" not in kept
        assert any("left the trash early: old0" in line.text for node in (a, b) for line in node.status().events)


async def test_a_poor_planner_costs_no_trash_and_the_status_names_it(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.namespace.retention.eviction.STALE_MS", 0)
    monkeypatch.setattr("ralnode.engine.health.pool_status._CERTAIN_SECONDS", 0.0)
    home = Home(tmp_path)
    async with AsyncExitStack() as stack:
        nodes = [await stack.enter_async_context(home.node(name)) for name in "abc"]
        (tmp_path / "old").mkdir()
        for number in range(100):
            (tmp_path / "old" / str(number)).write_bytes(os.urandom(260_000))
        await add(nodes[0], tmp_path / "old")
        await add(nodes[0], tmp_path / "letter", 1000)
        await nodes[0].api.command("rm", {"path": "old"})
        await until(lambda: know_each_other(*nodes) and is_healthy(*nodes))
    home.code = ""  # the first node gets another port
    async with AsyncExitStack() as stack:  # everything still fits twice, but no longer three times
        poor = {"use.planner": "random"}
        a, *_ = [await stack.enter_async_context(home.node(name, "29 MB", **poor)) for name in "abc"]

        def lacks_copies():
            copies = a.engine.copies()
            return copies.unplaced_bytes and not copies.disagreeing and len(a.engine.active_plan.holders) == 3

        await until(lacks_copies)
        for _ in range(3):
            await a.trash._make_room_for_repair()
        assert len(a.engine.content_set) == 101
        await until(lambda: a.status().is_planner_at_fault)
        assert "The planner `random` leaves some copies without a place" in words_of(a.status())


async def test_trash_that_no_machine_has_stops_neither_freeing_nor_a_green_status(tmp_path):
    home = Home(tmp_path)
    async with home.node("attic") as attic, home.node("cellar") as cellar:
        await until(lambda: know_each_other(attic, cellar))
        large = Content(
            Kind.FILE, b"\x01\x70\x12\x20" + hashlib.sha256(b"").digest(), 2 << 20, 2 << 20, 2, 2 << 20, 1, 100
        )
        await attic.namespace_db.change(lambda w: (w.put("lost/large", large), w.put("lost/small", content(1))))
        await attic.api.command("rm", {"path": "lost"})
        await add(attic, tmp_path / "film", 30_000_000)
        await until(lambda: "film" in cellar.engine.content_set.entries and is_healthy(attic, cellar))
        await attic.api.command("rm", {"path": "film", "now": True})
        await until(lambda: not any(node.storage.usage().block_count for node in (attic, cellar)))
