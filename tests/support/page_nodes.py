"""Real nodes in the test's own process, and an admin of their page."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from page_client import Client, signed_in

from ralnode.core.config.effective import load as load_config
from ralnode.core.plugins.finder import Where
from ralnode.core.plugins.host import load
from ralnode.node.api import new_node
from ralnode.node.node import Node

SECONDS_MAX = 100
"""For one step on a machine that is busy with everything else; 1 s is usual."""


@asynccontextmanager
async def running(folder: Path, name: str, code: str = "", capacity: str = "60 MB") -> AsyncIterator[Node]:
    """A node with all its plugins but those that speak to the LAN."""
    opened: asyncio.Future[Node] = asyncio.get_running_loop().create_future()

    async def extras(_stack: AsyncExitStack) -> None:
        opened.set_result(node)

    flags = {
        "node.name": name, "node.data_dir": str(folder / name), "node.listen_host": "127.0.0.1", "node.capacity": capacity,
        "node.transport_port": "0", "node.gossip_port": "0", "node.page_port": "0", "node.join_code": code or None,
        "use.discovery": "static", "use.gateway": "",
    }  # fmt: skip
    environ = {"HOME": str(folder)}
    node = new_node(load_config(environ, flags), load(Where(environ)), {}, extras)
    task = asyncio.create_task(node.run())
    await asyncio.wait([task, opened], timeout=SECONDS_MAX, return_when=asyncio.FIRST_COMPLETED)
    if task.done():
        task.result()
    try:
        yield opened.result()
    finally:
        node.request_stop()
        await asyncio.wait_for(task, 15)


async def page_of(node: Node) -> Client:
    """Signed in as admin."""
    page = node.pages[0].service
    link = (await page.administer("link", {}))["link"]  # type: ignore[attr-defined]
    port = int(page.url.split(":")[2].partition("/")[0])
    return await signed_in(Client(port), link)
