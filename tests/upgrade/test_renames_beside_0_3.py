"""A node of 0.3.0 honours the rights that have followed a rename, and its own revocations still hold."""

import pytest
from releases.installed import V0_3, release
from waits import wait_for

pytestmark = pytest.mark.release


def rights(machine):
    return {user["name"]: user["write"] for user in machine.ask("user_list")["users"]}


def test_an_older_node_follows_a_rename_and_keeps_its_concurrent_revocation(pool):
    new, old = pool.machine("new").start(), pool.machine("old").start(release(V0_3))
    new.add("family", {"a": b"a"})
    pool.settle(1)
    for name in ("teen", "guest"):
        new.ask("user_add", name=name, password="a long password", write=["family"])
        new.ask("token", action="add", name=f"phone-of-{name}", scopes=["write"], folder="family")
    wait_for(lambda: b"phone-of-guest" in old.run("key", "list"))
    assert b"older ralnode" in new.attempt("--node", "old", "mv", "family/a", "family/b").stderr
    new.stop()
    old.run("user", "set", "guest", "--revoke", "family")
    old.run("key", "remove", "phone-of-guest")
    old.stop()
    new.start().run("mv", "family", "Household")
    old.start(release(V0_3))
    for machine in (new, old):
        wait_for(lambda machine=machine: rights(machine) == {"teen": ["Household"], "guest": []})
        keys = machine.run("key", "list")
        assert b"Household" in keys and b"phone-of-guest" not in keys
