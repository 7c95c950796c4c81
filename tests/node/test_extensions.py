"""What a node reports when the extension of a bundled plugin is broken or missing."""

import asyncio
import logging
from importlib.metadata import EntryPoint
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from pools.home_nodes import Home
from waits import until

from ralnode.api import Health, NotFoundError, UnavailableError
from ralnode.control.app import control_app
from ralnode.control.commands import registry
from ralnode.internal import extension_loader
from ralnode.internal.extension_loader import Extensions


def node_in(folder, sources_dir=None, expect="0 5"):
    async def pool_settings(_owner):
        return {"expect": expect}

    return SimpleNamespace(
        config=SimpleNamespace(node=SimpleNamespace(sources_dir=sources_dir)),
        data=SimpleNamespace(path=folder, sources=lambda: None),
        api=SimpleNamespace(pool_settings=pool_settings),
        log_event=lambda _level, _text: None,
    )


def test_a_broken_extension_is_named_and_its_feature_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(extension_loader, "entry_points", lambda: [EntryPoint("import", "no_such_module:X", "")])
    found = Extensions()
    found.load(node_in(tmp_path))
    assert "the plugin import was refused" in found.warning()
    with pytest.raises(UnavailableError, match="no_such_module"):
        found.importer()


@pytest.mark.parametrize(
    ("saved", "sources_dir", "has_sources", "count"),
    [("[]", None, False, 0), ("[{}]", None, False, 1), ("[]", "/photos", False, 1), ("[]", None, True, 1)],
)
async def test_missing_watching_is_a_problem_only_if_configured(tmp_path, saved, sources_dir, has_sources, count):
    (tmp_path / "watched.json").write_text(f'{{"folders": {saved}}}')
    found = Extensions()
    await found.check_watch(node_in(tmp_path, sources_dir))
    if has_sources:
        found.expect_watch()
    assert [each.text for each in found.problems()] == ["the plugin watch is missing"] * count


@pytest.mark.parametrize(("expect", "count"), [("0 5", 0), ("86400 5", 1)])
async def test_missing_offsite_is_a_problem_only_if_a_copy_is_expected(tmp_path, expect, count):
    found = Extensions()
    task = asyncio.create_task(found.check_offsite(node_in(tmp_path, expect=expect)))
    await asyncio.sleep(0)
    task.cancel()
    assert len(list(found.problems())) == count


@pytest.fixture
def home_without_extensions(tmp_path, monkeypatch):
    monkeypatch.setattr(extension_loader, "entry_points", list)
    monkeypatch.setattr(extension_loader, "_POLL_SECONDS", 0.01)
    monkeypatch.setattr(registry, "extension_commands", list)
    return Home(tmp_path)


async def assert_status_names(node, plugin):
    await until(lambda: f"the plugin {plugin} is missing" in node.status().nodes[0].warning, pause_seconds=0.01)
    assert node.status().health is Health.AT_RISK


async def test_a_real_node_is_at_risk_if_a_configured_folder_lacks_its_plugin(home_without_extensions, tmp_path):
    async with home_without_extensions.node("attic", **{"node.sources_dir": str(tmp_path / "photos")}) as node:
        await assert_status_names(node, "watch")


@pytest.mark.slow
async def test_a_real_node_is_at_risk_if_a_recorded_feature_lacks_its_plugin(home_without_extensions):
    async with home_without_extensions.node("attic") as node:
        assert not node.problems.current()
        await node.api.change_pool_settings("offsite", {"expect": "86400 5"})
        await assert_status_names(node, "offsite")
        await node.api.change_pool_settings("offsite", {"expect": None})
        (node.data.path / "watched.json").write_text('{"folders": [{}]}')
    async with home_without_extensions.node("attic") as node:
        await assert_status_names(node, "watch")


async def test_the_routes_and_commands_of_a_missing_plugin_name_it(home_without_extensions):
    async with home_without_extensions.node("attic") as node:
        with pytest.raises(NotFoundError, match="the plugin watch is missing"):
            await node.api.command("left_out", {})
        app = control_app(node, logging.getLogger("test"), lambda _token: None)
        reasons = {"add-from": "plugin import", "folders/add": "plugin watch", "backup": "plugin backup", "x": "older"}
        for path, reason in reasons.items():
            send = AsyncMock()
            await app({"type": "http", "method": "POST", "path": f"/v1/{path}", "headers": []}, AsyncMock(), send)
            assert reason in send.call_args.args[0]["body"].decode()


@pytest.mark.needs_plugin("watch", "import", "backup", "offsite")
async def test_every_bundled_route_and_command_is_listed_with_its_plugin(tmp_path):
    async with Home(tmp_path).node("attic") as node:
        loaded = node.extensions.loaded.items()
        routes = {route.path.split("/")[2]: name for name, each in loaded for route in each.routes()}
        commands = {command.name: name for name, each in loaded for command in each.commands}
    assert (routes, commands) == (extension_loader.BUNDLED_ROUTES, extension_loader.BUNDLED_COMMANDS)
