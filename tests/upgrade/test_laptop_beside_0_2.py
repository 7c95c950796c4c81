"""A laptop joins a pool that still has a machine of release 0.2.0."""

import pytest
from pools.status_words import words_of
from releases.installed import V0_2, release
from waits import wait_for


@pytest.mark.release
def test_an_old_machine_plans_without_the_laptop_until_its_upgrade_activates_the_feature(pool):
    old, nas, laptop = map(pool.machine, ("old", "nas", "laptop"))
    old.variables["RALNODE_LOG_LEVEL"] = nas.variables["RALNODE_LOG_LEVEL"] = "debug"
    old.start(release(V0_2))
    nas.start()
    pool.settle(0)
    assert b"needs a newer ralnode on old" in nas.attempt("storage", "off").stderr
    assert b"read and erase everything" in laptop.run("join", nas.ask("invite")["code"], "--no-storage", "--no-run")
    laptop.start()
    wait_for(lambda: "upgrade ralnode on old" in words_of(nas.status()))
    laptop.add("letter", b"Dear all" * 500_000, "--wait")
    wait_for(lambda: not laptop.ask("storage")["waiting_bytes"] and old.status()["plan_agreement"])
    assert old.read("letter") == b"Dear all" * 500_000
    old.stop()
    old.start()
    pool.settle(1)
    wait_for(lambda: "uses the feature 'laptops'" in nas.read_log() + old.read_log())
