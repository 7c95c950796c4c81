"""Whole nodes in this process: the pool's settings, and a node that cannot write them."""

import asyncio
from contextlib import suppress

import pytest
from pools.home_nodes import Home, know_each_other
from stand_ins.inboxes import Inbox, Smtp
from waits import LIMIT_SECONDS, until

from ralnode.api import Facts, LocalError, RalnodeError, UsageError
from ralnode.control.commands.registry import run
from ralnode_service_notify import courier

pytestmark = pytest.mark.slow


@pytest.fixture
def home(tmp_path):
    (tmp_path / "ralnode.toml").touch(0o600)
    (tmp_path / "ralnode.toml").write_text('[service.notify]\ndelay = "3s"\n')
    return Home(tmp_path, config=tmp_path / "ralnode.toml")


async def agree(nodes, owner, wanted):
    async with asyncio.timeout(LIMIT_SECONDS):
        while [await node.api.pool_settings(owner) for node in nodes] != [wanted] * len(nodes):
            await asyncio.sleep(0.05)


async def test_the_latest_setting_counts_and_bad_ones_change_nothing(home):
    async with home.node("attic") as attic:
        await attic.api.change_pool_settings("mine", {"a": "1", "b": "1"})
        for bad in ({"a": "2", "x/y": ""}, {"a": "2", "c": "ü" * 1001}, {"a": None, "c": "\udc80"}):
            with pytest.raises(UsageError):
                await attic.api.change_pool_settings("mine", bad)
        assert await attic.api.pool_settings("mine") == {"a": "1", "b": "1"}
        assert await attic.api.pool_settings("other") == {}
    async with home.node("desk") as desk:
        await desk.api.change_pool_settings("mine", {"a": "2", "c": "ü" * 1000})
        async with home.node("attic") as attic:
            await attic.admin.hint(desk.engine.me.addresses)
            await agree([attic, desk], "mine", {"a": "2", "b": "1", "c": "ü" * 1000})
            await attic.api.change_pool_settings("mine", {"a": None, "c": None, "never set": None})
            await agree([attic, desk], "mine", {"b": "1"})  # the value that had lost does not return
            assert attic.status().entries == ()


async def test_gateways_and_pages_can_neither_read_nor_change_settings(home):
    async with home.node("attic") as attic:
        for value in ("OLD SECRET", "SECRET"):
            await attic.api.change_pool_settings("mine", {"a": value})
        tree, answers = attic.api.tree, {}
        calls = {
            **{name: getattr(tree, name) for name in ("stat", "list", "versions", "browse", "describe", "history")},
            **{name: getattr(tree, name) for name in ("trash", "delete", "make_folder", "mark_folder")},
            "search": lambda path: tree.search(path, "a"),
            "move": lambda path: tree.move(path, "out"),
            "update_facts": lambda path: tree.update_facts(path, lambda _: Facts(meta={"value": "other"})),
            "set_facts": lambda path: tree.set_facts(path, Facts(meta={"value": "other"})),
        }
        for path in (
            ".ralnode settings",
            ".ralnode settings/mine",
            ".ralnode settings/mine/a",
            "/.ralnode settings/mine/a",
        ):
            for name, call in calls.items():
                with suppress(RalnodeError):
                    answers[name, path] = await call(path)
        assert "SECRET" not in str(answers) and await tree.list("") == []
        assert await attic.api.pool_settings("mine") == {"a": "SECRET"}


async def test_a_mail_that_one_recipient_refuses_is_not_repeated_to_the_other(home):
    with Inbox(Smtp) as mails:
        async with home.node("attic") as attic:
            async with home.node("desk") as desk:
                await until(lambda: know_each_other(attic, desk))
                url = f"smtp+plain://{mails.where}?to=a@x.test&to=nobody@x.test"
                added = await run(attic, "notify_add", {"url": url})
            ledger = attic.services.running("notify")._ledger
            await until(lambda: ledger.reported(added["id"]))
            assert "refused mail to nobody@x.test" in ledger.failure(added["id"])
    assert [each.message["subject"] for each in mails.got] == ["ralnode: desk is offline"]


async def test_a_slow_mail_keeps_its_claim_and_a_retry_keeps_its_message_id(home, monkeypatch):
    monkeypatch.setattr(courier, "_CLAIM_SECONDS_MAX", 0.6)
    with Inbox(Smtp) as mails:
        mails.may_answer.clear()
        mails.status = 451
        async with home.node("attic") as attic:
            async with home.node("desk") as desk:
                await until(lambda: know_each_other(attic, desk))
                added = await run(attic, "notify_add", {"url": f"smtp+plain://{mails.where}?to=a@x.test"})
            ledger, claims = attic.services.running("notify")._ledger, set()
            await until(lambda: claims.add(ledger.claim(added["id"])) or len(claims - {""}) > 2)
            assert len(mails.got) <= 1
            mails.may_answer.set()
            await until(lambda: ledger.failure(added["id"]))
            mails.status = 200
            await until(lambda: ledger.reported(added["id"]))
    assert len(mails.got) > 1 and len({each.message["message-id"] for each in mails.got}) == 1


@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
async def test_a_node_that_cannot_write_sends_once_and_only_if_no_other_can(home, inbox, monkeypatch):
    async def refuse(*_, **_options):
        raise LocalError("the disk is read-only")

    async with home.node("attic") as attic:
        async with home.node("cellar") as cellar:
            async with home.node("desk") as desk:
                await until(lambda: know_each_other(attic, cellar, desk))
                added = await run(attic, "notify_add", {"url": f"http://{inbox.where}/"})
                monkeypatch.setattr(attic.namespace_db, "change", refuse)
            await until(lambda: attic.services.running("notify")._ledger.reported(added["id"]))
        await until(lambda: len(inbox.got) > 1)
        await asyncio.sleep(4)  # in which a repeated message would come
    sent = [(each.json["machine"], each.json["title"]) for each in inbox.got]
    assert sent == [("cellar", "ralnode: desk is offline"), ("attic", "ralnode: cellar is offline")]


async def test_a_laptop_sends_neither_messages_nor_heartbeats(home, inbox):
    async with home.node("attic") as attic, home.node("desk") as desk:
        await until(lambda: know_each_other(attic, desk))
        for is_heartbeat in (False, True):
            await run(desk, "notify_add", {"url": f"http://{inbox.where}/", "heartbeat": is_heartbeat})
        couriers = [node.services.running("notify")._couriers for node in (attic, desk)]
        await until(lambda: list(map(len, couriers)) == [2, 2])
        await run(desk, "storage", {"is_storing": False})
        await until(lambda: list(map(len, couriers)) == [2, 0])
