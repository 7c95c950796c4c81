"""Links and keys on a phone that is in another time zone than the pool."""

import re
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

pytestmark = pytest.mark.release(reason="it starts a browser and nodes of its own; CI tests the same pages over HTTP")

PHONE = {"viewport": {"width": 390, "height": 800}, "reduced_motion": "reduce"}
SCRIPT_FINDS_BROKEN_WORDS = """() => {
  const broken = [];
  const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    if (texts.currentNode.parentElement.closest("code")) continue;
    for (const word of texts.currentNode.data.matchAll(/[A-Za-z]{2,14}/g)) {
      const range = new Range();
      range.setStart(texts.currentNode, word.index);
      range.setEnd(texts.currentNode, word.index + word[0].length);
      if (new Set([...range.getClientRects()].map((part) => part.top)).size > 1) broken.push(word[0]);
    }
  }
  return broken;
}"""


@pytest.fixture
def phone(chromium, signed_in, watch):
    with watch.follow(chromium.new_context(storage_state=signed_in, **PHONE)) as context:
        context.add_init_script("delete Navigator.prototype.clipboard")  # as over plain HTTP on the LAN
        yield context.new_page()


@pytest.mark.parametrize(
    ("place", "button"),
    [("account/keys", "Create key"), ("account/links?path=holiday.mp4", "Create link"), ("machines/add", "")],
)
def test_each_secret_can_be_copied(phone, cluster, place, button):
    phone.goto(f"{cluster.address}/{place}")
    for field in phone.locator("#name").all():
        field.fill("phone")
    if button:
        phone.get_by_role("button", name=button).click()
    phone.wait_for_selector(".copy")
    paper = phone.context.new_page()
    paper.set_content("<textarea></textarea>")
    for secret, copy in zip(phone.locator(".secret").all(), phone.locator(".copy").all(), strict=True):
        copy.click()
        paper.fill("textarea", "")
        paper.press("textarea", "Control+V")
        assert paper.input_value("textarea") == secret.inner_text()


def test_without_javascript_there_is_no_copy_button_and_revoking_asks(chromium, cluster, signed_in):
    with chromium.new_context(storage_state=signed_in, java_script_enabled=False, **PHONE) as context:
        page = context.new_page()
        page.goto(f"{cluster.address}/account/links?path=letters.tar")
        page.click("text=Create link")
        page.wait_for_selector(".secret")
        assert not page.get_by_role("button", name="Copy").count()
        page.click("summary:has-text('letters.tar')")
        page.get_by_role("button", name="Revoke").click()
        page.wait_for_selector("text=was revoked")


def test_no_short_word_is_broken_on_a_phone(phone, cluster):
    folder = "Photographs/Summer holidays with the grandparents/" + "0123456789" * 6
    command = cluster.first.client.command
    command("user_add", {"name": "grandmother", "password": "a long password", "write": [folder], "read": ["/"]})
    command("token", {"action": "add", "name": "tablet", "scopes": ["write"], "folder": folder, "user": "grandmother"})
    command("link_add", {"path": folder, "user": "grandmother"})
    for place in ("account/users", "account/keys", "account/links", "overview"):
        phone.goto(f"{cluster.address}/{place}")
        assert phone.evaluate(SCRIPT_FINDS_BROKEN_WORDS) == [], place
        assert phone.evaluate("document.documentElement.scrollWidth") <= 390, place


@pytest.mark.parametrize("zone", ["Pacific/Kiritimati", "Pacific/Pago_Pago"])  # these never have the same date
def test_the_first_page_of_a_link_and_live_events_are_in_the_zone_of_the_visitor(
    chromium, cluster, signed_in, watch, zone, page
):
    machine_url = f"{cluster.address}/machines/{cluster.status()['me']}"
    page.goto(machine_url)  # a browser in another zone follows the same view
    command = cluster.first.client.command
    command("user_add", {"name": zone[8:12].lower(), "password": "a long password", "write": [f"{zone}/new"]})
    with watch.follow(chromium.new_context(storage_state=signed_in, timezone_id=zone, **PHONE)) as context:
        visitor = context.new_page()
        visitor.goto(machine_url)
        visitor.wait_for_selector(f"#events time[datetime$='{datetime.now(ZoneInfo(zone)):%:z}']")
        visitor.wait_for_load_state()
        link = command("link_add", {"path": zone})
        shown = visitor.locator("#events li", has_text=link["id"]).locator("time").inner_text()
        assert (
            abs(datetime.fromisoformat(shown).replace(tzinfo=ZoneInfo(zone)).timestamp() - link_time(cluster, link))
            < 60
        )
        context.clear_cookies()
        visitor.goto(link["url"])
        visitor.wait_for_timeout(2000)
        visitor.locator(".when", has_text=re.compile(shown[:10])).wait_for()


def link_time(cluster, link):
    links = cluster.first.client.command("link_list")["links"]
    return next(each["created_unix_ms"] for each in links if each["id"] == link["id"]) / 1000
