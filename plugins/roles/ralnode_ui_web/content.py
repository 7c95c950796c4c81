"""The routes that serve file content: downloads with byte ranges, folders as archives, inline media and thumbnails.

Content comes from the page's own origin, so a stored HTML file must never run with the rights of the user who opens it.
It is therefore sent as a sandboxed attachment without a specific type. Only the types in `media.py` are shown inline,
and none of them can run scripts that reach the page. `link_views.py` uses the same functions for shared links.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final
from urllib.parse import quote

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response, StreamingResponse
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from ralnode.api import NodeApi, Reading, RefusedError, UnavailableError, UsageError
from ralnode.api.httpconditions import status_of
from ralnode.api.httprange import UnsatisfiableError, wanted_spans
from ralnode.dag import cid
from ralnode.dag.errors import DagError
from ralnode.dag.tar import write_tar
from ralnode.internal.entrances.http_caching import NO_CACHE
from ralnode.internal.entrances.known_damage import known_damage_of
from ralnode.internal.entrances.range_response import range_response
from ralnode.serving.pauses import allow_pause, rechecking
from ralnode.util.wall_clock import wall_ms
from ralnode_ui_web.bounds import SMALL_PICTURE_BYTES_MAX, TEXT_BYTES_MAX
from ralnode_ui_web.damaged import INCOMPLETE, kept_part, readable_part
from ralnode_ui_web.media import DECODED, HEIC, PDF, PREVIEWED, TEXT, type_of
from ralnode_ui_web.past_views import check_download, partial_past_of
from ralnode_ui_web.replies import NO_STORE, node_of
from ralnode_ui_web.thumbnails import Thumbnails
from ralnode_ui_web.zip_archive import Member, write_zip

_COMMON_HEADERS: Final = {
    "Content-Security-Policy": "default-src 'none'; sandbox; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": f"private, {NO_CACHE}",
    "Cross-Origin-Resource-Policy": "same-origin",
}
_FOR_PDF: Final = "default-src 'none'; object-src 'self'; style-src 'unsafe-inline'; frame-ancestors 'none'"
"""The content security policy for PDFs, which browsers refuse to show in a sandbox. Their scripts run in the PDF
viewer's own sandbox.
"""
_NAME_CHARS_MAX: Final = 200
_NOT_IN_NAMES: Final = re.compile(r'[\x00-\x1f\x7f/\\:*?"<>|\u200e\u200f\u202a-\u202e\u2066-\u2069]')
"""Characters that file systems reject, and bidirectional marks that could disguise a name such as `gpj.exe`."""
_CHARSETS: Final = {"utf-16-le": "utf-16le", "utf-16-be": "utf-16be", "utf-8-sig": "utf-8"}
"""The browsers' names of the encodings that Python calls otherwise."""


class _Download(StreamingResponse):
    """A file or an archive. Its reader has been admitted to the content, and so may pause.

    The guard ends the download of a user who loses a right. For a shared link, `request.state.check_link` does.
    """

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        allow_pause(scope)
        check_link = scope.get("state", {}).get("check_link")
        if check_link is not None:
            send = rechecking(send, check_link)
        await super().__call__(scope, receive, send)


