"""The Bitswap client, which fetches blocks from several IPFS peers at once and verifies them by their hashes.

A peer that has sent one block of a DAG is asked for the next blocks directly. If it lacks one, it says so and another
peer is asked. If no likely peer is left, all peers are asked whether they have the block. `gateway.py` passes incoming
messages to `Fetcher`, and creates a `BitswapClient` for each pull.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from ralnode.api import BlockKey, UnavailableError
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode_gateway_libp2p import limits
from ralnode_gateway_libp2p.connection import Connection
from ralnode_gateway_libp2p.fields import WireError, with_length
from ralnode_gateway_libp2p.inbox import EndedError
from ralnode_gateway_libp2p.message import PROTOCOL, Message, Want, encode_wants
from ralnode_gateway_libp2p.tcp import now
from ralnode_gateway_libp2p.yamux import Stream


class Fetcher:
    """The blocks that this node wants, and the peers that it can ask. Pass each Bitswap connection to `add`, and each
    message to `take`.
    """

    def __init__(self) -> None:
        self._peers: dict[Connection, _Peer] = {}
        self._wanted: dict[BlockKey, _WantedBlock] = {}

    def add(self, connection: Connection) -> None:
        """Start using a connection, and ask its peer about all wanted blocks. Adding it again has no effect."""
        if connection in self._peers:
            return
        peer = self._peers[connection] = _Peer(connection)
        connection.closed.add_done_callback(lambda _closed: self._remove(peer))
        for wanted in self._wanted.values():
            wanted.send_want_have(peer)

    def _remove(self, peer: _Peer) -> None:
        del self._peers[peer.connection]
        for wanted in self._wanted.values():
            wanted.on_dont_have(peer)

    async def take(self, connection: Connection, message: Message) -> None:
        """Process the blocks and presence answers in a message. Raises WireError for a block with an unsupported hash
        function.
        """
        peer = self._peers.get(connection)
        if peer is None or not self._wanted:
            return
        for prefix, data in message.blocks:
            block = bytes(data)
            wanted = self._wanted.get(await _key_of(prefix, block))
            if wanted is not None:  # otherwise another peer has already sent it
                peer.last_block_at = now()
                wanted.on_block(peer, block)
        for cid in message.have:
            if wanted := self._wanted.get(cids.to_key(cid)):
                wanted.on_have(peer)
        for cid in message.dont_have:
            if wanted := self._wanted.get(cids.to_key(cid)):
                wanted.on_dont_have(peer)

    async def fetch(self, key: BlockKey, session: FetchSession) -> bytes:
        """Return a block from the peers. Concurrent calls for one key share the request. Raises UnavailableError if no
        peer offers it in time.
        """
        wanted = self._wanted.get(key)
        if wanted is None:
            wanted = self._wanted[key] = _WantedBlock(key)
        wanted.reader_count += 1
        try:
            return await wanted.get(self._peers, session)
        finally:
            wanted.reader_count -= 1
            if not wanted.reader_count:
                del self._wanted[key]
                wanted.cancel()


async def _key_of(prefix: bytes, block: bytes) -> BlockKey:
    """Hash a block as its CID prefix says, and return its key. Raises WireError for an unsupported hash function."""
    try:
        if len(block) < limits.QUICK_BYTES:
            return cids.make_like(prefix, block)
        return await asyncio.to_thread(cids.make_like, prefix, block)
    except DagError as error:
        raise WireError(str(error)) from None


class FetchSession:
    """The peers that have had blocks of one DAG, and so probably have all of it."""

    def __init__(self) -> None:
        self.peers: dict[_Peer, None] = {}
        self.late: set[_Peer] = set()
        """The peers that were asked for a block and did not send it in time. They are asked last."""
        self.broadcast_count = 0
        """The number of times that all peers were asked about a block, to find more holders of this DAG."""


class _Peer:
    """A Bitswap peer, and the long-lived stream on which this node sends its wants to it."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.in_flight_count = 0
        """The number of blocks that are requested from the peer and still outstanding."""
        self.last_block_at = 0.0
        """The time at which the peer last sent a wanted block."""
        self._wants: dict[BlockKey, Want] = {}
        self._stream: Stream | None = None
        self._is_sending = False

    def queue_want(self, want: Want) -> None:
        """Queue a want for the peer. Wants that are queued together go out in one message."""
        self._wants[want.cid] = want
        if not self._is_sending and not self.connection.closed.done():
            self._is_sending = True
            self.connection.spawn(self._send, "libp2p wants")

    async def _send(self) -> None:
        """Send the queued wants. If the existing stream was reset, try once more on a new stream."""
        try:
            while self._wants:
                wants, self._wants = self._wants, {}
                former, self._stream = self._stream, None
                try:
                    stream = former or await self.connection.open(PROTOCOL)
                    await stream.send(with_length(encode_wants(wants.values())))
                    self._stream = stream
                except EndedError:
                    if former is None:
                        raise
                    self._wants = wants | self._wants
        finally:
            self._is_sending = False


