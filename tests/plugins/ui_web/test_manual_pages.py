"""The page serves the manual to everybody, and links each problem to its section."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from page.manual_crawl import crawl_manual
from page.status import node, status

import ralnode_ui_web
from ralnode.api import Health
from ralnode.api.problems import KINDS, Problem
from ralnode.engine.health.status_builder import with_problems
from ralnode.internal.entrances.pool_address import PoolAddress
from ralnode.manual.pages import parse, parser, sections_of
from ralnode_ui_web.help_topics import TOPICS
from ralnode_ui_web.history import RecentSamples
from ralnode_ui_web.pages import Page, make_templates
from ralnode_ui_web.repairs import FINDING_TITLES
from ralnode_ui_web.survey import Survey


@pytest.mark.slow
@pytest.mark.parametrize("prefix", ["", "/nas"])
async def test_every_link_anchor_and_picture_works(web, prefix):
    await crawl_manual(web.client(), prefix)


@pytest.mark.parametrize(
    "path", ["nothing", "../__init__.py", "..%2F..%2FREADME", "pictures", "pictures/no.png", "%00"]
)
async def test_only_pages_and_pictures_are_served(web, path):
    answer = await web.client().get(f"/manual/{path}")
    assert answer.status == 404 and "All pages of the manual" in answer.text


async def test_a_search_links_to_sections_and_shows_the_query_as_text(web):
    get = web.client().get
    assert (
        'href="/nas/manual/smb#time-machine"' in (await get("/manual?q=time-machine", X_Forwarded_Prefix="/nas")).text
    )
    assert "No section with “&lt;b&gt;&#34;”" in (await get("/manual?q=%3Cb%3E%22")).text
    assert (await get(f"/manual?q={'a' * 201}")).status == 400


def test_html_in_a_page_stays_text_and_equal_headings_get_different_anchors():
    tokens = parse("# A\n<!-- a test's marker -->\n\n<div>\n\n<name>\n\n# A\nsee <b>")
    html = parser().renderer.render(tokens, parser().options, {})
    assert re.findall("&lt;(.*?)&gt;", html) == ["div", "name", "b"] and "marker" not in html
    assert re.findall('id="(.*?)"', html) == ["a", "a-1"]


async def test_the_steps_for_a_device_name_only_addresses_that_it_can_use(web):
    web.ui.use_pool_address(PoolAddress("home.local", 9080))
    get, path = web.client().get, "/manual/connecting"
    text = (await get(path, Host="nas.example")).text
    assert "This machine is <code>nas.example" in text and 'href="http://home.local:9080/"' in text
    for headers in ({}, {"Host": "home.local"}, {"Host": "nas.example", "X_Forwarded_Proto": "https"}):
        answer = await get(path, **headers)
        assert answer.status == 200 and "This machine is" not in answer.text


@pytest.mark.slow
async def test_pages_and_errors_lead_to_the_manual(web):
    viewer = await web.viewer()
    for path in ("/files", "/trash", "/machines", "/account/users", "/nowhere"):
        assert {"/manual", "/manual/connecting"} <= set(re.findall('href="(.*?)"', (await viewer.get(path)).text))


def test_every_kind_of_problem_has_a_section_that_exists():
    folder = Path(ralnode_ui_web.__file__).parent
    sources = "".join(file.read_text() for file in (folder / "repairs.py", *folder.rglob("*.html")))
    named = re.findall(r"""(?:help_link|Repair)\(\s*['"](.*?)['"]""", sources)
    named += [subject for subject, _ in FINDING_TITLES.values()]
    harmless = {Health.HEALTHY, Health.MOVING, Health.UNCOPIED, Health.CHECKING}
    assert {*KINDS, *named, *Health} - harmless == TOPICS.keys()
    for target in TOPICS.values():
        topic, _, anchor = target.partition("#")
        assert anchor in ("", *(each.anchor for each in sections_of(topic))), target


def help_targets(part, now):
    html = (
        make_templates()
        .get_template(f"parts/{part}.html")
        .render(page=Page(now, RecentSamples(), Survey(None)), may_change=False, tab="overview")
    )
    return re.findall('class="help" href="/manual/(.*?)"', html)


@pytest.mark.parametrize(
    ("kind", "target"), [("clock wrong", "clocks#a-wrong-clock"), ("tape full", "guide/troubleshooting")]
)
def test_the_headline_and_the_list_link_a_problem_to_its_section(kind, target):
    now = with_problems(replace(status(0), nodes=(node("attic", problems=(Problem(kind),)),)))
    assert help_targets("truth", now) == [target]
    assert help_targets("repairs", now)[0] == target
    assert help_targets("truth", replace(status(0), health=Health.HEALTHY)) == []


@pytest.mark.parametrize("query", ["email", "E-Mail", "emails"])
async def test_a_search_for_email_finds_what_the_manual_calls_mail(web, query):
    assert "/manual/monitoring#notifications" in (await web.client().get(f"/manual?q={query}")).text
