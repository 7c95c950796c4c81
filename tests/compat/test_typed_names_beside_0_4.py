"""A machine with 0.4.0 would refuse to add some names, but serves their users."""

import asyncio

import pytest
from page.client import Client
from pools.household import PASSWORD
from pools.spawned_pool import Pool
from releases.installed import V0_4, release
from waits import wait_for

pytestmark = pytest.mark.slow


def signs_in(machine, name):
    answer = asyncio.run(Client(machine.ports.page).post("/sign-in", {"name": name, "password": PASSWORD}))
    return answer.status == 303


def names_on(machine):
    return {each["name"] for each in machine.client.command("user_list")["users"]}


@pytest.mark.release(reason="CI runs a mixed pool with the last release")
def test_both_releases_serve_and_remove_the_users_that_the_other_has_added():
    with Pool() as pool:
        new, old = pool.machine("new").start(), pool.machine("old").start(release(V0_4))
        wait_for(lambda: len(new.status()["nodes"]) == 2 and all(each["version"] for each in new.status()["nodes"]))
        added = {"น้ำ": new, "Արևիկ": new, "İpek": old, "ipek": old}
        for name, machine in added.items():
            machine.client.command("user_add", {"name": name, "password": PASSWORD, "write": ["own"]})
        wait_for(lambda: len(names_on(new)) == len(names_on(old)) == len(added))
        assert all(signs_in(machine, name) for machine in (old, new) for name in added)
        old.client.command("user_remove", {"name": "น้ำ"})
        new.client.command("user_remove", {"name": "İpek"})
        wait_for(lambda: names_on(new) == names_on(old) == {"արևիկ", "ipek"})
