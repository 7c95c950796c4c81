"""Lasting sign-ins and names with accents, after `rotate` and `restore`."""

import asyncio

import pytest
from page.client import Client
from pools.household import PASSWORD
from pools.spawned_pool import Pool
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
        said = " ".join(nas.run("rotate", "--all").decode().split())
        assert "Everybody must sign in to the page again" in said
        assert "Old backups contain the old secret" in said
        wait_for(have_ended)
