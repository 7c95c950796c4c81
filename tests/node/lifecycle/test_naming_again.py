"""A plugin, such as the pinning service, asks for content that its machine already shows under that name."""

import pytest
from pools.home_nodes import Home, add, whole
from waits import until

from ralnode.dag import cid

pytestmark = pytest.mark.slow


async def test_naming_content_again_outlives_an_earlier_removal_on_a_machine_that_is_apart(tmp_path):
    home = Home(tmp_path)

    async def row_at(node, path):
        return await node.namespace_db.read(lambda names: names.table.shown_at(path))

    async with home.node("a") as a:
        await add(a, tmp_path / "source", 100)
        root = (await row_at(a, "source")).content.root
        assert await a.api.name(root, "pinned")
        async with home.node("b", **{"node.known_peers": f"127.0.0.1:{a.transport.port}"}) as b:
            await until(lambda: row_at(b, "pinned"))
            await until(lambda: b.storage.get(cid.to_key(root)))
        await a.tree.delete("pinned")
        await add(a, tmp_path / "later", 1)
    async with home.node("b") as b:
        assert await b.api.name(root, "pinned")
        async with home.node("a", **{"node.known_peers": f"127.0.0.1:{b.transport.port}"}):
            await until(lambda: row_at(b, "later"))
            assert await whole(b, "pinned") == (tmp_path / "source").read_bytes()
