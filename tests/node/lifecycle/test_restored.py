"""A node that was lost comes back from its backup: with what the others have now, not with what there was then."""

import shutil
from pathlib import Path

import pytest
from pools.home_nodes import Home, add, know_each_other, states, whole
from waits import until

from ralnode.engine import engine
from ralnode.engine.blockmap.block_rows import COPY
from ralnode_backup.collector import Origin, collect
from ralnode_backup.restore import restore

pytestmark = pytest.mark.needs_plugin("backup")


@pytest.mark.slow
async def test_nothing_deleted_comes_back_and_nothing_added_since_is_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine, "_SETTLING_SECONDS", 1.0)
    home = Home(tmp_path / "home")
    async with home.node("b") as b:
        async with home.node("a") as a:
            await until(lambda: know_each_other(a, b))
            for name in ("kept", "removed", "erased", "changed"):
                await add(a, tmp_path / name, 1_000_000)
            await until(lambda: len(b.engine.content_set.entries) == 4)
            backup = collect(Origin(a.identity, a.data.path, a.config), {}, await a.namespace_db.delta_for({}))
            assert backup.about.file_count == 4
            await a.api.command("rm", {"path": "removed"})
            await a.api.command("rm", {"path": "erased", "now": True})
            (tmp_path / "changed").write_bytes(b"new version")
            await add(a, tmp_path / "changed")
            await add(a, tmp_path / "added", 1_000_000)
            there = {"kept", "changed", "added"}
            await until(
                lambda: (
                    set(b.engine.content_set.entries) == there
                    and b.engine.content_set.vector_digest == a.engine.content_set.vector_digest
                )
            )
            await until(lambda: all(states(b, each) == {COPY} for each in b.engine.content_set.all() if each.entries))
            config, plugins = a.config, a.plugins
        shutil.rmtree(home.path / "a")
        await restore(backup, config, plugins, {}, force=False)
        async with home.node("a") as a:
            await add(a, tmp_path / "after", 1000)
            there.add("after")
            await until(lambda: set(a.engine.content_set.entries) == set(b.engine.content_set.entries) == there)
            for node in (a, b):
                for name in there:
                    assert await whole(node, name) == (tmp_path / name).read_bytes()
            assert [line["path"] for line in (await b.api.command("trash", {}))["deleted"]] == ["removed"]
