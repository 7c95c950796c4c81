"""A list is followed by a whole node: what it names comes, changes and goes with it; what it says wrongly is told and harms nothing."""

import json
import random
from collections.abc import AsyncIterator, Callable
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
from pools.home_nodes import Home, add, whole
from samples.memory_dags import MemoryDag, MemorySource, file_of, folder_of
from waits import until

from ralnode.api import NotFoundError, UsageError
from ralnode.control.commands.registry import run
from ralnode.dag import cid as cids
from ralnode.node.node import Node
from ralnode_import.pull import puller
from ralnode_import.pull.puller import Puller
from ralnode_service_lists import follower
from ralnode_service_lists.listfile import Listed, encode
from ralnode_service_lists.model import ListStatus

pytestmark = [pytest.mark.needs_plugin("import"), pytest.mark.slow]

STATE = b"node/lists/"
"""Where 636bb0d keeps what each list has fetched."""


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(follower, "FILE_SECONDS", 0.05)
    monkeypatch.setattr(follower, "REREAD_SECONDS", 0.5)
    monkeypatch.setattr(follower, "RETRY_SECONDS", 0.1)
    monkeypatch.setattr(puller, "SILENT_SECONDS", 0.3)


def random_file(seed: int) -> MemoryDag:
    return file_of(random.Random(seed).randbytes(30_000 + seed))


def line(name: str, content: MemoryDag, size_bytes: int | None = None) -> Listed:
    return Listed(name, cids.to_text(content.root), len(content.content) if size_bytes is None else size_bytes)


class World:
    """A node that fetches from `client`, and a list."""

    def __init__(self, path: Path) -> None:
        self.home = Home(path)
        self.others = MemorySource({})
        self.file = path / "films.json"

    def serve(self, *contents: MemoryDag) -> None:
        for content in contents:
            self.others.blocks.update(content.blocks)

    def write(self, *lines: Listed, more: str = "") -> None:
        part = self.file.with_suffix(".part")
        part.write_text(encode(lines) + more)
        part.replace(self.file)

    def start(self) -> Any:
        return self.home.node("attic")

    def connect(self, node: Node) -> Node:
        node.extensions.importer().pull = Puller(node.writes, [self.others]).pull
        return node

    async def follow(self, node: Node, **options: Any) -> None:
        await run(node, "follow", {"where": str(self.file), **options})


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path)


@pytest.fixture
async def node(world: World) -> AsyncIterator[Node]:
    async with world.start() as made_node:
        yield world.connect(made_node)


async def status(node: Node) -> ListStatus:
    (found,) = await node.services.running("lists").status()
    return found


async def names(node: Node, folder: str = "films") -> set[str]:
    return {path.removeprefix(f"{folder}/") for path in await node.api.contents(folder) if path != folder}


async def here(node: Node, count: int) -> None:
    """Waits until so many files of the list are in the pool as it has them, and are noted."""
    while (await status(node)).here_count != count or len(await node.storage.load_state(STATE)) < count:
        pass


async def test_what_is_listed_comes_and_changes_with_the_list(world: World, node: Node) -> None:
    one, two, new = random_file(1), random_file(2), random_file(3)
    album = folder_of({"a": random_file(4), "b": random_file(5)})
    world.serve(one, two, new, album)
    world.write(line("one", one), line("two", two), line("album", album, 60_009))
    await world.follow(node)
    await here(node, 3)
    assert await names(node) == {"one", "two", "album"}
    assert await whole(node, "films/one") == one.content
    world.write(line("one", new), line("two", two))
    await until(lambda: new.root in node.engine.content_set)
    await here(node, 2)
    assert await whole(node, "films/one") == new.content
    assert [version.cid for version in await node.api.tree.versions("films/one")][:2] == [
        new.root,
        one.root,
    ]
    assert "album" in await names(node), "without --mirror nothing goes"


async def test_only_with_mirror_does_anything_go_and_never_for_a_list_that_is_empty_or_broken(
    world: World, node: Node
) -> None:
    one, two, mine = random_file(1), random_file(2), random_file(3)
    world.serve(one, two, mine)
    world.write(line("one", one), line("two", two))
    await world.follow(node, mirror=True)
    await here(node, 2)
    await add(node, world.home.path / "mine", 1000, to="films")
    for broken in ([], [line("one", one), Listed("..", "bafkqaaa", 0)], [line("one", one), Listed("x", "no cid", 0)]):
        world.write(*broken)
        reads = (await status(node)).looked_unix_ms
        while (await status(node)).looked_unix_ms <= reads + 600:
            pass
        assert await names(node) == {"one", "two", "mine"}
    world.file.unlink()
    await until(lambda: "there is no file" in node.status().nodes[0].warning)
    world.write(line("one", one))
    while "two" in await names(node):
        pass
    assert await names(node) == {"one", "mine"}, "what did not come from the list stays"
    await node.api.tree.restore("films/two")


