"""A pool in this process whose machines can be switched off and on, and whose answers to pulls can be held back."""

import asyncio
from contextlib import AsyncExitStack

import pytest
from pools.home_nodes import Home, add, know_each_other
from waits import NEVER_SECONDS, free_port, until

from ralnode.catch_up import attempt, gate, states


class Pool:
    def __init__(self, folder):
        self.folder = folder
        self.home = Home(folder, config=folder / "ralnode.toml")
        (folder / "ralnode.toml").touch()
        self.running = {}
        self.holds = []
        self._stacks = {}
        self._ports = {}

    async def start(self, name, host=None, **flags):
        peers = ",".join(f"127.0.0.1:{ports[0]}" for other, ports in self._ports.items() if other != name)
        transport_port, gossip_port = self._ports.setdefault(name, (free_port(), free_port()))
        flags |= {"node.transport_port": str(transport_port), "node.gossip_port": str(gossip_port)}
        flags |= {"node.host": host or name, "node.known_peers": peers or None}
        self._stacks[name] = AsyncExitStack()
        self.running[name] = await self._stacks[name].enter_async_context(self.home.node(name, **flags))
        return self.running[name]

    async def start_together(self, *names, host=None):
        """Start nodes, and wait until each knows the records of all that run."""
        nodes = [await self.start(name, host) for name in names]
        everyone = self.running.values()
        await until(lambda: know_each_other(*everyone))
        await until(lambda: all(len(node.engine.nodes()) >= len(everyone) for node in everyone))
        await until(lambda: not any(node.catch_up.is_behind() for node in everyone))
        return nodes

    async def stop(self, *names):
        for name in names:
            del self.running[name]
            await self._stacks.pop(name).aclose()

    async def write(self, node, name):
        (self.folder / name).write_text(name)
        await add(node, self.folder / name, to="notes")

    def hold_pulls(self, node):
        """Let a node answer no pull until the returned event is set. It still gives its summary."""
        may_answer, answer = asyncio.Event(), node.namespace_sync.answer

        async def held_answer(peer, body):
            await may_answer.wait()
            return await answer(peer, body)

        node.namespace_sync.answer = held_answer
        self.holds.append(may_answer)
        return may_answer


@pytest.fixture
async def pool(tmp_path, monkeypatch):
    """No limit expires in this pool, unless the test shortens it."""
    for name in ("HTTP_WAIT_SECONDS", "LOCAL_WAIT_SECONDS", "PAUSE_SECONDS", "SUSPENSION_SECONDS"):
        monkeypatch.setattr(gate, name, NEVER_SECONDS)
    for name in ("SEARCH_SECONDS", "STALL_SECONDS", "REQUIRED_SECONDS"):
        monkeypatch.setattr(states, name, NEVER_SECONDS)
    monkeypatch.setattr(attempt, "_LATE_RETRY_SECONDS", 0.2)
    made = Pool(tmp_path)
    yield made
    for hold in made.holds:
        hold.set()
    await made.stop(*made.running)
