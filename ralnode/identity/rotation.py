"""Replaces the cluster's secret after a join code has leaked (`ralnode rotate`).

1. The coordinating node creates the secret, and sends it to each node that the user names, over mutual TLS and never by
   gossip. Each node stores it as its next secret. If any node fails to, all keep the old secret.
2. The coordinator switches to the new secret. This single rename on its disk commits the rotation.
3. Each node that has a next secret dials its peers with it. Once a peer accepts it, the node switches too.

No step depends on a message that could be lost: a node that was cut off or killed midway catches up through step 3,
however much later. To switch, a node closes and reopens within its process.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from itertools import count
from typing import Final

from ralnode.api import Address, LocalError, NodeInfo, UnavailableError
from ralnode.core.limits import STOP_DELAY_SECONDS
from ralnode.core.process.logs import logger
from ralnode.engine.pool_view import PoolView
from ralnode.identity.data_dir import DataDir, Standing
from ralnode.identity.handshake import Handshake, try_handshake
from ralnode.identity.identity import SECRET_BYTES, NodeIdentity, keep_next, next_secret, use_next

_DIALLED_MAX: Final = 64
"""The most addresses that are tried in one round, which is more than a home has."""
_EAGER_ROUNDS: Final = 60
"""The number of rounds that are one second apart, after a next secret has arrived or the node has started."""
_SLOW_RETRY_SECONDS: Final = 30.0
"""The pause between all later rounds, and after a disk error."""


class Rotation:
    """A node's part in a rotation. Its methods run on the event loop, and do their disk IO in threads."""

    def __init__(self, identity: NodeIdentity, data: DataDir, engine: PoolView, reopen: Callable[[], None]) -> None:
        self._identity = identity
        self._data = data
        self._engine = engine
        self._reopen = reopen
        self._has_come = asyncio.Event()
        self._changing = asyncio.Lock()
        """The lock that is held while the secrets' files change, so that no other secret arrives between a check and
        the switch.
        """
        if next_secret(data.path) is not None:
            self._has_come.set()

    async def begin(self, named: Sequence[NodeInfo], give: Callable[[NodeInfo, bytes], Awaitable[object]]) -> bytes:
        """Carry out steps 1 and 2, and return the new secret. `give` must return only once that node has stored the
        secret. Raises UnavailableError if a node fails or another rotation interferes; this node then keeps the old
        secret.
        """
        secret, before = os.urandom(SECRET_BYTES), await asyncio.to_thread(next_secret, self._data.path)
        outcomes = await asyncio.gather(*(give(node, secret) for node in named), return_exceptions=True)
        for node, outcome in zip(named, outcomes, strict=True):
            if isinstance(outcome, BaseException):
                raise UnavailableError(
                    f"cannot change the pool's secret: {node.name} did not take the new one ({outcome}). Nothing was "
                    f"changed. Try again, or leave {node.name} out and let it join again later"
                )
        # two concurrent rotations would split the pool
        if not await asyncio.shield(self._use(secret, expected=before)):
            raise UnavailableError("another machine is changing the pool's secret right now. Nothing was changed here")
        return secret

    async def keep(self, secret: bytes) -> None:
        """Store the next secret durably, which is step 1 on a named node. Raises LocalError."""
        await asyncio.shield(self._keep(secret))

    async def _keep(self, secret: bytes) -> None:
        async with self._changing:
            await asyncio.to_thread(keep_next, self._data.path, secret)
        self._has_come.set()

    async def watch(self) -> None:
        """Carry out step 3 whenever there is a next secret, until cancelled."""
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
        """Dial the peers until this node has switched to the next secret, or another secret has arrived."""
        secret = await asyncio.to_thread(next_secret, self._data.path)
        if secret is None:
            return
        tls = self._identity.with_secret(secret).client_tls()
        for rounds in count():
            addresses = self._others()[:_DIALLED_MAX]
            handshakes = await asyncio.gather(*(try_handshake(address, tls) for address in addresses))
            if Handshake.ACCEPTED in handshakes:
                try:
                    if await asyncio.shield(self._use(secret, expected=secret)):
                        return
                except LocalError as error:
                    logger("node").error("%s", error)
            with suppress(TimeoutError):
                async with asyncio.timeout(1.0 if rounds < _EAGER_ROUNDS else _SLOW_RETRY_SECONDS):
                    await self._has_come.wait()
                return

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
            await asyncio.to_thread(self._note_new_secret, secret, self._others())
            await asyncio.to_thread(use_next, path, self._identity.cluster_secret)
        logger("node").warning("this pool has a new secret; restarting with it")
        asyncio.get_running_loop().call_later(STOP_DELAY_SECONDS, self._reopen)
        return True

    def _note_new_secret(self, secret: bytes, peers: Sequence[Address]) -> None:
        """Write to node.json that the node's state also belongs to the new secret, and where its peers are."""
        data = self._data
        fingerprints = [self._identity.pool_fingerprint]
        if data.has_state_of_other_secret(self._identity.pool_fingerprint):
            fingerprints = data.pool_fingerprints()
        if not peers:  # nobody else gets the new secret, so the node has no pool left to look for
            data.forget_hints()
        if data.standing() is Standing.JOINING:
            data.declare_standing(Standing.FOUNDER)
        data.remember_hints(peers)
        data.declare_pool([*fingerprints, self._identity.with_secret(secret).pool_fingerprint])

    def _others(self) -> list[Address]:
        mine = self._engine.me
        return [address for node in self._engine.nodes() if node.id != mine.id for address in node.addresses]
