"""Carries sync messages (anti-entropy and have requests) between the engine and the transport, in both directions.

The engine encodes and decodes the messages. The exception is the version vector of a have request, which
peer_vectors.py shortens. This module moves the bytes, applies a timeout, and reports the outcome as an event.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable

from ralnode.api import Address, NodeId, Peer, PeerError, RalnodeError, Transport, UnavailableError
from ralnode.core.limits import SYNC_SECONDS_MAX, SYNC_TASKS_MAX
from ralnode.core.loop.inbox import Inbox
from ralnode.core.loop.peer_vectors import PeerVectors
from ralnode.core.loop.tasks import Tasks
from ralnode.engine.events import ReplySync, SyncAnswered, SyncFailed, SyncRequested, SyncWith
from ralnode.engine.replication.have import HaveRequest


class PeerExchanges:
    """The sync exchanges of one node. `begin` and `reply` carry out the engine's effects; `answer` serves peers'
    requests.
    """

    def __init__(self, transport: Transport, inbox: Inbox, tasks: Tasks, vectors: PeerVectors) -> None:
        self.check_peer: Callable[[Peer], Awaitable[None]] | None = None
        """A function that is awaited before each request, and raises RalnodeError if the peer must not get it."""
        self._vectors = vectors
        self._transport = transport
        self._inbox = inbox
        self._tasks = tasks
        self._slots = asyncio.Semaphore(SYNC_TASKS_MAX)
        self._numbers = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[bytes]] = {}

    def begin(self, effect: SyncWith) -> None:
        """Send a request in the background. The engine later gets `SyncAnswered` or `SyncFailed`."""
        self._tasks.spawn("exchange", self._exchange(effect))

    async def _exchange(self, effect: SyncWith) -> None:
        try:
            async with self._slots, asyncio.timeout(SYNC_SECONDS_MAX):
                if self.check_peer is not None:
                    await self.check_peer(effect.peer)
                if isinstance(effect.message, bytes):
                    peer, seen_at, body = await self._transport.sync(effect.peer, effect.message)
                else:
                    peer, seen_at, body = await self._vectors.ask_have(effect.peer, effect.message)
        except TimeoutError:
            reason = f"no answer within {SYNC_SECONDS_MAX:.0f} s"
            await self._inbox.put(SyncFailed(effect.peer, reason, effect.have_request))
        except (RalnodeError, OSError) as error:
            await self._inbox.put(SyncFailed(effect.peer, str(error), effect.have_request))
        else:
            await self._inbox.put(SyncAnswered(effect.peer, peer, seen_at, body, effect.have_request))

    async def answer(self, peer: NodeId, seen_at: Address, body: bytes, decoded: HaveRequest | None = None) -> bytes:
        """Pass a peer's request to the engine, and return the engine's reply.

        Raise PeerError if the engine refuses the request, or UnavailableError if it does not reply in time.
        """
        number = next(self._numbers)
        answered: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._waiting[number] = answered
        try:
            async with asyncio.timeout(SYNC_SECONDS_MAX):
                await self._inbox.put(SyncRequested(number, peer, seen_at, body, decoded))
                return await answered
        except TimeoutError:
            raise UnavailableError(f"this node could not answer within {SYNC_SECONDS_MAX:.0f} s; try again") from None
        finally:
            del self._waiting[number]

    def reply(self, effect: ReplySync) -> None:
        """Deliver the engine's reply to the waiting call of `answer`. Drop the reply if that call has ended
        meanwhile.
        """
        answered = self._waiting.get(effect.request)
        if answered is None or answered.done():
            return
        if effect.refusal:
            answered.set_exception(PeerError(effect.refusal))
        else:
            answered.set_result(effect.body)
