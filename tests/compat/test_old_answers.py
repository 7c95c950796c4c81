"""The keys and commands of 5bd0c8b have true values on real nodes."""

import asyncio
import json
import urllib.error
import urllib.request

import pytest
from pools.home_nodes import Home, add, know_each_other, whole
from waits import LIMIT_SECONDS, until

from ralnode.api import Block, Health, NotFoundError, RefusedError, UsageError
from ralnode.api.limits import MIB
from ralnode.control.commands.registry import Origin, run
from ralnode.dag import cid

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def await_every_count(monkeypatch):
    """Keep the figures exact on a busy machine."""
    monkeypatch.setattr("ralnode.compat.node.census_taker.WAIT_SECONDS_MAX", LIMIT_SECONDS)


@pytest.fixture
async def node(tmp_path):
    """A node with `film` of 3 blocks and `album` of 2 files, one copy each."""
    (tmp_path / "album").mkdir()
    for name in ("one", "two"):
        (tmp_path / "album" / name).write_text(name)
    async with Home(tmp_path).node("attic") as made:
        await add(made, tmp_path / "film", 3 * MIB, copies=1)
        await add(made, tmp_path / "album", copies=1)
        await until(lambda: made.status().health is Health.HEALTHY and made.engine.table.figures().planned_count == 5)
        yield made


async def sources(node, command="status"):
    return {each["name"]: each for each in (await node.api.command(command, {}))["sources"]}


async def test_copies_are_counted_on_the_nodes_that_are_there(tmp_path):
    home = Home(tmp_path)
    async with home.node("attic") as attic:
        assert (await attic.api.command("status", {}))["histogram"] == [0, 0, 0, 0]
        await add(attic, tmp_path / "film", 3 * MIB, copies=2)
        async with home.node("desk") as desk:
            await until(lambda: know_each_other(attic, desk) and attic.status().health is Health.HEALTHY)
            status = await attic.api.command("status", {}, "desk")
            (film,) = status["sources"]
            assert (film["histogram"], list(film["stored"].values())) == ([0, 0, 3, 0], ["999", "999"])
            assert [each["stored_count"] for each in status["nodes"]] == [3, 3]
            assert sum(each["gained_bytes"] for each in status["plan_changes"]) == 3 * MIB
            stop = await attic.api.command("foresee", {"action": "stop"})
            assert (stop["copies_min"], stop["unreachable_count"], stop["moved_bytes"]) == (1, 0, 3 * MIB)
        await until(lambda: len(attic.engine.live()) == 1)
        film = (await sources(attic))["film"]
        assert (film["histogram"], film["health"]) == ([0, 3, 0, 0], "repairing")
        assert (await attic.api.command("foresee", {"action": "stop"}))["unreachable_count"] == 3
        samples = (await attic.api.command("metrics", {}))["metrics"]
        assert [each["value"] for each in samples if each["name"] == "ralnode_blocks"] == [0, 3, 0, 0]


async def test_a_folders_cid_can_be_read_and_follows_its_changes(node):
    before = (await sources(node))["album"]["root"]
    assert await whole(node, f"{before}/two") == b"two"
    assert (await run(node, "plan_why", {"source": before, "index": 1}))["name"] == "album/two"
    await run(node, "mv", {"old": "album/two", "new": "album/three"})
    after = (await sources(node))["album"]["root"]
    assert before != after == (await run(node, "cid", {"path": "album"}))["cid"]
    with pytest.raises(NotFoundError):
        await run(node, "rm", {"source": before})
    removed = await node.api.command("rm", {"source": after})
    assert (removed["name"], removed["root"], list(await sources(node))) == ("album", after, ["film"])


async def test_only_the_old_command_waits_for_the_cid_of_a_large_folder(node, monkeypatch):
    monkeypatch.setattr("ralnode.compat.node.status.LISTING_FILES_MAX", 1)
    assert "sources" not in await run(node, "status", {})
    assert (await sources(node))["album"]["root"] == ""
    assert (await sources(node, "sources"))["album"]["root"] == (await sources(node))["album"]["root"] != ""


async def test_a_cid_with_two_names_removes_neither(node):
    root = (await sources(node))["film"]["root"]
    await node.api.name(cid.parse(root), "again")
    with pytest.raises(UsageError, match="again, film"):
        await run(node, "rm", {"source": root})
    assert len(await sources(node)) == 3


async def test_leftovers_are_counted_and_never_deleted(node):
    key = cid.make(cid.RAW, b"stray")
    await node.storage.put([Block(key, b"stray")])
    found = await run(node, "leftovers", {"action": "delete"})
    assert (found["block_count"], found["size_bytes"], found["deleted_count"]) == (1, 5, 0)
    with pytest.raises(RefusedError, match="rm --trash"):
        await run(node, "leftovers", {"action": "delete", "everything": True})
    assert await node.storage.get(key) == b"stray"


async def test_the_page_takes_the_old_fields_and_keeps_its_rules(node):
    asked = {"action": "add_token", "name": "script", "scopes": ["admin"]}
    with pytest.raises(RefusedError):
        await run(node, "page", asked, Origin.PAGE)
    made = await run(node, "page", asked, old_keys=True)

    def request(target, body=None, token=made["token"]):
        headers = {"Authorization": f"Bearer {token}", "Accept": "application/json"}
        try:
            with urllib.request.urlopen(urllib.request.Request(made["page_url"] + target, body, headers)) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            with error:
                return error.code

    root = (await sources(node))["film"]["root"]
    page = await asyncio.to_thread(request, f"api/v1/status?q={root[:20]}&sources_limit=1")
    assert ([each["name"] for each in page["sources"]], page["sources_total"]) == (["film"], 2)
    assert await asyncio.to_thread(request, f"api/v1/sources/{root}", token="ral_wrong") == 401
    assert (await asyncio.to_thread(request, f"actions/remove?source={root}"))["typed_name"] == "film"
    form = f"source={root}&confirmed=yes".encode()
    assert await asyncio.to_thread(request, "actions/remove", form) == 409
    assert (await asyncio.to_thread(request, "actions/remove", form + b"&typed=film"))["answer"]["root"] == root


async def test_requests_that_wait_together_share_one_count(node):
    """Otherwise each of them waits in turn for a machine that does not answer."""
    first, *waiting = await asyncio.gather(*(node.compat.census.take(node, fresh=True) for _ in range(5)))
    assert len(set(waiting)) == 1
    assert first not in waiting, "it began before they asked"
