"""Reading from a cluster in which no single node has everything: order, ranges, failing and lying holders."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from functools import partial

import numpy as np
import pytest
from names.described import describe
from names.named_files import Machine
from samples.folder_dags import build_tree
from stand_ins.memory_storage import MemoryStorage
from waits import LIMIT_SECONDS

from ralnode.api import (
    Address,
    BadBlockError,
    Block,
    BlockKey,
    Keys,
    NodeId,
    NodeInfo,
    NotFoundError,
    Peer,
    Reading,
    Root,
    Source,
    UnavailableError,
    UsageError,
)
from ralnode.api.limits import GIB
from ralnode.blocks import finder as finding
from ralnode.blocks.circuit_breaker import SKIPPED_SECONDS, bulk_read
from ralnode.blocks.dag_index import DagIndex
from ralnode.blocks.finder import BlockFinder
from ralnode.blocks.holder_ranking import HolderRanking
from ralnode.blocks.reader import Reader
from ralnode.core.loop.peer_vectors import PeerVectors
from ralnode.dag import cid as cids
from ralnode.dag.profile import V1_2025, Profile
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.replication.have import HaveResponse, decode_request, encode_response
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.service.folder_dags import FolderDags
from ralnode.namespace.write.batch import WriteBatch
from ralnode.testing.content import build_file, content

ME, ANN, BOB = b"m" * 32, b"a" * 32, b"b" * 32
SMALL = Profile("small", chunk_bytes=1024, max_links=4)
FILM = content("film", 100_000)
TREE = {"film.bin": FILM, "empty": b"", "deep/er/x.txt": b"hello", "zeros": bytes(20_000)}


class FakeTransport:
    """Serves from a dictionary per node; every fault is a switch."""

    def __init__(self) -> None:
        self.held: dict[NodeId, dict[BlockKey, bytes]] = {ANN: {}, BOB: {}}
        self.down: set[NodeId] = set()
        self.lies: set[NodeId] = set()
        self.suspended: dict[NodeId, asyncio.Event] = {}
        """Nodes that take requests and say nothing until this is set."""
        self.waiting_count = 0
        self.asked: dict[NodeId, int] = {ANN: 0, BOB: 0}
        self.have_request_count = 0
        self.unreported_keys: set[BlockKey] = set()
        """Cached blocks of content that has left the pool."""

    async def sync(self, peer: Peer, body: bytes) -> tuple[NodeId, Address, bytes]:
        """Answer a have request. Like a real node, report only the leaves of the pool's contents."""
        assert peer.id
        self.have_request_count += 1
        if peer.id in self.down:
            raise UnavailableError("it does not answer")
        leaves = [key for key in self.held[peer.id].keys() - self.unreported_keys if cids.codec_of(key) == cids.RAW]
        has = np.isin(decode_request(body).keys, cids.short_keys(leaves))
        return peer.id, peer.addresses[0], encode_response(HaveResponse(has, has))

    async def fetch_blocks(self, peer: Peer, keys: Keys) -> AsyncIterator[Sequence[Block]]:
        assert peer.id
        self.asked[peer.id] += len(keys)
        for key in [key for key in self.held[peer.id] if cids.short_key(key) in keys]:
            data = await self.fetch_block(peer, key)
            if data is not None:
                yield [Block(key, data)]

    async def fetch_block(self, peer: Peer, key: BlockKey) -> bytes | None:
        assert peer.id
        if peer.id in self.suspended:
            self.waiting_count += 1
            try:
                await self.suspended[peer.id].wait()
            finally:
                self.waiting_count -= 1
        if peer.id in self.down:
            raise UnavailableError("it does not answer")
        if peer.id in self.lies:
            raise BadBlockError("these are other bytes")
        return self.held[peer.id].get(key)


