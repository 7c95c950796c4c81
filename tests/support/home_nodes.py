"""Whole nodes with the real plugins, in this process and over loopback: a home with several machines."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

from ralnode.api import Source
from ralnode.control.commands.mutations import join_code
from ralnode.core.config.effective import load as load_config
from ralnode.core.plugins.finder import Where
from ralnode.core.plugins.host import load
from ralnode.files.ingest import AddOptions
from ralnode.node.node import Node


class Home:
    """Each machine has its own folder; the second and later ones join the first."""

    def __init__(self, path: Path, plugin_dirs: tuple[Path, ...] = (), config: Path | None = None) -> None:
        self.environ = {"HOME": str(path)} | ({"RALNODE_CONFIG": str(config)} if config else {})
        self.path = path
        self.plugin_dirs = plugin_dirs
        self.code = ""

    @asynccontextmanager
    async def node(self, name: str, capacity: str = "100 MB", **flags: str) -> AsyncIterator[Node]:
        opened: asyncio.Future[Node] = asyncio.get_running_loop().create_future()

        async def on_open(_stack: AsyncExitStack) -> None:
            opened.set_result(node)

        given: Mapping[str, Any] = {
            "node.name": name,
            "node.data_dir": str(self.path / name),
            "node.listen_host": "127.0.0.1",
            "node.transport_port": "0",
            "node.gossip_port": "0",
            "node.page_port": "0",
            "node.capacity": capacity,
            "node.join_code": self.code or None,
            "use.discovery": "static",
            "use.gateway": "",
            **flags,
        }
        config = load_config(self.environ, given)
        node = Node(config, load(Where(self.environ, self.plugin_dirs)), {})
        task = asyncio.create_task(node.run(on_open))
        await asyncio.wait([task, opened], timeout=100, return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            task.result()
        opened.result()
        self.code = self.code or join_code(node)
        try:
            yield node
        finally:
            node.request_stop()
            await asyncio.wait_for(task, 30)


async def whole(node: Node, path: str) -> bytes:
    return b"".join([piece async for piece in (await node.api.open(path)).read()])


async def add(node: Node, path: Path, size_bytes: int = 0, **options: Any) -> str:
    """A file or folder as `ralnode add` adds it on that machine, made of noise where there is none yet. Returns its name in the pool."""
    if not path.exists():
        path.write_bytes(random.Random(path.name).randbytes(size_bytes))
    given = {"origin": f"{node.engine.me.name}:{path}", **options}
    return (await node.publish(await node.ingest.add_path(path, AddOptions(**given)))).path


def states(node: Node, source: Source) -> set[int]:
    """As what its blocks are there, as far as the engine knows."""
    table = node.engine.table
    return set(table.held_of(table.leaves_of(source.root)).tolist()) if source.root in table else set()


def know_each_other(*nodes: Node) -> bool:
    return all(len(node.engine.live()) == len(nodes) and node.engine.active_plan for node in nodes)