class Contents:
    """The routes under /content and /api/v1/content, and the thumbnails under /small."""

    def __init__(self, node: NodeApi) -> None:
        self._node = node
        self.thumbnails = Thumbnails(node)

    def routes(self) -> list[Route]:
        paths = ("/content/{path:path}", "/api/v1/content/{path:path}")
        return [
            *(Route(path, self.get, methods=["GET"]) for path in paths),  # Starlette adds HEAD
            Route("/small/{path:path}", self.small),
        ]

    async def get(self, request: Request) -> Response:
        """Return a file's bytes, with ranges and a strong ETag, or a folder as a tar, or with `zip` as a ZIP.

        The path may be a CID, or end in `@TIME`. `readable` leaves damaged files out of an archive and lists them in it.
        A folder that is not whole at that time is refused, unless `partial=yes` accepts the rest.
        `show` displays pictures, films, sound, PDF and text in a sandbox instead of saving them.
        `preview` sends a HEIC photo as a smaller WebP, if this machine can decode it. `preview=all` does the same for
        JPEG, PNG and WebP.
        """
        found = await node_of(request).open(request.path_params["path"])
        if found.kind == "file" and "zip" in request.query_params:
            raise UsageError("zip applies to folders, and this is a file")
        if found.kind == "file":
            return await self.file(request, found)
        if (past := partial_past_of(found)) is not None:
            check_download(request, past)
            return await send_folder(request, kept_part(found, past), INCOMPLETE)
        if found.kind == "directory" and "readable" in request.query_params:
            part = await readable_part(request, request.path_params["path"].strip("/"), found)
            return await send_folder(request, part, "" if part is found else INCOMPLETE)
        if found.kind == "directory":
            return await send_folder(request, found)
        raise UsageError(f"{found.name[:80]!r} is a link to another file; only files and folders can be downloaded")

    async def file(self, request: Request, found: Reading, tag: str = "") -> Response:
        """Send an open file, or its preview if the query asks for one. `tag` replaces the CID in the ETag.

        If no preview can be made, the photo is sent as it is, since the browser may know its format.
        """
        tag = tag or cid.to_text(found.cid)
        wish = request.query_params.get("preview")
        if wish is not None and type_of(found.name) in (PREVIEWED if wish == "all" else {HEIC}):
            how = disposition(f"{found.name}.webp", "inline")
            headers = {**_COMMON_HEADERS, "ETag": f'"{tag}-preview"', "Content-Disposition": how}
            if status_of(request.headers, headers["ETag"]) == 304:
                return Response(None, 304, headers)
            with suppress(UnavailableError):
                if data := await self.thumbnails.get(found, request.is_disconnected, is_large=True):
                    return Response(data, 200, headers, "image/webp")
        response = await send_file(request, found, tag)
        if request.method == "HEAD" and response.status_code in (200, 206):
            await known_damage_of(self._node.tree).check_readable(found.cid)
        return response

    async def small(self, request: Request) -> Response:
        """Return the thumbnail of a picture, or redirect to an icon."""
        return await self.thumbnail(request, await node_of(request).open(request.path_params["path"]))

    async def thumbnail(self, request: Request, found: Reading, tag: str = "") -> Response:
        """Return the thumbnail of an open file, or redirect to an icon. SVG and AVIF are not decoded; a small file is
        sent as it is. `tag` replaces the CID in the ETag.
        """
        headers = {**_COMMON_HEADERS, "ETag": f'"{tag or found.cid.hex()}-small"'}
        if status_of(request.headers, headers["ETag"]) == 304:
            return Response(None, 304, headers)
        kind = type_of(found.name) if found.kind == "file" else ""
        data = b""
        with suppress(UnavailableError):
            if kind in DECODED:
                data, kind = await self.thumbnails.get(found, request.is_disconnected), "image/webp"
            elif kind.startswith("image/") and found.size_bytes <= SMALL_PICTURE_BYTES_MAX:
                data = b"".join([piece async for piece in found.read(0, found.size_bytes)])
        if not data:
            return RedirectResponse("/static/picture.svg", 302, {**_COMMON_HEADERS, **NO_STORE})
        return Response(data, 200, headers, kind)


async def send_file(request: Request, found: Reading, tag: str = "") -> Response:
    """Send a file or one byte range of it. With `show` in the query, a type that browsers can display is sent inline.
    `tag` replaces the CID as the ETag.
    """
    etag = f'"{tag or cid.to_text(found.cid)}"'
    shown = type_of(found.name) if "show" in request.query_params else ""
    how = disposition(found.name, "inline" if shown else "attachment")
    headers = {**_COMMON_HEADERS, "ETag": etag, "Accept-Ranges": "bytes", "Content-Disposition": how}
    if shown == PDF:
        headers["Content-Security-Policy"] = _FOR_PDF
    verdict = status_of(request.headers, etag)
    if verdict != 200:  # Firefox resumes a download with If-Match
        return Response(None, verdict, headers)
    try:
        spans = wanted_spans(request.headers, found.size_bytes, etag)
    except UnsatisfiableError:
        return Response(None, 416, {**headers, "Content-Range": f"bytes */{found.size_bytes}"})
    status, span, range_headers = range_response(spans, found.size_bytes)
    headers |= range_headers
    kind = shown or "application/octet-stream"
    if shown == TEXT:
        _data, encoding = await _read_beginning(found)
        if encoding and encoding != "ascii":  # a file that begins as ASCII usually goes on as UTF-8
            kind = f"text/plain; charset={_CHARSETS.get(encoding.lower(), encoding)}"
    if request.method == "HEAD":
        return Response(None, status, headers, kind)
    pieces = found.read(span.start, span.stop - span.start)
    return _Download(await _prefetch_first(pieces), status, headers, kind)


