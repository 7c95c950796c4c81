"""The middleware that checks every request to the page before it reaches a route.

`Guard` checks the Host header, identifies the visitor, checks the origin of changes and the visitor's rights, and reads
forms with limits on size and time. It adds security headers to every response. `route_rights.py` says
what each route needs.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final
from urllib.parse import parse_qsl

from starlette.applications import Starlette
from starlette.datastructures import MutableHeaders
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Match, Mount, Route
from starlette.types import Message, Receive, Scope, Send

from ralnode.api import NodeApi, RalnodeError, RefusedError, UsageError
from ralnode.api.access import Right
from ralnode.internal.entrances.catching_up import wait_until_caught_up
from ralnode.internal.entrances.http_caching import NO_CACHE
from ralnode.serving.http_refusals import note_identity, note_target
from ralnode.util.acting_user import act_as
from ralnode_ui_web.bounds import BODY_BYTES_MAX, BODY_SECONDS_MAX, FIELDS_MAX
from ralnode_ui_web.confined_node import ConfinedNode
from ralnode_ui_web.hosts import Hosts
from ralnode_ui_web.replies import ErrorReply, Replies, error_reply_of
from ralnode_ui_web.route_rights import Need, must_wait, need_of_request
from ralnode_ui_web.submissions import Submissions
from ralnode_ui_web.visitors import Authenticator, Visitor
from ralnode_ui_web.zones import adopt_zone

HEADERS: Final = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; media-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    # With no-referrer, browsers would send `Origin: null` for the page's own forms.
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Permissions-Policy": "camera=(), geolocation=(), microphone=()",
}
SHARED: Final = "/s/"
"""The prefix of shared links, which need no sign-in. `link_views.py` checks the secret that follows it. That secret
must not reach a log or another site.
"""
LINK_COOKIE: Final = "ralnode-link"
"""The cookie that proves the password of a shared link."""
_FOR_SHARED: Final = HEADERS | {"Referrer-Policy": "no-referrer", "X-Robots-Tag": "noindex"}
_UPLOADS: Final = frozenset({"/actions/upload", "/api/v1/upload"})
_STREAMS: Final = frozenset({"/live"})
"""The paths of long-lived responses, which must end when the visitor's session ends."""
_SAFE: Final = ("GET", "HEAD")
_LOG: Final = logging.getLogger("ralnode.ui web")