async def test_what_the_pool_has_is_not_fetched(world: World, node: Node) -> None:
    content = random.Random(9).randbytes(40_000)
    (world.home.path / "raw").write_bytes(content)
    await add(node, world.home.path / "raw")
    (root,) = [row.content.root for row in await node.namespace.below("raw")]
    world.write(Listed("again", cids.to_text(root), len(content)))
    await world.follow(node)
    await here(node, 1)
    assert not world.others.asked
    assert await whole(node, "films/again") == content


@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
async def test_a_gateway_is_asked_first_once_nobody_else_has_had_some_files(
    world: World, node: Node, serve: Callable[[Callable[[BaseHTTPRequestHandler], None]], str]
) -> None:
    films = {f"film {number}": random_file(number) for number in range(20)}
    blocks = {key: block for film in films.values() for key, block in film.blocks.items()}

    def answer(handler: BaseHTTPRequestHandler) -> None:
        block = blocks[cids.to_key(cids.parse(handler.path.partition("?")[0].rpartition("/")[2]))]
        handler.send_response(200 if "format=raw" in handler.path else 406)
        handler.end_headers()
        handler.wfile.write(block)

    world.write(*(line(name, film) for name, film in films.items()))
    await world.follow(node, gateway=serve(answer))
    await here(node, 20)
    assert len(world.others.asked) <= follower.LOST_MAX + follower.AT_ONCE


async def test_what_is_wrong_is_reported_file_by_file_and_the_rest_comes(world: World, node: Node) -> None:
    good, small, taken = random_file(1), random_file(2), random_file(3)
    document = cids.make(cids.DAG_CBOR, b"\xa0")
    world.serve(good, small, taken)
    await add(node, world.home.path / "taken", 1000, to="films")
    world.write(
        line("small", small, 7), line("taken", taken), line("lost", random_file(4)), line("huge", random_file(5), 10**15),
        Listed("document", cids.to_text(document), 1), line("good", good),
    )  # fmt: skip
    await world.follow(node)
    while (found := await status(node)).missing_count < 5 or not found.here_count:
        pass
    told = {each.name: each.reason for each in found.missing}
    assert found.here_count == 1
    assert "should have 7" in told["small"]
    assert "did not come from this list" in told["taken"]
    assert "nobody who can be reached has it" in told["lost"]
    assert "the pool shares" in told["huge"]
    assert "only files and folders" in told["document"]
    assert "5 of the files" in node.status().nodes[0].warning
    world.serve(random_file(4))
    await here(node, 2)  # without a change of the list


async def test_what_a_user_removes_stays_away_until_the_list_has_another_version(world: World, node: Node) -> None:
    one, new = random_file(1), random_file(2)
    world.serve(one, new)
    world.write(line("one", one))
    await world.follow(node)
    await here(node, 1)
    await node.tree.delete("films/one")
    found = await status(node)
    assert (found.here_count, found.removed_count) == (0, 1)
    world.write(line("one", one), line("new", new))
    await here(node, 1)
    assert await names(node) == {"new"}
    world.write(line("one", new))
    while await names(node) != {"new", "one"}:
        pass


async def test_it_is_followed_after_a_restart_until_it_is_not(world: World) -> None:
    one, two = random_file(1), random_file(2)
    world.serve(one, two)
    world.write(line("one", one))
    async with world.start() as node:
        await world.follow(world.connect(node), to="/old/films/", mirror=True)
        await here(node, 1)
    async with world.start() as node:
        world.connect(node)
        world.write(line("two", two))
        while await names(node, "old/films") != {"two"}:
            pass
        with pytest.raises(NotFoundError, match="does not follow"):
            await run(node, "unfollow", {"where": "/other"})
        await run(node, "unfollow", {"where": str(world.file)})
        assert await names(node, "old/films") == {"two"}
        assert not await node.storage.load_state(STATE)
    async with world.start() as node:
        assert not await node.services.running("lists").status()


