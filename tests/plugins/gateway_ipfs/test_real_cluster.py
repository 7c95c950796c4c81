"""The gateway in a real node: what that node does not hold, it reads from the others for a client that speaks HTTP only."""

import asyncio
import json
import random
import urllib.error
import urllib.request
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
from pools.home_nodes import Home, states
from pools.local_adds import add_path
from waits import free_port, until

from ralnode.api import NotFoundError
from ralnode.control.commands.mutations import join_code
from ralnode.dag import cid as cids
from ralnode.dag import pb
from ralnode.dag.car import CarReader
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.files.ingest import AddOptions
from ralnode.namespace.model.rows import Row
from ralnode.node.node import Node

SIZE_BYTES = 25_000_000

pytestmark = pytest.mark.slow


async def start(stack: AsyncExitStack, folder: Path, capacity: str, code: str = "", port: int = 0) -> Node:
    """A node; with a gateway if it has a port for one."""
    folder.mkdir()
    config = folder / "ralnode.toml"
    config.write_text(f"[gateway.ipfs]\nport = {port}\n")
    config.chmod(0o600)
    home = Home(folder, config=config)
    home.code = code
    return await stack.enter_async_context(home.node(folder.name, capacity, **{"use.gateway": "ipfs" if port else ""}))


async def add(node: Node, path: Path, **options: Any) -> bytes:
    """The CID of the first file."""
    added = await add_path(node.ingest, path, AddOptions(**options))
    await node.publish(added)
    return next(made.built.cid for made in added.files if made.built)


async def get(url: str, **headers: str) -> bytes:
    return await asyncio.to_thread(lambda: urllib.request.urlopen(urllib.request.Request(url, headers=headers)).read())


async def status_of(url: str) -> int:
    try:
        await get(url)
    except urllib.error.HTTPError as error:
        with error:
            return error.code
    return 200


async def test_a_node_serves_over_http_what_only_others_hold(tmp_path: Path) -> None:
    data = random.Random(1).randbytes(SIZE_BYTES)
    (tmp_path / "film").write_bytes(data)
    port = free_port()
    async with AsyncExitStack() as stack:
        a = await start(stack, tmp_path / "a", "100 MB")
        b = await start(stack, tmp_path / "b", "10 MB", join_code(a), port)
        await until(lambda: len(a.engine.live()) == 2 == len(b.engine.live()))
        key = await add(a, tmp_path / "film", copies=1)
        await until(lambda: key in b.engine.table)
        root = cids.to_text(key)
        url = f"http://127.0.0.1:{port}"
        assert await get(f"{url}/ipfs/{root}") == data
        assert await get(f"{url}/ipfs/{root}", Range="bytes=5000000-7000000") == data[5_000_000:7_000_001]
        reader = CarReader()
        blocks = list(reader.feed(await get(f"{url}/ipfs/{root}?format=car")))
        reader.finish()
        assert sum(len(block.data) for block in blocks if cids.codec_of(block.key) == cids.RAW) == SIZE_BYTES
        for block in blocks:
            assert await get(f"{url}/ipfs/{cids.to_text(block.key)}?format=raw") == block.data
            known = json.loads(await get(f"{url}/routing/v1/providers/{cids.to_text(block.key)}"))["Providers"]
            holders = [n for n in (b, a) if (await n.storage.held([block.key]))[0] != "no"]
            assert {record["ID"] for record in known} == {cids.peer_id(n.engine.me.id) for n in {b, *holders}}
        assert [gateway.port for gateway in b.status().gateways] == [port]
        records = json.loads(await get(f"{url}/routing/v1/providers/{root}"))["Providers"]
        assert [record["ID"] for record in records] == [cids.peer_id(n.engine.me.id) for n in (b, a)]
        assert records[1]["Addrs"] == [], "it has no gateway"
        assert records[0]["Addrs"] == [f"/ip4/127.0.0.1/tcp/{port}/http"]
        assert b.storage.usage().used_bytes < SIZE_BYTES // 2
        await until(lambda: a.engine.node(b.engine.me.id).gateway_port == port)


async def test_every_holder_is_announced_with_the_address_of_its_gateway(tmp_path: Path) -> None:
    (tmp_path / "film").write_bytes(random.Random(2).randbytes(3_000_000))
    async with AsyncExitStack() as stack:
        a = await start(stack, tmp_path / "a", "100 MB", port=(port := free_port()))
        b = await start(stack, tmp_path / "b", "100 MB", join_code(a), free_port())
        c = await start(stack, tmp_path / "c", "100 MB", join_code(a))
        root = await add(a, tmp_path / "film", copies=3)

        async def named() -> dict[str, list[str]]:
            answer = await get(f"http://127.0.0.1:{port}/routing/v1/providers/{cids.to_text(root)}")
            return {each["ID"]: each["Addrs"] for each in json.loads(answer)["Providers"]}

        def shown(node: Node) -> list[str]:
            return [f"/ip4/127.0.0.1/tcp/{gateway.port}/http" for gateway in node.status().gateways]

        wanted = {cids.peer_id(node.engine.me.id): shown(node) for node in (a, b, c)}
        assert list(map(len, wanted.values())) == [1, 1, 0]
        await until(named, equals=wanted)
        # An erase leaves the copies that are still under way (docs/rules/limits.md).
        source = a.engine.content_set.get(root)
        await until(lambda: all(states(node, source) == {COPY} for node in (a, b, c)))
        await a.namespace.change(lambda batch: batch.erase("film"))
        target = f"http://127.0.0.1:{port}/ipfs/{cids.to_text(root)}?format=raw"
        # until its blocks have gone everywhere
        await until(lambda: status_of(target), equals=404)


