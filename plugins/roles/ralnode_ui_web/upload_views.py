"""The upload routes, which stream a request's body into the node with bounded memory.

The page's script and other programs send a raw PUT, which can resume at an offset. Browsers without JavaScript send a
multipart form with one file, which `multipart.py` parses. Both wait their turn in `upload_slots.py`.

The script repeats an upload until it gets an answer, perhaps from another machine. For that it adds to the query:

    id          a random name for the file's upload; see `upload_attempts.py`. Its bytes resume only under the same id
    since_ms    the value from the first answer of the GET; see `NodeApi.add`. The script leaves it out of a GET as long
                as no attempt can have been stored
    kind        `folder` for an empty folder, which has no body and gets no receipt

`upload_folders.py` describes further parameters. If the upload's folder has been moved, an answer names it as `moved_to`.

Each answer names the node's process in the header `Ralnode-Instance`. A new value means a restart or a change of
machine. The script then repeats the GET for its latest uploads, and adds their receipts from the answers to the PUTs:
`version`, `root`, and the file's name as `stored_as`. The answer `is_there` says that the file need not be sent again;
see `upload_receipts.py`.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import asdict, replace
from functools import wraps
from typing import Any, Final, TypeAlias, cast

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
from ralnode.dag import cid
from ralnode.internal.entrances.repeated_uploads import ReadsLatestVersions
from ralnode.serving.http_refusals import log_refusal
from ralnode.util.filenames import FORBIDDEN_IN_NAMES, escape_typed, is_equivalent
from ralnode.util.folders import joined
from ralnode.util.quantities import format_size
from ralnode.util.wall_clock import wall_ms
from ralnode_ui_web.bounds import DRAIN_BYTES_MAX, DRAIN_SECONDS_MAX, UPLOAD_QUEUE_SECONDS, UPLOAD_STALL_SECONDS
from ralnode_ui_web.hashing import digest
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
from ralnode_ui_web.upload_attempts import Attempt, Attempts
from ralnode_ui_web.upload_folders import UploadFolder, locate, needed_folder
from ralnode_ui_web.upload_receipts import Receipt, Receipts, is_needed_again
from ralnode_ui_web.upload_slots import UploadSlots
from ralnode_ui_web.visitors import Visitor

_FOLDER: Final = "there is a folder called {}. Nothing was stored. Give the file another name"
_REFUSAL_SECONDS: Final = 120.0
"""A browser whose upload was cut off asks for the reason within this time."""
_BOTH: Final = "Another file is called {}, so this one is kept as {}."
_CHANGED: Final = "{} was changed or moved during the upload, so this one is kept as {}."
_UNFIT: Final = "The pool cannot store the name {!r}, so this one is kept as {}."
_BUSY: Final = ErrorReply(
    503, "other uploads are running; try again", {"Retry-After": "1"}, "UnavailableError", UnavailableError.exit_code
)
_CHECKED_BYTES_MIN: Final = 1_000_000
"""The script sends a smaller file in any case, since that costs little more than checking whether it is needed."""

_Handler: TypeAlias = Callable[[Request], Awaitable[Response]]


class _BusyError(UnavailableError):
    """An upload has waited in vain for a slot."""


class UploadViews(Views):
    """The routes /actions/upload and /api/v1/upload."""

    def __init__(self, node: NodeApi, replies: Replies) -> None:
        super().__init__(node, replies)
        self._slots = UploadSlots()
        self._attempts = Attempts()
        self._receipts = Receipts()
        self._instance = secrets.token_hex(8)
        """A value from which the script learns that the node was restarted, or that another machine answers."""
        self._refusals: dict[tuple[str, int, int], tuple[float, RalnodeError]] = {}
        """An expiry time and the reason for each upload that was refused halfway. The key is its path, size and
        date.
        """

    def routes(self) -> list[Route]:
        offset, put = self._with_instance(self.offset), self._with_instance(self.put)
        return [
            *(Route(path, offset, methods=["GET"]) for path in ("/actions/upload", "/api/v1/upload")),
            *(Route(path, put, methods=["PUT"]) for path in ("/actions/upload", "/api/v1/upload")),
            Route("/actions/upload", self.form, methods=["POST"]),
        ]

    def _with_instance(self, handler: _Handler) -> _Handler:
        """Wrap a handler, so that its answers and its refusals name this process."""

        @wraps(handler)
        async def answer(request: Request) -> Response:
            try:
                response = await handler(request)
            except RalnodeError as error:
                response = self._replies.error_reply(request, error_reply_of(redacted(request, error)))
            response.headers["Ralnode-Instance"] = self._instance
            return response

        return answer

    async def offset(self, request: Request) -> Response:
        """Return how much of the caller's interrupted upload is here (`offset`).

        Takes the query of the PUT. `refusal` says why the PUT would be refused. An upload is recognised only by its
        path, `size` and `mtime_ms`, so resume only if the file has not changed. `is_there` is always false, except in
        answers to the page's own script.
        """
        query, person = request.query_params, _person(request.state.who)
        if not (upload_id := query.get("id")):
            return as_json(await self._progress(request, _content(query, person)))
        if query.get("watch") == "yes":
            return as_json({"state": self._attempts.state_of(person, upload_id)})
        async with self._attempts.begin(person, upload_id):
            asked = _content(query, person)
            asked_ms = wall_ms()
            folder = await _locate(request, asked)
            content = asked._replace(folder=folder.path)
            if _since_ms(request) is None:
                self._receipts.note_unstored(content.origin)
            receipt = self._receipts.get(content.origin) or await _presented_receipt(request, content)
            if receipt is not None and not await is_needed_again(self._node, receipt):
                return as_json({"offset": content.size_bytes, "refusal": "", "is_there": True, **asdict(receipt)})
            await needed_folder(request, folder)
            since_ms = await _last_change_ms(request, content)
            progress = await self._progress(request, content) if content.size_bytes >= _CHECKED_BYTES_MIN else {}
            begun_ms = None if folder.mark is None else asked_ms
            place = {"base": folder.base, "begun_ms": begun_ms, **_moved_to(asked.folder, folder.path)}
            return as_json({**progress, "since_ms": since_ms, **place})

    async def _progress(self, request: Request, content: Content) -> Mapping[str, Any]:
        offset = await node_of(request).resume_offset(content)
        try:
            await self._check_rest(request, content, offset)
        except (StorageFullError, UnavailableError, RefusedError) as error:
            if request.query_params.get("id"):  # the status tells the script whether to try again
                raise
            log_refusal(error_reply_of(error).status, str(error))
            return {"offset": offset, "refusal": str(redacted(request, error)), "is_there": False}
        return {"offset": offset, "refusal": "", "is_there": False}

    async def put(self, request: Request) -> Response:
        """Store the body as the file `name` in `folder`.

        Needs Content-Length. Takes `copies`, `mtime_ms` and `replace=yes`; to resume, also the whole `size` and the
        body's `offset`. Answers 201 with `root`, `name`, `size_bytes`, `leaf_count` and `note`.
        Setting `copies` and replacing a file need the scope `admin`.
        """
        length = request.headers.get("content-length", "")
        if not length.isdigit():
            return self._replies.error_reply(request, ErrorReply(411, "The request needs a Content-Length."))
        query, content = request.query_params, None
        async with self._attempts.begin(_person(request.state.who), query.get("id", "")) as attempt:
            pieces = _pieces(request, attempt)
            try:
                default_size_bytes = _number(query, "offset", 0) + int(length)
                content = _content({"size": str(default_size_bytes), **query}, attempt.person)
                if query.get("kind") == "folder":
                    return as_json(await _add_folder(request, content), 201)
                answer = await self._add(request, attempt, content, pieces)
                answer = {**answer, "note": answer["note"] or _unfit_note(query, content, answer["name"])}
                if query.get("id") and not request.state.who.only_adds:
                    receipt, replaced_root = await _receipt_of(self._node, answer)
                    self._receipts.note_stored(content.origin, receipt)
                    answer = {**answer, "version": receipt.version, "replaced_root": replaced_root}
            except RalnodeError as error:
                if not await _drain(pieces) and content is not None and isinstance(error, StorageFullError):
                    now = time.monotonic()
                    self._refusals = {key: each for key, each in self._refusals.items() if each[0] > now}
                    self._refusals[_refusal_key(content)] = now + _REFUSAL_SECONDS, error.with_traceback(None)
                return self._failure(request, attempt, error)
        return as_json(answer, 201)

    async def form(self, request: Request) -> Response:
        """Store the one file of a multipart form, for browsers without JavaScript."""
        attempt = Attempt(_person(request.state.who))
        pieces = _pieces(request, attempt)
        try:
            return await self._form(request, attempt, pieces)
        except RalnodeError as error:
            await _drain(pieces)
            return self._failure(request, attempt, error)

    def _failure(self, request: Request, attempt: Attempt, error: RalnodeError) -> Response:
        """Return the answer to a failed upload. It has a Retry-After header if another attempt may succeed."""
        reply = _BUSY if isinstance(error, _BusyError) else error_reply_of(redacted(request, error))
        if attempt.is_interrupted:
            reply = replace(reply, headers={"Retry-After": "1", "Connection": "close"})
        return self._replies.error_reply(request, reply)

    async def _form(self, request: Request, attempt: Attempt, pieces: AsyncIterator[bytes]) -> Response:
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
            added = await self._add(request, attempt, _content(query, attempt.person), _only_file(reader))
            if wants_json(request):
                return as_json({"added": [added]}, 201)
            request.state.who.flash(
                added["note"] or f"Added {added['name']} ({format_size(int(added['size_bytes']))})."
            )
            return go_to(fields.get("back", "/files"))
        raise UsageError("no file was chosen. Nothing was stored")

    async def _check_rest(self, request: Request, content: Content, offset: int) -> None:
        """Raise the error with which the node would refuse the rest of an upload. To find out, begin the write and
        abort it before its first byte.

        A lack of room may show only while content arrives. If the last attempt failed in that way, raise its error,
        once.
        """
        until, error = self._refusals.pop(_refusal_key(content), (0.0, None))
        if error and time.monotonic() < until:
            raise error
        _check_allowed(request.state.who, content, await self._stat_or_none(request, _path(content)))
        with suppress(EOFError):
            await node_of(request).tree.stage(
                _no_content(), is_part=True, path=_path(content), size_bytes=content.size_bytes - offset
            )

    async def _stat_or_none(self, request: Request, path: str) -> Item | None:
        """Return the item at a path, or None."""
        try:
            return await node_of(request).tree.stat(path)
        except NotFoundError:
            return None

    async def _add(
        self, request: Request, attempt: Attempt, asked: Content, pieces: AsyncIterator[bytes]
    ) -> Mapping[str, Any]:
        ticket = self._slots.enter(attempt.person)
        try:
            await _await_slot(attempt, ticket.admitted)
            folder = await _locate(request, asked)
            content = asked._replace(folder=folder.path)
            _check_allowed(request.state.who, content, await self._stat_or_none(request, _path(content)))
            if request.state.who.only_adds:  # another file may take the name during the upload
                content = content._replace(keeps_both=True)
            conditions = await _conditions(request, folder)
            if "since_ms" in conditions:
                conditions["may_be_repeat"] = self._receipts.may_be_stored(content.origin)
            added = await node_of(request).add(content, pieces, **conditions)
        finally:
            self._slots.leave(ticket)
        node_of(request).note(
            "info", f"{request.state.who.name}: added {added['name']} ({format_size(int(added['size_bytes']))})"
        )
        name = _base_name(added["name"])
        note = _BOTH if content.keeps_both else _CHANGED
        added = {**added, **_moved_to(asked.folder, added["name"].rpartition("/")[0])}
        return {**added, "note": "" if is_equivalent(name, content.name) else note.format(content.name, name)}


async def _add_folder(request: Request, asked: Content) -> Mapping[str, str]:
    folder, tree = await _locate(request, asked), node_of(request).tree
    await needed_folder(request, folder)
    if not request.state.who.may_write_in(folder.path):
        raise ForbiddenError("you may not make a folder here. Nothing was stored")
    made = await tree.make_folder(await tree.resolve(_path(asked._replace(folder=folder.path))))
    note = _unfit_note(request.query_params, asked, made.path)
    return {"name": made.path, "note": note, **_moved_to(asked.folder, folder.path)}


def _unfit_note(query: Mapping[str, str], content: Content, stored_path: str) -> str:
    """Return the note for an upload whose path `_content` had to change, or ""."""
    sent = joined(query.get("folder", "").strip("/"), query.get("name", "").rpartition("/")[2])
    return "" if sent == _path(content) or not query.get("name") else _UNFIT.format(sent, stored_path)


def _person(who: Visitor) -> str:
    """Return the name under which a visitor queues. People who share a password are told apart by their addresses."""
    return who.user_name or f"{who.name} at {who.address}"


async def _await_slot(attempt: Attempt, admitted: asyncio.Event) -> None:
    attempt.state = "queued"
    try:
        async with attempt.timeout(UPLOAD_QUEUE_SECONDS):
            await admitted.wait()
    except TimeoutError:
        raise _BusyError(_BUSY.text) from None
    attempt.state = "running"


async def _locate(request: Request, content: Content) -> UploadFolder:
    query = request.query_params
    shown_ms, begun_ms = (_number(query, name, None) if query.get(name) else None for name in ("shown_ms", "begun_ms"))
    return await locate(request, content.folder, escape_typed(query.get("base", "").strip("/")), shown_ms, begun_ms)


def _moved_to(asked: str, present: str) -> dict[str, str]:
    return {} if is_equivalent(asked, present) else {"moved_to": present}


def _since_ms(request: Request) -> int | None:
    if "since_ms" not in request.query_params:
        return None
    if request.state.who.only_adds:  # the answer would confirm the content of a deleted file
        raise ForbiddenError("a key that only adds cannot use since_ms. Nothing was stored")
    return _number(request.query_params, "since_ms", None)


async def _conditions(request: Request, folder: UploadFolder) -> dict[str, Any]:
    """Return the keywords of `FollowsUploads.add` that the request asks for."""
    user = request.state.who.user
    conditions = {
        "since_ms": _since_ms(request),
        "needed_folder": await needed_folder(request, folder),
        "mark": folder.mark,
        "user_id": user.id if user else None,
    }
    return {name: value for name, value in conditions.items() if value is not None}


async def _last_change_ms(request: Request, content: Content) -> int:
    """Return the value for `since_ms`. It comes from the versions, since the machines' clocks may differ."""
    tree, latest_ms = cast("ReadsLatestVersions", node_of(request).tree), 0
    paths = numbered_paths(await _readable_path(request, content))
    while versions := await tree.latest_two(next(paths)):
        latest_ms = max(latest_ms, *(each.item.written_ms for each in versions))
    return latest_ms