class _WantedBlock:
    """The search for one block, shared by all callers that wait for it."""

    def __init__(self, key: BlockKey) -> None:
        self.reader_count = 0
        self._key = key
        self._data: bytes | None = None
        self._notified: set[_Peer] = set()
        """The peers that hold a want for this block, and must be sent a cancellation."""
        self._requested_at: dict[_Peer, float] = {}
        """The peers that were asked, each with the time at which the block was requested. The time is 0 if the peer was
        only asked whether it has the block.
        """
        self._holders: dict[_Peer, None] = {}
        self._non_holders: set[_Peer] = set()
        self._changed = asyncio.Event()

    # --- what peers say

    def on_block(self, peer: _Peer, data: bytes) -> None:
        self._data = data
        self._notified.discard(peer)
        self._forget(peer)
        self._holders[peer] = None
        self._changed.set()

    def on_have(self, peer: _Peer) -> None:
        """Record that a peer has the block, even if it said earlier that it did not."""
        self._non_holders.discard(peer)
        self._holders[peer] = None
        self._changed.set()

    def on_dont_have(self, peer: _Peer) -> None:
        self._forget(peer)
        self._holders.pop(peer, None)
        self._non_holders.add(peer)
        self._changed.set()

    # --- asking

    def send_want_have(self, peer: _Peer) -> None:
        if peer not in self._requested_at and peer not in self._non_holders:
            self._requested_at[peer] = 0.0
            self._send_want(peer, Want(self._key, is_have=True))

    def _send_want_block(self, peer: _Peer) -> None:
        peer.in_flight_count += 1
        self._requested_at[peer] = now()
        self._send_want(peer, Want(self._key))

    def _send_want(self, peer: _Peer, want: Want) -> None:
        self._notified.add(peer)
        peer.queue_want(want)

    def _forget(self, peer: _Peer) -> None:
        peer.in_flight_count -= self._requested_at.pop(peer, 0.0) > 0

    def cancel(self) -> None:
        for peer in self._notified:
            peer.queue_want(Want(self._key, is_cancel=True))
            self._forget(peer)

    async def get(self, peers: dict[Connection, _Peer], session: FetchSession) -> bytes:
        """Ask peers until the block arrives, and return it. Raises UnavailableError if no peer offers it in time."""
        ends_at = now() + limits.SEARCH_SECONDS_MAX
        while self._data is None:
            self._changed.clear()
            if not self._is_requested:
                self._request_next(peers, session)
            try:
                async with asyncio.timeout(limits.SILENT_SECONDS_MAX if self._is_requested else ends_at - now()):
                    await self._changed.wait()
            except TimeoutError:
                if not self._is_requested:
                    raise UnavailableError(self._format_not_found(peers)) from None
                self._drop_silent_peers(session)
                ends_at = now() + limits.SEARCH_SECONDS_MAX
        session.peers |= self._holders
        return self._data

    @property
    def _is_requested(self) -> bool:
        """Tell whether the block itself is currently requested from some peer."""
        return any(self._requested_at.values())

    def _request_next(self, peers: dict[Connection, _Peer], session: FetchSession) -> None:
        """Request the block from the least busy peer that probably has it. Ask all peers whether they have it if there
        is no such peer, or this is one of the DAG's first blocks.
        """
        probable = dict.fromkeys((*self._holders, *session.peers))
        likely = [peer for peer in probable if peer not in self._non_holders and peer.connection in peers]
        if likely:
            self._send_want_block(
                min(likely, key=lambda peer: (peer in session.late, peer not in self._holders, peer.in_flight_count))
            )
        if not likely or session.broadcast_count < limits.BROADCASTS_MAX:
            session.broadcast_count += 1
            for peer in peers.values():
                self.send_want_have(peer)

    def _drop_silent_peers(self, session: FetchSession) -> None:
        """Stop waiting for overdue peers, unless they are still sending other blocks. A late block is still accepted,
        and a late peer is asked again if no other has the block.
        """
        for peer, requested_at in list(self._requested_at.items()):
            is_sending = now() - peer.last_block_at < limits.SILENT_SECONDS_MAX
            is_busy = is_sending and now() - requested_at < limits.LATE_SECONDS_MAX
            if requested_at and not is_busy:
                session.late.add(peer)
                self._forget(peer)

    def _format_not_found(self, peers: dict[Connection, _Peer]) -> str:
        subject = (
            f"none of the {len(peers)} IPFS nodes that are connected has"
            if peers
            else "no IPFS node was found that has"
        )
        return f"{subject} {cids.to_text(self._key)}"


class BitswapClient:
    """The source of one DAG's blocks during a pull. It implements `BlockClient` of `ralnode.api`."""

    at_once = limits.BLOCKS_AT_ONCE

    def __init__(self, fetcher: Fetcher, begin: Callable[[], Awaitable[None]], end: Callable[[], None]) -> None:
        """Create a client. `begin` connects to peers before the first block, and `end` is called once when the client
        closes.
        """
        self._fetcher = fetcher
        self._begin: asyncio.Future[None] | None = None
        self._connect = begin
        self._end = end
        self._session = FetchSession()

    async def block(self, key: BlockKey) -> bytes:
        if self._begin is None:
            self._begin = asyncio.ensure_future(self._connect())
        await asyncio.shield(self._begin)
        return await self._fetcher.fetch(key, self._session)

    def car(self, _root: BlockKey) -> None:
        """Return None, because Bitswap cannot deliver a CAR."""

    async def close(self) -> None:
        if self._begin is not None:
            self._begin.cancel()
        end, self._end = self._end, lambda: None
        end()
