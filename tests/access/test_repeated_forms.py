"""A form of the page acts once, its result has an address, and its refusal stands beside the field, without a command."""

import asyncio
import re

import pytest
from page.forms import forms_to
from pools.household import PASSWORD
from waits import until

from ralnode.api.errors import without_commands

pytestmark = pytest.mark.slow

SECRET = re.compile(r'class="secret">([^<]{20,})<')
NEW_USER = {"name": "guest", "password": PASSWORD, "again": PASSWORD, "write": "own"}
WITH_SECRET = {
    "/account/links": ("/account/links", {"path": "own/a"}),
    "/account/keys": ("/account/keys", {"name": "phone", "folder": "own"}),
    "/account/tokens": ("/account", {"name": "grafana", "scope": "view"}),
    "/account/users/teen/reset": ("/account/users/teen", {}),
}


@pytest.fixture
async def parent(house):
    await house.run("user_add", name="teen", password=PASSWORD, write=["own"])
    for path in ("own/a", "own/b"):
        await house.put(path, path.encode())
    return await house.add_user("parent", admin=True)


async def filled(browser, address, action, **typed):
    return forms_to(action, await browser.get(address), once=True)[0] | typed


def refused_field(answer):
    """Return the name of the field that the refusal follows and describes."""
    row = r'name="(\w+)"[^>]* aria-invalid="true" aria-describedby="problem(?:(?!<input id|<textarea).)*id="problem"'
    assert answer.text.count('class="problem"') == 1 and not re.search(r"ralnode [a-z]+ | --[a-z]", answer.text)
    return " ".join(re.findall(row, answer.text, re.DOTALL))


async def test_two_taps_make_one_secret_which_is_shown_once_at_the_address_of_the_result(house, parent):
    for action, (address, typed) in WITH_SECRET.items():
        form = await filled(parent, address, action, **typed)
        taps = await asyncio.gather(parent.post(action, form), parent.post(action, form))
        (result,) = {each.headers["location"] for each in taps}
        secrets = SECRET.findall((await parent.get(result)).text)
        assert (await parent.post(action, form)).headers["location"] == result  # a tap that replaces that page
        assert secrets and SECRET.findall((await parent.get(result)).text) == secrets
        reopened = (await parent.get(result)).text
        assert "shown once" in reopened and not any(each in reopened + result for each in secrets), action
    assert len((await house.run("link_list"))["links"]) == 1


async def test_the_same_form_from_a_later_page_acts_again(house, parent):
    for _ in range(2):
        await parent.post("/account/links", await filled(parent, "/account/links", "/account/links", path="own"))
    assert len((await house.run("link_list"))["links"]) == 2


async def test_a_secret_waits_only_for_its_own_browser_and_only_for_a_moment(house, parent, monkeypatch):
    form = await filled(parent, "/account/links", "/account/links", path="own")
    result = (await parent.post("/account/links", form)).headers["location"]
    other = await house.sign_in("parent")
    await other.post("/account/links", form)
    assert "/s/" not in (await other.get(result)).text

    monkeypatch.setattr("ralnode_ui_web.submissions.ANSWER_SECONDS", 0)
    form = await filled(parent, "/account/links", "/account/links", path="own/a")
    await parent.post("/account/links", form)
    late = (await parent.get((await parent.post("/account/links", form)).headers["location"])).text
    assert "/s/" not in late and "nothing was done again" in late
    assert len((await house.run("link_list"))["links"]) == 2


async def test_a_late_repetition_of_a_refused_form_does_not_read_as_a_success(parent, monkeypatch):
    monkeypatch.setattr("ralnode_ui_web.submissions.ANSWER_SECONDS", 0)
    form = await filled(parent, "/account/links", "/account/links", path="onw")
    assert (await parent.post("/account/links", form)).status == 404
    late = await parent.post("/account/links", form)
    assert late.status == 409 and "Open it anew" in late.text


async def test_only_the_latest_forms_are_remembered(house, parent, monkeypatch):
    monkeypatch.setattr("ralnode_ui_web.submissions.SUBMISSIONS_MAX", 1)
    form = await filled(parent, "/account/links", "/account/links")
    for path in ("own/a", "own/b", "own/b", "own/a"):
        await parent.post("/account/links", form | {"path": path})
    assert sorted(each["path"] for each in (await house.run("link_list"))["links"]) == ["own/a", "own/a", "own/b"]


