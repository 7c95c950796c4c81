"""A node of an earlier release passes links and their revocation on, and takes none for a key."""

import pytest
from pools.spawned_pool import Pool
from releases.installed import release
from waits import wait_for


@pytest.mark.needs_plugin("watch")
@pytest.mark.release
def test_a_link_and_its_end_reach_a_new_machine_through_an_old_one():
    with Pool() as pool:
        old, laptop, attic = map(pool.machine, ("old", "laptop", "attic"))
        old.start(release("636bb0d"))
        (laptop.watched / "notes").write_text("hello")
        laptop.start()
        wait_for(lambda: "notes" in laptop.names())
        kept, revoked = (laptop.client.command("link_add", {"path": "notes"})["id"] for _ in range(2))
        laptop.client.command("link_remove", {"link": revoked})
        laptop.client.command("token", {"action": "add", "name": "last", "scopes": ["read"]})
        wait_for(lambda: old.client.command("token", {})["tokens"])
        assert [key["name"] for key in old.client.command("token", {})["tokens"]] == ["last"]
        laptop.stop()
        attic.start()
        wait_for(lambda: "notes" in attic.names())
        assert [(link["id"], link["is_there"]) for link in attic.client.command("link_list", {})["links"]] == [
            (kept, True)
        ]
