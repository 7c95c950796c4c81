"""Serves the manual, its pictures and its search under /manual.

These routes need no sign-in, because the text is the same in every installation, and helps those who cannot sign in.
"""

from __future__ import annotations

import asyncio
import ipaddress
from contextlib import suppress
from typing import NamedTuple

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.access.smb_passwords import SmbPasswords
from ralnode.api import NodeApi, NodeInfo
from ralnode.api.access import User
from ralnode.internal.entrances.reverse_proxy import is_proxied
from ralnode.manual.search import QUERY_CHARS_MAX, search
from ralnode.manual.topics import INDEX, page_files, picture_files
from ralnode_ui_web.manual_html import render_page
from ralnode_ui_web.replies import ErrorReply, Replies, Views
from ralnode_ui_web.static_files import send_own_file


class _SmbServers(NamedTuple):
    """The online nodes that serve SMB, by whether they have one user's password. The order is the same everywhere."""

    with_password: list[NodeInfo]
    without_password: list[NodeInfo]


class ManualViews(Views):
    """The routes /manual and /manual/{topic}. The query parameter `q` asks for a search."""

    def __init__(self, node: NodeApi, replies: Replies) -> None:
        super().__init__(node, replies)
        self._thread_turn = asyncio.Lock()
        """Readers take turns, so that they occupy only one of the node's threads."""

    def routes(self) -> list[Route]:
        return [Route("/manual", self.show), Route("/manual/{topic:path}", self.show)]

    async def show(self, request: Request) -> Response:
        topic = request.path_params.get("topic", INDEX).removesuffix("/")
        if topic in picture_files():
            return send_own_file(picture_files()[topic], request.headers)
        if topic not in page_files():
            links = (("/manual", "All pages of the manual"),)
            missing = ErrorReply(404, "The manual has no such page.", None, "NotFoundError", 66, links)
            return self._replies.error_reply(request, missing)
        query = request.query_params.get("q", "").strip()
        async with self._thread_turn:
            hits = await asyncio.to_thread(search, query) if query else ()
            page = None if query else await asyncio.to_thread(render_page, topic)
        user = request.state.who.user
        smb = await self._smb_servers(user) if topic == "connecting" and user else None
        return self._replies.page(
            request, "manual.html", topic=topic, page=page, query=query, hits=hits, query_chars_max=QUERY_CHARS_MAX,
            host=_host_for_devices(request), smb=smb,
        )  # fmt: skip

    async def _smb_servers(self, user: User) -> _SmbServers:
        stored = await SmbPasswords.fetch(self._node)
        servers = _SmbServers([], [])
        for node in sorted(self._node.nodes(), key=lambda each: each.name):
            if stored.has_password(node.id, user):
                servers.with_password.append(node)
            elif node.id.hex() in stored.public_keys:
                servers.without_password.append(node)
        return servers


def _host_for_devices(request: Request) -> str:
    """Return the name or IPv4 address by which the visitor came, or "" if other devices might not reach it."""
    host = request.url.hostname or ""
    with suppress(ValueError):
        if ipaddress.IPv4Address(host).is_loopback:
            return ""
    return "" if host == "localhost" or ":" in host or is_proxied(request.scope) else host
