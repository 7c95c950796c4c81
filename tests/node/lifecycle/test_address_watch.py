"""The node keeps its addresses, and keeps running, while it cannot look them up."""

import errno

from pools.home_nodes import Home
from waits import until

from ralnode.core import limits
from ralnode.node import admin


async def test_a_node_without_free_descriptors_keeps_its_addresses(tmp_path, monkeypatch):
    failures = []

    def fail():
        failures.append(OSError(errno.EMFILE, "Too many open files"))
        raise failures[-1]

    monkeypatch.setattr(limits, "ADDRESS_SECONDS", 0.01)
    async with Home(tmp_path).node("attic") as node:
        addresses = node.engine.me.addresses
        monkeypatch.setattr(admin, "lan_networks", fail)
        monkeypatch.setattr(node, "addresses", fail)
        await until(lambda: len(failures) >= 4)
        assert node.engine.me.addresses == addresses
