"""`Home` runs whole nodes in the test's own process. Most tests need only the fixture `start_pool`, which uses it.

The nodes have the real plugins unless a test chooses others, and talk to each other over loopback.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

from waits import LIMIT_SECONDS, watching

from pools.local_adds import add_path
from ralnode.api import Source
from ralnode.api.problems import NAMES_BEHIND
from ralnode.control.commands.mutations import join_code
from ralnode.core import limits
from ralnode.core.config.effective import load as load_config
from ralnode.core.plugins.finder import Where
from ralnode.core.plugins.host import PluginSet, load
from ralnode.files.ingest import AddOptions
from ralnode.node.node import Node

_STOP_LIMITS = dict.fromkeys(["STORE_STOP_SECONDS", "TRANSPORT_STOP_SECONDS"], 10.0)
"""A real node gives these steps up sooner, and exits. Here their files would stay open, and fail a later test."""


class Home:
    """Each machine has its own folder; the second and later ones join the first."""

    def __init__(self, path: Path, plugin_dirs: tuple[Path, ...] = (), config: Path | None = None) -> None:
        self.environ = {"HOME": str(path)} | ({"RALNODE_CONFIG": str(config)} if config else {})
        """The environment from which settings and plugins are loaded."""
        self.node_environ: dict[str, str] = {}
        """The environment that the running nodes see, which may name systemd's socket."""
        self.path = path
        self.plugin_dirs = plugin_dirs
        self.code = ""

    def create(self, name: str, capacity: str = "100 MB", **flags: str) -> Node:
        """Return a node that has not been started. `flags` override settings, and have keys such as `node.zone`."""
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
        return Node(load_config(self.environ, given), self.load_plugins(), self.node_environ)

    def load_plugins(self) -> PluginSet:
        return load(Where(self.environ, self.plugin_dirs))

    @asynccontextmanager
    async def node(self, name: str, capacity: str = "100 MB", **flags: str) -> AsyncIterator[Node]:
        """Run a node for the duration of the context. Raise the error that ends its start, if there is one.

        An error that ends it later also ends the waits of `waits`.
        """
        opened: asyncio.Future[Node] = asyncio.get_running_loop().create_future()

        async def on_open(_stack: AsyncExitStack) -> None:
            opened.set_result(node)

        node = self.create(name, capacity, **flags)
        with patch.multiple(limits, **_STOP_LIMITS):  # the node reads them while it opens
            task = asyncio.create_task(node.run(on_open))
            await asyncio.wait([task, opened], timeout=LIMIT_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            task.result()
        opened.result()
        self.code = self.code or join_code(node)
        try:
            with watching(task):
                yield node
        finally:
            node.request_stop()
            await asyncio.wait_for(task, LIMIT_SECONDS)


async def whole(node: Node, path: str) -> bytes:
    return b"".join([piece async for piece in (await node.api.open(path)).read()])


async def add(node: Node, path: Path, size_bytes: int = 0, **options: Any) -> str:
    """Add a file or folder as `ralnode add` does, and return its name in the pool. A missing file is made of noise."""
    if not path.exists():
        path.write_bytes(random.Random(path.name).randbytes(size_bytes))
    given = {"origin": f"{node.engine.me.name}:{path}", **options}
    return (await node.publish(await add_path(node.ingest, path, AddOptions(**given)))).path


def states(node: Node, source: Source) -> set[int]:
    """Return the states in which the node's block table has the leaves of a content."""
    table = node.engine.table
    return set(table.held_of(table.leaves_of(source.root)).tolist()) if source.root in table else set()


def know_each_other(*nodes: Node) -> bool:
    return all(len(node.engine.live()) == len(nodes) and node.engine.active_plan for node in nodes)


def faults_of(node: Node) -> list[str]:
    """Return the kinds of a node's own problems, apart from the catching up that any meeting with a peer may bring."""
    return [problem.kind for problem in node.problems.current() if problem.kind != NAMES_BEHIND]