async def test_the_cid_of_a_folder_works_on_every_node_and_when_it_was_evicted(tmp_path: Path) -> None:
    (tmp_path / "photos/in").mkdir(parents=True)
    (tmp_path / "photos/in/a.txt").write_text("hello")
    async with AsyncExitStack() as stack:
        a = await start(stack, tmp_path / "a", "100 MB")
        b = await start(stack, tmp_path / "b", "100 MB", join_code(a), port := free_port())
        await until(lambda: len(a.engine.live()) == 2 == len(b.engine.live()))
        await add(a, tmp_path / "photos")
        await until(lambda: "photos" in b.engine.content_set.entries)
        text = (await a.api.command("cid", {"path": "photos"}))["cid"]
        url, root = f"http://127.0.0.1:{port}", cids.parse(text)
        blocks = [root, *(link.cid for link in pb.decode(await a.storage.get(root) or b"").links)]
        for _ in range(2):
            assert await get(f"{url}/ipfs/{text}/in/a.txt") == b"hello"
            assert f'href="/ipfs/{text}/in/"'.encode() in await get(f"{url}/ipfs/{text}/"), "a folder ends with a slash"
            known = json.loads(await get(f"{url}/routing/v1/providers/{text}"))["Providers"]
            assert {record["ID"] for record in known} == {cids.peer_id(n.engine.me.id) for n in (a, b)}
            await a.storage.release(blocks)
            assert await a.storage.delete(blocks) == 2


@pytest.mark.needs_plugin("import")
async def test_a_folder_that_came_by_its_cid_becomes_files_when_somebody_writes_into_it(tmp_path: Path) -> None:
    (tmp_path / "photos/in").mkdir(parents=True)
    (tmp_path / "photos/in/a.txt").write_text("hello")
    (tmp_path / "photos/large").write_bytes(random.Random(3).randbytes(3_000_000))
    (tmp_path / "photos/link").symlink_to("large")
    (tmp_path / "new").write_text("new")
    async with AsyncExitStack() as stack:
        a = await start(stack, tmp_path / "a", "100 MB", port=(port := free_port()))
        b = await start(stack, tmp_path / "b", "100 MB", join_code(a))
        await until(lambda: len(a.engine.live()) == 2 == len(b.engine.live()))
        await add(a, tmp_path / "photos")
        text = (await a.api.command("cid", {"path": "photos"}))["cid"]
        for name in ("one", "two", "three"):
            await a.api.pull([f"http://127.0.0.1:{port}"], cids.parse(text), f"came/{name}")
        await until(lambda: a.engine.content_set.vector_digest == b.engine.content_set.vector_digest)

        async def names(path: str) -> list[str]:
            return [listed.name async for listed in (await b.api.open(path)).entries()]

        async def row(path: str) -> Row | None:
            return await b.namespace_db.read(lambda txn: txn.table.shown_at(path))

        with pytest.raises(NotFoundError):
            await b.api.command("rm", {"path": "came/one/typo"})
        assert await row("came/one"), "nothing was written"
        await add(b, tmp_path / "new", to="came/one")
        assert await names("came/one") == ["in", "large", "link", "new"]
        large, same = await row("came/one/large"), await row("photos/large")
        assert large and same and large.content == same.content
        told = await b.api.command("preview", {"action": "remove", "path": "came/two/in"})
        assert "came/two/in to the trash" in told["lines"][0]
        assert await row("came/two"), "it is one row still"
        await b.api.command("rm", {"path": "came/two/in"})
        assert await names("came/two") == ["large", "link"]
        await b.api.command("mv", {"old": "came/three/in/a.txt", "new": "came/three/b.txt"})
        assert await names("came/three") == ["b.txt", "in", "large", "link"]
        await b.api.command("mv", {"old": "came/three/b.txt", "new": "came/three/in/a.txt"})
        assert (await b.api.command("cid", {"path": "came/three"}))["cid"] == text, "the same as before"


async def test_content_of_the_pool_and_of_its_trash_gets_another_name(tmp_path: Path) -> None:
    (tmp_path / "film").write_bytes(data := random.Random(4).randbytes(3_000_000))
    async with AsyncExitStack() as stack:
        a = await start(stack, tmp_path / "a", "100 MB")
        root = await add(a, tmp_path / "film")
        await a.api.command("rm", {"path": "film"})
        assert await a.api.name(root, "pins/one")
        assert b"".join([piece async for piece in (await a.api.open("pins/one")).read()]) == data
        assert not await a.api.name(cids.make(cids.RAW, b"unknown"), "pins/two")