async def _receipt_of(node: NodeApi, added: Mapping[str, Any]) -> tuple[Receipt, str]:
    """Return the receipt for the answer to a PUT, and the CID of the content that the upload has replaced, or "".

    The receipt has no version id if that version has been erased already.
    """
    root = cid.parse(added["root"])
    steps = iter(await cast("ReadsLatestVersions", node.tree).latest_two(added["name"], root))
    stored, previous = next(steps, None), next(steps, None)
    receipt = Receipt(added["name"], added["root"], stored.item.version if stored else "", added["note"])
    if previous is None or previous.is_deletion:
        return receipt, ""
    return receipt, cid.to_text(previous.item.cid)


async def _presented_receipt(request: Request, content: Content) -> Receipt | None:
    """Return the receipt in a query, or None. Raises ForbiddenError if the visitor may not read its file."""
    query = request.query_params
    if "version" not in query:
        return None
    stored = content._replace(name=_base_name(query.get("stored_as", "")))
    return Receipt(await _readable_path(request, stored), query.get("root", ""), query["version"])


async def _readable_path(request: Request, content: Content) -> str:
    """Return the stored spelling of an upload's path. Raises ForbiddenError if the visitor may not read it."""
    path = await node_of(request).tree.resolve(_path(content))
    if not request.state.who.grant.may_read(path):  # a key that only adds must not learn of deleted files
        raise ForbiddenError("you may not read this folder. Nothing was stored")
    return path


