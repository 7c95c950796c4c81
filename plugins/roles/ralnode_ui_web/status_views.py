"""The overview, the page of each machine, the live frame that the files tab shares with them, and the event stream that
updates all three.

The status comes from `NodeApi.status()`, the same model that `ralnode status` and /api/v1/status show. `live.py`
samples it, `survey.py` asks the machines for the rest, and `fragments.py` renders the parts that change.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections import OrderedDict
from collections.abc import AsyncIterator
from typing import Any, Final
from urllib.parse import urlencode

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route

from ralnode.api import NodeApi, NotFoundError
from ralnode.internal.entrances.reverse_proxy import prefix_of
from ralnode.serving.http_refusals import log_refusal
from ralnode.util import qr
from ralnode.util.bounded import drop_oldest
from ralnode_ui_web.bounds import STREAMS_PER_VISITOR_MAX
from ralnode_ui_web.fragments import Fragments, SentFragments, View, fragments_of
from ralnode_ui_web.live import Live
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.pages import Page
from ralnode_ui_web.replies import NO_STORE, Replies, Views, go_to, prefix_urls
from ralnode_ui_web.survey import Survey
from ralnode_ui_web.templating import Templates
from ralnode_ui_web.usage import usage_panel
from ralnode_ui_web.zones import visitor_zone

_LOG: Final = logging.getLogger("ralnode.ui web")
_REMEMBERED_PAGES_MAX: Final = 128
_BEAT_SECONDS: Final = 2.0
"""The time between heartbeats in a stream. After two missed beats, page.js reports that the node does not answer."""


class StatusViews(Views):
    """The routes under /overview, /machines and /live. It owns the sampling task, which runs between `start` and
    `stop`.
    """

    def __init__(self, node: NodeApi, options: WebOptions, templates: Templates, replies: Replies) -> None:
        self.live = Live(node, _LOG)
        super().__init__(node, replies)
        self._survey = Survey(node)
        self._options = options
        self._templates = templates
        self._shown: OrderedDict[str, SentFragments] = OrderedDict()
        self._rendered: tuple[int, dict[View, Fragments]] = (0, {})
        self._task: asyncio.Task[None] | None = None

    def routes(self) -> list[Route]:
        return [
            *(Route(path, self.overview) for path in ("/overview", "/machines", "/details")),
            Route("/machines/add", self.invite),
            Route("/machines/{node}", self.machine),
            Route("/machines/{node}/accept-list", self.accept_list, methods=["POST"]),
            Route("/live", self.stream),
        ]

    async def start(self) -> None:
        self._task = asyncio.create_task(self.live.run(), name="status page: live")

    async def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
            self._task = None
        await self._survey.stop()

    async def overview(self, request: Request) -> Response:
        await self._survey.ask_all(self._node.status(), is_admin=request.state.who.is_admin)
        usage = usage_panel(await self._node.command("usage_history", {}))
        return self.tab(request, "overview.html", View("overview"), usage=usage)

    async def invite(self, request: Request) -> Response:
        """Show the command and the code with which another machine joins. Only admins may see them, because the code
        gives full control of the pool.
        """
        code = (await self._node.command("invite", {}))["code"]
        return self._replies.page(request, "invite.html", code=code, qr=qr.path(code), tab="overview")

    async def machine(self, request: Request) -> Response:
        """Show one machine and the actions that apply to it."""
        wanted = request.path_params["node"]
        status = self._node.status()
        machine = next((node for node in status.nodes if node.id == wanted), None)
        if machine is None:
            raise NotFoundError("this machine is not part of your pool any more")
        await self._survey.ask_all(status, is_admin=request.state.who.is_admin, machine_id=wanted)
        return self.tab(request, "machine.html", View("machine", wanted), status=machine)

    async def accept_list(self, request: Request) -> Response:
        """Let a machine's WebDAV and S3 list files although it may lack changes."""
        answer = await self._node.command("verify", {"action": "accept-list"}, request.path_params["node"])
        self._node.note("info", f"{request.state.who.name}: accepted the list of files of {answer['node']}")
        request.state.who.flash(f"WebDAV and S3 list folders on {answer['node']} again.")
        return go_to("/overview")

    def tab(self, request: Request, template: str, view: View, **values: Any) -> Response:
        """Render a page that the stream keeps up to date, passing `values` to its template.

        A visitor who may not see the pool's status gets the page without it, and without a stream.
        """
        if not request.state.who.sees_pool:
            return self._replies.page(request, template, tab=view.tab, **values)
        view = _as_seen_by(request, view)
        page = Page(self._node.status(), self.live.history, self._survey)
        part = fragments_of(self._templates, page, view)
        return self._replies.page(
            request, template, page=page, part=part, tab=view.tab, live_url=self._live_url(view, part), **values
        )

    def _live_url(self, view: View, part: Fragments) -> str:
        """Return the URL of a page's stream. Its ticket identifies the fragments that the page already shows, so the
        stream sends only later changes.
        """
        sent, ticket = SentFragments(), secrets.token_urlsafe(9)
        list(sent.take_changed(part))
        self._shown[ticket] = sent
        drop_oldest(self._shown, _REMEMBERED_PAGES_MAX)
        given = {"since": ticket, "tab": view.tab, "entry": view.subject}
        return f"/live?{urlencode(given, errors='replace')}"

    async def stream(self, request: Request) -> Response:
        """Stream each changed fragment as a server-sent event, at most twice a second. Answer 503 if too many streams
        are open.
        """
        viewers, who, query = self.live.viewers, request.state.who, request.query_params
        if viewers.total() >= self._options.viewers_max or viewers[who.name] >= STREAMS_PER_VISITOR_MAX:
            log_refusal(503, "too many browsers have this page open")
            return PlainTextResponse("Too many browsers have this page open.\n", 503, {"Retry-After": "30"})
        # A ticket is valid once. A browser that reconnects with it may have missed events, so it gets every fragment.
        sent = self._shown.pop(query.get("since", ""), None) or SentFragments()
        view = _as_seen_by(request, View(query.get("tab", ""), query.get("entry", "")))
        headers = {**NO_STORE, "X-Accel-Buffering": "no"}
        events = self._follow(who.name, view, sent, prefix_of(request.scope))
        return StreamingResponse(events, media_type="text/event-stream", headers=headers)

    async def _follow(self, who: str, view: View, sent: SentFragments, prefix: str) -> AsyncIterator[str]:
        with self.live.viewer(who):
            version = self.live.version
            yield "retry: 2000\n\n"
            while True:
                try:
                    version = await asyncio.wait_for(self.live.after(version), _BEAT_SECONDS)
                except TimeoutError:
                    pass
                else:
                    for name, html in sent.take_changed(self._fragments(view)):
                        yield _event(name, prefix_urls(html, prefix))
                yield _event("beat", "") if self.live.is_current else ": no status\n\n"

    def _fragments(self, view: View) -> Fragments:
        """Return a view's fragments for the latest sample. They are rendered once for all browsers with the same
        view.
        """
        if self._rendered[0] != self.live.version:
            self._rendered = (self.live.version, {})
        cache = self._rendered[1]
        if view not in cache:
            assert self.live.status is not None, "there was a look"
            if view.tab in ("overview", "machine"):
                machine_id = view.subject if view.tab == "machine" else ""
                self._survey.refresh(self.live.status, is_admin=view.may_change, machine_id=machine_id)
            cache[view] = fragments_of(self._templates, Page(self.live.status, self.live.history, self._survey), view)
        return cache[view]


def _as_seen_by(request: Request, view: View) -> View:
    """Return a view with the rights and the time zone of the request's sender."""
    who = request.state.who
    return view._replace(may_change=who.is_admin, may_read_all=who.may_read(""), zone=visitor_zone.get())


def _event(name: str, html: str) -> str:
    """Format a server-sent event whose first line is the element's id, followed by the element's HTML."""
    lines = [name, *html.encode("utf-8", "backslashreplace").decode().splitlines()]
    return "".join(f"data: {line}\n" for line in lines) + "\n"
