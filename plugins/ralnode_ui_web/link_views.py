"""The pages that a visitor of a shared link sees: a plain listing or preview, and downloads through `content.py`.

Visitors have no session and learn nothing about the pool. The node decides what a link opens. Its errors name paths and
machines, so their text is never passed on. Admins create links in `link_admin_views.py`.
"""

from __future__ import annotations

import logging
import time
from typing import Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import Listed, NodeApi, NotFoundError, RalnodeError, Reading, UsageError
from ralnode.api.buckets import Buckets
from ralnode.api.serve import group_of
from ralnode.api.tree_answers import ListingLine
from ralnode_ui_web import hashing
from ralnode_ui_web.bounds import SIGN_INS_PER_MINUTE
from ralnode_ui_web.content import send_file, send_tar
from ralnode_ui_web.filelist import is_listed
from ralnode_ui_web.guard import SHARED, parse_number
from ralnode_ui_web.media import type_of
from ralnode_ui_web.replies import Replies, Views
from ralnode_ui_web.text_format import quoted

_PAGES_MAX: Final = 1_000_000
_PROBLEMS: Final = {
    404: ("Nothing here", "This link is wrong or has ended, or the file has changed. Ask the sender for a new link."),
    429: (
        "Too many attempts",
        "This link opens nothing, and many such links were tried. Ask the sender for a new one.",
    ),
    503: ("Not available right now", "This cannot be read at the moment. Try again later, or tell the sender."),
}
_LOG: Final = logging.getLogger("ralnode.ui web")


class LinkViews(Views):
    """The route /s/SECRET/PATH, which the guard lets anybody read."""

    def __init__(self, node: NodeApi, replies: Replies, files_shown: int) -> None:
        super().__init__(node, replies)
        self._files_shown = files_shown
        self._misses = Buckets(SIGN_INS_PER_MINUTE / 60, SIGN_INS_PER_MINUTE)

    def routes(self) -> list[Route]:
        return [Route(SHARED + "{path:path}", self.visit)]

    async def visit(self, request: Request) -> Response:
        secret, _, rest = request.path_params["path"].removesuffix("/").partition("/")
        try:
            return await self._answer(request, await self._node.open_link(secret, rest), secret, rest)
        except (NotFoundError, UsageError):
            # Only misses are limited: behind a proxy all visitors share one address, and 160 bits cannot be guessed.
            is_within_limit = self._misses.take(group_of(request.state.who.address), time.monotonic())
            return self._problem(request, 404 if is_within_limit else 429)
        except RalnodeError as error:
            _LOG.warning("a shared link cannot be served: %s", error)
            return self._problem(request, 503)

    async def _answer(self, request: Request, found: Reading, secret: str, rest: str) -> Response:
        arguments, is_folder = request.query_params, found.kind == "directory"
        if "download" in arguments and is_folder:
            return await send_tar(found)
        if "download" in arguments:  # hide the CID: an IPFS gateway would serve it after the link has ended
            return await send_file(request, found, hashing.digest(secret + found.cid.hex()))
        number = parse_number(arguments.get("page", "1"), "page", 1, _PAGES_MAX)
        entries = await self._page_of(found, number) if is_folder else []
        here = SHARED + quoted(f"{secret}/{rest}" if rest else secret)
        return self._replies.page(
            request, "shared.html", title=found.name, problem="", here=here, up=here.rpartition("/")[0] if rest else "",
            is_folder=is_folder, size_bytes=found.size_bytes, type=type_of(found.name), number=number,
            entries=entries[: self._files_shown], has_more=len(entries) > self._files_shown,
        )  # fmt: skip

    async def _page_of(self, folder: Reading, number: int) -> list[Listed]:
        """Return the entries of page `number`, plus the first entry of the next page if there is one."""
        entries: list[Listed] = []
        skipped_count = 0
        async for listed in folder.entries():
            if not (listed.is_folder or is_listed(ListingLine(listed.name, ""))):
                continue
            if skipped_count < (number - 1) * self._files_shown:
                skipped_count += 1
                continue
            entries.append(listed)
            if len(entries) > self._files_shown:
                break
        return entries

    def _problem(self, request: Request, status: int) -> Response:
        title, problem = _PROBLEMS[status]
        answer = self._replies.page(request, "shared.html", status, title=title, problem=problem, up="")
        if status != 404:
            answer.headers["Retry-After"] = "60"
        return answer
