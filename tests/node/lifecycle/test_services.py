"""Services and node commands of plugins: whatever they do wrong, the node stores files and says what failed."""

import sys

import pytest
from pools.home_nodes import Home, add, whole
from waits import until

from ralnode.api import NotFoundError, PluginError, RalnodeError, RefusedError, UnavailableError, UsageError
from ralnode.control.commands.registry import Origin, run
from ralnode.core.supervision import services

pytestmark = pytest.mark.slow

PLUGIN = """
import asyncio, sys
from ralnode.api import NodeCommand, Provider, hookimpl
pass  # import

class Worker:
    def __init__(self, context, options):
        pass  # build
    async def start(self):
        pass  # start
    async def wait(self):
        pass  # wait
        await asyncio.Event().wait()
    async def stop(self):
        pass
    def warning(self):
        pass  # warning

async def ping(node, params):
    pass  # command
    return {"name": node.nodes()[0].name}

@hookimpl
def provide_service():
    return Provider("worker", Worker)

@hookimpl
def provide_node_commands():
    pass  # hook
    return [NodeCommand("ping", ping), NodeCommand("status", ping)]
"""


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Start a node with the plugin above, which runs `code` at one of its steps."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(services, "SERVICES_START_SECONDS", 0.1)
    (folder := tmp_path / "plugins").mkdir(mode=0o755)

    def start(step="import", code="pass"):
        (folder / "ralnode_t_worker.py").write_text(PLUGIN.replace(f"pass  # {step}", code))
        return Home(tmp_path, (folder,)).node("attic", **{"use.service": "worker", "use.ui": ""})

    yield start
    sys.modules.pop("ralnode_t_worker", None)


async def assert_stores(node, folder):
    assert await whole(node, await add(node, folder / "file", 5000)) == (folder / "file").read_bytes()
    assert not node.lifecycle.stopping.is_set()


@pytest.mark.parametrize(
    ("step", "code", "says"),
    [
        ("import", "sys.exit(1)", "no loaded plugin provides it"),
        ("hook", "return [7]", "no loaded plugin provides it"),
        ("hook", "return [NodeCommand('follow', ping)]", "no loaded plugin provides it"),
        ("build", "1 / 0", "ZeroDivisionError"),
        ("start", "1 / 0", "ZeroDivisionError"),
        ("start", "await asyncio.Event().wait()", "still starting"),
        ("wait", "sys.exit(3)", "SystemExit: 3"),
        ("wait", "raise asyncio.CancelledError", "was cancelled"),
        ("wait", "return", "stopped by itself"),
        ("warning", "1 / 0", "cannot report its state"),
    ],
)
async def test_a_failing_service_shows_in_the_status_and_storage_goes_on(start, tmp_path, step, code, says):
    async with start(step, code) as node:
        await until(lambda: says in node.status().nodes[0].warning)
        assert "the service worker" in node.status().nodes[0].warning
        await assert_stores(node, tmp_path)


@pytest.mark.parametrize("config", ["", '[use]\nservice = ["lists"]\n[service.lists]\n'])
async def test_built_in_plugins_that_cannot_be_imported_show_in_the_status(tmp_path, monkeypatch, config):
    for module in ("service_lists.plugin", "command_demo", "command_kubo", "command_mount", "command_simulate"):
        monkeypatch.setitem(sys.modules, f"ralnode_{module}", None)
    (tmp_path / "ralnode.toml").write_text(config)
    async with Home(tmp_path, config=tmp_path / "ralnode.toml").node("attic") as node:
        for name in ("service_lists", "demo", "import.from-kubo", "mount", "plan.simulate"):
            assert f"the plugin {name} was refused: cannot be imported" in node.status().nodes[0].warning
        with pytest.raises(NotFoundError, match="service_lists was refused"):
            await run(node, "lists", {})
        await assert_stores(node, tmp_path)


async def test_a_misspelt_service_is_an_error_of_the_configuration(tmp_path):
    with pytest.raises(PluginError, match="did you mean 'lists'"):
        async with Home(tmp_path).node("attic", **{"use.service": "list"}):
            pass


async def test_a_node_command_is_checked_like_the_cores_and_replaces_none(start):
    async with start() as node:
        assert await run(node, "ping", {}) == {"name": "attic"}
        for origin in (Origin.PEER, Origin.PAGE):
            with pytest.raises(RefusedError):
                await run(node, "ping", {}, origin)
        with pytest.raises(UsageError):
            await run(node, "ping", {"loud": True})
        with pytest.raises(UnavailableError, match="the service lists is off"):
            await run(node, "lists", {})
        assert "sentence" in await run(node, "status", {})
        assert "node command 'status' already" in node.plugins.refused[0].reason


@pytest.mark.parametrize("code", ["sys.exit(1)", "return object()"])
async def test_a_node_command_that_fails_ends_only_its_request(start, tmp_path, code):
    async with start("command", code) as node:
        with pytest.raises(RalnodeError, match="command 'ping' failed"):
            await run(node, "ping", {})
        await assert_stores(node, tmp_path)


async def test_each_plugin_has_its_own_state(start):
    async with start() as node:
        await node.api.save_state("a", {b"key": b"1"})
        await node.api.save_state("a/b", {b"key": b"2"})
    async with start() as node:
        assert await node.api.load_state("a") == {b"key": b"1"}


async def test_the_warning_of_a_service_shows_beside_the_other_warnings_of_its_node(start, monkeypatch):
    async with start("warning", "return 'the worker is tired'") as node:
        monkeypatch.setattr(node.engine._status_builder, "_on_one_kernel", lambda: [node.engine.me])
        await until(lambda: node.services.warning() == "the worker is tired")
        (me,) = node.status().nodes
        assert "shares a computer" in me.warning and "the worker is tired" in me.warning
