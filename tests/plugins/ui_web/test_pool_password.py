"""One password for the pages of all machines."""

import json
from dataclasses import replace

import pytest
from page.client import Web
from waits import until

from ralnode.api import LocalError
from ralnode_ui_web import accounts, server
from ralnode_ui_web.accounts import Accounts

pytestmark = pytest.mark.slow

ELSEWHERE = "127.0.0.2"
"""Stands for the machine's address on the network."""


@pytest.fixture
async def pages(tmp_path, monkeypatch):
    """Starts pages whose nodes share their settings."""
    monkeypatch.setattr(server, "_FOLLOW_SECONDS", 0.02)
    started = []

    async def start(name, **options):
        (tmp_path / name).mkdir(exist_ok=True)
        web = Web(tmp_path / name, **options)
        context = web.ui._context
        web.ui._context = replace(context, settings=replace(context.settings, listen_host=ELSEWHERE))
        if started:
            web.node.pool_settings = started[0].node.pool_settings
            web.node.change_pool_settings = started[0].node.change_pool_settings
        started.append(web)
        await web.ui.start()
        return web

    yield start
    for web in started:
        await web.ui.stop()


async def set_password(web, password):
    await web.ui.administer("password", {"role": "admin", "password": password})


async def test_a_page_follows_the_pools_password_onto_the_network_and_back(pages):
    attic, desk = await pages("attic"), await pages("desk")
    await desk.admin()
    assert "127.0.0.1" in desk.ui.url and len(desk.ui._auth.sessions) == 1
    await set_password(attic, "for all machines")
    await until(lambda: ELSEWHERE in desk.ui.url)
    assert await desk.ui._accounts.is_password("admin", "for all machines") and len(desk.ui._auth.sessions) == 0
    await attic.ui.administer("remove_password", {"role": "admin"})
    await until(lambda: "127.0.0.1" in desk.ui.url)
    assert desk.ui._accounts.roles == ()


async def test_a_password_of_one_machine_stays_there_until_the_owner_sets_the_pools(pages, tmp_path):
    (tmp_path / "attic").mkdir()
    await Accounts(tmp_path / "attic").set_password("admin", "from an earlier release")
    attic, desk = await pages("attic"), await pages("desk")
    assert await attic.ui._accounts.is_password("admin", "from an earlier release")
    assert (attic.node.settings, desk.ui._accounts.roles) == ({}, ())
    await desk.ui.administer("remove_password", {"role": "admin"})
    await until(lambda: attic.ui._accounts.roles == ())


async def test_a_page_without_sign_in_is_not_opened_to_the_network_by_another_machine(pages):
    attic = await pages("attic")
    await set_password(attic, "for all machines")
    for _ in ("adopts it", "finds it in its file"):
        desk = await pages("desk", view_without_sign_in="always")
        assert desk.ui._accounts.roles == ("admin",) and "127.0.0.1" in desk.ui.url
    await set_password(desk, "set on this machine")
    assert ELSEWHERE in desk.ui.url


async def test_a_disk_that_refuses_writes_keeps_no_old_password_alive(pages, monkeypatch):
    attic = await pages("attic")
    await set_password(attic, "the old password")

    def refuse(*_):
        raise OSError(30, "Read-only file system")

    monkeypatch.setattr(accounts, "atomic_write", refuse)
    attic.node.settings = {"admin": "null"}
    await until(lambda: any("Read-only" in note for note in attic.node.notes))
    assert attic.ui._accounts.roles == ()


async def test_a_password_that_the_pool_refuses_is_not_set_here(pages):
    async def refuse(*_):
        raise LocalError("the disk is full")

    attic = await pages("attic")
    attic.node.change_pool_settings = refuse
    with pytest.raises(LocalError):
        await set_password(attic, "for all machines")
    assert attic.ui._accounts.roles == () and "127.0.0.1" in attic.ui.url


@pytest.mark.parametrize("bad", ["", "[]", "{}", json.dumps({"n": 1 << 30, "r": 8, "p": 1, "salt": "", "hash": ""})])
async def test_a_password_that_cannot_be_read_opens_nothing(pages, bad):
    attic = await pages("attic")
    attic.node.settings = {"admin": bad}
    await until(lambda: any("cannot be read" in note for note in attic.node.notes))
    assert attic.ui._accounts.roles == () and "127.0.0.1" in attic.ui.url