@dataclass
class FakeEngine:
    """An engine that only says which nodes the plan assigns each block to."""

    content_set: ContentSet
    transport: FakeTransport
    planned: dict[int, list[NodeId]]
    """The planned holders of each block, by short key."""
    author: NodeId | None = None
    dead: set[NodeId] = field(default_factory=set)
    zones: dict[NodeId, str] = field(default_factory=dict)

    @property
    def me(self) -> NodeInfo:
        return NodeInfo(ME, "me", GIB)

    def node(self, node: NodeId) -> NodeInfo:
        return NodeInfo(node, "", GIB, zone=self.zones.get(node, ""))

    def nodes(self) -> Sequence[NodeInfo]:
        return [NodeInfo(ANN, "ann", GIB), NodeInfo(BOB, "bob", GIB)]

    def live(self) -> Sequence[NodeId]:
        return [node for node in (ME, ANN, BOB) if node not in self.dead]

    def live_storing(self) -> Sequence[NodeId]:
        return [node for node in self.live() if node != ME]

    def is_away(self) -> bool:
        return False

    def peer(self, node: NodeId) -> Peer:
        return Peer(node, (Address("10.0.0.1", 1),))

    def holders_of(self, keys: Keys) -> list[list[Peer]]:
        named = (self.planned.get(key, []) for key in keys.tolist())
        return [[self.peer(node) for node in nodes if node not in self.dead] for nodes in named]

    def author_of(self, root: Root) -> Peer | None:
        return None if self.author is None else self.peer(self.author)

    def locked_names(self) -> set[str]:
        return set()

    def names_of_absent(self, keys: Keys) -> list[str]:
        away = {node for key in keys.tolist() for node in self.planned.get(key, []) if node in self.dead}
        return sorted({ANN: "ann", BOB: "bob"}[node] for node in away)


@dataclass
class Cluster:
    storage: MemoryStorage
    transport: FakeTransport
    engine: FakeEngine
    finder: BlockFinder
    reader: Reader
    source: Source
    blocks: dict[BlockKey, bytes]
    leaves: list[BlockKey]

    async def read(self, reference: str, offset: int = 0, length: int | None = None) -> bytes:
        opened = await self.reader.open(reference)
        return b"".join([part async for part in opened.read(offset, length)])


@pytest.fixture
async def cluster(attic: Machine) -> Cluster:
    """Return a cluster with the interior nodes stored locally, and the leaves alternating between ANN and BOB as
    planned.
    """
    blocks: dict[BlockKey, bytes] = {}
    root = build_tree(blocks, TREE, SMALL).cid
    scratch, storage = MemoryStorage(GIB), MemoryStorage(GIB)
    await scratch.open(lambda keys: None)
    await storage.open(lambda keys: None)
    await scratch.put([Block(key, data) for key, data in blocks.items()])
    source = await describe(scratch, root, "stuff")
    content = Content(Kind.DAG, root, source.size_bytes, 0, source.leaf_count, source.leaf_bytes, source.interior_count)
    await attic.namespace_db.change(lambda batch: batch.put("stuff", content))
    dag = await DagIndex(scratch).dag(source)
    await storage.put([Block(key, blocks[key]) for key in dag.interior])
    transport = FakeTransport()
    planned = {}
    for index, key in enumerate(dag.leaves):
        node = (ANN, BOB)[index % 2]
        transport.held[node][key] = blocks[key]
        planned[cids.short_key(key)] = [node]
    engine = FakeEngine(attic.files, transport, planned)
    folders = FolderDags(storage, attic.namespace_db)
    finder = BlockFinder(
        storage, transport, engine, folders, HolderRanking(engine), silence_seconds=0.01, vectors=PeerVectors(transport)
    )  # type: ignore[arg-type]
    reader = Reader(finder, engine, attic.namespace_db, lambda: attic.now)  # type: ignore[arg-type]
    return Cluster(storage, transport, engine, finder, reader, source, blocks, list(dag.leaves))  # type: ignore[arg-type]


async def test_a_file_comes_whole_and_in_order_from_several_holders(cluster: Cluster) -> None:
    assert await cluster.read("stuff/film.bin") == FILM
    assert min(cluster.transport.asked.values()) > 30
    assert cluster.transport.have_request_count == 0, "the request itself goes to the planned owner"


@pytest.mark.parametrize(
    ("offset", "length"),
    [(0, 1), (1023, 2), (5000, 40_000), (99_999, 10), (100_000, 5), (200_000, 5), (7, None), (0, 0)],
)
async def test_ranges_are_those_of_the_file(cluster: Cluster, offset: int, length: int | None) -> None:
    expected = FILM[offset:] if length is None else FILM[offset : offset + length]
    assert await cluster.read("stuff/film.bin", offset, length) == expected


