"""Pulling from a gateway: by CAR, block by block, and on from where it stopped; and gateways that lie or fail."""

import asyncio
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from samples.certificates import make_certificate
from waits import LIMIT_SECONDS, NEVER_SECONDS

from ralnode.api import (
    BadBlockError,
    Block,
    NotFoundError,
    PeerError,
    RefusedError,
    StorageFullError,
    UnavailableError,
    UsageError,
)
from ralnode.api.httpaddress import GatewayAddress
from ralnode.api.limits import BLOCK_BYTES_MAX
from ralnode.blocks.dag_index import untrusted_bounds
from ralnode.dag import car, pb
from ralnode.dag import cid as cids
from ralnode.dag.pb import Link
from ralnode.dag.profile import choose
from ralnode.dag.unixfs import Kind
from ralnode.internal.http_client import TRIES_MAX, BlockingClient
from ralnode.localfs.model import DIRECTORY
from ralnode.namespace.write.add_rules import AddTarget


def node_of(kind: Kind, links: list[tuple[bytes, bytes, int]], sizes: list[int] | None = None) -> tuple[bytes, bytes]:
    """(key, block) of a node with any links, whatever they claim."""
    varint = lambda n: bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)  # noqa: E731
    data = b"\x08" + varint(kind)
    if sizes is not None:
        data += b"\x18" + varint(sum(sizes)) + b"".join(b"\x20" + varint(size) for size in sizes)
    block = pb.encode([Link(cid, name, size) for cid, name, size in links], data)
    return cids.make(cids.DAG_PB, block), block


def block_of(size_bytes: int) -> Block:
    data = random.Random(size_bytes).randbytes(size_bytes)
    return Block(cids.make(cids.RAW, data), data)


class TestWhole:
    async def test_one_car_brings_all_of_it(self, origin, store, film) -> None:
        origin.serve(film)
        added = await store.pull(origin.url, film.root, name="film", to="pins", copies=3, priority=2)
        assert (len(origin.asked_cars), origin.asked_blocks) == (1, [])
        assert added.target == AddTarget("pins/film", copies=3, priority=2)
        assert (added.size_bytes, added.leaf_count) == (len(film.content), 30)
        assert await store.holds(film)
        last = store.progress[-1]
        assert last.bytes_done == last.bytes_total == sum(map(len, film.blocks.values()))

    async def test_a_gateway_without_cars_gives_block_by_block_several_at_once(self, origin, store, film) -> None:
        origin.serve(film)
        origin.makes_cars = False
        overlapping = threading.Event()

        def wait_for_another_request(key: bytes, data: bytes) -> bytes:
            if origin.at_once > 1:
                overlapping.set()
            if key != film.root:
                overlapping.wait(LIMIT_SECONDS)
            return data

        origin.twist = wait_for_another_request
        added = await store.pull(origin.url, film.root)
        assert sorted(origin.asked_blocks) == sorted(film.blocks), "each once"
        assert 1 < origin.at_once_max <= 8
        assert added.target.path == cids.to_text(film.root)

    async def test_a_folder_with_files_in_another_profile(self, origin, store, tools) -> None:
        old = choose("unixfs-v0-2015", chunk_size="4096", max_links=3)
        files = {name: tools.file(random.Random(name).randbytes(size), old) for name, size in (("a", 50_000), ("b", 1))}
        folder = origin.serve(tools.folder({**files, "empty": tools.file(b"")}))
        added = await store.pull(origin.url, folder.root)
        assert (added.files[0].item.kind, added.size_bytes) == (DIRECTORY, 50_001)
        assert await store.holds(folder)
        origin.makes_cars = False
        single = origin.serve(files["a"])
        assert cids.is_v0(single.root)
        added = await store.pull(origin.url, single.root)
        assert added.files[0].built.cid == single.root
        assert set(origin.asked_blocks).isdisjoint(folder.blocks), "what is here is not asked for"

    @pytest.mark.parametrize("data", [b"", b"one block"])
    async def test_a_single_block_and_one_inside_its_cid(self, origin, store, tools, data) -> None:
        made = origin.serve(tools.file(data))
        assert (await store.pull(origin.url, made.root)).size_bytes == len(data)
        inline = bytes((1, cids.RAW, 0, 5)) + b"hello"
        assert (await store.pull(origin.url, inline)).leaf_count == 0

    async def test_no_cookie_comes_back_and_connections_are_used_again(self, origin, store, film) -> None:
        origin.serve(film)
        origin.makes_cars = False
        peers = set()

        def before(handler, _path) -> bool:
            peers.add(handler.client_address)
            handler.extra = handler.send_header
            return False

        origin.before = before
        await store.pull(origin.url, film.root)
        assert not any("cookie" in each or "authorization" in each for each in origin.headers)
        assert {each["accept"].partition(";")[0] for each in origin.headers} == {
            "application/vnd.ipld.car", "application/vnd.ipld.raw",
        }  # fmt: skip
        assert len(peers) <= 10, "the refused CAR, and one for each thread"


