"""Two real nodes in the test's process, with a network that can be cut and a clock that can be moved ahead.

The clock moves for everything that asks the module `time`, so to the nodes it looks as if they had run all that while.
Only the event loop keeps the real time, so that no request times out because days pass. The nodes' periodic tasks
therefore do not wake up, and `Pool` calls the expiry of the trash in their place.
"""

import asyncio
import time
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import permutations
from unittest.mock import patch

from pools.home_nodes import Home, know_each_other
from pools.household import household
from waits import LIMIT_SECONDS, until

from ralnode.api import PeerError, RalnodeError
from ralnode.engine.events import PeerHinted

MACHINES = ("attic", "cellar")
_SETTINGS = '[node]\ndisk_timeout = "1000d"\n[use]\nservice = []\n'  # a write may be under way while days pass
_NUDGE_SECONDS = 0.25
_real_time_ns, _real_monotonic = time.time_ns, time.monotonic
_ahead_seconds = 0.0
"""How far the clock is ahead. It is global because a module that is imported meanwhile may keep the functions below."""


def _time_ns():
    return _real_time_ns() + round(_ahead_seconds * 1e9)


def move_clock(seconds):
    global _ahead_seconds
    _ahead_seconds += seconds


@asynccontextmanager
async def _movable_clock():
    functions = {
        "time": lambda: _time_ns() / 1e9,
        "time_ns": _time_ns,
        "monotonic": lambda: _real_monotonic() + _ahead_seconds,
    }
    with patch.object(asyncio.get_running_loop(), "time", _real_monotonic), patch.multiple(time, **functions):
        try:
            yield
        finally:
            move_clock(-_ahead_seconds)


@asynccontextmanager
async def two_machines(folder, time_of_day_seconds):
    """Run a new pool, whose clock begins at this time of the day (UTC)."""
    async with _movable_clock(), AsyncExitStack() as stack:
        move_clock((time_of_day_seconds - time.time()) % 86_400)
        home = Home(folder)
        pool = Pool({name: await stack.enter_async_context(household(home, name, _SETTINGS)) for name in MACHINES})
        await pool.meet()
        yield pool


class Pool:
    """`households` has each machine's `Household` by its name."""

    def __init__(self, households):
        self.households = households
        self.is_apart = False
        self._nodes = [each.node for each in households.values()]
        for node in self._nodes:
            self._make_cuttable(node)

    def _make_cuttable(self, node):
        """Let gossip, and the two kinds of request that carry names, fail while the machines are apart."""
        transport = node.bare_transport
        receive, sync, call = node.udp.datagram_received, transport.sync, transport.call

        async def unless_apart(request, *arguments):
            if not self.is_apart:
                answer = await request(*arguments)
                if not self.is_apart:
                    return answer
            raise PeerError("the machines are apart")

        node.udp.datagram_received = lambda *arguments: self.is_apart or receive(*arguments)
        transport.sync = lambda *arguments: unless_apart(sync, *arguments)
        transport.call = lambda *arguments: asyncio.ensure_future(unless_apart(call, *arguments))

    async def part(self):
        """Cut the network. The nodes notice that only when time passes."""
        await self.settle()
        self.is_apart = True

    async def meet(self):
        self.is_apart = False
        for node, other in permutations(self._nodes):
            node.inbox.offer(PeerHinted(other.addresses()[0], "discovered"))
        await self.settle()

    async def pass_time(self, seconds):
        """Move the clock ahead, and let each node expire and thin out its trash."""
        if self.is_apart:
            while any(len(node.engine.live()) > 1 for node in self._nodes):
                self._nudge()
        else:
            await self.settle()
        # A message that is under way while the clock moves would tell its receiver that the sender's clock is wrong.
        await until(self._is_quiet, pause_seconds=0.002)
        move_clock(seconds)
        for node in self._nodes:
            await node.trash.expire()

    async def share_names(self):
        """Wait until both nodes know all changes. They pull at once, instead of after the next gossip."""
        await self.hurry_until(self._have_same_names)

    async def settle(self):
        """Wait until both nodes know all changes, and have all blocks. Then let them release their holds."""
        await self.share_names()
        await self.hurry_until(self._have_all_blocks)
        for node in self._nodes:
            await node.trash.expire()
        await self.share_names()

    async def _have_same_names(self):
        if not know_each_other(*self._nodes):
            return False
        for node, other in permutations(self._nodes):
            with suppress(RalnodeError):
                await other.namespace.flush()
                is_behind = not other.engine.version_vector().items() <= node.engine.version_vector().items()
                if is_behind and not node.namespace_sync.is_busy:
                    await node.namespace_sync.pull(node.engine.peer(other.engine.me.id))
        first, second = [node.engine.version_vector() for node in self._nodes]
        return first == second

    def _is_quiet(self):
        return not any(len(node.tasks) or len(node.inbox) for node in self._nodes)

    def _have_all_blocks(self):
        return all(node.status().health == "healthy" for node in self._nodes)

    async def hurry_until(self, condition):
        """Wait for a condition while the nodes' timers run fast. They slow down again if the machine cannot keep up."""
        pause_seconds = 0.002
        async with asyncio.timeout(LIMIT_SECONDS):
            while True:
                found = condition()
                if await found if asyncio.iscoroutine(found) else found:
                    return
                self._nudge()
                await asyncio.sleep(pause_seconds)
                pause_seconds = min(1.05 * pause_seconds, _NUDGE_SECONDS)

    def _nudge(self):
        move_clock(_NUDGE_SECONDS)
        for node in self._nodes:
            node.core_loop.turn([])
