"""A page that is not updated says so, and an update keeps what a visitor has entered."""

from dataclasses import replace

import pytest
from page.contrast import SCRIPT_FINDS_FAINT_TEXT
from page.status import ScriptedNode, ServedPage, node, status

pytestmark = pytest.mark.slow

SCRIPT_READS_THE_FILTER = "getComputedStyle(document.getElementById('truth')).filter"
SCRIPT_SKIPS_THE_DELAYS = "document.getAnimations().forEach((each) => each.finish())"


class PlanningNode(ScriptedNode):
    async def command(self, name, params, node=None):
        if name == "planners":
            current = self.status().planner.partition("/")[0]
            return {"names": ["own", "random", "rendezvous"], "default": "rendezvous", "current": current}
        if name == "user_list":
            return {"users": []}
        return await super().command(name, params, node)


@pytest.fixture
def served(tmp_path):
    with ServedPage(PlanningNode(status(3, 2)), tmp_path) as served:
        yield served


@pytest.fixture
def admin(chromium, watch, served):
    with watch.follow(chromium.new_context()) as context:
        page = context.new_page()
        page.goto(served.link)
        page.click("main button")
        page.wait_for_url(lambda address: "/sign-in" not in address)
        yield page


@pytest.mark.parametrize("missing", ["", "page.js", "*"])
def test_a_page_whose_node_ended_before_it_sent_the_script_does_not_look_live(chromium, served, missing):
    with chromium.new_context() as context:
        page = context.new_page()
        if missing:
            page.route(f"**/static/{missing}?*", lambda route: route.abort())
        page.goto(f"{served.address}/overview")
        page.evaluate(SCRIPT_SKIPS_THE_DELAYS)
        assert ("does not update itself" in page.inner_text("main")) == bool(missing)
        if missing != "*":
            assert page.evaluate(SCRIPT_READS_THE_FILTER) == ("grayscale(1)" if missing else "none")
            assert page.evaluate(SCRIPT_FINDS_FAINT_TEXT) == []


def test_a_page_without_scripts_says_at_once_that_it_is_not_updated(chromium, served):
    with chromium.new_context(java_script_enabled=False) as context:
        page = context.new_page()
        page.goto(f"{served.address}/files")
        assert "does not update itself" in page.inner_text("main")


def test_the_list_of_planners_follows_the_pool_until_the_visitor_chooses(admin, served):
    admin.goto(f"{served.address}/overview")
    served.node.set_status(replace(status(3, 2), planner="random/1"))
    admin.locator("#planner option[value=random][selected]").wait_for(state="attached")
    assert admin.input_value("#planner") == "random"
    admin.select_option("#planner", "own")
    form = admin.query_selector("form:has(#planner)")
    served.node.set_status(status(3, 2))
    form.wait_for_element_state("hidden")
    assert admin.input_value("#planner") == "own"


def test_an_update_of_a_machine_keeps_the_capacity_that_is_being_typed(admin, served):
    admin.goto(f"{served.address}/machines/12D3KooWcellar")
    admin.fill("#capacity", "75")
    form = admin.query_selector("form:has(#capacity)")
    served.node.set_status(replace(status(3, 2), nodes=(node("attic"), node("cellar", capacity_bytes=2 * 10**12))))
    form.wait_for_element_state("hidden")
    admin.keyboard.type("0 GB")
    assert admin.input_value("#capacity") == "750 GB"