async def test_a_holder_in_another_zone_is_not_asked_for_what_the_own_zone_has(cluster: Cluster) -> None:
    cluster.transport.held[ANN] = cluster.transport.held[BOB] = cluster.blocks
    cluster.engine.planned = {key: [BOB, ANN] for key in cluster.engine.planned}
    cluster.engine.zones[BOB] = "parents"
    cluster.finder.silence_seconds = 60  # a loaded machine must not make ANN seem silent
    assert await cluster.read("stuff/film.bin") == FILM
    assert cluster.transport.asked[BOB] == 0


async def test_a_short_range_asks_only_for_its_blocks(cluster: Cluster) -> None:
    await cluster.read("stuff/film.bin", 50_000, 100)
    assert sum(cluster.transport.asked.values()) == 1


async def test_repeated_blocks_are_fetched_once_per_window_and_read_right(cluster: Cluster) -> None:
    assert await cluster.read("stuff/zeros") == bytes(20_000)
    assert sum(cluster.transport.asked.values()) <= 3


@pytest.mark.parametrize("path", ["stuff/deep/er/x.txt", "stuff//deep/./er/x.txt"])
async def test_paths_lead_through_folders(cluster: Cluster, path: str) -> None:
    assert await cluster.read(path) == b"hello"


async def test_a_cid_works_like_a_name_and_may_have_a_path(cluster: Cluster) -> None:
    text = cids.to_text(cluster.source.root)
    assert await cluster.read(f"{text}/deep/er/x.txt") == b"hello"
    assert await cluster.read(f"/ipfs/{text}/film.bin", 0, 10) == FILM[:10]


async def test_a_leaf_that_is_no_source_is_found_by_asking_everybody(cluster: Cluster) -> None:
    key = cluster.leaves[0]
    assert await cluster.read(cids.to_text(key)) == cluster.blocks[key]


@pytest.mark.parametrize("path", ["film.bin", "deep/er/x.txt"], ids=["many leaves", "one leaf"])
async def test_a_version_that_leaves_the_pool_stays_readable_where_it_is_open_but_not_by_its_cid(cluster, path):
    data, blocks = TREE[path], {}
    root = build_file(blocks, data, SMALL).cid
    download = await cluster.reader.open(f"stuff/{path}")
    cluster.engine.planned.clear()
    cluster.transport.unreported_keys = set(cluster.blocks)

    assert b"".join([part async for part in download.read(0, None)]) == data
    assert b"".join([part async for part in cluster.reader.content(root, 0, len(data))]) == data
    with pytest.raises(UnavailableError):
        await cluster.read(cids.to_text(root))
    with pytest.raises(UnavailableError):
        await cluster.finder.get(finding.WantedBlocks(None, list(blocks)))  # This is how a gateway asks.


async def test_a_download_of_a_file_with_its_own_row_searches_the_caches_of_peers(cluster, attic):
    note = Content(Kind.FILE, build_file({}, b"hello", SMALL).cid, 5, 0, 1, 5, 0)
    await attic.namespace_db.change(lambda batch: batch.put("note", note))
    cluster.engine.planned.clear()
    cluster.transport.unreported_keys = set(cluster.blocks)
    assert await cluster.read("note") == b"hello"


async def test_a_folder_lists_its_entries(cluster: Cluster) -> None:
    assert [entry.name async for entry in (await cluster.reader.open("")).entries()] == ["stuff"]
    opened = await cluster.reader.open("stuff")
    assert opened.kind == "directory"
    assert [entry[0] async for entry in opened.entries()] == ["deep", "empty", "film.bin", "zeros"]


async def test_own_blocks_are_not_asked_of_others(cluster: Cluster) -> None:
    await cluster.storage.put([Block(key, data) for key, data in cluster.blocks.items()])
    assert await cluster.read("stuff/film.bin") == FILM
    assert sum(cluster.transport.asked.values()) == 0


