"""Every command and route of the control socket with values that make no sense: an error in words, never a fault of ours."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import logging
from typing import Any, get_type_hints
from urllib.parse import urlencode

import pytest
from command_line.unix_http import UnixConnection

from ralnode.api import Provider
from ralnode.cli.client import NodeClient
from ralnode.control.commands.registry import all_commands
from ralnode.core.plugins.host import Offer, PluginSet
from ralnode.core.plugins.selection import Chosen

TEXTS = (
    "",
    "abc",
    "-1",
    "9" * 400,
    "²",
    "1e999",
    "nan",
    "\0",
    "é",
    "[]",
    "/../..",
    "http://a..b/",
    "\ud800",
    "x" * 3000,
)
VALUES = (None, True, -1, 0, 1.5, 1e308, float("nan"), float("inf"), 10**400, [], [[]], [None], {}, {"a": []}, *TEXTS)
ROUTES = {
    "read": "GET", "list": "GET", "export": "GET", "add": "POST", "add-offsets": "POST", "add-from": "POST",
    "import": "POST", "nothing": "GET",
}  # fmt: skip
NAMES = (
    "ref", "offset", "length", "name", "copies", "priority", "profile", "chunk_size", "max_links", "raw_leaves", "content_bytes",
    "here_bytes", "entry_count", "hidden", "path", "places", "cid", "insecure",
)  # fmt: skip

pytestmark = pytest.mark.slow


def ask(client: NodeClient, method: str, target: str, body: bytes) -> tuple[int, str]:
    connection = UnixConnection(client._sockets[0], 30)
    try:
        connection.request(method, target, body)
        answer = connection.getresponse()
        return answer.status, answer.read().decode("utf-8", "replace")
    finally:
        connection.close()


async def check(client: NodeClient, method: str, target: str, body: Any = None) -> None:
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    status, text = await asyncio.to_thread(ask, client, method, target, data)
    assert status != 500 and "a bug in ralnode" not in text, (target[:200], data[:200], text[:300])


@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
async def test_no_parameter_of_a_command_makes_a_fault(node, client, caplog):
    planner = Offer("planner", Provider("everything", lambda _context: node.planner), "test", "test")
    node.chosen = Chosen({**node.chosen.by_role, "planner": (planner,)})
    caplog.set_level(logging.ERROR)
    for name, command in sorted(all_commands(PluginSet()).items()):
        hints = get_type_hints(command.params)
        sound = {each.name: "film" if hints[each.name] is str else 1 for each in dataclasses.fields(command.params)}
        if "action" in sound:
            sound["action"] = {"verify": "progress", "preview": "stop"}.get(name, "show")
        for value in VALUES:
            await check(client, "POST", f"/v1/command/{name}", value)
            for field in sound:
                await check(client, "POST", f"/v1/command/{name}", {field: value})
                await check(client, "POST", f"/v1/command/{name}", {**sound, field: value})
    assert not caplog.records


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("route", ROUTES)
async def test_no_query_of_a_route_makes_a_fault(
    client: NodeClient, caplog: pytest.LogCaptureFixture, route: str
) -> None:
    caplog.set_level(logging.ERROR)
    for text in TEXTS:
        for name in NAMES:
            query = urlencode({name: text}, errors="surrogatepass")
            await check(client, ROUTES[route], f"/v1/{route}?{query}", b"")
    for value in VALUES:
        await check(client, ROUTES[route], f"/v1/{route}", value)
    assert not caplog.records
