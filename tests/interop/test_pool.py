"""The ground that the other tests stand on."""

from __future__ import annotations

import urllib.request

import pytest
from interop.content import Content
from interop.pool import Pool

pytestmark = pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")


@pytest.mark.needs_plugin("watch")
def test_no_single_node_holds_the_whole_film(pool: Pool, content: Content) -> None:
    """Yet any node's gateway gives all of it."""
    holders = pool.client().command("show", {"path": "film.bin"})["holders"]
    assert len(holders) == len(pool.nodes)
    for holder in holders:
        assert set(holder["there"]) != {"9"}
    for node in pool.status()["nodes"]:
        assert node["used_bytes"] < content.film.stat().st_size
    for gateway in pool.gateways:
        with urllib.request.urlopen(f"{gateway}/ipfs/{pool.roots['film.bin']}") as answer:
            assert answer.read() == content.film.read_bytes()
