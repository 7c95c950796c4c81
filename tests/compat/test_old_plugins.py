"""Plugins written for 5bd0c8b work, or are refused before the node starts. `ralnode_mirror.py` is its README's."""

import runpy
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest
from pools.home_nodes import Home, add, know_each_other, whole
from waits import until

from ralnode import api
from ralnode.api import BlockSet, Health, Plan, PluginError
from ralnode.api.measures import copies_of, kept_bytes, shares_of
from ralnode.api.planning import take
from ralnode.compat.api.node import NodeAdapter
from ralnode.compat.api.plugins import adapt
from ralnode.compat.api.usage import PluginCode
from ralnode.core.config.effective import load as load_config
from ralnode.core.plugins.finder import Where
from ralnode.core.plugins.host import load
from ralnode.core.plugins.selection import check_tables, choose
from ralnode.engine.placement.plan_totals import add_sums, totals_of
from ralnode.node.trial_planners import build_planners
from ralnode.testing.planner_contract import PlannerContract
from ralnode.testing.planner_views import ample_view, make_blocks, make_source, make_view

OLD = Path(__file__).with_name("plugins_5bd0c8b")
Mirror = runpy.run_path(str(OLD / "ralnode_mirror.py"))["MirrorPlanner"]
Sticky = runpy.run_path(str(OLD / "ralnode_sticky.py"))["RandomPlanner"]
Greedy = runpy.run_path(str(OLD / "ralnode_byname.py"))["ByName"]


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Home]:
    """Give nodes a plugin folder with the old plugins."""
    folder = tmp_path / "plugins"
    folder.mkdir(0o755)
    home = Home(tmp_path, (folder,))
    monkeypatch.setattr(sys, "path", [*sys.path])
    for path in OLD.glob("*.py"):
        drop(home, path.stem, path.read_text())
    yield home
    for path in folder.glob("*.py"):
        sys.modules.pop(path.stem, None)


def drop(home: Home, module: str, text: str) -> Path:
    path = home.plugin_dirs[0] / f"{module}.py"
    path.touch(0o644)
    path.write_text(text)
    return path


@pytest.mark.slow
class TestMirror(PlannerContract):
    seconds_max = 60.0  # the tests share their cores, so speed is left to the benchmarks
    never_exceeds_copies = False

    def build(self) -> Any:
        return Mirror()


@pytest.mark.slow
@pytest.mark.parametrize("planner", ["mirror", "sticky"])
async def test_an_old_planner_copies_files_in_real_nodes(home: Home, planner: str) -> None:
    flags, film = {"use.planner": planner}, home.path / "film"
    async with home.node("a", **flags) as a:
        async with home.node("b", **flags) as b, home.node("c", **flags) as c:
            await until(lambda: know_each_other(a, b, c))
            await add(b, film, 3_500_000)
            await until(lambda: all(node.engine.table.figures().copy_bytes == 3_500_000 for node in (a, b, c)))
            await until(lambda: all(node.status().health is Health.HEALTHY for node in (a, b, c)))
        assert await whole(a, "film") == film.read_bytes()
        await until(lambda: a.status().health is not Health.HEALTHY)


@pytest.mark.slow
async def test_an_old_planner_sees_the_real_files_and_follows_a_rename(home: Home) -> None:
    flags = {"use.planner": "byname"}
    async with home.node("a", **flags) as a, home.node("b", **flags) as b, home.node("c", **flags) as c:
        nodes = sorted((a, b, c), key=lambda node: node.engine.me.id)
        await until(lambda: know_each_other(*nodes))
        await add(a, home.path / "not-0", 2_500_000)
        await until(lambda: [node.engine.table.figures().planned_bytes for node in nodes] == [0, 2_500_000, 2_500_000])
        await a.api.tree.move("not-0", "not-2")
        await until(lambda: [node.engine.table.figures().planned_bytes for node in nodes] == [2_500_000, 2_500_000, 0])
        await until(lambda: nodes[0].engine.table.figures().copy_bytes == 2_500_000)
        await until(lambda: a.status().health is Health.HEALTHY)
        assert await whole(nodes[2], "not-2") == (home.path / "not-0").read_bytes()


@pytest.mark.parametrize(("room", "is_whole"), [(4.0, True), (2.5, False)])
def test_reports_add_up_exactly_when_every_block_has_its_copies(room: float, is_whole: bool) -> None:
    view, planner = make_view([1, 1, 1], make_blocks(1, 500), room), adapt("planner", Mirror())
    totals = [totals_of(view.blocks, 3, planner.plan(replace(view, me=node.id))) for node in view.nodes]
    assert (copies_of(view.blocks, shares_of(planner, view)).min() >= 2) == is_whole
    assert (add_sums(each.sums for each in totals) == totals[0].whole_sums) == is_whole


def test_wanting_too_much_is_cut_in_a_node_and_fails_the_contract() -> None:
    view, contract = make_view([1], make_blocks(1, 100), 0.5), PlannerContract()
    assert kept_bytes(view.blocks, adapt("planner", Greedy()).plan(view).mine) == view.nodes[0].room_bytes
    contract.build = Greedy
    with pytest.raises(AssertionError, match="has room for"):
        contract.test_every_view_gets_a_plan()


def test_wanting_what_does_not_exist_is_an_error() -> None:
    planner = Mirror()
    planner.plan = lambda view: Plan({view.sources[0].root: BlockSet.of([9999])})
    with pytest.raises(PluginError, match="not in the view"):
        shares_of(adapt("planner", planner), ample_view())


def test_a_ported_planner_that_kept_needs_holdings_is_left_alone() -> None:
    planner = Mirror()
    planner.plan = lambda view: Plan(np.full(len(view.blocks), 255, np.uint8))
    assert set(adapt("planner", planner).plan(ample_view()).mine) == {255}