class TestResume:
    async def test_a_car_that_breaks_off_is_followed_by_what_is_missing(self, origin, store, film) -> None:
        origin.serve(film)
        origin.cut_cars_after = 60_000
        await store.pull(origin.url, film.root)
        assert await store.holds(film)
        assert len(origin.asked_cars) <= 8, "of all, and of each node that had not come"
        assert len(origin.asked_blocks) == len(set(origin.asked_blocks)) <= 4, "of the node that was broken off in"

    async def test_an_interrupted_pull_goes_on_and_asks_for_nothing_twice(self, origin, store, film) -> None:
        origin.serve(film)
        origin.makes_cars = False
        leaves = [key for key in film.blocks if cids.codec_of(key) == cids.RAW]
        gone = {key: origin.blocks.pop(key) for key in leaves[20:]}
        with pytest.raises(NotFoundError, match="has no such block"):
            await store.pull(origin.url, film.root)
        found = zip(film.blocks, await store.storage.get_many(list(film.blocks)), strict=True)
        here = {key for key, block in found if block is not None}
        assert len(here) >= len(film.blocks) - 10 - 8, "but for those that were under way when it failed"
        origin.blocks.update(gone)
        origin.asked_blocks.clear()
        await store.pull(origin.url, film.root)
        assert here.isdisjoint(origin.asked_blocks)
        assert await store.holds(film)

    async def test_a_pull_that_is_cancelled_ends_at_once_and_keeps_what_came(self, origin, store, film) -> None:
        origin.serve(film)
        origin.makes_cars = False
        leaves = [key for key in film.blocks if cids.codec_of(key) == cids.RAW]
        reached, go_on = asyncio.Event(), threading.Event()
        loop = asyncio.get_running_loop()

        def twist(key: bytes, data: bytes) -> bytes:
            if key == leaves[20]:
                loop.call_soon_threadsafe(reached.set)
                go_on.wait(NEVER_SECONDS)
            return data

        origin.twist = twist
        task = asyncio.create_task(store.pull(origin.url, film.root))
        await asyncio.wait_for(reached.wait(), LIMIT_SECONDS)
        task.cancel()
        await asyncio.wait([task], timeout=LIMIT_SECONDS)
        has_ended_first = task.cancelled()
        go_on.set()
        assert has_ended_first, "the cancellation waited for the gateway"
        assert sum(block is not None for block in await store.storage.get_many(list(film.blocks))) >= 12


