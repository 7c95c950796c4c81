"""A mount answers a lookup from memory only if its node would answer the same."""

import asyncio
import errno
import random
import threading
from contextlib import closing, suppress
from functools import partial

import pytest
from mounting.clients import fails_with
from pools.home_nodes import Home
from pools.spawned_pool import Pool
from waits import LIMIT_SECONDS, NEVER_SECONDS

from ralnode.api import Facts, RalnodeError
from ralnode.namespace.model.rows import Content, Kind, encode_facts
from ralnode.namespace.store import NamespaceStore
from ralnode_command_mount import messages
from ralnode_command_mount.client import lookups
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.client.lookups import Lookups
from ralnode_command_mount.node.server import MountServer

pytestmark = pytest.mark.slow


class Scene:
    """A node, and the lookups of a mount of its folder `top`."""

    def __init__(self, node, path):
        self.node, self.db, self.server = node, node.namespace_db, MountServer(node, path)
        self.connection = NodeConnection(lambda: path, messages.Hello("top", is_read_only=False))
        self.lookups, self.request_count = Lookups(self.connection), 0
        self.ask, self.connection.ask = self.connection.ask, self._count
        self.stat = self.lookups.stat

    async def _count(self, request):
        self.request_count += 1
        return await self.ask(request)

    async def is_remembered(self, path):
        count = self.request_count
        await self.stat(path)
        return count == self.request_count

    async def learn(self, path):
        async with asyncio.timeout(LIMIT_SECONDS):
            while not await self.is_remembered(path):
                pass

    async def put(self, *paths):
        await self.db.change(lambda batch: [batch.put(path, Content(Kind.FOLDER)) for path in paths])


@pytest.fixture
async def scene(monkeypatch):
    monkeypatch.setattr(lookups, "TRUST_SECONDS", NEVER_SECONDS)
    with Pool() as pool:
        folder = pool.machine("attic").folder
        async with Home(folder).node("data", "400 MB") as node:
            made = Scene(node, folder / "s.fs")
            await made.server.listen()
            with closing(made.lookups):
                await made.learn("new")
                yield made
            await made.server.close()


async def test_the_names_of_a_new_or_listed_folder_are_known_while_other_paths_change(scene):
    await scene.put("top/new", "top/new/a", "elsewhere")
    assert await scene.is_remembered("new/b") and await scene.is_remembered("new/a/c")
    assert await scene.stat("new/a") and not await scene.is_remembered("other")
    await scene.lookups.list_page("")
    assert await scene.is_remembered("new") and await scene.is_remembered("third")
    with fails_with(errno.ENAMETOOLONG):
        await scene.stat("new/" + "x" * 256)


async def test_random_writes_and_merges_never_leave_an_outdated_answer(scene):
    rng, paths = random.Random(1), ["a", "b", "a/a", "a/b", "b/a", "a/a/a", "b/a/a"]

    def change(batch):
        path, other = (f"top/{each}" for each in rng.sample(paths[:7], 2))
        facts = encode_facts(Facts(rng.randrange(1, 10**9)))
        puts = [partial(batch.put, path, Content(kind), facts) for kind in (Kind.FOLDER, Kind.LINK, Kind.LINK)]
        removals = [partial(each, path) for each in (batch.delete, batch.erase)]
        rng.choice([*puts, *removals, partial(batch.move, path, other)])()

    with closing(NamespaceStore(":memory:", bytes(32), "cellar", b"abcd")) as peer:
        for step in range(120):
            with suppress(RalnodeError):
                peer.change(change, scene.db._clock().unix_ms) if step % 2 else await scene.db.change(change)
            if delta := peer.small_delta({}):
                await scene.db.merge(delta)
            with suppress(OSError):
                page, _ = await scene.lookups.list_page("") if step % 10 == 0 else ([], None)
                paths += {entry.name for entry in page} - set(paths)  # conflict copies
            for path in paths:
                entry, truth = await scene.stat(path), (await scene.ask(messages.Stat(path))).value
                assert entry == (truth and messages.MountEntry.from_wire(truth)), (step, path)
    assert scene.request_count < 120 * 7 / 2


