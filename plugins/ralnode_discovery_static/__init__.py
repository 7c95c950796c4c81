"""The discovery plugin `static`, which reports the peers named in `[node] known_peers` and `[discovery.static] peers`.
It needs no multicast.

The list is reported at intervals, since a peer that was off may have come on. Host names are resolved by the transport
when it dials.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from ralnode.api import Context, Discovery, Hint, Provider, hookimpl
from ralnode.api.peer_text import likely_transport
from ralnode_discovery_static.options import StaticOptions

ORIGIN: Final = "static"


class StaticDiscovery:
    """Implements the discovery role for a fixed list of addresses, which may be empty."""

    def __init__(self, context: Context, options: StaticOptions) -> None:
        self._options = options
        settings = context.settings
        addresses = [*settings.known_peers, *options.addresses()]
        addresses += [likely_transport(each, settings.gossip_port, settings.transport_port) for each in addresses]
        self._hints = [Hint(address, ORIGIN) for address in dict.fromkeys(addresses)]
        self._random = context.random
        self._task: asyncio.Task[None] | None = None

    async def start(self, report: Callable[[Hint], None], transport_port: int) -> None:
        self._task = asyncio.create_task(self._report_periodically(report), name="discovery_static")

    async def wait(self) -> None:
        if self._task is not None:
            await self._task

    async def stop(self) -> None:
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
            await asyncio.wait([task])

    async def _report_periodically(self, report: Callable[[Hint], None]) -> None:
        jitter = self._options.jitter_share
        while True:
            for hint in self._hints:
                report(hint)
            await asyncio.sleep(self._options.interval_seconds * self._random.uniform(1 - jitter, 1 + jitter))


@hookimpl
def provide_discovery() -> Provider[Discovery]:
    return Provider("static", StaticDiscovery, StaticOptions, "addresses from the configuration")
