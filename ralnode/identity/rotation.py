"""A new secret for the cluster, after its join code has come into wrong hands (`ralnode rotate`).

1. The node that is asked makes the secret and gives it to each node that the owner names, over their mutual TLS
   connection, never by gossip. Each writes it down beside the one in use. If one does not, nothing has changed.
2. The node that was asked begins to use it. That is one rename on its disk, and it decides.
3. A node with a next secret dials the others with it, until one answers with it; then it begins to use it too.

So nothing hangs on a message that could be lost: a node that was cut off or killed in the middle finds its way by the same
step 3, however much later. To begin with a secret, a node closes and opens again within its process.
"""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Awaitable, Callable, Sequence
from itertools import count
from typing import Final

from ralnode.api import Address, LocalError, NodeInfo, UnavailableError
from ralnode.core.limits import STOP_DELAY_SECONDS
from ralnode.core.process.logs import logger
from ralnode.engine.engine import Engine
from ralnode.identity.data_dir import DataDir
from ralnode.identity.identity import SECRET_BYTES, NodeIdentity, keep_next, next_secret, use_next

_DIAL_SECONDS_MAX: Final = 3.0
_DIALLED_MAX: Final = 64
"""Addresses tried in one round; more than any home lab has."""
_EAGER_ROUNDS: Final = 60
"""A second apart, after a secret has come and after the start; then …"""
_SLOW_RETRY_SECONDS: Final = 30.0
"""… so far apart, for as long as it takes."""


class Rotation:
    """One per node. Everything here is called on the event loop, and waits for the disk in a thread."""

    def __init__(self, identity: NodeIdentity, data: DataDir, engine: Engine, reopen: Callable[[], None]) -> None:
        self._identity = identity
        self._data = data
        self._engine = engine
        self._reopen = reopen
        self._has_come = asyncio.Event()
        self._changing = asyncio.Lock()
        """Held while the files of the secrets change, so that no other secret arrives between a check and its use."""
        if next_secret(data.path) is not None:
            self._has_come.set()

    async def begin(self, named: Sequence[NodeInfo], give: Callable[[NodeInfo, bytes], Awaitable[object]]) -> bytes:
        """Steps 1 and 2; the new secret. `give` returns when that node has written it down, or raises. Raises
        UnavailableError, and then every node keeps the old one."""
        secret, before = os.urandom(SECRET_BYTES), await asyncio.to_thread(next_secret, self._data.path)
        outcomes = await asyncio.gather(*(give(node, secret) for node in named), return_exceptions=True)
        for node, outcome in zip(named, outcomes, strict=True):
            if isinstance(outcome, BaseException):
                raise UnavailableError(
                    f"cannot change the pool's secret: {node.name} did not take the new one ({outcome}). Nothing was "
                    f"changed. Try again, or leave {node.name} out and let it join again later"
                )
        if not await asyncio.shield(self._use(secret, expected=before)):  # two that went on now would part
            raise UnavailableError("another machine is changing the pool's secret right now. Nothing was changed here")
        return secret

    async def keep(self, secret: bytes) -> None:
        """Step 1 on a named node: durable on return. Raises LocalError."""
        await asyncio.shield(self._keep(secret))

    async def _keep(self, secret: bytes) -> None:
        async with self._changing:
            await asyncio.to_thread(keep_next, self._data.path, secret)
        self._has_come.set()

    async def watch(self) -> None:
        """Step 3. Never returns."""
        while True:
            await self._has_come.wait()
            self._has_come.clear()
            try:
                await self._await_use()
            except LocalError as error:  # a failing disk must not end the node
                logger("node").error("%s", error)
                await asyncio.sleep(_SLOW_RETRY_SECONDS)
                self._has_come.set()

    async def _await_use(self) -> None:
        """Until the next secret is in use, or another one has come."""
        secret = await asyncio.to_thread(next_secret, self._data.path)
        if secret is None:
            return
        tls = self._identity.with_secret(secret).client_tls()
        for rounds in count():
            addresses = self._others()[:_DIALLED_MAX]
            is_used = any(await asyncio.gather(*(_accepts_secret(address, tls) for address in addresses)))
            if is_used:
                try:
                    if await asyncio.shield(self._use(secret, expected=secret)):
                        return
                except LocalError as error:
                    logger("node").error("%s", error)
            try:
                async with asyncio.timeout(1.0 if rounds < _EAGER_ROUNDS else _SLOW_RETRY_SECONDS):
                    await self._has_come.wait()
                return
            except TimeoutError:
                continue

    async def _use(self, secret: bytes, *, expected: bytes | None) -> bool:
        """Begin to use `secret` if the next secret on the disk is still `expected`, and return whether it was.

        Shield the call from cancellation: the thread would go on, and the node must then restart with what it wrote.
        """
        path = self._data.path
        async with self._changing:
            if await asyncio.to_thread(next_secret, path) != expected:
                return False
            if secret != expected:
                await asyncio.to_thread(keep_next, path, secret)
            await asyncio.to_thread(self._data.remember_hints, self._others())
            await asyncio.to_thread(use_next, path, self._identity.cluster_secret)
        logger("node").warning("this pool has a new secret; restarting with it")
        asyncio.get_running_loop().call_later(STOP_DELAY_SECONDS, self._reopen)
        return True

    def _others(self) -> list[Address]:
        mine = self._engine.me
        return [address for node in self._engine.nodes() if node.id != mine.id for address in node.addresses]


async def _accepts_secret(address: Address, tls: ssl.SSLContext) -> bool:
    """Whether a node there has a certificate by the secret that `tls` was made from. Tells it nothing that is secret."""
    try:
        async with asyncio.timeout(_DIAL_SECONDS_MAX):
            _reader, writer = await asyncio.open_connection(address.host, address.port, ssl=tls)
    except (OSError, ValueError):  # ValueError: a peer's word for a host name may be anything
        return False
    writer.transport.abort()
    return True
