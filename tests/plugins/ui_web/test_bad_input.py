"""Every route of the page with values that make no sense: an answer in words each time, never a fault of ours."""

from __future__ import annotations

import json
import logging
from urllib.parse import quote, urlencode

import pytest
from page.client import Client, Web

pytestmark = pytest.mark.slow

TEXTS = ("", "abc", "-1", "9" * 400, "²", "1e999", "nan", "\0", "é", "[]", "../..", "http://[", "\ud800", "x" * 3000)
VALUES = (None, True, -1, 0, 1.5, 1e308, float("nan"), float("inf"), 10**400, [], [[]], [None], {}, {"a": []}, *TEXTS)
NAMES = (
    "offset", "limit", "index", "path", "new", "start", "folder", "q", "health", "order", "page", "since", "name", "size", "mtime_ms", "copies", "format",
    "node", "capacity", "away_minutes", "do", "code", "next", "back", "role", "id", "days", "scope", "entries_offset",
    "entries_limit", "password", "again", "typed",
)  # fmt: skip
ENDLESS = "/live"


def routes(web: Web) -> list[tuple[str, str]]:
    """(method, path with its pattern) of all."""
    found = [route for route in web.ui._site.app._app.routes if hasattr(route, "methods")]  # type: ignore[attr-defined]
    return [(method, route.path) for route in found for method in sorted(route.methods - {"HEAD"})]


def filled(path: str, text: str) -> str:
    """Each `{name}` or `{name:type}` of a route replaced."""
    parts = (quote(text, safe="", errors="surrogatepass") if part.startswith("{") else part for part in path.split("/"))
    return "/".join(parts)


async def check(client: Client, method: str, target: str, body: bytes | None = None, kind: str = "json") -> None:
    found = await client.ask(method, target, body, Content_Type=f"application/{kind}")
    assert found.status not in (500, 501, 502), (method, target[:200], (body or b"")[:200], found.text[:300])


@pytest.fixture
def faults(caplog: pytest.LogCaptureFixture) -> pytest.LogCaptureFixture:
    caplog.set_level(logging.ERROR)
    return caplog


@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
async def test_no_query_or_path_makes_a_fault(web: Web, faults: pytest.LogCaptureFixture) -> None:
    client = await web.token("admin")
    for method, path in routes(web):
        for text in TEXTS:
            query = urlencode(dict.fromkeys(NAMES, text), errors="surrogatepass")
            targets = [filled(path, text), f"{filled(path, text)}?{query}", f"{filled(path, 'remove')}?{query}"]
            for target in targets if path != ENDLESS else ():
                await check(client, method, target, b"" if method != "GET" else None)
    assert not faults.records


@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
async def test_no_field_of_an_action_makes_a_fault(web: Web, faults: pytest.LogCaptureFixture) -> None:
    client = await web.token("admin")
    assert web.node.now is not None
    sound = {
        "node": web.node.now.nodes[0].id, "path": "film", "new": "book", "now": False, "capacity": "1 GB", "away_minutes": 5,
        "do": "start", "typed": "attic", "dry_run": False, "confirmed": "yes",
    }  # fmt: skip
    for action in ("remove", "undelete", "move", "capacity", "drain", "undrain", "stop", "scrub"):
        for name in sound:
            for value in VALUES:
                body = json.dumps({**sound, name: value}).encode()
                await check(client, "POST", f"/api/v1/actions/{action}", body)
    for value in VALUES:
        await check(client, "POST", "/api/v1/actions/stop", json.dumps(value).encode())
    assert not faults.records


async def test_no_number_of_an_upload_makes_a_fault(web: Web, faults: pytest.LogCaptureFixture) -> None:
    client = await web.token("add")
    sound = {"name": "x", "size": "4", "offset": "0", "mtime_ms": "1", "copies": "2"}
    for name in sound:
        for text in TEXTS:
            query = urlencode({**sound, name: text}, errors="surrogatepass")
            for method, body in (("PUT", b"four"), ("GET", None)):
                await check(client, method, f"/api/v1/upload?{query}", body)
    assert not faults.records