class BodyError(Exception):
    """A request body is refused, with this HTTP status. Nothing was changed."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


@dataclass(frozen=True, slots=True)
class Form:
    """The fields of a form or JSON body. A name may have several values: `text` returns the first, and `texts` all."""

    fields: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def text(self, name: str, default: str = "") -> str:
        return (self.fields.get(name) or (default,))[0]

    def texts(self, name: str) -> tuple[str, ...]:
        return self.fields.get(name, ())


async def read_body(receive: Receive, announced: str | None) -> bytes:
    """Read a whole request body. `announced` is the Content-Length header. Raises BodyError if the body is too large,
    too slow or cut off.
    """
    if announced is not None and (not announced.isdigit() or int(announced) > BODY_BYTES_MAX):
        raise BodyError(413, f"A form can have at most {BODY_BYTES_MAX:,} bytes.")
    body = bytearray()
    try:
        async with asyncio.timeout(BODY_SECONDS_MAX):
            while True:
                message = await receive()
                if message["type"] == "http.disconnect":
                    raise BodyError(400, "The connection was lost.")
                body += message.get("body", b"")
                if len(body) > BODY_BYTES_MAX:
                    raise BodyError(413, f"A form can have at most {BODY_BYTES_MAX:,} bytes.")
                if not message.get("more_body", False):
                    return bytes(body)
    except TimeoutError:
        raise BodyError(408, f"The form did not arrive within {BODY_SECONDS_MAX:.0f} s.") from None


def parse_form(body: bytes) -> Form:
    """Parse a URL-encoded form. Raises BodyError if it is malformed or has too many fields."""
    try:
        pairs = parse_qsl(body.decode("ascii"), keep_blank_values=True, max_num_fields=FIELDS_MAX, errors="strict")
    except ValueError as error:
        raise BodyError(400, f"The form cannot be read: {error}") from error
    return Form({name: tuple(value for each, value in pairs if each == name) for name, _value in pairs})


def parse_json(body: bytes) -> Form:
    """Parse a JSON object into a form. Strings, numbers, booleans and lists of these become text values. Raises
    BodyError if the body is not a JSON object, and UsageError for any other value.
    """
    try:
        table = json.loads(body or b"{}")
    except (ValueError, RecursionError) as error:
        raise BodyError(400, f"The JSON cannot be read: {error}") from error
    if not isinstance(table, dict):
        raise BodyError(400, "The JSON must be an object.")
    return Form(
        {name: tuple(map(_text, value if isinstance(value, list) else [value])) for name, value in table.items()}
    )


def _text(value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, (str, int, float)):
        return str(value)
    raise UsageError(f"{str(value)[:80]!r} is neither text nor number. Nothing was changed")


def parse_number(text: str, name: str, least: int, most: int) -> int:
    """Parse the query parameter `name` as a whole number. Raises UsageError unless it is from `least` to `most`."""
    if not text.isascii() or not text.isdigit() or len(text) > 12 or not least <= int(text) <= most:
        raise UsageError(f"{name} = {text[:40]!r}: must be a number from {least:,} to {most:,}")
    return int(text)


def log_failure(request: Request, error: Exception) -> None:
    """Log an exception that no route has handled. An expected error in the middle of a response is only a warning: the
    response is cut off so that the client notices.
    """
    reason = error.__cause__ if isinstance(error, RuntimeError) else error  # Starlette wraps errors after the headers
    if request.state.has_answer_begun and isinstance(reason, (RalnodeError, OSError)):
        target = "a shared link" if request.url.path.startswith(SHARED) else request.url.path[:200]
        _LOG.warning("the answer to %s was cut off: %s", target, reason)
    else:
        _LOG.error("internal error in the status page", exc_info=error)


class Guard:
    """The ASGI middleware in front of all routes. It sets `request.state.who` to the visitor, `request.state.node`
    to the node as that visitor may use it, and `request.state.form` to the fields of a change.

    Against cross-site request forgery, a change without an API token must have this site as its `Origin`. Browsers set
    that header and no page can forge it, so forms need no CSRF token.
    """

    def __init__(
        self,
        app: Starlette,
        node: NodeApi,
        auth: Authenticator,
        hosts: Hosts,
        replies: Replies,
        figures: Mapping[str, Callable[[Request], Awaitable[Response]]],
    ) -> None:
        """`figures` has the handlers, by path, that answer a visitor who may see only health and figures."""
        self._app = app
        self._submissions = Submissions(app, replies)
        self._routes = [route for route in app.routes if isinstance(route, (Route, Mount))]
        self._node = node
        self._auth = auth
        self._hosts = hosts
        self._replies = replies
        self._figures = figures

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        connection = _GuardedConnection(self._auth, scope, receive, send)
        request = Request(scope)
        request.state.who = Visitor("somebody", "")
        request.state.form = Form()
        adopt_zone(request.cookies)
        is_write = request.method not in _SAFE or scope["path"] in _UPLOADS  # an upload asks first whether it fits
        note_target(partial(_logged_target, self._routes, request), is_write=is_write)
        try:
            refusal = await self._check(request, connection)
        except BodyError as error:
            refusal = ErrorReply(error.status, str(error), {"Connection": "close"})
        except RalnodeError as error:
            refusal = error_reply_of(error)
        if refusal is None:
            await self._submissions(scope, connection.receive, connection.send)
        else:
            answer = self._replies.error_reply(request, refusal) if isinstance(refusal, ErrorReply) else refusal
            await answer(scope, receive, connection.send)

    async def _check(self, request: Request, connection: _GuardedConnection) -> Any:
        """Return None if the request may pass, or else the `ErrorReply` or the answer to send instead."""
        method = request.method
        if not self._hosts.is_ours(request.headers.get("host", "")):
            text = "ralnode does not accept this host name. Use the IP address, or add the name to [ui.web] hosts."
            return ErrorReply(421, text, links=())
        if method not in (*_SAFE, "POST", "PUT"):
            return ErrorReply(405, "Only GET, HEAD, POST and PUT.", {"Allow": "GET, HEAD, POST, PUT"})
        need = need_of_request(self._routes, request.scope)
        if must_wait(need, request.scope["path"]):
            await wait_until_caught_up(self._node)
        try:
            await self._auth.resume(request.scope)
        except RalnodeError:
            if need is not Need.NOTHING:  # a cookie that cannot be checked must not keep its browser from signing in
                raise
        who = self._auth.recognise(request.scope)
        if who is None:
            return ErrorReply(401, "This key does not exist or has expired.", {"WWW-Authenticate": "Bearer"})
        is_link = request.scope["path"].startswith(SHARED)
        if is_link:  # only the link's own secret counts, so neither a session nor a forged request can add to it
            who = Visitor(f"a visitor at {who.address}", who.address)
        request.state.who = connection.who = who
        note_identity(who.identity)
        act_as("" if who.by_token else who.user_name)
        request.state.node = self._node_for(who, request)
        if method not in _SAFE and not (who.by_token or is_link) and (text := self._cross_site_reason(request)):
            return ErrorReply(403, f"{text} Nothing was changed.")
        if who.sees_only_figures and method in _SAFE and request.scope["path"] in self._figures:
            return await self._figures[request.scope["path"]](request)
        is_form = method not in _SAFE and request.scope["path"] not in _UPLOADS  # upload_views.py takes those bodies
        if is_form and (
            answer := await _take_body(request, connection.receive) or self._submissions.repetition(request)
        ):
            return answer
        return None if need.is_met_by(who.grant) else self._refuse(request, who)

    def _node_for(self, who: Visitor, request: Request) -> NodeApi | ConfinedNode:
        """Return the node for a visitor's routes. Only a grant that extends to the whole pool gets the real one."""
        if who.grant.has(Right.STATUS) or who.grant.has(Right.UPLOAD):
            return self._node
        return ConfinedNode(
            self._node,
            who.grant,
            who.user_name,
            request.cookies.get(LINK_COOKIE, ""),
            lambda: self._auth.is_revoked(who),
        )

    def _refuse(self, request: Request, who: Visitor) -> ErrorReply | Response:
        """Return the answer to a visitor whose grant does not reach a route."""
        if who.by_token:
            return ErrorReply(403, "This key does not have permission for that.")
        if who.user is not None:
            return ErrorReply(403, f"You are signed in as {who.user.name}, who may not do that. Ask an admin.")
        if who.is_signed_in:
            links = (("/sign-in?again", "Sign in as an admin"), ("/files", "Back to your files"))
            return ErrorReply(403, "Only an admin can do that, and you are signed in as a viewer.", links=links)
        return self._replies.sign_in_first(request)

    def _cross_site_reason(self, request: Request) -> str:
        """Return the reason why a request does not come from this site's own pages, or "" if it does."""
        headers = request.headers
        origin = headers.get("origin") or headers.get("referer", "")
        if not origin or not self._hosts.is_from_us(origin, headers.get("host", ""), request.url.scheme):
            return "This came from another page (its Origin is not this one)."
        is_same = headers.get("sec-fetch-site", "same-origin") in ("same-origin", "none")
        return "" if is_same else "This came from another site."


