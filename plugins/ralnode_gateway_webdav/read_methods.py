"""The handlers of the WebDAV methods that change nothing: GET, HEAD and PROPFIND.

`app.py` calls them after authentication. They read the node's tree and stream their responses.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Final

from starlette.responses import PlainTextResponse, Response, StreamingResponse
from starlette.types import Send

from ralnode.api import Item, NodeApi, NotFoundError
from ralnode.api.httpconditions import http_date
from ralnode.api.httprange import Span, wanted_spans
from ralnode_gateway_webdav import documents
from ralnode_gateway_webdav.call import Call
from ralnode_gateway_webdav.documents import DavError, PropfindRequest
from ralnode_gateway_webdav.locks import Locks
from ralnode_gateway_webdav.preconditions import check_if, check_preconditions, find, status_for
from ralnode_gateway_webdav.properties import QUOTA, content_type, described

PAGE: Final = 250
"""The number of entries that PROPFIND describes at once. That blocks the event loop for 10 ms, or 50 ms on a slow
machine.
"""
XML: Final = "application/xml; charset=utf-8"
_TO_END: Final = "x-ralnode-to-end"
"""The header with which a client says that its range ends where the file ended when it was listed. That length is
rclone's only way to identify the version that it means.
"""
_ENDLESS: Final = 2**63
_BROWSER_HINT: Final = (
    "This is a network drive (WebDAV). Open this address in your file manager: in Finder with Go > Connect to Server, in GNOME Files "
    "under Other Locations, in Windows with Map network drive.\n"
)


class Streamed(StreamingResponse):
    """A streaming response that closes its source, even if the client disconnects."""

    async def stream_response(self, send: Send) -> None:
        async with aclosing(self.body_iterator):  # type: ignore[type-var]
            await super().stream_response(send)


class ReadMethods:
    """The handlers of GET, HEAD and PROPFIND."""

    def __init__(self, node: NodeApi, locks: Locks) -> None:
        self._node = node
        self._locks = locks

    async def get(self, call: Call) -> Response:
        """Send a file or one range of it. For a folder, send a note that explains how to mount the drive."""
        item = await self._node.tree.stat(call.path)
        await check_if(self._node.tree, self._locks, call)
        status = status_for(call, item)
        if item.is_folder or not call.key.allows(call.path):
            if status == 412:
                return Response(status_code=status)
            return PlainTextResponse(_BROWSER_HINT)
        if _TO_END in call.headers:
            item = await self._as_listed(call, item)
        size, etag = item.size_bytes, f'"{item.facts.etag}"'
        headers = {
            "etag": etag, "last-modified": http_date(item.facts.mtime_ms // 1000), "accept-ranges": "bytes", "content-type": content_type(item),
            "x-content-type-options": "nosniff",
            "content-security-policy": "sandbox",  # a page in the pool must not use the password that the browser knows
        }  # fmt: skip
        if status != 200:
            return Response(status_code=status, headers=headers)
        spans = wanted_spans(call.headers, size, etag)
        is_part = len(spans) == 1
        span = spans[0] if is_part else Span(0, size)
        headers["content-length"] = str(span.stop - span.start)
        if is_part:
            headers["content-range"] = span.text(size)
        if call.method == "HEAD":
            return Response(status_code=206 if is_part else 200, headers=headers)
        return Streamed(await self._node.tree.open(item, span.start, span.stop), 206 if is_part else 200, headers)

    async def _as_listed(self, call: Call, current: Item) -> Item:
        """Return the newest version whose size equals the end of the range, or else `current`. Raises DavError if the
        range would then truncate `current`.
        """
        spans = wanted_spans(call.headers, _ENDLESS, f'"{current.facts.etag}"')
        if len(spans) != 1 or spans[0].stop in (current.size_bytes, _ENDLESS):
            return current
        for version in await self._node.tree.versions(current.path):
            if version.size_bytes == spans[0].stop:
                return version
        if spans[0].stop < current.size_bytes:
            raise DavError(412, "the file is longer than it was when it was listed")
        return current

    async def propfind(self, call: Call) -> Response:
        if call.depth == "infinity":
            raise DavError(403, "ask for one folder at a time", "propfind-finite-depth")
        wanted = documents.read_propfind(await call.document())
        try:
            item = await self._node.tree.stat(call.path)
            page = await self._node.tree.list(call.path, "", PAGE) if item.is_folder and call.depth == "1" else []
        except NotFoundError:
            if not f"{call.key.folder}/".startswith(f"{call.path}/"):
                raise
            item, page = Item(call.path, is_folder=True), []  # the program's own folder, before the first file is in it
        check_preconditions(call, item)
        await check_if(self._node.tree, self._locks, call)
        if item.is_folder and call.depth == "1" and not call.key.allows(call.path):
            page = [await self._next_folder_of_key(call)]
        return Streamed(self._described(call, item, page, wanted), 207, media_type=XML)

    async def _next_folder_of_key(self, call: Call) -> Item:
        """Return the next folder on the way to the access key's own folder, whether or not it exists yet. It is the
        only entry that the key sees here.
        """
        depth = len(call.path.split("/")) if call.path else 0
        path = "/".join(call.key.folder.split("/")[: depth + 1])
        return await find(self._node.tree, path) or Item(path, is_folder=True)

    async def _described(
        self, call: Call, item: Item, page: Sequence[Item], wanted: PropfindRequest
    ) -> AsyncGenerator[str, None]:
        """Yield the multistatus document page by page, so that a large folder needs little memory."""
        room = await self._node.tree.room() if set(QUOTA) & set(wanted.names) else None

        def one(item: Item) -> str:
            locks = "".join(
                lock.described(call.href_of(lock.path, is_folder=lock.path != item.path or item.is_folder))
                for lock in self._locks.covering(item.path)
            )
            return documents.response(
                call.href_of(item.path, is_folder=item.is_folder), described(item, wanted, locks, room)
            )

        yield documents.MULTISTATUS + one(item)
        while page:
            yield "".join(one(each) for each in page if call.key.sees(each.path))
            last = page[-1].name + ("/" if page[-1].is_folder else "")
            page = await self._node.tree.list(item.path, last + "\0", PAGE) if len(page) == PAGE else []
        yield documents.MULTISTATUS_END