async def test_a_change_is_seen_as_soon_as_any_reader_can_see_it(scene, monkeypatch):
    write, is_committed, may_return = scene.db.store.write, threading.Event(), threading.Event()

    def write_and_pause(*arguments, **options):
        result = write(*arguments, **options)
        is_committed.set()
        may_return.wait(LIMIT_SECONDS)
        return result

    monkeypatch.setattr(scene.db.store, "write", write_and_pause)
    writing = asyncio.create_task(scene.put("top/new"))
    await asyncio.to_thread(is_committed.wait, LIMIT_SECONDS)
    entry = await scene.stat("new")
    may_return.set()
    await writing
    assert entry


async def test_an_answer_that_a_notice_has_overtaken_is_not_remembered(scene):
    async def answer_late(request):
        answer, scene.ask = await ask(request), ask
        await scene.put("top/late")
        await scene.stat("new")
        return answer

    ask, scene.ask = scene.ask, answer_late
    assert await scene.stat("late") is None
    assert await scene.stat("late")


async def test_a_change_of_many_paths_is_seen(scene):
    await scene.put(*(f"other/{number}" for number in range(300)), "top/new")
    assert await scene.stat("new")


async def test_a_change_is_seen_after_more_notices_than_the_socket_holds(scene):
    while scene.server._streams:
        await scene.db.change(lambda _: None)
    await scene.put("top/new")
    assert await scene.stat("new")
    await scene.learn("new")


async def test_changes_are_seen_after_a_repair_of_the_table(scene):
    await scene.put("elsewhere")
    await scene.db.repair(scene.node.engine.content_set, lambda *_: None)
    assert not await scene.is_remembered("new")
    await scene.put("top/new")
    assert await scene.stat("new")


async def test_the_first_lookup_after_a_suspension_asks_the_node(scene, monkeypatch):
    await scene.learn("missing")
    read_clock = lookups.seconds_since_boot
    monkeypatch.setattr(lookups, "seconds_since_boot", lambda: read_clock() + 2 * NEVER_SECONDS)
    await scene.stat("")
    assert not await scene.is_remembered("missing")
    assert await scene.is_remembered("missing")


@pytest.fixture
async def names(scene):
    """The sorted paths of a large folder, of which the mount remembers nothing."""
    paths = [f"large/{number:04}" for number in range(2000)]
    await scene.put(*(f"top/{path}" for path in paths))
    scene.request_count = 0
    return paths


async def test_names_that_are_asked_in_order_are_fetched_ahead_and_stay_current(scene, names):
    for path in names[:1000]:
        assert (await scene.stat(path)).name == path[-4:]
    assert scene.request_count < 10
    assert await scene.is_remembered(names[1000])
    await scene.db.change(lambda batch: batch.delete(f"top/{names[1001]}"))
    assert await scene.stat(names[1001]) is None
    await scene.stat(names[1900])
    assert await scene.stat(names[1950] + "-missing") is None


async def test_a_walk_through_many_folders_soon_takes_one_request_for_each(scene):
    paths = [f"{folder}/{name}" for folder in range(10, 40) for name in range(10, 30)]
    await scene.put(*(f"top/{path}" for path in paths))
    scene.request_count = 0
    for path in paths:
        assert await scene.stat(path)
    assert scene.request_count < 40


@pytest.mark.parametrize("is_sorted", [True, False])
async def test_a_visit_to_few_names_of_a_large_folder_fetches_few_others(scene, names, is_sorted):
    visited = names[::20] if is_sorted else random.Random(1).sample(names, 100)
    for path in visited:
        assert await scene.stat(path)
    assert scene.request_count <= len(visited)
    assert scene.lookups._known._place_count < 1.5 * len(visited)


async def test_a_node_that_would_send_whole_pages_is_asked_for_single_names(scene, names):
    scene.connection.features = messages.REQUIRED_FEATURES
    for path in names[:5]:
        assert not await scene.is_remembered(path)


async def test_a_lookup_in_order_finds_nothing_if_its_folder_has_gone(scene, names):
    await scene.stat(names[0])
    await scene.db.change(lambda batch: batch.delete("top/large"))
    assert await scene.stat(names[1]) is None


@pytest.mark.parametrize("limit", [0, messages.PAGE_ENTRIES + 1])
async def test_a_page_has_a_bounded_size(scene, limit):
    with fails_with(errno.EINVAL):
        await scene.lookups.list_page("", limit=limit)