class TestLies:
    async def test_bytes_that_do_not_hash_are_never_stored(self, origin, store, film) -> None:
        origin.serve(film)
        bad = list(film.blocks)[15]
        origin.twist = lambda key, data: b"x" + data[1:] if key == bad else data
        with pytest.raises(BadBlockError, match="do not hash"):
            await store.pull(origin.url, film.root)
        assert await store.storage.get(bad) is None
        here = [(key, await store.storage.get(key)) for key in film.blocks]
        assert all(cids.verify(key, data) for key, data in here if data is not None)

    @pytest.mark.slow
    async def test_a_car_full_of_other_things_leaves_nothing(self, origin, store, film, tools) -> None:
        origin.serve(film)
        junk = [random.Random(n).randbytes(100) for n in range(12_000)]
        body = car.encode_header([film.root]) + b"".join(car.encode_section(cids.make(cids.RAW, d), d) for d in junk)

        def before(handler, path) -> bool:
            if "format=car" not in path:
                return False
            handler.answer(200, body, Content_Type="application/vnd.ipld.car")
            return True

        origin.before = before
        await store.pull(origin.url, film.root)
        assert store.storage.usage().block_count == len(film.blocks)

    @pytest.mark.parametrize("body", [
        b"", b"\0" * 100_000, b"junk", car.encode_header([cids.make(cids.RAW, b"x")]) + b"\0" * 100_000, b"\xff" * 20,
    ], ids=["empty", "empty sections", "junk", "empty sections behind a header", "endless varint"])  # fmt: skip
    async def test_nonsense_instead_of_a_car_is_passed_over(self, origin, store, film, body) -> None:
        origin.serve(film)

        def before(handler, path) -> bool:
            if "format=car" in path:
                handler.answer(200, body, Content_Type="application/vnd.ipld.car")
            return "format=car" in path

        origin.before = before
        await store.pull(origin.url, film.root)
        assert await store.holds(film)

    async def test_a_block_that_is_too_large_is_refused_before_it_is_read(self, origin, store, tools) -> None:
        origin.makes_cars = False
        made = origin.serve(tools.file(b"small"))
        origin.twist = lambda _key, data: data + bytes(BLOCK_BYTES_MAX)
        with pytest.raises(PeerError, match="more than"):
            await store.pull(origin.url, made.root)

    async def test_a_few_blocks_that_lead_to_endlessly_many_leaves_are_refused_soon(
        self, origin, store, monkeypatch
    ) -> None:
        """60 nodes, each with two links to the one before: 2^60 leaves."""
        monkeypatch.setattr("ralnode.blocks.dag_index.UNTRUSTED_REVISITS_MAX", 2000)
        key, block = cids.make(cids.RAW, b"x"), b"x"
        origin.blocks[key] = block
        for _ in range(60):
            key, block = node_of(Kind.DIRECTORY, [(key, b"a", 1), (key, b"b", 1)])
            origin.blocks[key] = block
        with pytest.raises(RefusedError, match="more than"):
            await store.pull(origin.url, key)

    async def test_a_dag_that_is_too_deep_is_refused(self, origin, store) -> None:
        key, block = cids.make(cids.RAW, b"x"), b"x"
        origin.blocks[key] = block
        for _ in range(300):
            key, block = node_of(Kind.DIRECTORY, [(key, b"in", len(block))])
            origin.blocks[key] = block
        with pytest.raises(RefusedError, match="deep"):
            await store.pull(origin.url, key)

    async def test_sizes_that_do_not_add_up_are_refused(self, origin, store) -> None:
        leaf = cids.make(cids.RAW, b"four")
        origin.blocks[leaf] = b"four"
        key, block = node_of(Kind.FILE, [(leaf, b"", 4)], [5])
        origin.blocks[key] = block
        with pytest.raises(RefusedError, match="4 bytes"):
            await store.pull(origin.url, key)

    async def test_other_codecs_are_refused_before_anything_is_asked(self, origin, store) -> None:
        with pytest.raises(UsageError, match="codec 0x71"):
            await store.pull(origin.url, cids.make(cids.DAG_CBOR, b"\xa0"))
        assert origin.headers == []

    async def test_a_hash_that_is_not_known_is_refused(self, origin, store) -> None:
        odd = bytes((1, cids.RAW, 0x11, 20)) + bytes(20)  # sha1
        origin.blocks[odd] = b"anything"
        with pytest.raises(BadBlockError):
            await store.pull(origin.url, odd)