async def send_folder(request: Request, found: Reading, remark: str = "") -> Response:
    """Stream a folder as a tar archive, or with `zip` in the query as a ZIP archive. `remark` is added to its name. An
    error in the first piece becomes an error response; a later one can only cut the download off.
    """

    async def whole() -> AsyncIterator[Member]:
        yield Member(safe_name(found.name), found)

    if "zip" in request.query_params:
        return await send_zip(request, whole(), f"{found.name or 'files'}{remark}")
    headers = {**_COMMON_HEADERS, "Content-Disposition": disposition(f"{found.name}{remark}.tar")}
    pieces = _explain_errors(write_tar(found, safe_name(found.name)))
    return _Download(await _prefetch_first(pieces), 200, headers, "application/x-tar")


async def send_zip(request: Request, members: AsyncIterator[Member], name: str) -> Response:
    """Stream files and folders as the archive `name`.zip."""
    headers = {**_COMMON_HEADERS, "Content-Disposition": disposition(f"{name}.zip"), "X-Accel-Buffering": "no"}
    pieces = () if request.method == "HEAD" else await _prefetch_first(write_zip(members, wall_ms()))
    return _Download(pieces, 200, headers, "application/zip")


async def read_text(found: Reading) -> str:
    """Return the beginning of a text file for its preview, or "" if it is of another type or binary."""
    if found.kind != "file" or type_of(found.name) != TEXT:
        return ""
    data, encoding = await _read_beginning(found)
    return data.decode(encoding, "replace") if encoding else ""  # a browser takes many seconds to lay out noise


async def _read_beginning(found: Reading) -> tuple[bytes, str | None]:
    """Return the first bytes of a text file, and their encoding or None if they are binary."""
    import chardet

    data = b"".join([piece async for piece in found.read(0, min(found.size_bytes, TEXT_BYTES_MAX))])
    guess = await asyncio.to_thread(chardet.detect, data, encoding_era=chardet.EncodingEra.MODERN_WEB)
    return data, guess["encoding"]


async def _prefetch_first(pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Read the first piece now, so that an error in it can still become an error page."""
    prefetched = [await anext(pieces, b"")]

    async def chained() -> AsyncIterator[bytes]:
        yield prefetched.pop()  # a paused download must not hold it
        async for piece in pieces:
            yield piece

    return chained()


async def _explain_errors(pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Pass on the pieces of a tar archive, and turn a DagError into a RefusedError that tells the user what to do."""
    try:
        async for piece in pieces:
            yield piece
    except DagError as error:
        raise RefusedError(
            f"This folder cannot be downloaded as a tar: {error}. Download its files one by one."
        ) from error


def disposition(name: str, how: str = "attachment") -> str:
    """Return a Content-Disposition header (RFC 6266) with an ASCII name for old clients and the UTF-8 name for all
    others.
    """
    whole = safe_name(name)
    plain = re.sub(r"[^A-Za-z0-9 ._()+,=@~-]", "_", whole)
    return f"{how}; filename=\"{plain}\"; filename*=UTF-8''{quote(whole.encode('utf-8', 'replace'), safe='')}"


def safe_name(name: str) -> str:
    """Return a name that is safe to save under: without path separators, control characters or bidirectional marks."""
    found = _NOT_IN_NAMES.sub("_", name.encode("utf-8", "replace").decode())[-_NAME_CHARS_MAX:].strip(" .")
    return found or "download"