async def test_a_second_tap_gets_the_report_that_the_first_has_taken(parent):
    form = await filled(parent, "/account/users", "/account/users", **NEW_USER)
    for _ in range(2):
        answer = await parent.post("/account/users", form)
        assert (await parent.get(answer.headers["location"])).text.count("Added the user guest") == 1


async def test_a_second_tap_succeeds_although_the_first_has_ended_the_sign_in_or_used_the_link(house, parent):
    reset = "/sign-in/reset?" + (await house.run("user_reset_link", name="teen"))["url"].partition("?")[2]
    new = {"password": "another password", "again": "another password"}
    for browser, address, action, typed in (
        (house.browser(), reset, "/sign-in/reset", new),
        (parent, "/account", "/account/own-password", new | {"current": PASSWORD}),
    ):
        form, cookies = await filled(browser, address, action, **typed), dict(browser.cookies)
        await browser.post(action, form)
        browser.cookies = cookies  # the second tap has cancelled the first answer
        answer = await browser.post(action, form)
        assert "Your password was changed" in (await browser.get(answer.headers["location"])).text


async def test_the_address_of_a_refused_form_leads_to_its_page(parent):
    for action in ("/account/password", "/account/users/teen/reset", "/notifications/test"):
        assert (await parent.get(action)).headers["location"] == action.rpartition("/")[0]


async def test_each_refusal_stands_beside_its_field(house, parent):
    await house.run("snapshot_add", path="own", name="taken")
    await house.key("taken", "read")
    for action, fields, wrong in (
        ("/account/users", NEW_USER | {"name": "teen"}, "name"),
        ("/account/users", NEW_USER | {"again": "else"}, "again"),
        ("/account/users", NEW_USER | {"password": "a", "again": "a"}, "password"),
        ("/account/users", NEW_USER | {"read": "onw"}, "read"),
        ("/account/users", NEW_USER | {"write": "own/a"}, "write"),
        ("/account/users/parent", {"was_admin": "yes", "write": "own"}, "admin"),
        ("/account/own-password", {"current": "wrong"}, "current"),
        ("/account/tokens", {"name": "a", "scope": "view", "days": "0"}, "days"),
        ("/account/keys", {"name": "taken", "scope": "read"}, "name"),
        ("/account/keys", {"name": "a", "scope": "read", "folder": "a/../b"}, "folder"),
        ("/account/links", {"path": "onw"}, "path"),
        ("/account/links", {"path": "own", "dropped": "password"}, "password"),
        ("/snapshots", {"path": "onw", "name": "a"}, "path"),
        ("/snapshots", {"path": "own", "name": "taken"}, "name"),
        ("/actions/set", {"path": "own", "copies": "3", "keep": "ages"}, "keep"),
        ("/actions/capacity", {"node": "attic", "capacity": "500"}, "capacity"),
        ("/actions/move", {"path": "own/a", "name": "b", "confirmed": "yes"}, "name"),
    ):
        assert refused_field(await parent.post(action, fields)) == wrong, (action, fields)


@pytest.mark.parametrize("name", ["parent", "teen"])
async def test_a_taken_name_is_replaced_by_a_button_and_a_confirmation(house, parent, name):
    browser = await house.sign_in(name)
    refusal = await browser.post("/actions/move", {"path": "own/a", "name": "b", "confirmed": "yes", "ask": "yes"})
    assert '<button class="quiet" name="replaces" value="yes">' in refusal.text
    question = await browser.post("/actions/move", forms_to("/actions/move", refusal)[0] | {"replaces": "yes"})
    assert "becomes an earlier version" in question.text and (await browser.get("/content/own/b")).text == "own/b"
    await browser.post("/actions/move", forms_to("/actions/move", question)[0])
    assert (await browser.get("/content/own/b")).text == "own/a"
    assert (await browser.get("/files/own/b")).text.count("Bring back") >= 1


