"""The life of a node in this process: what ends its start, what ends it later, what does not end it."""

import asyncio
import shutil
import sys
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager
from itertools import pairwise
from pathlib import Path
from typing import cast

import pytest
from pools.home_nodes import Home
from stand_ins.memory_storage import MemoryStorage
from waits import LIMIT_SECONDS, until

from ralnode.api import (
    ConfigError,
    LocalError,
    NotFoundError,
    PluginError,
    RalnodeError,
    RefusedError,
    StorageError,
    UnavailableError,
)
from ralnode.control.commands.mutations import join_code
from ralnode.control.commands.registry import run
from ralnode.engine.events import Ticked
from ralnode.node.metrics.table import SPECS
from ralnode.node.node import Node

FAKES = Path(__file__).with_name("ralnode_t_fakes.py")
ROLES = ("storage", "transport", "gossip", "planner", "discovery", "gateway", "ui")
USE_FAKES = {f"use.{role}": "fake" for role in ROLES}


class Lab:
    """A machine: `node` makes one from TOML tables, `running` runs it until the test is over."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.plugins = path / "plugins"
        self.plugins.mkdir(mode=0o755)
        shutil.copy(FAKES, self.plugins)
        (self.plugins / FAKES.name).chmod(0o644)

    def home(self, text: str = "", only: str = "t_fakes") -> Home:
        """Return a home whose nodes have `text` as their configuration file, and load `only` these plugins."""
        (config := self.path / "ralnode.toml").write_text(text)
        home = Home(self.path, (self.plugins,), config)
        home.environ["RALNODE_PLUGINS"] = only
        return home

    def node(self, text: str = "") -> Node:
        return self.home(text).create("lab", "1 GB", **USE_FAKES)

    def running(self, text: str = "", name: str = "lab", **settings: str) -> AbstractAsyncContextManager[Node]:
        flags = {f"node.{key}": value for key, value in settings.items()}
        return self.home(text).node(name, "1 GB", **USE_FAKES, **flags)


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    before = list(sys.path)
    yield Lab(tmp_path)
    sys.path[:] = before
    sys.modules.pop("ralnode_t_fakes", None)


ENDS: list[tuple[str, type[RalnodeError], str]] = [
    ('[storage.fake]\nfail = "start"\nerror = "storage"', StorageError, "storage fails at start"),
    ('[storage.fake]\nfail = "start"\nerror = "odd"', LocalError, "cannot start the block store: ZeroDivisionError"),
    ('[storage.fake]\nfail = "start"\nerror = "config"', ConfigError, "storage fails at start"),
    ('[storage.fake]\nfail = "build"\nerror = "odd"', PluginError, "cannot build the storage 'fake' of plugin t_fakes"),
    ('[storage.fake]\nfail = "build"\nerror = "local"', LocalError, "storage fails at build"),
    ('[transport.fake]\nfail = "start"', LocalError, "transport fails at start"),
    ('[ui.fake]\nfail = "start"', LocalError, "ui fails at start"),
    ('[gateway.fake]\nfail = "start"\nerror = "odd"', LocalError, "cannot start the gateway fake: ZeroDivisionError"),
    ('[storage.fake]\ntimes = "often"', ConfigError, "[storage.fake] in "),
]


@pytest.mark.slow_cases(spare=2)
@pytest.mark.parametrize(("text", "kind", "message"), ENDS)
async def test_a_failure_while_opening_ends_the_start_and_closes_what_was_open(
    lab: Lab, capsys: pytest.CaptureFixture[str], text: str, kind: type[RalnodeError], message: str
) -> None:
    with pytest.raises(kind) as caught:
        await asyncio.wait_for(lab.node(text).run(), LIMIT_SECONDS)
    assert message in str(caught.value)
    said = capsys.readouterr().out
    assert said.count("storage closes") == ("at start" in message or "cannot start" in message)
    assert said.count("transport starts") == said.count("transport stops") or "transport fails" in message
    with pytest.raises(kind):  # the data directory is free again
        await asyncio.wait_for(lab.node(text).run(), LIMIT_SECONDS)


RUNNING: list[tuple[str, type[RalnodeError], str]] = [
    ('[transport.fake]\nfail = "wait"', LocalError, "transport fails at wait"),
    ('[transport.fake]\nfail = "wait"\nerror = "odd"', LocalError, "transport failed: ZeroDivisionError"),
    ('[storage.fake]\nfail = "save"\nerror = "storage"', StorageError, "storage fails at save"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("text", "kind", "message"), RUNNING)
async def test_an_essential_part_that_fails_ends_the_node(
    lab: Lab, capsys: pytest.CaptureFixture[str], text: str, kind: type[RalnodeError], message: str
) -> None:
    with pytest.raises(kind, match=message):
        await asyncio.wait_for(lab.node(text).run(), LIMIT_SECONDS)
    assert capsys.readouterr().out.endswith("transport stops\nstorage closes\n")


@pytest.mark.slow
async def test_optional_parts_that_fail_are_started_again_and_counted(lab: Lab) -> None:
    fails = "".join(
        f'[{role}.fake]\nfail = "wait"\ntimes = 1\nerror = "odd"\n' for role in ("discovery", "ui", "gateway")
    )
    async with lab.running(fails + '[planner.fake]\nfail = "plan"\nerror = "odd"\n') as node:
        await until(lambda: sum(state.restart_count for state in node.services.states) == 3, pause_seconds=0.01)
        await until(lambda: all(state.is_running for state in node.services.states), pause_seconds=0.01)
        await until(
            lambda: any("planner fake/1 failed" in line.text for line in node.engine.events), pause_seconds=0.01
        )
        restarts = {m.labels["service"]: m.value for m in node.metrics() if m.name == "ralnode_service_restarts_total"}
        assert restarts == {
            "discovery fake": 1,
            "gateway fake": 1,
            "ui fake": 1,
            "service lists": 0,
            "service notify": 0,
        }


async def test_a_discovery_that_cannot_start_does_not_keep_the_node_from_starting(lab: Lab) -> None:
    async with lab.running('[discovery.fake]\nfail = "start"') as node:
        await until(lambda: node.services.states[0].restart_count == 1, pause_seconds=0.01)
        assert (node.services.states[0].is_running, node.services.states[0].reason) == (
            False,
            "discovery fails at start",
        )


@pytest.mark.slow
async def test_an_open_node_answers_what_it_is_asked(lab: Lab) -> None:
    async with lab.running("", group="attic", zone="cellar") as node:
        status = node.api.status()
        assert (status.group, status.nodes[0].name, status.nodes[0].zone) == ("attic", "lab", "cellar")
        assert status.nodes[0].page_url == "http://127.0.0.1:1/page"
        assert status.nodes[0].address == "127.0.0.1:4242"
        assert node.engine.me.capacity_bytes == 10**9
        assert (await node.api.command("nodes", {}))["nodes"][0]["name"] == "lab"
        with pytest.raises(RefusedError, match="not allowed from the status page"):
            await node.api.command("config", {})
        assert await node.api.block(b"\x01\x55\x12\x20" + bytes(32)) is None
        plugins = (await run(node, "plugins", {}))["plugins"]
        assert sorted(row["role"] for row in plugins if row["name"] == "t_fakes") == sorted(ROLES)
        assert {row["name"] for row in plugins if row["role"] == "service"} == {"service_lists", "service_notify"}
        assert all(row["active"] for row in plugins)
        assert {"key": "node.name", "value": "lab", "origin": "flag --name"} in (await run(node, "config", {}))["rows"]
        assert join_code(node).startswith("ral1")
        with pytest.raises(RalnodeError, match="nothing"):
            await node.api.open("nothing")


async def test_every_documented_metric_is_exported(lab: Lab) -> None:
    async with lab.running() as node:
        told = {each["name"].removesuffix("_count") for each in (await node.api.command("metrics", {}))["metrics"]}
    assert set(SPECS) - told == {"ralnode_gossip_state", "ralnode_laptop_stored_timestamp_seconds"}, (
        "there are no gossip gauges, and no laptop"
    )


@pytest.mark.slow
async def test_the_control_socket_may_set_the_capacity_and_it_is_kept(lab: Lab) -> None:
    async with lab.running() as node:
        await node.admin.set_capacity(5 * 10**8)
        await until(lambda: node.engine.me.capacity_bytes == 5 * 10**8, pause_seconds=0.01)
    async with lab.running() as node:
        assert node.engine.me.capacity_bytes == 5 * 10**8


@pytest.mark.slow
async def test_changes_are_announced_at_most_twice_a_second(lab: Lab) -> None:
    async with lab.running() as node:
        loop, times = asyncio.get_running_loop(), []
        async for _ in node.api.changes():
            times.append(loop.time())
            if len(times) == 3:
                break
            await node.admin.set_capacity(10**8 + len(times))
            await node.admin.set_capacity(10**9 + len(times))
        assert all(later - earlier >= 0.45 for earlier, later in pairwise(times))


@pytest.mark.slow
async def test_hints_are_remembered_and_given_again(lab: Lab) -> None:
    async with lab.running() as node:
        await node.api.command("status", {})
        await node.admin.hint([node.engine.me.addresses[0]._replace(port=7)])
    async with lab.running() as node:
        assert node.data.hints() == [node.engine.me.addresses[0]._replace(port=7)]


async def test_an_absence_is_announced_however_busy_the_node_is(lab: Lab) -> None:
    async with lab.running() as node:
        while node.inbox.offer(Ticked()):
            pass
        await node.admin.stop_soon(60)
        await until(lambda: node.engine.me.away_until_ms > 0, pause_seconds=0.01)


async def test_what_is_asked_too_early_is_refused_politely(lab: Lab) -> None:
    node = lab.node()
    with pytest.raises(UnavailableError, match="still starting"):
        node.api.status()


async def test_a_refused_change_raises_in_its_caller(lab: Lab) -> None:
    async with lab.running() as node:
        with pytest.raises(NotFoundError, match=r"there is no file or folder 'plan'\. Nothing was changed"):
            await node.namespace.change(lambda writing: writing.delete("plan"))


async def test_a_role_without_a_provider_ends_the_start(lab: Lab) -> None:
    path = lab.plugins / FAKES.name
    path.write_text(path.read_text().replace("@hookimpl\ndef provide_planner", "def provide_planner"))
    with pytest.raises(PluginError, match="there is no such planner; there are none"):
        await lab.node().run()


async def test_a_provider_whose_object_cannot_play_its_role_is_refused(lab: Lab) -> None:
    path = lab.plugins / FAKES.name
    path.write_text(path.read_text().replace("    async def fetch_block(", "    async def fetch_a_block("))
    with pytest.raises(PluginError, match=r"the transport 'fake' of plugin t_fakes \(.*\) lacks fetch_block. Nothing"):
        await lab.node().run()


def test_what_is_loaded_is_what_was_named_and_the_built_in_service(lab: Lab) -> None:
    assert [plugin.name for plugin in lab.home().load_plugins().plugins] == [
        "service_lists",
        "service_notify",
        "t_fakes",
    ]
    assert lab.home(only="").load_plugins().plugins == []


@pytest.mark.slow
async def test_two_nodes_in_one_process_share_nothing(lab: Lab) -> None:
    async with lab.running() as one, lab.running(name="other") as two:
        assert one.engine.me.id != two.engine.me.id
        assert (one.status().nodes[0].name, two.status().nodes[0].name) == ("lab", "other")


@pytest.mark.slow
async def test_a_capacity_is_cut_by_the_disk_of_the_blocks_and_comes_back_with_its_room(lab: Lab) -> None:
    small = '[storage.fake]\ndisk_free_bytes = "300 MB"'
    async with lab.running(small) as node:
        assert node.engine.me.capacity_bytes == node.storage.usage().capacity_bytes == 300_000_000
        await node.admin.regain_capacity()
        assert node.storage.usage().capacity_bytes == 300_000_000
        store = cast("MemoryStorage", node.store)
        store.faults.disk_free_bytes = 310_000_000
        await node.admin.regain_capacity()
        assert node.storage.usage().capacity_bytes == 300_000_000, "not worth a new plan"
        store.faults.disk_free_bytes = None
        await node.admin.regain_capacity()
        await until(lambda: node.engine.me.capacity_bytes == 1_000_000_000, pause_seconds=0.01)
    async with lab.running(small) as node:
        assert node.engine.me.capacity_bytes == 300_000_000
    async with lab.running() as node:
        assert node.engine.me.capacity_bytes == 1_000_000_000, "what the owner asked for is remembered"
