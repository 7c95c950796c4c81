"""Gets verified blocks by their keys, from the local store or from several live peers at once.

`Reader` and the write path use `BlockFinder`. It also sends the have requests with which replicas are counted.

A block that is not stored here is requested directly from a node that the plan assigns it to, the nearest and fastest
first (holder_ranking.py). If that node lacks it, the next one is tried, and then the node that added the file. Only
then are peers asked which of them has the block. Fetched blocks are not stored.

If a peer falls silent, another is asked in parallel, since the first may have been suspended. The same applies to a
local disk that fails or hangs (hedged_read.py).
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import Final

import numpy as np

from ralnode.api import (
    BlockKey,
    Held,
    Keys,
    LocalError,
    NodeId,
    Peer,
    PeerError,
    Source,
    Storage,
    StorageError,
    Transport,
    UnavailableError,
)
from ralnode.blocks.circuit_breaker import current_breaker
from ralnode.blocks.hedged_read import Blocks, FromOthers, FromStore, HedgedRead
from ralnode.blocks.holder_ranking import HolderRanking
from ralnode.blocks.peer_streams import with_limits
from ralnode.blocks.small_blocks import SmallBlocks
from ralnode.core.batcher import Batcher
from ralnode.core.limits import SILENCE_SECONDS_MAX
from ralnode.core.loop.peer_vectors import PeerVectors
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.content_set import name_in_messages
from ralnode.engine.pool_view import PoolView
from ralnode.engine.replication.have import HaveRequest, HaveResponse, decode_response
from ralnode.namespace.service.folder_dags import FolderDags
from ralnode.status.text import advise_unlocking
from ralnode.util.phrases import listed

_HAVE_PEERS_MAX: Final = 16
"""The most live peers that get a have request in a search for blocks. In a larger cluster, successive searches rotate
through the peers.
"""
_HAVE_SECONDS_MAX: Final = 3.0


@dataclass(frozen=True, slots=True)
class WantedBlocks:
    """A request for blocks. `source` is the content that they belong to, or None if that is unknown."""

    source: Source | None
    keys: Sequence[BlockKey]
    is_local_only: bool = False
    """Whether to read only the local store, without asking peers."""
    path: str = ""
    """The path of the file that is read, for error messages. The name in `source` may be that of another file with the
    same content.
    """
    searches_caches: bool = False
    """Whether to search the peers' caches for raw blocks that have left the pool. A file that was opened by its name needs
    this, since its version may expire while it is read. A request by CID must not use it to reach deleted files.
    """
    from_peers: set[BlockKey] = field(default_factory=set)
    """`BlockFinder.get` adds the keys for which it turns to the peers."""


@dataclass(slots=True, eq=False)
class _Request:
    """A running request for blocks to one peer."""

    peer: Peer
    keys: dict[BlockKey, None]
    heard_at: float
    """When the request was sent, or when blocks last arrived."""
    received_count: int = 0

    @property
    def has_all(self) -> bool:
        """Tell whether all blocks have arrived, so that only the end of the response is outstanding."""
        return self.received_count == len(self.keys)


class _Search:
    """The state of one search: the blocks that have arrived, the peers still to try for each block, and the running
    requests.
    """

    def __init__(self, holders: Mapping[BlockKey, Sequence[Peer]]) -> None:
        self.found: dict[BlockKey, bytes] = {}
        self.holders = {key: list(peers) for key, peers in holders.items()}
        self.requests: dict[asyncio.Task[None], _Request] = {}

    @property
    def missing(self) -> list[BlockKey]:
        return [key for key in self.holders if key not in self.found]


@dataclass(eq=False, repr=False)
class BlockFinder:
    """Reads blocks from anywhere in the pool. The caller limits how many blocks it requests at once."""

    storage: Storage
    transport: Transport
    engine: PoolView
    folders: FolderDags
    ranking: HolderRanking
    silence_seconds: float = SILENCE_SECONDS_MAX
    small_blocks: SmallBlocks | None = None
    """The short path that `get_file` tries first, or None if the store has none."""
    vectors: PeerVectors = field(kw_only=True)

    def __post_init__(self) -> None:
        self._hedge = HedgedRead(self.silence_seconds)
        self._turn = itertools.count()
        self._stored_together = Batcher(self._stored)
        self._fetched_together = Batcher(self._files_from_others)

    async def get(self, wanted: WantedBlocks) -> list[bytes]:
        """Return the blocks in the order of their keys. Raise UnavailableError if no live node has one of them."""
        author = self._author_of(wanted.source)

        async def from_others(keys: Sequence[BlockKey]) -> Blocks:
            if wanted.is_local_only:
                return {}
            wanted.from_peers.update(keys)
            return await self._from_others(dict.fromkeys(keys, author), searches_caches=wanted.searches_caches)

        return await self._get(wanted, self._stored, from_others)

    async def get_file(self, key: BlockKey, path: str = "") -> bytes:
        """Return a file of one raw block, or raise as `get` does. The peers' caches are searched too. Concurrent calls
        share their store lookups and their requests to peers.
        """
        if self.small_blocks is not None and (data := await self.small_blocks.get(key)) is not None:
            return data

        async def from_store(_keys: Sequence[BlockKey]) -> Sequence[bytes | None]:
            try:
                return [await self._stored_together.ask(key)]
            except StorageError:  # the block of another reader may be the cause
                return await self._stored([key])

        async def from_others(_keys: Sequence[BlockKey]) -> Blocks:
            return {key: await self._fetched_together.ask(key)}

        return (await self._get(WantedBlocks(None, [key], path=path), from_store, from_others, root=key))[0]

    async def _get(
        self, wanted: WantedBlocks, from_store: FromStore, from_others: FromOthers, root: bytes = b""
    ) -> list[bytes]:
        found, failure = await self._hedge.read(wanted.keys, from_store, from_others)
        if missing := [key for key in wanted.keys if found.get(key) is None]:
            wanted = replace(wanted, source=self.engine.content_set.get(root)) if root else wanted
            reason = self._unavailable_reason(wanted, missing)
            if failure is not None:
                reason = f"{_cannot_read(wanted, missing)}: no other machine has sent it, and here {str(failure).rstrip('.')}"
            raise UnavailableError(reason)
        return [data for key in wanted.keys if (data := found[key]) is not None]

    async def stored(self, keys: Sequence[BlockKey]) -> list[bytes | None]:
        """Return the blocks that this node has or can rebuild, with None for the others. While its disk fails, all are
        None.
        """
        try:
            return await self._stored(keys)
        except StorageError:
            return [None] * len(keys)

    async def _stored(self, keys: Sequence[BlockKey]) -> list[bytes | None]:
        found = await self.storage.get_many(keys)
        if None in found and await self.folders.restore(cids.short_keys(_missing_keys(keys, found))):
            found = await self.storage.get_many(keys)
        return found

    async def are_here(self, keys: Sequence[BlockKey]) -> list[bool]:
        """Tell for each block whether this node has it or can rebuild it, as it can a folder's blocks. While its disk
        fails, it has none.
        """
        try:
            held = await self.storage.held(keys)
        except StorageError:
            return [False] * len(keys)
        can_rebuild = self.folders.can_rebuild(cids.short_keys(keys))
        return [each is not Held.NO or bool(can) for each, can in zip(held, can_rebuild, strict=True)]

    async def holders(self, key: BlockKey) -> list[NodeId]:
        """Return live nodes that can send a block, beginning with this node if it can. In a large cluster, only some
        peers are asked.
        """
        short = cids.short_keys([key])
        (is_here,) = await self.are_here([key])
        responses = await self.who_has(short)
        here = [self.engine.me.id] if is_here else []
        return here + [node for node, answer in responses.items() if answer.there[0]]

    async def peers_with(self, key: BlockKey) -> list[NodeId]:
        """Return the peers that have a block in their store. Unlike `who_has`, this covers interior nodes."""

        async def has_it(peer: Peer) -> bool:
            try:
                async with asyncio.timeout(_HAVE_SECONDS_MAX):
                    return await self.transport.has_block(peer, key)
            except PeerError, UnavailableError, LocalError, TimeoutError:
                return False

        peers = self._live_peers()
        answers = await asyncio.gather(*map(has_it, peers))
        return [peer.id for peer, is_there in zip(peers, answers, strict=True) if is_there and peer.id]

    async def who_has(
        self,
        keys: Keys,
        version_vector: Mapping[bytes, int] | None = None,
        *,
        is_urgent: bool = False,
        asks_laptops: bool = True,
    ) -> Mapping[NodeId, HaveResponse]:
        """Send a have request to the live peers, and return the responses that arrive in time. `keys` must be
        ascending.

        With the version vector `version_vector`, every peer is asked, and only a peer that has merged those changes may report
        replicas.
        """
        peers = self._live_peers() if asks_laptops else list(map(self.engine.peer, self.engine.live_storing()))
        peers = _rotated(peers, next(self._turn))
        peers = peers[:_HAVE_PEERS_MAX] if version_vector is None else peers  # a count of replicas needs every answer
        requests = (self.ask_about(peer, keys, version_vector, is_urgent=is_urgent) for peer in peers)
        answers = await asyncio.gather(*requests)
        return {peer.id: found for peer, found in zip(peers, answers, strict=True) if peer.id and found is not None}

    async def ask_about(
        self, peer: Peer, keys: Keys, version_vector: Mapping[bytes, int] | None, *, is_urgent: bool = False
    ) -> HaveResponse | None:
        """Ask one peer which of these blocks it has. Return None if it fails to answer in time, or the circuit breaker
        skips it.
        """
        breaker, asked_at = current_breaker(), _now()
        if peer.id in breaker.skipped(asked_at):
            return None
        try:
            async with asyncio.timeout(_HAVE_SECONDS_MAX):
                _, _, body = await self.vectors.ask_have(peer, HaveRequest(keys, version_vector, is_urgent))
            answer = decode_response(body, len(keys))
        except PeerError, UnavailableError, LocalError, TimeoutError, ValueError:
            breaker.failed(peer.id, "have", asked_at, _now())
            return None
        breaker.answered(peer.id, "have")
        return answer

    # --- fetching from peers ------------------------------------------------------------------------------------------

    def _author_of(self, source: Source | None) -> Peer | None:
        return self.engine.author_of(source.root) if source else None

    async def _files_from_others(self, keys: Sequence[BlockKey]) -> list[bytes | None]:
        found = await self._from_others({key: self.engine.author_of(key) for key in keys}, searches_caches=True)
        return [found[key] for key in keys]

    async def _from_others(
        self, authors: Mapping[BlockKey, Peer | None], *, searches_caches: bool
    ) -> Mapping[BlockKey, bytes | None]:
        """Fetch blocks from peers, with None for those not found. `authors` maps each block to the node that added its
        file.
        """
        found: dict[BlockKey, bytes | None] = dict.fromkeys(authors)
        named = self._ranked(self.engine.holders_of(cids.short_keys(authors)))
        holders = {
            key: [*peers, *([author] if author is not None and author not in peers else [])]
            for (key, author), peers in zip(authors.items(), named, strict=True)
        }
        found.update(await self._search(_Search(holders)))
        missing = [key for key in authors if found[key] is None]
        if missing:
            holding = await self._ask_all_peers(missing, searches_caches=searches_caches)
            found.update(await self._search(_Search(dict(zip(holding, self._ranked(holding.values()), strict=True)))))
        return found

    def _ranked(self, holders: Iterable[Sequence[Peer]]) -> Iterator[Sequence[Peer]]:
        """Order the holders of each block. Blocks with the same holders get the same order, and so share a request."""
        orders: dict[frozenset[NodeId | None], Sequence[Peer]] = {}
        for peers in holders:
            nodes = frozenset(peer.id for peer in peers)
            if nodes not in orders:
                orders[nodes] = self.ranking.order(peers)
            yield orders[nodes]

    async def _ask_all_peers(
        self, keys: Sequence[BlockKey], *, searches_caches: bool
    ) -> Mapping[BlockKey, Sequence[Peer]]:
        """Return the peers that may have each block.

        Peers do not report interior nodes, or leaves that have left the pool. Every responding peer is therefore a
        candidate for an unreported block that may be an interior node. With `searches_caches`, that holds for leaves too.
        """
        short = np.unique(cids.short_keys(keys))
        responses = await self.who_has(short)
        peers = {node: self.engine.peer(node) for node in responses}
        at = {key: int(np.searchsorted(short, cids.short_key(key))) for key in keys}
        found = {key: [peers[node] for node, answer in responses.items() if answer.there[at[key]]] for key in keys}
        for key in keys:
            may_be_interior = cids.codec_of(key) != cids.RAW
            if not found[key] and (may_be_interior or searches_caches):
                found[key] = list(peers.values())
        return found

    async def _search(self, search: _Search) -> Mapping[BlockKey, bytes]:
        """Request each block from its candidates in turn, with one request to each peer for all its blocks.

        A block goes to the next candidate if a peer lacks it or falls silent. The request to a silent peer keeps
        running, since that peer may be the only holder. It is cancelled once the peer is no longer alive.
        """
        requests = search.requests
        try:
            while search.missing:
                self._assign(search)
                if not requests:
                    break
                done, _ = await asyncio.wait(
                    requests, timeout=self.silence_seconds / 4, return_when=asyncio.FIRST_COMPLETED
                )
                for task in done:
                    del requests[task]
                if search.missing:  # no reader of a small file waits for the holder of another
                    self._fetched_together.answer_early(search.found)
                for task, request in requests.items():
                    if self._is_silent(request) and request.peer.id not in self.engine.live():
                        task.cancel()
            if ending := [task for task, request in requests.items() if request.has_all]:
                await asyncio.wait(ending, timeout=self.silence_seconds)  # its connection can be used again then
        finally:
            for task in requests:
                task.cancel()
            if requests:
                await asyncio.wait(requests)
        return search.found

    def _assign(self, search: _Search) -> None:
        """Request each missing block that no responsive peer is sending from its next candidate."""
        awaited = {key for request in search.requests.values() if not self._is_silent(request) for key in request.keys}
        groups: dict[NodeId | None, tuple[Peer, dict[BlockKey, None]]] = {}
        for key in search.missing:
            holders = search.holders[key]
            if key not in awaited and holders:
                peer = next((peer for peer in holders if not self.ranking.is_silent(peer.id)), holders[0])
                holders.remove(peer)
                groups.setdefault(peer.id, (peer, {}))[1][key] = None
        for peer, keys in groups.values():
            request = _Request(peer, keys, _now())
            search.requests[asyncio.create_task(self._receive(request, search.found))] = request

    async def _receive(self, request: _Request, found: dict[BlockKey, bytes]) -> None:
        """Collect the blocks that one peer sends. After a failure, the search asks other peers for the rest."""
        breaker = current_breaker()
        if request.peer.id in breaker.skipped(_now()):
            return
        asked_at, size_bytes = _now(), 0
        stream = with_limits(self.transport.fetch_blocks(request.peer, cids.short_keys(request.keys)))
        try:
            async with aclosing(stream) as batches:
                async for batch in batches:
                    request.heard_at = _now()
                    request.received_count += len(batch)
                    size_bytes += sum(len(block.data) for block in batch)
                    found.update({block.key: block.data for block in batch})
        except PeerError, UnavailableError, LocalError:
            breaker.failed(request.peer.id, "fetch", request.heard_at, _now())
        else:
            breaker.answered(request.peer.id, "fetch")
        finally:
            # A request that another holder has overtaken counts too. A quick refusal says nothing about speed.
            if size_bytes or _now() - asked_at >= self.silence_seconds:
                self.ranking.record(request.peer.id, _now() - asked_at, size_bytes)

    def _is_silent(self, request: _Request) -> bool:
        """Tell whether a peer has sent nothing for too long. If so, also make later reads avoid it for a while."""
        if _now() - request.heard_at < self.silence_seconds:
            return False
        self.ranking.record_silence(request.peer.id)
        return True

    # --- error messages -----------------------------------------------------------------------------------------------

    def _unavailable_reason(self, wanted: WantedBlocks, missing: Sequence[BlockKey]) -> str:
        """Return the error message for blocks that could not be found, with the likeliest cause."""
        source, block, what = wanted.source, f"block {cids.to_text(missing[0])}", _cannot_read(wanted, missing)
        if wanted.is_local_only:
            return f"{what}: {block} is not on this node, and no other was to be asked"
        if self.engine.is_away():
            return f"{what}: this laptop is away from its pool. Connect it and try again"
        if names := self.engine.names_of_absent(cids.short_keys(missing)):
            if locked := sorted(self.engine.locked_names().intersection(names)):
                return f"{what}: part of it is on a locked disk. {advise_unlocking(locked).removesuffix('.')}"
            return (
                f"{what}: part of it is on a machine that is offline: {listed(names, 'or')}. Switch it on and try again"
            )
        if skipped := current_breaker().skipped(_now()):
            names = [node.name for node in self.engine.nodes() if node.id in skipped]
            return f"{what}: part of it may be on a machine that does not answer: {listed(names, 'or')}"
        nobody = f"no machine that is online has {block}"
        if source is None and not wanted.path:
            return f"{nobody}. If you gave a CID, look for a typing mistake. `ralnode status` names the machines that are offline"
        if len(self.engine.live()) == len(self.engine.nodes()):
            return (
                f"{what}: no machine can read {block} at present. Try again, or check the disks with `ralnode verify`"
            )
        return f"{what}: {nobody}. `ralnode status` names those that are offline"

    def _live_peers(self) -> Sequence[Peer]:
        return [self.engine.peer(node) for node in self.engine.live() if node != self.engine.me.id]


def _cannot_read(wanted: WantedBlocks, missing: Sequence[BlockKey]) -> str:
    name = name_in_messages(wanted.source) if wanted.source else f"block {cids.to_text(missing[0])}"
    return f"cannot read {wanted.path or name}"


def _missing_keys(keys: Sequence[BlockKey], found: Sequence[bytes | None]) -> list[BlockKey]:
    return [key for key, data in zip(keys, found, strict=True) if data is None]


def _now() -> float:
    return asyncio.get_running_loop().time()


def _rotated(peers: Sequence[Peer], start: int) -> list[Peer]:
    """Rotate a list of peers, so that successive searches begin with different ones."""
    cut = start % len(peers) if peers else 0
    return [*peers[cut:], *peers[:cut]]
