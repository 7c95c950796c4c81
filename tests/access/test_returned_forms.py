"""A form that comes back with an error or a question keeps every choice, and never loses a password silently."""

import pytest
from page.forms import forms_to
from pools.household import PASSWORD

from ralnode_ui_web.refill import refill

pytestmark = pytest.mark.slow

ODD = 'a "b" <i>&amp; value="c" checked \\1'
MISTYPED = {"password": "hush-hush", "again": "hush-hash"}
REFUSED = [
    ("/account/password", {"role": "viewer"}, MISTYPED),
    ("/account/tokens", {"name": "x" * 65, "scope": ["view", "metrics"], "days": "1"}, {}),
    ("/account/keys", {"name": ODD, "scope": "read", "folder": "own"}, {}),
    ("/account/links", {"path": ODD, "expires": "1h"}, {"password": "hush-hush"}),
    ("/account/users", {"name": "guest", "read": "own\n</textarea>", "write": ""}, MISTYPED),
    ("/account/users/teen", {"was_write": "old", "was_read": "", "was_admin": "", "write": "", "read": "own"}, MISTYPED),
    ("/account/users/parent", {"was_write": "", "was_read": "", "was_admin": "yes", "write": "own", "read": ""}, MISTYPED),
    ("/notifications", {"kind": "ntfy", "server": "a b"}, {"topic": "hush", "token": "hush"}),
    ("/notifications", {"kind": "mail", "server": "a b", "scheme": "smtps", "to": "a@b", "user": "me"}, {"password": "hush"}),
    ("/notifications", {"kind": "url", "name": "monitor", "heartbeat": "yes"}, {"url": "hush"}),
    ("/sign-in", {"name": "teen", "next": "/files/own", "remember": "yes"}, {"password": "hush-hush"}),
    ("/actions/set", {"path": "own", "copies": "3", "was_copies": "", "keep": "ages", "sync": "yes"}, {}),
    ("/actions/move", {"path": "own/a", "name": "b"}, {}),
    ("/actions/undelete", {"path": "own", "time": "2001-01-01T00:00", "trash_later": "yes"}, {}),
    ("/actions/capacity", {"node": "attic", "capacity": "lots"}, {}),
    ("/files/own", {"do": "folder", "name": "a"}, {}),
    ("/files/own", {"do": "copy", "item": ["a", "b"], "to": "own", "name": "a", "keep_both": "yes", "ask": "yes"}, {}),
]  # fmt: skip


async def test_every_refused_form_comes_back_with_its_choices_and_without_its_secrets(house):
    parent = await house.add_user("parent", admin=True)
    await house.add_user("teen", write=["own"])
    for path in ("own/a", "own/b"):
        await house.put(path)
    for action, choices, secrets in REFUSED:
        consent = {"confirmed": "yes"} if action.startswith("/actions/") else {}
        answer = await parent.post(action, choices | secrets | consent)
        assert answer.status >= 400 and "hush" not in answer.text and "<i>" not in answer.text, action
        (form,) = (each for each in forms_to(action, answer) if each.get("kind") == choices.get("kind"))
        assert {name: value for name, value in form.items() if name not in (*secrets, "dropped", "ask")} == {
            name: value for name, value in choices.items() if name != "ask"
        }


async def test_a_link_loses_its_password_only_if_its_maker_says_so(house):
    teen = await house.add_user("teen", write=["own"])

    async def send(form, **edits):
        answer = await teen.post("/account/links", form | edits)
        return answer, forms_to("/account/links", answer)[0]

    async def has_passwords():
        return sorted(link["has_password"] for link in (await house.run("link_list"))["links"])

    _, form = await send({"path": "onw", "expires": "1h", "password": PASSWORD})
    for _ in range(2):
        answer, form = await send(form, path="own")
        assert answer.status == 400 and "Type the password again" in answer.text and await has_passwords() == []
    _, given_up = await send(form, path="onw", without="password")
    _, retyped = await send(given_up, password=PASSWORD)
    assert "without" in given_up and "without" not in retyped
    answer, fresh = await send(retyped, path="own", password=PASSWORD)
    assert "It has a password" in answer.text and "dropped" not in fresh and await has_passwords() == [True]
    answer, _ = await send(given_up, path="own")
    assert "It has no password" in answer.text and await has_passwords() == [False, True]


async def test_a_users_new_password_is_not_skipped_after_an_error(house):
    parent = await house.add_user("parent", admin=True)
    await house.add_user("teen", write=["own"])
    action, before = "/account/users/teen", house.node.users.named("teen")
    (form,) = forms_to(action, await parent.get(action))
    (form,) = forms_to(
        action, await parent.post(action, form | {"write": "new", "new_folders": "yes", "again": PASSWORD})
    )
    assert (await parent.post(action, form)).status == 400 and house.node.users.named("teen") == before
    assert (await parent.post(action, form | {"without": "password"})).status == 303
    assert house.node.users.named("teen").grant.write == ("new",)


async def test_the_wish_to_erase_history_reaches_the_next_question_but_no_link_can_make_it(house):
    parent = await house.add_user("parent", admin=True)
    await house.add_user("teen", write=["own"])
    for path in ("own/diary", "safe/taken"):
        await house.put(path)
    fields = {"path": "own/diary", "new": "safe/taken", "erase_history": "yes", "confirmed": "yes"}
    (form,) = forms_to("/actions/move", await parent.post("/actions/move", fields))
    (form,) = forms_to("/actions/move", await parent.post("/actions/move", form | {"new": "safe/diary"}))
    assert (form["confirmed"], form["erase_history"]) == ("yes", "yes")
    linked = await parent.get("/actions/move?path=own/diary&new=safe/diary&erase_history=yes")
    assert "Erase that history" in linked.text and "erase_history" not in forms_to("/actions/move", linked)[0]


def test_a_default_gives_way_to_the_choice():
    form = '<form action="/a%20b"><input type="radio" name="who" value="all"{}><input type="radio" name="who" value="me"{}></form>'
    assert refill(form.format(" checked", ""), "/a b", {"who": ["me"]}) == form.format("", " checked")
    assert refill(form.format(" checked", ""), "/other", {"who": ["me"]}) == form.format(" checked", "")