class TestTrouble:
    @pytest.mark.parametrize("makes_cars", [True, False])
    async def test_what_does_not_fit_is_refused_before_its_leaves_are_fetched(
        self, origin, make_store, film, makes_cars
    ) -> None:
        origin.serve(film)
        origin.makes_cars = makes_cars
        store = make_store(100_000)
        with pytest.raises(StorageFullError, match=r"24.9 kB are missing"):
            await store.pull(origin.url, film.root)
        assert not [key for key in origin.asked_blocks if cids.codec_of(key) == cids.RAW]
        await store.storage.put([block_of(99_000)])

    async def test_what_is_here_already_needs_no_room(self, origin, make_store, tools) -> None:
        old, new = (tools.file(random.Random(n).randbytes(50_000)) for n in range(2))
        store = make_store(110_000)
        added = await store.pull(origin.url, origin.serve(old).root)
        await store.storage.keep([*old.blocks])
        assert added.size_bytes == 50_000
        folder = origin.serve(tools.folder({"new": new, "old": old}))
        assert (await store.pull(origin.url, folder.root)).size_bytes == 100_000
        with pytest.raises(StorageFullError, match="are missing"):
            await store.pull(origin.url, origin.serve(tools.file(random.Random(3).randbytes(50_000))).root)

    async def test_what_a_failed_pull_has_left_gives_way(self, origin, make_store, film) -> None:
        origin.serve(film)
        origin.makes_cars = False
        del origin.blocks[list(film.blocks)[-1]]
        store = make_store(130_000)
        with pytest.raises(NotFoundError):
            await store.pull(origin.url, film.root)
        assert store.storage.usage().used_bytes > 50_000
        await store.storage.put([block_of(120_000)])

    async def test_a_node_that_others_fill_meanwhile_says_so(self, origin, make_store, film) -> None:
        origin.serve(film)
        origin.makes_cars = False
        store = make_store(130_000)
        loop = asyncio.get_running_loop()

        def twist(key: bytes, data: bytes) -> bytes:
            if key == list(film.blocks)[10]:
                asyncio.run_coroutine_threadsafe(store.storage.reserve(60_000), loop).result(LIMIT_SECONDS)
            return data

        origin.twist = twist
        with pytest.raises(StorageFullError, match=r"are missing. Nothing was stored"):
            await store.pull(origin.url, film.root)

    async def test_a_gateway_that_is_busy_is_asked_again_when_it_says(self, origin, store, film) -> None:
        origin.serve(film)
        origin.makes_cars = False
        refusals = iter([b"7", b"99999", b"junk"])

        def before(handler, path) -> bool:
            after = next(refusals, None) if "format=raw" in path else None
            if after is not None:
                handler.answer(429, b"later", Retry_After=after.decode())
            return after is not None

        origin.before = before
        await store.pull(origin.url, film.root)
        assert store.slept[0] == 7.0
        assert store.slept[1] == 60.0, "30 s at most, doubled"
        assert await store.holds(film)

    async def test_one_that_stays_busy_or_away_is_given_up(self, origin, store, film) -> None:
        origin.before = lambda handler, _path: handler.answer(503, b"") is None
        with pytest.raises(UnavailableError, match="status 503"):
            await store.pull(origin.url, film.root)
        with pytest.raises(UnavailableError, match="does not answer"):
            await store.pull("http://127.0.0.1:1", film.root)
        assert len(store.slept) < 20

    @pytest.mark.parametrize("break_count", [1, 100])
    async def test_a_block_that_breaks_off_is_asked_for_again_but_not_for_ever(
        self, origin, store, tools, break_count
    ) -> None:
        made = origin.serve(tools.file(b"small"))

        def before(handler, _path) -> bool:
            if len(origin.headers) > break_count:
                return False
            handler.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nsm")
            handler.close_connection = True
            return True

        origin.before = before
        if break_count < TRIES_MAX:
            await store.pull(origin.url, made.root)
            assert await store.holds(made)
        else:
            with pytest.raises(PeerError, match="broke off: 3 bytes are missing"):
                await store.pull(origin.url, made.root)
            assert len(origin.headers) == TRIES_MAX

    def test_kept_connections_that_the_gateway_has_closed_do_not_use_up_the_tries(self, origin, tools) -> None:
        made, count = origin.serve(tools.file(b"small")), TRIES_MAX + 1
        together = threading.Barrier(count)

        def before(handler, _path) -> bool:
            handler.close_connection = True
            if len(origin.headers) <= count:
                together.wait(LIMIT_SECONDS)
            return False

        origin.before = before
        with closing(BlockingClient(GatewayAddress.parse(origin.url), sleep=lambda _seconds: None)) as client:
            with ThreadPoolExecutor(count) as threads:
                assert list(threads.map(client.block, [made.root] * count)) == [b"small"] * count
            assert client.block(made.root) == b"small"

    async def test_what_is_no_gateway_is_reported(self, origin, store, film) -> None:
        origin.before = lambda handler, _path: handler.answer(403, b"") is None
        with pytest.raises(RefusedError, match="is it a trustless gateway"):
            await store.pull(origin.url, film.root)

    async def test_redirects_are_followed_but_not_for_ever(self, make_origin, store, film) -> None:
        home = make_origin()
        home.serve(film)
        near = make_origin(before=lambda handler, path: handler.answer(307, b"", Location=home.url + path) is None)
        await store.pull(near.url, film.root)
        round_about = make_origin(before=lambda handler, path: handler.answer(301, b"", Location=path) is None)
        with pytest.raises(PeerError, match="redirects more than 5 times"):
            await store.pull(round_about.url, cids.make(cids.RAW, b"other"))
        for location in ("ftp://x/", "http://a b/", "http://user:secret@x/", "http://a..b/", f"http://{'a' * 64}.b/"):
            odd = make_origin(before=lambda handler, _path, to=location: handler.answer(302, b"", Location=to) is None)
            with pytest.raises(PeerError, match="which is no address"):
                await store.pull(odd.url, cids.make(cids.RAW, b"other"))

    async def test_one_that_a_stranger_chose_is_dialled_where_it_was_checked_and_leads_nowhere_else(
        self, make_origin, store, film
    ) -> None:
        home, other = make_origin(), make_origin()
        home.serve(film)
        port = int(home.url.rsplit(":", 1)[1])
        await store.pull(f"http://name.invalid:{port}", film.root, dialled="127.0.0.1")
        assert await store.holds(film)
        assert home.headers[0]["host"] == f"name.invalid:{port}"
        away = make_origin(
            before=lambda handler, path: (
                handler.answer(302, b"", Location=other.url.replace(".0.0.1", ".0.0.2") + path) is None
            )
        )
        with pytest.raises(PeerError, match="redirects to another machine"):
            await store.pull(away.url, cids.make(cids.RAW, b"other"), dialled="127.0.0.1")
        assert not other.headers

    async def test_a_certificate_must_be_trusted_unless_insecure_is_given(
        self, make_origin, store, film, tmp_path
    ) -> None:
        origin = make_origin(tls=make_certificate(tmp_path))
        origin.serve(film)
        with pytest.raises(RefusedError, match="--insecure"):
            await store.pull(origin.url, film.root)
        assert store.storage.usage().block_count == 0
        await store.pull(origin.url, film.root, insecure=True)
        assert await store.holds(film)

    async def test_tls_is_not_left_by_a_redirect(self, make_origin, store, film, tmp_path) -> None:
        plain = make_origin()
        plain.serve(film)
        secure = make_origin(
            tls=make_certificate(tmp_path),
            before=lambda handler, path: handler.answer(302, b"", Location=plain.url + path) is None,
        )
        with pytest.raises(PeerError, match="away from TLS"):
            await store.pull(secure.url, film.root, insecure=True)
        assert plain.headers == []


def test_bounds_grow_with_the_node() -> None:
    assert untrusted_bounds(0).leaf_count == 1 << 20
    assert untrusted_bounds(1 << 40).leaf_count < 10_000_000
