"""Real nodes keep each file's blocks on the same machines, so that losing two of four machines costs few files."""

import asyncio
import itertools
import random
import tempfile
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest
from mounting.mounts import needs_fuse
from pools.entrances import USABLE_ENTRANCES, Entrances
from pools.grouped_pools import has_settled, leaves_of, meet, nodes_with_copies
from pools.home_nodes import Home, add, whole
from waits import free_port, until

from ralnode.api.limits import KIB, MIB
from ralnode.cli.client import NodeClient
from ralnode.control.app import control_app
from ralnode.control.fd_receiver import FdReceiver
from ralnode.control.server import serve_control
from ralnode.core.process.logs import logger

FILM_COUNT, SURVIVORS_MIN = 36, 22
FOUR_MACHINES = [{"node.host": host} for host in "abcd"]
TWO_ZONES_AND_SIX_DISKS = [{"node.host": host, "node.zone": "attic" if host in "ab" else "shed"} for host in "aabccd"]
WAYS = ("cli", "s3", "s3_multipart", "mount", "sync")


@pytest.fixture(autouse=True)
def quick_releases(monkeypatch):
    monkeypatch.setattr("ralnode.engine.engine._SETTLING_SECONDS", 0.5)


@asynccontextmanager
async def machines(settings, capacity):
    """Yield a dictionary from each node to the function that stops it, and the entrances of the first node."""
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp")))  # short, for sockets
        (folder / "ralnode.toml").write_text(f"[gateway.s3]\nport = {(port := free_port())}")
        home, stops = Home(folder, config=folder / "ralnode.toml"), {}
        for at, flags in enumerate(settings):
            running = await stack.enter_async_context(AsyncExitStack())
            gateway = {"use.gateway": "" if at else "s3"}
            node = await running.enter_async_context(home.node(f"n{at}", capacity, **flags, **gateway))
            stops[node] = running.aclose
            if not at:
                running.push_async_callback(node.extensions.loaded["mount"].close)
                app = control_app(node, logger("control"), FdReceiver(folder / "sock").take)
                await running.enter_async_context(serve_control(app, folder / "sock"))
                doors = await asyncio.to_thread(Entrances, NodeClient([folder / "sock"]), {"s3": port}, folder)
                running.push_async_callback(asyncio.to_thread, doors.close)
        await meet(*stops)
        yield stops, doors


async def check_double_loss(settings, films):
    """Write films, each given as its way into the pool and its size. Then lose two machines, and read the survivors.

    Random node ids decide which pair of machines has the most films. The third worst of the six pairs is lost, which is
    typical, and cannot have more than a third of the films if each is on one pair.
    """
    async with machines(settings, "1 GB") as (stops, doors):
        nodes, sizes = list(stops), {}
        hosts = {node: flags["node.host"] for node, flags in zip(nodes, settings, strict=True)}
        await nodes[0].policies.set("safe", {"sync": True}, makes_folder=True)
        for number, (way, size_bytes) in enumerate(films):
            entrance, path = ("s3_multipart", f"safe/{number}") if way == "sync" else (way, f"films/{number}")
            sizes[path] = size_bytes
            await asyncio.to_thread(doors.write, entrance, path, random.Random(path).randbytes(size_bytes))
        await until(lambda: has_settled(nodes, 2 * sum(sizes.values())))

        holders = {path: await nodes_with_copies(nodes, await leaves_of(nodes[0], path)) for path in sizes}
        pairs = {path: {hosts[node] for node in found} for path, found in holders.items()}
        losses = sorted(map(set, itertools.combinations("abcd", 2)), key=list(pairs.values()).count)
        assert {len(found) for found in (*holders.values(), *pairs.values())} == {2}
        zones = {node.engine.me.zone for node in nodes}
        assert all({node.engine.me.zone for node in found} == zones for found in holders.values())

        lost = losses[-3]
        await asyncio.gather(*(stops[node]() for node in nodes if hosts[node] in lost))
        reader = next(node for node in nodes if hosts[node] not in lost)
        survivors = [path for path, pair in pairs.items() if pair != lost]
        assert len(survivors) >= SURVIVORS_MIN
        for path in survivors:
            assert await whole(reader, path) == random.Random(path).randbytes(sizes[path])


def short_films():
    ways = itertools.cycle(way for way in WAYS if way != "mount" or way in USABLE_ENTRANCES)
    return [(way, (5 if way == "s3_multipart" else 2) * MIB + KIB) for way in itertools.islice(ways, FILM_COUNT)]


async def test_most_films_survive_the_loss_of_two_of_four_machines():
    await check_double_loss(FOUR_MACHINES, short_films())


@pytest.mark.release
async def test_most_films_survive_with_zones_and_several_disks():
    await check_double_loss(TWO_ZONES_AND_SIX_DISKS, short_films())


@pytest.mark.release
@pytest.mark.parametrize("way", [pytest.param(way, marks=[needs_fuse] if way == "mount" else []) for way in WAYS])
async def test_most_films_of_16_mib_survive(way):
    await check_double_loss(FOUR_MACHINES, [(way, 16 * MIB)] * FILM_COUNT)


@pytest.mark.release
async def test_a_file_larger_than_any_node_fills_the_pool_to_86_per_cent_and_becomes_safe(tmp_path):
    async with machines(FOUR_MACHINES, "200 MB") as (stops, _):
        nodes, sizes = list(stops), {f"clip {number}": 13_000_000 for number in range(8)} | {"film": 240_000_000}
        for name, size_bytes in sizes.items():
            await add(nodes[0], tmp_path / name, size_bytes)
        await until(lambda: has_settled(nodes, 4 * 200_000_000 * 86 // 100))
        await stops[nodes[0]]()
        for name in sizes:
            assert await whole(nodes[1], name) == (tmp_path / name).read_bytes()