def _check_allowed(who: Visitor, content: Content, existing: Item | None) -> None:
    """Raise RefusedError if this visitor may not make this upload. `existing` is the item that is at its path now."""
    if existing and existing.is_folder:
        raise RefusedError(_FOLDER.format(content.name))
    if who.only_adds and existing and not content.keeps_both:
        raise ForbiddenError(f"replacing {content.name} needs a key with the scope admin. Nothing was stored")
    if who.only_adds and content.copies is not None:  # the setting would also govern the trash and later files there
        raise ForbiddenError("setting copies needs a key with the scope admin; leave copies out. Nothing was stored")


def _refusal_key(content: Content) -> tuple[str, int, int]:
    return _path(content), content.size_bytes, content.mtime_ns


async def _only_file(reader: MultipartReader) -> AsyncIterator[bytes]:
    """Yield the content of the form's file. It must be the last part, because its size is computed from the length of
    the whole body.
    """
    async for piece in reader.read():
        yield piece
    if await reader.next_part() is not None:
        raise UsageError("a form without JavaScript takes one file at a time. Nothing was added")


async def _pieces(request: Request, attempt: Attempt) -> AsyncIterator[bytes]:
    """Yield the request body as it arrives. Raises UsageError if it is cut off or stalls."""
    stream = request.stream()
    while True:
        try:
            async with attempt.timeout(UPLOAD_STALL_SECONDS):
                piece = await anext(stream, None)
        except ClientDisconnect:
            attempt.is_interrupted = True
            raise UsageError("the connection was lost. The file was not added; you can continue the upload") from None
        except TimeoutError:
            attempt.is_interrupted = True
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


def _content(query: Mapping[str, str], person: str) -> Content:
    """Build the description of an upload from its query parameters. Raises UsageError for a missing size or an invalid
    number.

    The origin names the upload's checkpoints. It depends on the person and on the id, so that no upload resumes the
    bytes of another.
    """
    name, folder = _base_name(query.get("name", "")), escape_typed(query.get("folder", "").strip("/"))
    size_bytes, mtime_ms = _number(query, "size", None), _number(query, "mtime_ms", 0)
    upload_id = query.get("id", "")
    origin = ""
    if upload_id or mtime_ms:
        identity = repr((person, upload_id, folder, name, size_bytes, mtime_ms))
        origin = f"upload {digest(identity)}/file"  # checkpoints are grouped by the folder in their origin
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
