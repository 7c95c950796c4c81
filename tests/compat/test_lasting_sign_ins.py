"""Lasting sign-ins and names with accents, beside a machine with 0.3.0, and after `rotate` and `restore`."""

import asyncio

import pytest
from page.client import Client
from pools.household import PASSWORD
from pools.spawned_pool import Pool
from releases.installed import V0_3, release
from waits import wait_for

pytestmark = pytest.mark.slow


def set_password(machine, *words):
    machine.run("user", *words, "--password-stdin", stdin=PASSWORD.encode())


def sign_in(machine):
    browser = Client(machine.ports.page)
    assert asyncio.run(browser.post("/sign-in", {"name": "Zoë", "password": PASSWORD})).status == 303
    return browser


def status(browser, path="/api/v1/files"):
    try:
        return asyncio.run(browser.get(path)).status
    except OSError:  # the node is restarting
        return None


def test_a_password_that_is_set_on_0_3_ends_the_sign_ins_of_later_releases():
    with Pool() as pool:
        new, old = pool.machine("new").start(), pool.machine("old").start(release(V0_3))
        wait_for(lambda: len(new.status()["nodes"]) == 2 and all(each["version"] for each in new.status()["nodes"]))
        set_password(new, "add", "Zoë", "--write", "own")
        browser = sign_in(new)
        new.client.command("token", {"action": "add", "name": "tv", "scopes": ["read"], "folder": "own", "user": "zoë"})
        wait_for(lambda: [each["user"] for each in old.client.command("token")["tokens"]] == ["zoë"])
        assert status(sign_in(old)) == status(browser) == 200
        set_password(old, "set", "Zoë")
        wait_for(lambda: status(browser) == 401)


def test_rotate_and_restore_end_sign_ins_and_reset_links():
    def open_both():
        link = nas.run("user", "reset", "Zoë").decode().strip().partition(f":{nas.ports.page}")[2]
        browser = sign_in(nas)
        assert status(browser) == status(browser, link) == 200
        return lambda: (status(browser), status(browser, link)) == (401, 404)

    with Pool() as pool:
        nas = pool.machine("nas", joins=False).start()
        set_password(nas, "add", "Zoë", "--write", "own")
        have_ended = open_both()
        nas.run("backup", "-o", nas.folder / "backup")
        nas.stop()
        nas.run("restore", nas.folder / "backup", "--force")
        nas.start()
        assert have_ended()
        have_ended = open_both()
        nas.run("rotate", "--all")
        wait_for(have_ended)