async def test_a_folder_is_never_merged_in_the_name_of_replacing_it(house, parent):
    await house.put("other/a")
    fields = {"path": "other", "name": "own", "confirmed": "yes"}
    assert 'name="replaces"' not in (await parent.post("/actions/move", fields)).text
    assert (await parent.post("/actions/move", fields | {"replaces": "yes"})).status == 409
    assert (await parent.get("/content/own/a")).text == "own/a"


async def test_a_full_quota_offers_buttons_to_an_admin_and_commands_to_a_program(house, parent):
    await house.put("big", b"x" * 20_000)
    await house.tree.set_policy("own", {"quota_bytes": 10_000})
    refusal = (await parent.post("/files", {"do": "copy", "item": "big", "to": "own"})).text
    assert '<a class="button" href="/settings/own">Change the quota' in refusal and "ralnode set" not in refusal
    program = house.browser(await house.key("script", "admin"))
    answer = await program.send("/api/v1/actions/move", {"path": "big", "new": "own/big"})
    assert "ralnode set --quota" in answer.json["error"]


async def test_a_key_that_is_removed_twice_is_not_called_a_file(house, parent):
    teen = await house.sign_in("teen")
    await house.key("another", "read", folder="own", user="teen")
    refusal = (await teen.post("/account/keys/remove", {"name": "teen.phone"})).text
    assert refusal.index("This key is gone already") < refusal.index("<details")


async def test_a_mistyped_folder_is_questioned_until_it_is_called_new(house, parent):
    for action, typed, wrong, box in (
        ("/account/users", NEW_USER | {"write": "onw"}, "write", "new_folders"),
        ("/account/keys", {"name": "phone", "folder": "later"}, "folder", "new_folder"),
    ):
        form = await filled(parent, action, action, **typed)
        assert refused_field(await parent.post(action, form)) == wrong and not await house.tree.is_folder(typed[wrong])
        assert (await parent.post(action, form | {box: "yes"})).status == 303
    assert await house.tree.is_folder("onw")
    of_a_file = {"name": "a", "scope": "write", "folder": "own/a", "ask": "yes", "new_folder": "yes"}
    assert refused_field(await parent.post("/account/keys", of_a_file)) == "folder"
    teen = await house.sign_in("teen")
    refusal = await teen.post("/account/keys", {"name": "a", "scope": "write", "folder": "nwo", "ask": "yes"})
    assert "You have no folder" in refusal.text


async def test_a_capacity_that_nobody_has_edited_stays(house, parent):
    await house.run("capacity", capacity_bytes=1_260_000_000)
    await until(lambda: house.node.status().nodes[0].capacity_bytes == 1_260_000_000)
    (form,) = forms_to("/actions/capacity", await parent.get(f"/machines/{house.node.status().me}"))
    assert form["capacity"] == "1.3 GB"
    assert (await parent.post("/actions/capacity", form | {"confirmed": "yes"})).status == 400
    assert (await house.run("capacity"))["capacity_bytes"] == 1_260_000_000


@pytest.mark.parametrize(
    ("message", "for_the_page"),
    [
        ("b is there. Nothing was changed. To replace it: ralnode mv --replace", "b is there. Nothing was changed"),
        ("b is there. Nothing was changed. To keep both: --keep-both", "b is there. Nothing was changed"),
        ("there is no key 'a'; see: ralnode key list", "there is no key 'a'"),
        ("a. Nothing was stored. Raise it (ralnode capacity), or wait", "a. Nothing was stored. Raise it, or wait"),
        ("a. Nothing was changed. Add a disk, or say --one-copy", "a. Nothing was changed. Add a disk"),
        ("a. Nothing was changed. It holds 3 MB; `ralnode rm --trash` frees it", "a. Nothing was changed. It holds 3 MB"),
        ("a. Nothing was changed. Raise that with `ralnode capacity`", "a. Nothing was changed. Raise that"),
        ("no file is called 'Mr. Smith --final (--old)'", "no file is called 'Mr. Smith --final (--old)'"),
        ("Dr. Who --old (--new) is there. Nothing was changed", "Dr. Who --old (--new) is there. Nothing was changed"),
    ],
)  # fmt: skip
def test_only_the_advice_to_run_a_command_is_left_out(message, for_the_page):
    assert without_commands(message) == for_the_page
