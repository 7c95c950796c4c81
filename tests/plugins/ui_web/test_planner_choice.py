"""An administrator chooses the pool's planner on the page, after the same preview as on the command line."""

import pytest
from page.nodes import page_of, put
from pools.home_nodes import Home
from waits import until

pytestmark = pytest.mark.slow

IDLE = """
import numpy as np
from ralnode.api import Plan, Provider, hookimpl

class Idle:
    name, version = "idle", 1
    def plan(self, view):
        return Plan(np.zeros(len(view.blocks), np.uint8))

@hookimpl
def provide_planner():
    return Provider("idle", lambda context, options: Idle())
"""


@pytest.fixture(scope="module")
def plugins(tmp_path_factory):
    file = tmp_path_factory.mktemp("plugins") / "ralnode_idle_planner.py"
    file.write_text(IDLE)
    file.chmod(0o644)
    return file.parent


@pytest.fixture
async def node(tmp_path, plugins):
    async with Home(tmp_path, (plugins,)).node("attic") as node:
        await put(node, "film", bytes(100_000))
        await until(lambda: node.engine.active_plan and node.engine.active_plan.demand.block_count)
        yield node


async def test_a_planner_is_previewed_and_then_chosen(node):
    admin = await page_of(node)
    assert 'value="rendezvous" selected>rendezvous (default)' in (await admin.get("/details")).text
    preview = (await admin.get("/actions/planner?name=random")).text
    assert "No data will move." in preview and "no way back" not in preview and 'name="force"' not in preview
    assert not node.engine.planner_choice.name
    assert (await admin.post("/actions/planner", {"name": "random", "confirmed": "yes"})).status == 303
    await until(lambda: node.status().planner.startswith("random"))
    assert 'value="random" selected' in (await admin.get("/details")).text


async def test_a_planner_that_places_fewer_copies_needs_a_tick(node):
    admin, form = await page_of(node), {"name": "idle", "confirmed": "yes"}
    refused = await admin.post("/actions/planner", form)
    assert refused.status == 400 and 'type="checkbox" name="force"' in refused.text and "--force" not in refused.text
    assert (await admin.post("/actions/planner", form | {"force": "perhaps"})).status == 400
    unknown = await admin.post("/actions/planner", form | {"name": "<i>"})
    assert unknown.status in (400, 404) and "<i>" not in unknown.text
    assert not node.engine.planner_choice.name
    assert (await admin.post("/actions/planner", form | {"force": "yes"})).status == 303
    assert node.engine.planner_choice.name == "idle"
