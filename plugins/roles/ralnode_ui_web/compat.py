"""The routes, form fields and JSON keys that the page had in the first release, kept for old scripts and bookmarks.

That release called a top-level file or folder a *source*. The guard checks these routes like all others.
`json_api.py` adds the old status keys, and `actions.py` translates old forms with the functions here.
"""

from __future__ import annotations

import csv
import io
from collections.abc import Mapping
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import urlencode

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from ralnode.api import ClusterStatus, NodeApi, NotFoundError
from ralnode_ui_web.bounds import STATUS_ENTRIES, STATUS_ENTRIES_MAX
from ralnode_ui_web.guard import Form, parse_number
from ralnode_ui_web.replies import NO_STORE, as_json
from ralnode_ui_web.text_format import address

_FORMULA: Final = ("=", "+", "-", "@", "\t", "\r")
"""Spreadsheets evaluate a cell that starts with one of these, and names come from other people."""
_FIGURES: Final = ("moved_bytes", "copies_min", "unreachable_count")


class OldRoutes:
    """The first release's routes under /dashboard and /api/v1/sources. Its pages redirect to their successors."""

    def __init__(self, node: NodeApi) -> None:
        self._node = node

    def routes(self) -> list[Route]:
        return [
            Route("/api/v1/sources/{source}", self.source),
            Route("/api/v1/sources/{source}/why", self.why),
            Route("/dashboard", self.dashboard),
            Route("/dashboard/live", self.live),
            Route("/dashboard/source/{source}", self.source_page),
            Route("/dashboard/why", self.why_page),
            Route("/dashboard/events.{form}", self.events),
        ]

    async def source(self, request: Request) -> Response:
        """Return a file or folder in the form of the first release."""
        return as_json(dict(await self._node.command("source", request.path_params)))

    async def why(self, request: Request) -> Response:
        """Return the reasons for the place of block number `index`, for scripts of the first release."""
        index = parse_number(request.query_params.get("index", ""), "index", 0, 10**9)
        return as_json(dict(await self._node.command("plan_why", {**request.path_params, "index": index})))

    async def dashboard(self, request: Request) -> Response:
        """Open the overview for visitors who may see it. A query is an old search, and so leads to the files."""
        if request.url.query:
            return RedirectResponse(f"/files?{request.url.query}", 302)
        return RedirectResponse("/overview" if request.state.who.sees_pool else "/files", 302)

    async def live(self, _request: Request) -> Response:
        raise NotFoundError("this stream sent parts of a page that no longer exists; programs read /api/v1/status")

    async def source_page(self, request: Request) -> Response:
        return RedirectResponse(address("files", await _name_of(self._node, request.path_params["source"])), 302)

    async def why_page(self, request: Request) -> Response:
        name = await _name_of(self._node, request.query_params.get("source", ""))
        query = urlencode({"index": request.query_params.get("index", "")})
        return RedirectResponse(f"{address('why', name)}?{query}", 302)

    async def events(self, request: Request) -> Response:
        form, events = request.path_params["form"], self._node.status().events
        if form not in ("json", "csv", "txt"):
            raise NotFoundError("the events come as json, csv or txt")
        headers = NO_STORE | {"Content-Disposition": f'attachment; filename="ralnode-events.{form}"'}
        rows = [(datetime.fromtimestamp(each.unix_ms // 1000, UTC).isoformat(), each) for each in events]
        if form == "json":
            return as_json([{"time": time, **asdict(each)} for time, each in rows], headers=headers)
        if form == "txt":
            lines = (f"{time} {each.level:7} {' '.join(each.text.splitlines())}\n" for time, each in rows)
            return Response("".join(lines), 200, headers, "text/plain")
        out = io.StringIO()
        cells = [(time, each.level, "'" * each.text.startswith(_FORMULA) + each.text) for time, each in rows]
        csv.writer(out).writerows([("time", "level", "text"), *cells])
        return Response(out.getvalue(), 200, headers, "text/csv")


class OldStatus:
    """The source of the first release's keys in /api/v1/status. They are cached for as long as the status itself."""

    def __init__(self, node: NodeApi) -> None:
        self._node = node
        self._last: tuple[ClusterStatus, Mapping[str, Any], Mapping[str, Any]] | None = None

    async def keys(self, status: ClusterStatus, query: Mapping[str, str]) -> Mapping[str, Any]:
        """Return the keys to add; none for a program that pages through `entries` alone."""
        prefixes = {name.partition("_")[0] for name in query}
        if "entries" in prefixes and "sources" not in prefixes:
            return {}
        limit = query.get("sources_limit", str(STATUS_ENTRIES))
        params = {
            "offset": parse_number(query.get("sources_offset", "0"), "sources_offset", 0, 10**9),
            "limit": parse_number(limit, "sources_limit", 0, STATUS_ENTRIES_MAX),
            "words": query.get("q", ""),
            "health": query.get("health", ""),
        }
        if self._last is None or self._last[0] is not status or self._last[1] != params:
            self._last = (status, params, await self._node.command("sources_page", params))
        return self._last[2]


async def translate_form(node: NodeApi, action: str, form: Form) -> tuple[Form, str]:
    """Translate the old `source` field of a removal into `path`. Return the form, and the name that the first release
    required as confirmation.
    """
    if action != "remove" or not form.text("source") or form.text("path"):
        return form, ""
    name = await _name_of(node, form.text("source"))
    return Form({**form.fields, "path": (name,)}), name


async def dry_run_keys(node: NodeApi, action: str, params: Mapping[str, Any], target: str | None) -> Mapping[str, Any]:
    """Return the figures of a dry run, for the actions of the first release; none when the target node runs 0.1.0."""
    if action not in ("capacity", "drain", "undrain", "stop"):
        return dict.fromkeys(_FIGURES, 0) if action in ("remove", "scrub") else {}  # as the first release answered
    arguments = {key: params[key] for key in ("capacity_bytes", "away_minutes") if key in params}
    try:
        found = await node.command("foresee", {"action": action, **arguments}, target)
    except NotFoundError:
        return {}
    return {key: found[key] for key in _FIGURES}


async def _name_of(node: NodeApi, source: str) -> str:
    return str((await node.command("source", {"source": source}))["status"]["name"])
