"""Real nodes, two of them on one host."""

import random

import pytest
from pools.status_words import words_of
from releases.installed import FORMAT_2, release
from waits import wait_for

pytestmark = pytest.mark.release


def test_files_of_a_pool_with_two_disks_in_one_machine_outlive_that_machine_after_the_upgrade(pool):
    one, two, desk = (pool.machine(name) for name in ("one", "two", "desk"))
    one.host = two.host = "nas"
    one.start(), two.start(), desk.start(release(FORMAT_2))
    files = {"old": {f"{number}.bin": random.Random(number).randbytes(50_000) for number in range(40)}}
    one.add("old", files["old"])
    wait_for(lambda: "upgrade ralnode on desk" in words_of(one.status()), explain=lambda: one.status()["sentence"])
    assert one.status()["health"] != "healthy"
    desk.stop()
    desk.start()
    pool.settle(1)
    files["new"] = {f"{number}.bin": random.Random(-number).randbytes(50_001) for number in range(40)}
    one.add("new", files["new"], "--wait")
    one.kill(), two.kill()
    assert {name: desk.read(name) for name in files} == files
