"""The upload routes, which stream a request's body into the node with bounded memory.

The page's script and other programs send a raw PUT, which can resume at an offset. Browsers without JavaScript send a
multipart form with one file, which `multipart.py` parses.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from typing import Any, Final

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import (
    Content,
    Item,
    NodeApi,
    NotFoundError,
    RalnodeError,
    RefusedError,
    StorageFullError,
    UnavailableError,
    UsageError,
    numbered_paths,
)
from ralnode.api.filenames import escape_typed
from ralnode.api.limits import FORBIDDEN_IN_NAMES
from ralnode.api.quantities import format_size
from ralnode_ui_web.bounds import DRAIN_BYTES_MAX, DRAIN_SECONDS_MAX, UPLOAD_STALL_SECONDS, UPLOADS_MAX
from ralnode_ui_web.multipart import MultipartReader, boundary_of
from ralnode_ui_web.replies import (
    ErrorReply,
    ForbiddenError,
    Replies,
    Views,
    as_json,
    error_reply_of,
    go_to,
    node_of,
    redacted,
    wants_json,
)
from ralnode_ui_web.visitors import Visitor

_FOLDER: Final = "there is a folder called {}. Nothing was stored. Give the file another name"
_REFUSAL_SECONDS: Final = 120.0
"""A browser whose upload was cut off asks for the reason within this time."""
_BOTH: Final = "Another file is called {}, so this one is kept as {}."


class UploadViews(Views):
    """The routes /actions/upload and /api/v1/upload."""

    def __init__(self, node: NodeApi, replies: Replies) -> None:
        super().__init__(node, replies)
        self._running = 0
        self._refusals: dict[tuple[str, int, int], tuple[float, RalnodeError]] = {}
        """An expiry time and the reason for each upload that was refused halfway. The key is its path, size and
        date.
        """

    def routes(self) -> list[Route]:
        return [
            *(Route(path, self.offset, methods=["GET"]) for path in ("/actions/upload", "/api/v1/upload")),
            *(Route(path, self.put, methods=["PUT"]) for path in ("/actions/upload", "/api/v1/upload")),
            Route("/actions/upload", self.form, methods=["POST"]),
        ]

    async def offset(self, request: Request) -> Response:
        """Return how much of an interrupted upload is here (`offset`), and whether all of it is (`is_there`).

        Takes the query of the PUT. `refusal` says why that would be refused: a browser that is cut off while it sends
        shows no reason.
        """
        content = _content(request.query_params)
        if await self._is_stored(request, content):
            return as_json({"offset": content.size_bytes, "refusal": "", "is_there": True})
        offset = await node_of(request).resume_offset(content)
        refusal = await self._refusal(request, content, offset)
        return as_json({"offset": offset, "refusal": refusal, "is_there": False})

    async def put(self, request: Request) -> Response:
        """Store the body as the file `name` in `folder`.

        Needs Content-Length. Takes `copies`, `mtime_ms` and `replace=yes`; to resume, also the whole `size` and the
        body's `offset`. Answers 201 with `root`, `name`, `size_bytes`, `leaf_count` and `note`.
        Setting `copies` and replacing a file need the scope `admin`.
        """
        length = request.headers.get("content-length", "")
        if not length.isdigit():
            return self._replies.error_reply(request, ErrorReply(411, "The request needs a Content-Length."))
        query, pieces = request.query_params, _pieces(request)
        content = None
        try:
            content = _content({"size": str(_number(query, "offset", 0) + int(length)), **query})
            answer = await self._add(request, content, pieces)
        except RalnodeError as error:
            if not await _drain(pieces) and content is not None and isinstance(error, StorageFullError):
                now = time.monotonic()
                self._refusals = {key: each for key, each in self._refusals.items() if each[0] > now}
                self._refusals[_attempt(content)] = now + _REFUSAL_SECONDS, error.with_traceback(None)
            return self._replies.error_reply(request, error_reply_of(redacted(request, error)))
        return as_json(answer, 201)

    async def form(self, request: Request) -> Response:
        """Store the one file of a multipart form, for browsers without JavaScript."""
        pieces = _pieces(request)
        try:
            return await self._form(request, pieces)
        except RalnodeError as error:
            await _drain(pieces)
            return self._replies.error_reply(request, error_reply_of(redacted(request, error)))

    async def _form(self, request: Request, pieces: AsyncIterator[bytes]) -> Response:
        length = request.headers.get("content-length", "")
        if not length.isdigit():
            return self._replies.error_reply(request, ErrorReply(411, "The request needs a Content-Length."))
        reader = MultipartReader(pieces, boundary_of(request.headers.get("content-type", "")))
        fields: dict[str, str] = {}
        while (part := await reader.next_part()) is not None:
            if part.filename is None:
                if len(fields) >= 16:
                    raise UsageError("malformed form: too many fields. Nothing was stored")
                fields[part.name] = await reader.text()
                continue
            if not part.filename:
                continue
            name = fields.get("name", "").strip() or _base_name(part.filename)
            query = {key: fields.get(key, "") for key in ("copies", "folder", "replace")}
            query |= {"name": name, "size": str(reader.rest_of(int(length)))}
            added = await self._add(request, _content(query), _only_file(reader))
            if wants_json(request):
                return as_json({"added": [added]}, 201)
            request.state.who.flash(
                added["note"] or f"Added {added['name']} ({format_size(int(added['size_bytes']))})."
            )
            return go_to(fields.get("back", "/files"))
        raise UsageError("no file was chosen. Nothing was stored")

    async def _refusal(self, request: Request, content: Content, offset: int) -> str:
        """Return the reason why the node would refuse the rest of an upload, or "". To find out, begin the write and
        abort it before its first byte.

        A lack of room may show only while content arrives. If the last attempt failed in that way, return its reason,
        once.
        """
        until, reason = self._refusals.pop(_attempt(content), (0.0, None))
        if reason and time.monotonic() < until:
            return str(redacted(request, reason))
        try:
            _check_allowed(request.state.who, content, await self._stat_or_none(request, _path(content)))
            with suppress(EOFError):
                await node_of(request).tree.stage(
                    _no_content(), is_part=True, path=_path(content), size_bytes=content.size_bytes - offset
                )
        except (StorageFullError, UnavailableError, RefusedError) as error:
            return str(redacted(request, error))
        return ""

    async def _is_stored(self, request: Request, content: Content) -> bool:
        """Tell whether a file with this size and modification time is already stored, under its own name or a numbered
        name from an earlier upload.
        """
        paths = numbered_paths(_path(content._replace(folder=await node_of(request).tree.resolve(content.folder))))
        while existing := await self._stat_or_none(request, next(paths)):
            mtime_ns = existing.facts.mtime_ms * 1_000_000
            is_same = (existing.size_bytes, mtime_ns) == (content.size_bytes, content.mtime_ns)
            if is_same or existing.is_folder or not content.keeps_both:
                return is_same
        return False

    async def _stat_or_none(self, request: Request, path: str) -> Item | None:
        """Return the item at a path, or None."""
        try:
            return await node_of(request).tree.stat(path)
        except NotFoundError:
            return None

    async def _add(self, request: Request, content: Content, pieces: AsyncIterator[bytes]) -> Mapping[str, Any]:
        if self._running >= UPLOADS_MAX:
            raise UnavailableError(f"{UPLOADS_MAX} uploads are running; try again when one has finished")
        self._running += 1
        try:
            _check_allowed(request.state.who, content, await self._stat_or_none(request, _path(content)))
            if request.state.who.only_adds:  # another file may take the name during the upload
                content = content._replace(keeps_both=True)
            added = await node_of(request).add(content, pieces)
        finally:
            self._running -= 1
        node_of(request).note(
            "info", f"{request.state.who.name}: added {added['name']} ({format_size(int(added['size_bytes']))})"
        )
        name = _base_name(added["name"])
        return {**added, "note": "" if name == content.name else _BOTH.format(content.name, name)}


def _check_allowed(who: Visitor, content: Content, existing: Item | None) -> None:
    """Raise RefusedError if this visitor may not make this upload. `existing` is the item that is at its path now."""
    if existing and existing.is_folder:
        raise RefusedError(_FOLDER.format(content.name))
    if who.only_adds and existing and not content.keeps_both:
        raise ForbiddenError(f"replacing {content.name} needs a key with the scope admin. Nothing was stored")
    if who.only_adds and content.copies is not None:  # the setting would also govern the trash and later files there
        raise ForbiddenError("setting copies needs a key with the scope admin; leave copies out. Nothing was stored")


def _attempt(content: Content) -> tuple[str, int, int]:
    return _path(content), content.size_bytes, content.mtime_ns


async def _only_file(reader: MultipartReader) -> AsyncIterator[bytes]:
    """Yield the content of the form's file. It must be the last part, because its size is computed from the length of
    the whole body.
    """
    async for piece in reader.read():
        yield piece
    if await reader.next_part() is not None:
        raise UsageError("a form without JavaScript takes one file at a time. Nothing was added")


async def _pieces(request: Request) -> AsyncIterator[bytes]:
    """Yield the request body as it arrives. Raises UsageError if it is cut off or stalls."""
    stream = request.stream()
    while True:
        try:
            async with asyncio.timeout(UPLOAD_STALL_SECONDS):
                piece = await anext(stream, None)
        except ClientDisconnect:
            raise UsageError("the connection was lost. The file was not added; you can continue the upload") from None
        except TimeoutError:
            raise UsageError(
                f"no data arrived for {UPLOAD_STALL_SECONDS:.0f} s. The file was not added; you can continue the upload"
            ) from None
        if piece is None:
            return
        if piece:
            yield piece


async def _no_content() -> AsyncIterator[bytes]:
    yield b""
    raise EOFError


async def _drain(pieces: AsyncIterator[bytes]) -> bool:
    """Discard a limited amount of a refused body, and tell whether it has ended. A browser that is cut off while
    sending does not show the response.
    """
    count = 0
    with suppress(RalnodeError, TimeoutError, RuntimeError):
        async with asyncio.timeout(DRAIN_SECONDS_MAX):
            async for piece in pieces:
                count += len(piece)
                if count > DRAIN_BYTES_MAX:
                    return False
        return True
    return False


def _content(query: Mapping[str, str]) -> Content:
    """Build the description of an upload from its query parameters. Raises UsageError for a missing size or an invalid
    number.
    """
    name, folder = _base_name(query.get("name", "")), escape_typed(query.get("folder", "").strip("/"))
    size_bytes, mtime_ms = _number(query, "size", None), _number(query, "mtime_ms", 0)
    origin = f"upload of {folder}/{name} ({size_bytes} bytes, dated {mtime_ms}) to the page" if mtime_ms else ""
    copies = _number(query, "copies", 0)
    return Content(
        name, size_bytes, origin, mtime_ms * 1_000_000, _number(query, "offset", 0), copies or None,
        folder, keeps_both=query.get("replace") != "yes",
    )  # fmt: skip


def _path(content: Content) -> str:
    return f"{content.folder}/{content.name}".lstrip("/")


def _number(query: Mapping[str, str], name: str, default: int | None) -> int:
    text = query.get(name, "")
    if not text and default is not None:
        return default
    if not text.isascii() or not text.isdigit() or len(text) > 18:
        raise UsageError(f"{name} = {text[:40]!r}: must be a whole number. Nothing was stored")
    return int(text)


def _base_name(name: str) -> str:
    """Return the name in the pool for what a browser sends, which may be a path."""
    return FORBIDDEN_IN_NAMES.sub("_", escape_typed(name.rpartition("/")[2]))[:255] or "upload"
