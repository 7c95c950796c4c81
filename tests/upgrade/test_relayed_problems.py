"""A node of an earlier release passes on the problems that it cannot read."""

import os

import pytest
from pools.spawned_pool import Pool
from releases.installed import release
from waits import wait_for

from ralnode.api import RalnodeError
from ralnode.api.left_out import explain_failure


@pytest.mark.release
@pytest.mark.needs_plugin("watch")
def test_problems_reach_a_new_machine_through_an_old_one():
    with Pool() as pool:
        old, laptop, attic = map(pool.machine, ("old", "laptop", "attic"))
        os.mkfifo(laptop.watched / "pipe")
        old.start(release("636bb0d"))
        laptop.start()
        (laptop.watched / "later").write_text("It settles after the problem is in the record.")
        wait_for(lambda: "later" in old.names())
        assert b"could not be added" in old.run("--node", "laptop", "status")
        laptop.stop()
        attic.start()
        wait_for(lambda: any(node["problems"] for node in attic.status()["nodes"] if node["name"] == "laptop"))
        with pytest.raises(RalnodeError) as refusal:
            attic.client.for_node("old").command("left_out")
        assert "older ralnode" in explain_failure(refusal.value)