async def test_what_is_read_from_others_is_not_kept(cluster: Cluster) -> None:
    before = cluster.storage.usage().used_bytes
    await cluster.read("stuff/film.bin")
    assert cluster.storage.usage().used_bytes == before


def planned_for(cluster: Cluster, *nodes: NodeId) -> None:
    """Make the plan assign all blocks to these nodes, in this order."""
    cluster.engine.planned = {key: list(nodes) for key in cluster.engine.planned}


@pytest.mark.parametrize("fault", ["down", "lies"])
async def test_another_holder_is_asked_when_one_fails(cluster: Cluster, fault: str) -> None:
    planned_for(cluster, BOB, ANN)
    for node in (ANN, BOB):
        cluster.transport.held[node] = dict(cluster.blocks)
    getattr(cluster.transport, fault).add(BOB)
    assert await cluster.read("stuff/film.bin") == FILM


async def test_another_holder_is_asked_in_parallel_to_a_suspended_one(cluster: Cluster) -> None:
    planned_for(cluster, BOB, ANN)
    for node in (ANN, BOB):
        cluster.transport.held[node] = dict(cluster.blocks)
    cluster.transport.suspended[BOB] = asyncio.Event()
    async with asyncio.timeout(LIMIT_SECONDS):
        assert await cluster.read("stuff/film.bin") == FILM
        assert await cluster.read(cids.to_text(cluster.leaves[0])) == cluster.blocks[cluster.leaves[0]]
    assert cluster.transport.waiting_count == 0, "no request is left behind"


async def test_a_silent_holder_is_waited_for_when_nobody_else_has_it(cluster: Cluster) -> None:
    """The holder answers long after other peers would have been asked."""
    cluster.transport.suspended[BOB] = asyncio.Event()
    reading = asyncio.create_task(cluster.read("stuff/film.bin"))
    await asyncio.sleep(0.1)
    assert not reading.done()
    cluster.transport.suspended[BOB].set()
    assert await reading == FILM


@pytest.mark.slow
async def test_what_the_planned_owner_lacks_comes_from_the_next_one_then_the_author_then_anybody(
    cluster: Cluster,
) -> None:
    """New blocks are on the node that added them, and moved blocks may be anywhere."""
    transport, everything = cluster.transport, dict(cluster.blocks)
    for planned, author, holder, has_to_ask in (
        ([BOB, ANN], None, ANN, False),
        ([BOB], ANN, ANN, False),
        ([], ANN, ANN, False),
        ([BOB], None, ANN, True),
        ([], BOB, ANN, True),
    ):
        planned_for(cluster, *planned)
        cluster.engine.author, transport.have_request_count = author, 0
        transport.held = {ANN: {}, BOB: {}, holder: everything}
        assert await cluster.read("stuff/film.bin") == FILM
        assert bool(transport.have_request_count) == has_to_ask


@pytest.mark.slow
@pytest.mark.parametrize("author", [None, BOB])
async def test_an_interior_node_that_is_lost_here_comes_from_any_peer(cluster: Cluster, author: NodeId | None) -> None:
    """The plan assigns interior nodes to no peer, and have requests do not cover them."""
    interior = {key: data for key, data in cluster.blocks.items() if await cluster.storage.get(key) is not None}
    await cluster.storage.delete(list(interior))
    cluster.transport.held[ANN] |= interior
    cluster.engine.author = author
    assert await cluster.read("stuff/film.bin") == FILM


async def test_a_leaf_that_nobody_has_is_asked_only_of_its_planned_owner(cluster: Cluster) -> None:
    key = cluster.leaves[0]
    del cluster.transport.held[ANN][key]
    with pytest.raises(UnavailableError):
        await cluster.read(cids.to_text(key))
    assert cluster.transport.asked == {ANN: 1, BOB: 0}