def test_an_old_planner_explains_with_the_holdings_of_the_last_round() -> None:
    assert adapt("planner", Sticky()).explain(ample_view(), 7)[0].startswith("This node has it")


def test_take_fills_the_budget_with_candidates() -> None:
    source, candidates = make_source(1, 100, block_bytes=10), BlockSet.from_ranges([(20, 70)])
    (taken,) = take([source], {source.root: candidates}, 1, 255).values()
    assert (len(taken), taken - candidates) == (25, BlockSet())
    assert BlockSet.decode(taken.encode(100), 100) == taken


def test_simulations_get_old_planners_adapted(home: Home) -> None:
    environ, view = {"HOME": str(home.path), "RALNODE_PLUGINS": "mirror"}, ample_view()
    planners = build_planners(load(Where(environ, home.plugin_dirs)), load_config(environ, {}), [], 1)
    assert set(copies_of(view.blocks, shares_of(planners["mirror"], view))) == {5}


def test_rarest_is_substituted_with_a_warning(tmp_path: Path) -> None:
    environ, said = {"HOME": str(tmp_path), "RALNODE_PLUGINS": "planner_rarest"}, []
    tables = {"planner": {"rarest": {"batch_percent": 5}}}
    plugins, config = load(Where(environ)), replace(load_config(environ, {"use.planner": "rarest"}), tables=tables)
    assert check_tables(plugins, config) == []
    provider = choose(plugins, config).one("planner").provider
    options = config.provider_options("planner", "rarest", provider.options)
    assert provider.build(SimpleNamespace(log=SimpleNamespace(warning=said.append)), options).name == "rendezvous"
    assert "rendezvous runs in its place" in said[0]


async def test_pull_takes_the_arguments_of_both_releases() -> None:
    async def pull(places: Any, cid: bytes, path: str) -> Any:
        return places, cid, path

    node, expected = NodeAdapter(SimpleNamespace(pull=pull), PluginCode([])), (["url"], b"cid", "film")
    assert await node.pull("url", b"cid", "film") == await node.pull(url="url", cid=b"cid", name="film") == expected
    assert await node.pull(places=["url"], cid=b"cid", path="film") == expected


def test_an_old_gossip_gets_and_gives_pairs_of_versions() -> None:
    class Echo:
        def announce(self, author: bytes, versions: Any, now: Any) -> list[Any]:
            return [api.VersionsHeard(author, api.Versions(versions.records + 1, versions.holdings))]

    assert adapt("gossip", Echo()).announce(b"a", 7, None) == [api.VersionHeard(b"a", 8)]


@pytest.mark.slow
async def test_an_old_gateway_gets_the_node_that_it_knew(home: Home) -> None:
    (album := home.path / "album").mkdir()
    (album / "song").write_bytes(b"la la")
    async with home.node("a", **{"use.gateway": "index"}) as a:
        (gateway,) = sys.modules["ralnode_index"].BUILT
        await add(a, album)
        await until(lambda: gateway.node.status().nodes[0].stored_count == 1)
        assert gateway.places() == {"album/song": ["a"]}
        assert await gateway.listing("album") == {"song": 5}
        assert [(each.name, each.is_directory) for each in gateway.node.status().sources] == [("album", True)]
        assert (await gateway.node.command("status", {}))["histogram"] == [0, 1, 0, 0]
        root = gateway.node.sources()[0].root
        assert not gateway.node.was_removed(root)
        await a.api.command("rm", {"path": "album"})
        await until(lambda: gateway.node.was_removed(root))
        assert gateway.node.holders(root) is None


@pytest.mark.parametrize(
    ("role", "method", "advice"),
    [
        ("storage", "def put(self): ...", "Implement copies, find, keep"),
        ("transport", "def fetch_blocks(self, peer, root, keys): ...", "Implement fetch_blocks"),
        ("gateway", "def show(self): return self.node.status().sources[0].stored", "use NodeStatus.missing_count"),
        ("ui", "def show(self): return self.node.status().histogram", "use ClusterStatus.health"),
    ],
)
async def test_a_plugin_that_cannot_work_is_refused_at_the_start(
    home: Home, role: str, method: str, advice: str
) -> None:
    hook = f"@hookimpl\ndef provide_{role}(): return Provider('dated', lambda *_: Dated())"
    drop(home, "ralnode_dated", f"from ralnode.api import *\nclass Dated:\n    {method}\n{hook}")
    with pytest.raises(PluginError, match=f"cannot use the {role} 'dated'.*{advice}"):
        async with home.node("a", **{f"use.{role}": "dated"}):
            pass


@pytest.mark.parametrize(
    ("line", "plain", "triples"),
    [
        ("from ralnode.api import NodeControl", True, True),
        ("found = node.holders(r); return found is None", True, False),
        ("return len(node.holders(r) or ())", True, False),
        ("return len(await node.holders(r))", False, False),
        ("return await gather(*(node.holders(r) for r in roots))", False, False),
        ("found = node.holders(r); return await wait_for(found, 1)", False, False),
        ("async for a, b, c in folder.entries(): pass", False, True),
        ("async for a, b, *c in folder.entries(): pass", False, False),
        ("async for listed in folder.entries(): pass", False, False),
    ],
)
def test_the_calling_code_tells_the_releases_apart(home: Home, line: str, plain: bool, triples: bool) -> None:
    module = type(sys)("caller")
    module.__file__ = str(drop(home, "caller", f"async def use():\n    {line}\n"))
    code = PluginCode([module])
    assert (code.expects_plain_holders(), code.expects_triples()) == (plain, triples)
