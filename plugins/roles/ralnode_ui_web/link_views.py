"""The pages that a visitor of a shared link sees: the owner's listing, gallery and previews, and downloads.

Visitors have no session and learn nothing about the pool. The node decides what a link opens. Its errors name paths and
machines, so their text is never passed on. Users and admins create links in `link_admin_views.py`.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.access.attempt_limit import AddressLimit
from ralnode.api import NotFoundError, RalnodeError, Reading, UsageError
from ralnode.api.access import LockedLinkError
from ralnode.api.ordering import SortedListing
from ralnode.util.folders import joined
from ralnode_ui_web import hashing
from ralnode_ui_web.bounds import LINK_MISSES_PER_MINUTE, SHARED_SORTS_MAX
from ralnode_ui_web.content import Contents, read_text, send_folder, send_zip
from ralnode_ui_web.filelist import Neighbours, Query, neighbours_of, page_of
from ralnode_ui_web.guard import SHARED
from ralnode_ui_web.link_passwords import ask_for_password
from ralnode_ui_web.listings import read_shared
from ralnode_ui_web.media import type_of
from ralnode_ui_web.replies import Replies, node_of
from ralnode_ui_web.selection import Selection, StaleSelectionError
from ralnode_ui_web.zip_archive import Member

_PROBLEMS: Final = {
    404: ("Nothing here", "This link is wrong or has ended, or the file has changed. Ask the sender for a new link."),
    409: ("The folder has changed", "Some of these files are no longer shared. Go back, reload and select again."),
    429: (
        "Too many attempts",
        "This link opens nothing, and many such links were tried. Ask the sender for a new one.",
    ),
    503: ("Not available right now", "This cannot be read at the moment. Try again later, or tell the sender."),
}
_LOG: Final = logging.getLogger("ralnode.ui web")
KEPT_ENTRIES_MIN: Final = 5000
"""A smaller folder is sorted for every request, which takes a fraction of a second."""
_KEPT_SECONDS: Final = 60.0
_KEPT_LISTINGS_MAX: Final = 3
"""A listing of 100,000 entries takes about 12 MB."""


class LinkViews:
    """The route /s/SECRET/PATH, which the guard lets anybody read."""

    def __init__(self, contents: Contents, replies: Replies, files_shown: int) -> None:
        self._contents = contents
        self._replies = replies
        self._listings = SharedListings()
        self._files_shown = files_shown
        self._misses = AddressLimit(LINK_MISSES_PER_MINUTE)

    def routes(self) -> list[Route]:
        return [Route(SHARED + "{path:path}", self.visit)]

    async def visit(self, request: Request) -> Response:
        secret, _, rest = request.path_params["path"].removesuffix("/").partition("/")
        asked = Query.of(rest, request.query_params)
        try:
            return await self._answer(request, Query(rest, order=asked.order, page=asked.page, secret=secret))
        except LockedLinkError:
            return ask_for_password(request, self._replies, request.path_params["path"])
        except StaleSelectionError:
            return self._problem(request, 409)
        except NotFoundError, UsageError:
            # Only misses are limited: behind a proxy all visitors share one address, and 160 bits cannot be guessed.
            is_within_limit = self._misses.take(request.state.who.address, time.monotonic())
            return self._problem(request, 404 if is_within_limit else 429)
        except RalnodeError as error:
            _LOG.warning("a shared link cannot be served: %s", error)
            return self._problem(request, 503)

    async def _answer(self, request: Request, query: Query) -> Response:
        params, found = request.query_params, await _open(request, query, query.path)
        request.state.check_link = partial(_open, request, query, "")
        # The tag hides the CID: an IPFS gateway would serve it after the link has ended.
        tag = hashing.digest(query.secret + found.cid.hex())
        if "small" in params:
            return await self._contents.thumbnail(request, found, tag)
        if found.kind == "directory":
            if params.keys() & {"pick", "item", "all"}:
                return await self._send_selection(request, query, found)
            if params.keys() & {"download", "zip"}:
                return await send_folder(request, found)
            page = page_of(await self._listings.recent(found, query), query, self._files_shown)
            return await self._page(request, query, found, listed=page)
        if "download" in params:
            return await self._contents.file(request, found, tag)
        neighbours = Neighbours()
        if query.path:
            around = replace(query, path=query.path.rpartition("/")[0])
            listing = await self._listings.recent(await _open(request, query, around.path), around)
            neighbours = await neighbours_of(listing, around, query.path, self._files_shown)
        return await self._page(
            request, query, found, listed=None, neighbours=neighbours, size_bytes=found.size_bytes,
            type=type_of(found.name), text=await read_text(found),
        )  # fmt: skip

    async def _page(self, request: Request, query: Query, found: Reading, **values: Any) -> Response:
        top = await _open(request, query, "") if query.path else found
        return self._replies.page(
            request, "shared.html", title=found.name, top=top.name, problem="", query=query, **values
        )

    async def _send_selection(self, request: Request, query: Query, folder: Reading) -> Response:
        lines = await Selection.of(request.query_params.getlist).among(await self._listings.current(folder, "name"))

        async def members() -> AsyncIterator[Member]:
            for line in lines:
                yield Member(line.path, await _open(request, query, joined(query.path, line.path)), line.mtime_unix_ms)

        return await send_zip(request, members(), folder.name)

    def _problem(self, request: Request, status: int) -> Response:
        title, problem = _PROBLEMS[status]
        answer = self._replies.page(request, "shared.html", status, title=title, problem=problem)
        if status in (429, 503):
            answer.headers["Retry-After"] = "60"
        return answer


async def _open(request: Request, query: Query, path: str) -> Reading:
    """Open a path below the link of this query. Visitors reach the node in no other way."""
    return await node_of(request).open_link(query.secret, path)


class SharedListings:
    """The sorter of shared folders. It sorts only a few at a time, which limits its memory.

    A link never gains a file, so a kept listing can only name a file that was shared a moment ago. The link itself, and
    every download, are checked anew for each request.
    """

    def __init__(self) -> None:
        self._slots = asyncio.Semaphore(SHARED_SORTS_MAX)
        self._kept: dict[tuple[str, str, str], SortedListing] = {}

    async def current(self, folder: Reading, order: str) -> SortedListing:
        """Return a folder's entries as they are now."""
        async with self._slots:
            return await read_shared(folder, order)

    async def recent(self, folder: Reading, query: Query) -> SortedListing:
        """Return the entries of the folder that `query` has opened. A large listing may be up to a minute old."""
        key = query.secret, query.path, query.sorted_by
        if key in self._kept:
            return query.arrange(self._kept[key])
        listing = await self.current(folder, query.sorted_by)
        if len(listing) >= KEPT_ENTRIES_MIN and len(self._kept) < _KEPT_LISTINGS_MAX:
            self._kept[key] = listing
            asyncio.get_running_loop().call_later(_KEPT_SECONDS, self._kept.pop, key, None)
        return query.arrange(listing)
