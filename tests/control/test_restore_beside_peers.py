"""A restore writes only what differs from the files that its node knows, so a change that arrives later would mix with it."""

import asyncio
import time

import pytest
from page.nodes import put
from pools.home_nodes import Home, know_each_other, whole
from waits import until

from ralnode.api.finding import Search
from ralnode.catch_up import gate
from ralnode.control.commands.registry import run

pytestmark = pytest.mark.slow


async def keep_moment(node):
    """Store a database with its log, and return two references to that state."""
    await put(node, "app/db", b"old db")
    await put(node, "app/log", b"old log")
    await run(node, "snapshot_add", {"path": "app", "name": "before"})
    second = int(time.time())
    await until(lambda: time.time() > second + 1.01)
    moment = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(second))
    return "app@before", f"app@{moment}"


async def test_a_restore_undoes_what_was_just_written_through_another_machine(start_pool):
    attic, cellar = await start_pool("attic", "cellar", settings={"node.second_copy_wait": "0s"})
    for reference in await keep_moment(attic):
        await put(attic, "app/log", b"new log")
        await put(attic, "app/index", b"new index")
        answer = await run(cellar, "undelete", {"path": reference, "trash_later": True})
        await cellar.catch_up.pull_from_live_peers()

        found = await cellar.api.tree.find("app", Search())
        assert [line.path for line in found.entries] == ["app/db", "app/log"]
        assert await whole(cellar, "app/log") == b"old log"
        assert answer["notes"] == ["1 later file moved to the trash: app/index"]
        await attic.catch_up.pull_from_live_peers()


async def test_the_restore_of_a_folder_names_the_machines_that_are_frozen_or_off(tmp_path, monkeypatch):
    home = Home(tmp_path)

    async def check_notes():
        for reference in references:
            (note,) = (await run(attic, "undelete", {"path": reference}))["notes"]
            assert note.startswith("cellar could not be asked for changes.")
            single_file = reference.replace("app@", "app/db@")
            assert not (await run(attic, "undelete", {"path": single_file}))["notes"]
            assert not (await run(attic, "undelete", {"path": reference, "partial": True}))["notes"]

    async with home.node("attic", **{"node.host": "attic"}) as attic:
        async with home.node("cellar", **{"node.host": "cellar"}) as cellar:
            await until(lambda: know_each_other(attic, cellar))
            references = await keep_moment(attic)
            with monkeypatch.context() as patch:
                patch.setattr(gate, "_PULL_SECONDS", 0.05)
                patch.setattr(attic.namespace_sync, "pull", lambda *_: asyncio.Event().wait())
                await check_notes()
        await until(lambda: not attic.engine.live_others())
        await check_notes()