@pytest.mark.parametrize("size_bytes", [100, 5000])
async def test_an_error_names_the_file_that_was_read_and_no_other_with_its_content(
    cluster: Cluster, attic: Machine, size_bytes: int
) -> None:
    """The reader may have a key for one folder only."""
    blocks: dict[BlockKey, bytes] = {}
    root = build_file(blocks, content("twin", size_bytes), SMALL).cid
    twin = Content(Kind.FILE, root, size_bytes, 0, -(-size_bytes // 1024), size_bytes, int(len(blocks) > 1))
    paths = ("private/diary", "backups/pack")
    for path in paths:
        await attic.namespace_db.change(partial(WriteBatch.put, path=path, content=twin))
    for path in paths:
        with pytest.raises(UnavailableError, match=f"^cannot read {path}: "):
            await anext(cluster.reader.content(root, 0, size_bytes, path))


async def test_a_read_ends_when_the_only_holder_is_declared_dead(cluster: Cluster) -> None:
    class Gone(asyncio.Event):
        async def wait(self) -> bool:  # type: ignore[override]
            cluster.engine.dead.add(BOB)
            return bool(await super().wait())

    cluster.transport.suspended[BOB] = Gone()
    async with asyncio.timeout(LIMIT_SECONDS):
        with pytest.raises(UnavailableError):
            await cluster.read("stuff/film.bin")
    assert cluster.transport.waiting_count == 0


async def test_a_block_out_of_reach_is_an_error_that_says_what_to_do(cluster: Cluster) -> None:
    cluster.transport.down = {ANN, BOB}
    with pytest.raises(UnavailableError, match=r"cannot read stuff: no machine .* `ralnode status` names"):
        await cluster.read("stuff/film.bin")


async def test_a_block_on_a_machine_that_is_off_names_the_machine(cluster: Cluster) -> None:
    cluster.engine.dead = {BOB}
    with pytest.raises(UnavailableError, match="cannot read stuff: part of it is on a machine that is offline: bob"):
        await cluster.read("stuff/film.bin")


@pytest.mark.parametrize("reference", ["nothing", "stuff/nothing", "stuff/film.bin/more", "bafyrubbish"])
async def test_a_missing_path_is_reported_as_not_found(cluster: Cluster, reference: str) -> None:
    with pytest.raises(NotFoundError):
        await cluster.reader.open(reference)


async def test_after_a_typing_error_the_intended_name_is_suggested(cluster: Cluster) -> None:
    with pytest.raises(NotFoundError, match=r"called 'stuf/film\.bin'; did you mean 'stuff'"):
        await cluster.reader.open("stuf/film.bin")


async def test_a_path_that_leads_out_of_its_root_is_refused(cluster: Cluster) -> None:
    with pytest.raises(NotFoundError, match="leads out"):
        await cluster.reader.open("stuff/../../etc/passwd")


async def test_negative_ranges_and_reading_folders_are_usage_errors(cluster: Cluster) -> None:
    with pytest.raises(UsageError):
        await cluster.read("stuff/film.bin", -1)
    with pytest.raises(UsageError, match="directory"):
        await cluster.read("stuff")
    with pytest.raises(UsageError, match="no entries"):
        [e async for e in (await cluster.reader.open("stuff/film.bin")).entries()]


async def test_closing_early_stops_fetching(cluster: Cluster) -> None:
    opened = await cluster.reader.open("stuff/film.bin")
    parts = opened.read()
    assert await anext(parts) == FILM[:1024]
    await parts.aclose()  # type: ignore[attr-defined]


async def test_a_bulk_read_waits_only_once_for_a_live_peer_that_hangs(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    now, fetch = 0.0, cluster.transport.fetch_block

    async def hanging(peer: Peer, key: BlockKey) -> bytes | None:
        nonlocal now
        if peer.id == BOB:
            now += 60
            raise UnavailableError("the holder sent nothing for 60 s")
        return await fetch(peer, key)

    monkeypatch.setattr(finding, "_now", lambda: now)
    monkeypatch.setattr(cluster.transport, "fetch_block", hanging)
    of_ann, of_bob = (list(cluster.transport.held[node])[:20] for node in (ANN, BOB))
    with bulk_read():
        for good, bad in zip(of_ann, of_bob, strict=True):
            with pytest.raises(UnavailableError, match="does not answer: bob"):
                await cluster.read(cids.to_text(bad))
            assert await cluster.read(cids.to_text(good)) == cluster.blocks[good]
        assert now == 60
        monkeypatch.setattr(cluster.transport, "fetch_block", fetch)
        now += SKIPPED_SECONDS
        assert await cluster.read("stuff/film.bin") == FILM, "it is asked again later"


async def test_a_small_file_does_not_wait_for_the_silent_holder_of_one_that_is_read_with_it(cluster: Cluster) -> None:
    good, stuck = (
        next(key for key in cluster.transport.held[node] if cids.codec_of(key) == cids.RAW) for node in (ANN, BOB)
    )
    cluster.transport.suspended[BOB] = asyncio.Event()
    first, second = (asyncio.ensure_future(anext(cluster.reader.content(key, 0, 1024))) for key in (good, stuck))
    assert await asyncio.wait_for(first, LIMIT_SECONDS) == cluster.blocks[good]
    assert not second.done()
    cluster.transport.suspended[BOB].set()
    assert await second == cluster.blocks[stuck]


async def spread_files(cluster: Cluster, attic: Machine, files: dict[str, bytes]) -> list[Sequence[BlockKey]]:
    """Name files of one block that only ANN has. Return the list that collects the keys of each later request."""
    for path, data in files.items():
        root = build_file(cluster.transport.held[ANN], data).cid
        cluster.engine.planned[cids.short_key(root)] = [ANN]
        row = Content(Kind.FILE, root, len(data), len(data), 1, len(data))
        await attic.namespace_db.change(partial(WriteBatch.put, path=path, content=row))
    requests, get = [], cluster.finder.get

    async def counted(wanted: finding.WantedBlocks) -> list[bytes]:
        requests.append(wanted.keys)
        return await get(wanted)

    cluster.finder.get = counted
    return requests


async def walk(folder: Reading, prefix: str) -> dict[str, bytes | str]:
    found: dict[str, bytes | str] = {}
    async for listed in folder.entries():
        path = f"{prefix}/{listed.name}"
        try:
            child = await folder.child(listed)
        except UnavailableError as error:
            found[path] = str(error)
            continue
        if child.kind == "directory":
            found |= await walk(child, path)
        else:
            found[path] = b"".join([piece async for piece in child.read()])
    return found


async def test_the_small_files_of_a_folder_share_one_request(cluster: Cluster, attic: Machine) -> None:
    files = {"d/a": b"same", "d/b/x": b"x", "d/b/y": b"y", "d/c": b"same", "d/e": b"", "d/f": content("f", 9000)}
    requests = await spread_files(cluster, attic, files)
    assert await walk(await cluster.reader.open("d"), "d") == files
    assert [len(keys) for keys in requests] == [4, 2]


async def test_a_lost_file_fails_alone_and_its_batch_is_tried_once(cluster: Cluster, attic: Machine) -> None:
    files = {f"d/{number}": bytes([number]) for number in range(5)}
    requests = await spread_files(cluster, attic, files)
    del cluster.transport.held[ANN][build_file({}, files["d/2"]).cid]
    found = await walk(await cluster.reader.open("d"), "d")
    assert found.pop("d/2").startswith("cannot read d/2")
    assert found == {path: data for path, data in files.items() if path != "d/2"}
    assert [len(keys) for keys in requests] == [5, 1, 1, 1, 1, 1]


async def test_the_batches_of_nested_folders_share_one_limit(cluster: Cluster, attic: Machine, monkeypatch) -> None:
    monkeypatch.setattr("ralnode.blocks.reader.WALK_BYTES_MAX", 800)
    paths = [f"d/{'z/' * depth}{number}" for depth in range(3) for number in range(4)]
    files = {path: content(path, 100) for path in paths}
    requests = await spread_files(cluster, attic, files)
    assert await walk(await cluster.reader.open("d"), "d") == files
    assert [len(keys) for keys in requests] == [4, 2, 2, 1, 1, 1, 1]


async def test_a_batch_has_few_files_if_their_sizes_come_from_a_dag(cluster: Cluster, attic: Machine) -> None:
    files = {f"{number:02}": bytes([number]) for number in range(20)}
    root = build_tree(cluster.transport.held[ANN], files, V1_2025).cid
    requests = await spread_files(cluster, attic, {})
    assert await walk(await cluster.reader.open(cids.to_text(root)), "") == {f"/{name}": files[name] for name in files}
    assert [len(keys) for keys in requests] == [1, 8, 8, 4]