async def test_a_list_that_cannot_be_followed_is_refused_at_once(world: World, node: Node) -> None:
    with pytest.raises(NotFoundError, match="there is no file"):
        await world.follow(node)
    world.write(line("one", random_file(1)))
    for options in ({"where": "films.json"}, {"to": "a/../b"}, {"gateway": "ftp://x"}, {"where": "http://a b/"}):
        with pytest.raises(UsageError):
            await world.follow(node, **options)
    page = world.home.path / "page.html"
    page.write_text("<html>\n<p>404</p>\n")
    with pytest.raises(UsageError, match=r"is no list of files: .* Nothing was changed"):
        await run(node, "follow", {"where": str(page)})
    assert not await node.services.running("lists").status()
    await world.follow(node)
    other = world.home.path / "other.json"
    other.write_bytes(world.file.read_bytes())
    with pytest.raises(UsageError, match="goes into films already"):
        await run(node, "follow", {"where": str(other), "to": "films"})


async def test_a_list_cannot_go_into_a_reserved_folder(world: World) -> None:
    world.write()
    async with world.start() as node:
        with pytest.raises(UsageError, match="belong to ralnode itself"):
            await world.follow(node, to=".ralnode keys")
        assert not await node.services.running("lists").status()


async def test_content_of_the_pool_can_be_named_inside_a_folder_that_came_by_its_cid(world: World) -> None:
    inner, known = random_file(1), random_file(2)
    folder = folder_of({"inner": inner})
    world.serve(folder, known)
    world.write(line("folder", folder, len(inner.content)), line("known", known))
    async with world.start() as node:
        await world.follow(world.connect(node))
        await until(lambda: node.api.find(folder.root) and node.api.find(known.root))
        assert await node.api.name(known.root, "films/folder/known")
        assert await whole(node, "films/folder/known") == known.content
        assert await whole(node, "films/folder/inner") == inner.content


async def test_the_state_and_plugin_choice_of_a_release_go_on_working(world: World) -> None:
    removed, new = random_file(1), random_file(2)
    world.serve(removed, new)
    world.write(line("removed", removed), line("new", new))
    async with world.start() as node:
        await node.storage.save_state({STATE + f"{world.file}\0removed".encode(): cids.to_key(removed.root)})
    saved = {"where": str(world.file), "to": "films", "gateway": "", "mirror": False}
    (node.data.path / "lists.json").write_text(json.dumps({"lists": [saved]}))
    world.home.environ["RALNODE_PLUGINS"] = "storage_sqlite,transport_http,gossip_swim,planner_rendezvous"
    async with world.home.node("attic", **{"use.discovery": "", "use.ui": ""}) as node:
        await here(world.connect(node), 1)
        assert await names(node) == {"new"}
        assert (await status(node)).removed_count == 1


async def test_a_follower_that_crashes_is_reported_and_restarted(world: World, node: Node) -> None:
    async def crash(_self: object) -> None:
        raise RuntimeError("boom")

    world.serve(random_file(1))
    world.write(line("one", random_file(1)))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(follower.Follower, "run", crash)
        await world.follow(node)
        await until(lambda: "the service lists is down: RuntimeError: boom" in node.status().nodes[0].warning)
    await until(lambda: not node.status().nodes[0].warning)
    await here(node, 1)


@pytest.mark.parametrize("damaged", ["{", '{"lists": [{"where": 7}]}', '{"lists": [{"where": "/a", "mirror": "no"}]}'])
async def test_damaged_settings_show_in_the_status_until_a_list_is_followed(world: World, damaged: str) -> None:
    async with world.start() as node:
        (node.data.path / "lists.json").write_text(damaged)
    async with world.start() as node:
        assert "lists.json cannot be read" in node.status().nodes[0].warning
        world.write()
        await world.follow(node)
        assert not node.status().nodes[0].warning


@pytest.mark.parametrize("field", ["where", "to", "gateway", "mirror"])
async def test_nonsense_parameters_are_usage_errors(world: World, node: Node, field: str) -> None:
    world.write()
    for value in (None, -1, 1.5, [], {}, "\0", "\ud800", "x" * 100_000, "http://["):
        with pytest.raises(UsageError):
            await world.follow(node, **{field: value})


async def test_without_the_import_plugin_each_file_of_a_list_names_that_plugin(world: World, node: Node) -> None:
    del node.extensions.loaded["import"]
    world.write(line("one", random_file(1)))
    await world.follow(node)
    await until(node.services.running("lists").warning)
    assert [each.reason for each in (await status(node)).missing] == [
        "the plugin import is missing. Nothing was fetched"
    ]
