"""What nodes lack of each other's tables of names: asked for in pieces, through the exchange of state."""

from __future__ import annotations

import asyncio
import itertools
import struct
import time
from collections.abc import Callable, Mapping, Set
from typing import Final

from ralnode.api import NodeId, Peer, PeerError, RalnodeError, Transport, limits
from ralnode.core import dagcbor, fields
from ralnode.core.events import NamesPulled, PullNames
from ralnode.core.features import TURNED_AWAY
from ralnode.names.rows import WRITER_BYTES
from ralnode.node.limits import SYNC_SECONDS_MAX
from ralnode.node.loop.inbox import Inbox
from ralnode.node.loop.tasks import Tasks
from ralnode.node.namespace.db import NamespaceDb

VERSION: Final = 1
"""Each active feature raises it by one in requests, so that a node without the feature neither asks nor answers."""
TYPE_NAMES: Final = 4
"""Beside the types of core/sync.py and core/questions.py."""
PIECE_BYTES: Final = 4 * limits.MIB
NEWS_BYTES_MAX: Final = 256 * limits.MIB
"""Two million rows."""
_TOO_LARGE: Final = (
    "its list of files is too long to be sent: about 1.9 million files and old versions fit. "
    "Empty the trash there (ralnode rm --trash), or remove files"
)
_SPOOLS_MAX: Final = 8
_WHOLE_SECONDS: Final = 600.0
"""Between two requests for all rows of a peer whose digest differs: it may be the one that has to give way."""
_SEEN: Final = struct.Struct(f">{WRITER_BYTES}sQ")


def is_request(body: bytes) -> bool:
    return body[2:3] == bytes([TYPE_NAMES])


def encode_request(seen: Mapping[bytes, int], number: int = 0, offset: int = 0, version: int = VERSION) -> bytes:
    packed = b"".join(_SEEN.pack(*each) for each in sorted(seen.items()))
    return dagcbor.encode([version, TYPE_NAMES, packed, number, offset])


def decode_request(body: bytes) -> tuple[Mapping[bytes, int], int, int]:
    """Raises ValueError."""
    _, _, packed, number, offset = fields.array(dagcbor.decode(body), "the request", 5)[:5]
    packed = fields.binary(packed, "the numbers seen", limits.SYNC_BYTES_MAX)
    if len(packed) % _SEEN.size:
        raise ValueError("the numbers seen have a wrong length")
    return dict(_SEEN.iter_unpack(packed)), fields.integer(number, "the number"), fields.integer(offset, "the offset")


class NamespaceSync:
    """Asks, for the engine, and answers."""

    def __init__(
        self,
        keeper: NamespaceDb,
        transport: Transport,
        inbox: Inbox,
        tasks: Tasks,
        active_features: Callable[[], Set[str]] = frozenset,
    ) -> None:
        self._active_features = active_features
        self._keeper = keeper
        self._transport = transport
        self._inbox = inbox
        self._tasks = tasks
        self._numbers = itertools.count(1)
        self._spools: dict[NodeId, tuple[int, bytes]] = {}
        """What is being sent, in more than one piece."""
        self._whole_at: dict[NodeId, float] = {}
        self._pull_count = 0

    @property
    def is_busy(self) -> bool:
        """Tell whether names are being pulled."""
        return self._pull_count > 0

    @property
    def _version(self) -> int:
        return VERSION + len(self._active_features())

    def begin(self, effect: PullNames) -> None:
        self._tasks.spawn("names", self._pull(effect.peer))

    async def _pull(self, peer: Peer) -> None:
        assert peer.id is not None
        reason = ""
        try:
            await self.pull(peer)
        except (RalnodeError, OSError, TimeoutError) as error:
            reason = str(error) or type(error).__name__
        await self._inbox.put(NamesPulled(peer.id, reason))

    async def pull(self, peer: Peer) -> bool:
        """Merge a peer's news, and all its rows if the digests differ. Raises RalnodeError, OSError and TimeoutError.

        Returns False if the digests could not be compared, since the peer has not seen all that is here.
        """
        assert peer.id is not None
        self._pull_count += 1
        try:
            agrees = await self._merge_from(peer, await self._keeper.seen())
            if agrees is False:
                if time.monotonic() < self._whole_at.get(peer.id, 0.0):
                    return False
                agrees = await self._merge_from(peer, {})
                self._whole_at[peer.id] = time.monotonic() + _WHOLE_SECONDS
            return agrees is not None
        finally:
            self._pull_count -= 1

    async def _merge_from(self, peer: Peer, seen: Mapping[bytes, int]) -> bool | None:
        data = await self._news_of(peer, seen)
        await self._keeper.merge(data, seen)
        return await self._keeper.agrees_with(data)

    async def _news_of(self, peer: Peer, seen: Mapping[bytes, int]) -> bytes:
        number, data = 0, bytearray()
        while True:
            async with asyncio.timeout(SYNC_SECONDS_MAX):
                _, _, body = await self._transport.sync(peer, encode_request(seen, number, len(data), self._version))
            try:
                version, kind, number, total, piece = fields.array(dagcbor.decode(body), "the answer", 5)[:5]
                if (version, kind) != (VERSION, TYPE_NAMES):
                    raise ValueError("that is no answer to a request for names")
                if fields.integer(total, "the length") > NEWS_BYTES_MAX:
                    raise PeerError(_TOO_LARGE)
                left_bytes = total - len(data)
                piece = fields.binary(piece, "the piece", PIECE_BYTES)
                if len(piece) != min(PIECE_BYTES, left_bytes):  # so it ends, whoever sends it
                    raise ValueError("a piece has a wrong length")
                data += piece
                number = fields.integer(number, "the number")
            except ValueError as error:
                raise PeerError(f"malformed answer to a request for names: {error}") from error
            if len(data) == total:
                return bytes(data)
            seen = {}

    async def answer(self, peer: NodeId, body: bytes) -> bytes:
        """Raises PeerError for a malformed request."""
        try:
            seen, number, offset = decode_request(body)
        except ValueError as error:
            raise PeerError(f"the request for names is malformed: {error}") from error
        if not number:
            number, data = next(self._numbers), await self._keeper.news_for(seen)
            if len(data) > PIECE_BYTES:
                self._spools[peer] = number, data
                while len(self._spools) > _SPOOLS_MAX:
                    del self._spools[next(iter(self._spools))]
        else:
            kept, data = self._spools.get(peer, (0, b""))
            if kept != number:
                raise PeerError("what this request goes on with is not here any more")
        if body[1] != self._version:  # checked last: a feature may have been activated while the news were read
            self._spools.pop(peer, None)
            raise PeerError(TURNED_AWAY if body[1] < self._version else "a feature of the pool is not active here yet")
        piece = data[offset : offset + PIECE_BYTES]
        if offset + len(piece) >= len(data):
            self._spools.pop(peer, None)
        return dagcbor.encode([VERSION, TYPE_NAMES, number, len(data), piece])
