"""Helpers for tests that start servers: wait for a condition, and choose a port that no server uses yet.

Synchronous tests call `wait_for` and asynchronous tests await `until`. The time limits are generous because the tests
must pass on a very busy machine; a wait ends as soon as its condition holds.
"""

import asyncio
import inspect
import itertools
import random
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ralnode.api import RalnodeError

_PORTS = itertools.cycle(random.SystemRandom().sample(range(12_000, 20_000), 8_000))
"""The ports that `free_port` tries. The order is random so that parallel test processes rarely try the same port."""


def wait_for(
    condition: Callable[[], Any],
    seconds: float = 120,
    what: str = "",
    *,
    explain: Callable[[], str] = str,
    tolerated: tuple[type[Exception], ...] = (RalnodeError,),
    pause_seconds: float = 0.1,
) -> Any:
    """Call `condition` every `pause_seconds` and return its first true result.

    An exception listed in `tolerated` counts as a false result; the default covers a node that does not answer yet.
    After `seconds`, raise an AssertionError that names `what` was awaited and adds the text that `explain` returns.
    """
    deadline = time.monotonic() + seconds
    while True:
        with suppress(*tolerated):
            if found := condition():
                return found
        if time.monotonic() >= deadline:
            awaited = f" for {what}" if what else ""
            raise AssertionError(f"waited {seconds:g} s in vain{awaited}. {explain()}")
        time.sleep(pause_seconds)


async def until(
    condition: Callable[[], Any], seconds: float = 40, *, equals: Any = ..., pause_seconds: float = 0.05
) -> Any:
    """Let the event loop run until `condition` has a true result, and return that. Raise TimeoutError after `seconds`.

    If `condition` returns a coroutine, the coroutine's result counts. With `equals`, wait for that result instead.
    """
    async with asyncio.timeout(seconds):
        while True:
            found = condition()
            if inspect.iscoroutine(found):
                found = await found
            if found if equals is ... else found == equals:
                return found
            await asyncio.sleep(pause_seconds)


def free_port() -> int:
    """Return a loopback port that is free for TCP and UDP, and that this process has not handed out recently.

    The server that was given an earlier port may not have started yet, so ports are not repeated. They lie below the
    range of the demo plugin's `free_ports`, and below the range that the kernel assigns to outgoing connections, so no
    connection takes the port of a node while that node is down.
    """
    while True:
        address = "127.0.0.1", next(_PORTS)
        with suppress(OSError), socket.create_server(address), socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.bind(address)
            return address[1]
