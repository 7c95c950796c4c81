"""An admin manages notifications on the page, which never shows their secrets."""

import pytest
from stand_ins.inboxes import Http, Inbox, Smtp

from ralnode_service_notify.targets import parse
from ralnode_ui_web.guard import Form
from ralnode_ui_web.notification_views import _url_of

MAIL = {"kind": "mail", "scheme": "smtp", "server": "mail.invalid", "to": "me@example.org"}


async def target_ids(house):
    return [each["id"] for each in (await house.run("notify_list"))["targets"]]


@pytest.mark.slow
async def test_targets_are_added_tested_and_removed_without_showing_a_secret(house):
    parent = await house.add_user("parent", admin=True)
    with Inbox(Http) as hook, Inbox(Smtp) as mail:
        await parent.post("/notifications", {"kind": "url", "url": f"http://me:hush1@{hook.where}/hush2"})
        (hook_id,) = await target_ids(house)
        await parent.post("/notifications", MAIL | {"scheme": "smtp+plain", "server": mail.where})
        for target_id in await target_ids(house):
            assert (await parent.post("/notifications/test", {"id": target_id})).status == 303
        assert (hook.got[0].path, mail.got[0].recipients) == ("/hush2", ["me@example.org"])
        hook.status = 401
        failed = await parent.post("/notifications/test", {"id": hook_id})
        assert failed.status == 503 and "check the password" in failed.text
        for answer in (failed, await parent.get("/notifications"), await parent.get("/api/v1/events")):
            assert hook.where in answer.text and "hush" not in answer.text
        assert (await parent.post("/notifications/remove", {"id": hook_id})).status == 303
        assert (await parent.post("/notifications/remove", {"id": hook_id})).status == 404
        assert len(await target_ids(house)) == 1


@pytest.mark.slow
async def test_a_refused_form_stores_nothing_and_comes_back_without_its_secrets(house):
    parent = await house.add_user("parent", admin=True)
    for fields in (
        {"kind": "command", "url": "echo hush"},
        {"kind": "url", "url": "exec://echo/hush"},
        {"kind": "ntfy", "server": "ntfy.invalid", "topic": "hush/a", "token": "hush"},
        {"kind": "ntfy", "server": "https://ntfy.invalid/", "topic": "hush"},
        MAIL | {"scheme": "https"},
        MAIL | {"to": "me@example.org&from=you@example.org"},
        MAIL | {"scheme": "smtp+plain", "user": "me", "password": "hush"},
    ):
        refused = await parent.post("/notifications", fields)
        assert refused.status == 400 and "Nothing was changed" in refused.text and "hush" not in refused.text, fields
    assert 'value="mail.invalid"' in refused.text
    assert await target_ids(house) == []


def test_the_fields_of_a_form_need_no_escaping():
    def target(**fields):
        return parse(_url_of(Form({name: (value,) for name, value in fields.items()})))

    mail = target(**MAIL | {"user": "me@example.org", "password": " /?#@:%41", "to": "a+b@example.org, c@example.org"})
    assert (mail.host, mail.user, mail.password) == ("mail.invalid", "me@example.org", " /?#@:%41")
    assert mail.recipients == ("a+b@example.org", "c@example.org")
    ntfy = target(kind="ntfy", server="ntfy.invalid:8443", topic="home", token="tk/1")
    assert (ntfy.kind, ntfy.port, ntfy.path, ntfy.user) == ("ntfy", 8443, "/home", "tk/1")


@pytest.mark.slow
async def test_a_failed_test_counts_against_the_protection_until_one_succeeds(house):
    parent = await house.add_user("parent", admin=True)
    with Inbox(Http) as server:
        await parent.post("/notifications", {"kind": "url", "url": f"http://{server.where}/hush"})
        (target_id,) = await target_ids(house)
        for server.status, words in ((500, "delivery failed"), (200, "1 target")):
            await parent.post("/notifications/test", {"id": target_id})
            assert f"Notifications</a> <span>{words}<" in (await parent.get("/overview")).text


@pytest.mark.slow
async def test_two_webhooks_on_one_host_are_told_apart_by_their_names(house):
    parent = await house.add_user("parent", admin=True)
    hook = {"kind": "url", "url": "http://hooks.invalid/hush"}
    assert (await parent.post("/notifications", hook | {"name": "x" * 61})).status == 400
    assert await target_ids(house) == []
    await parent.post("/notifications", hook | {"name": "<Family> chat"})
    await parent.post("/notifications", hook | {"url": "http://hooks.invalid/hush2", "name": "Lamp"})
    text = (await parent.get("/notifications")).text
    assert "<b>&lt;Family&gt; chat</b>" in text and "<b>Lamp</b>" in text and "hush" not in text


@pytest.mark.slow
async def test_the_form_adds_an_ntfy_server_without_https(house):
    parent = await house.add_user("parent", admin=True)
    assert 'name="plain_http"' in (await parent.get("/notifications")).text
    with Inbox(Http) as server:
        await parent.post("/notifications", {"kind": "ntfy", "server": server.where, "topic": "a", "plain_http": "yes"})
        (target_id,) = await target_ids(house)
        assert (await parent.post("/notifications/test", {"id": target_id})).status == 303
        assert len(server.got) == 1