async def _take_body(request: Request, receive: Receive) -> ErrorReply | None:
    """Parse a form or JSON body into `request.state.form`. Return a `ErrorReply` for any other content type. Raises
    BodyError for a bad body.
    """
    kind = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    body = await read_body(receive, request.headers.get("content-length"))
    if body and kind not in _PARSERS:
        return ErrorReply(415, f"Send a form or JSON ({', '.join(_PARSERS)}).")
    request.state.form = _PARSERS[kind](body) if kind in _PARSERS else Form()
    return None


_PARSERS: Final = {"application/x-www-form-urlencoded": parse_form, "application/json": parse_json}


class _GuardedConnection:
    """The wrapper around one request's ASGI `receive` and `send`. It adds the security headers, and ends a live
    stream when its session ends. It also cuts off the uploads and downloads of a user who has lost a right.
    """

    def __init__(self, auth: Authenticator, scope: Scope, receive: Receive, send: Send) -> None:
        self.who: Visitor | None = None
        self._auth = auth
        self._state = Request(scope).state
        self._state.has_answer_begun = False
        self._receive = receive
        self._send = send
        self._is_stream = scope["path"] in _STREAMS
        self._headers = _FOR_SHARED if scope["path"].startswith(SHARED) else HEADERS
        self._ended = asyncio.Event()

    async def receive(self) -> Message:
        if not self._is_stream:
            message = await self._receive()
            return {"type": "http.disconnect"} if self._is_revoked() else message
        real, ended = asyncio.ensure_future(self._receive()), asyncio.ensure_future(self._ended.wait())
        try:
            await asyncio.wait((real, ended), return_when=asyncio.FIRST_COMPLETED)
            return real.result() if real.done() else {"type": "http.disconnect"}
        finally:
            for task in (real, ended):
                task.cancel()
            await asyncio.gather(real, ended, return_exceptions=True)

    def _is_revoked(self) -> bool:
        return self.who is not None and self._auth.is_revoked(self.who)

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self._state.has_answer_begun = True
            headers = MutableHeaders(scope=message)
            for name, value in self._headers.items():
                headers.setdefault(name, value)
            headers.setdefault("Cache-Control", NO_CACHE)
        if self._ended.is_set():
            return
        if self._is_stream and self.who is not None and (self._is_revoked() or not self._auth.is_live(self.who)):
            self._ended.set()
            message = {"type": "http.response.body", "body": b"", "more_body": False}
        if message.get("more_body") and self._is_revoked():
            raise RefusedError("the user has lost the right to this download")
        await self._send(message)


def _logged_target(routes: Sequence[Route | Mount], request: Request) -> str:
    """Return a request's path for the log, without secrets and user names. An upload's file is added to it."""
    path: str = request.scope["path"]
    for prefix in (SHARED, "/account/users/"):
        if path.startswith(prefix):
            return f"{prefix}…"
    scope = {**request.scope, "root_path": ""}
    if all(route.matches(scope)[0] is Match.NONE for route in routes):
        return "an unknown address"  # it may be a damaged link
    query = request.query_params
    if path.endswith("/upload") and "name" in query:
        file = f"{query.get('folder', '')}/{query['name']}".lstrip("/")
        return f"{path} ({file})"
    return path
