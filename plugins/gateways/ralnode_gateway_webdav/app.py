"""The WebDAV gateway's ASGI application, which `server.py` serves.

It authenticates each request (`credentials.py`), resolves the path, and checks the grant of the key or
user. It then calls the method's handler in `read_methods.py` or `write_methods.py`, and turns errors into HTTP statuses.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final
from urllib.parse import quote

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse, Response
from starlette.types import Receive, Scope, Send

from ralnode.api import (
    BadNameError,
    ChangedError,
    NodeApi,
    NotFoundError,
    OccupiedError,
    RalnodeError,
    RefusedError,
    StorageFullError,
    UnavailableError,
    UsageError,
)
from ralnode.api.access import Grant, User
from ralnode.api.httpbody import Body, BrokenOffError
from ralnode.api.httprange import UnsatisfiableError
from ralnode.internal.entrances.catching_up import wait_until_caught_up
from ralnode.internal.entrances.reverse_proxy import is_proxied, prefix_of
from ralnode.serving.http_refusals import log_refusal, note_identity
from ralnode.util.acting_user import act_as
from ralnode.util.sockets import unmapped
from ralnode_gateway_webdav.call import Call, path_of
from ralnode_gateway_webdav.credentials import Credentials, identity_of
from ralnode_gateway_webdav.documents import DavError, error
from ralnode_gateway_webdav.locks import Locks
from ralnode_gateway_webdav.read_methods import XML, ReadMethods
from ralnode_gateway_webdav.spelling import path_to_find, path_to_write
from ralnode_gateway_webdav.write_methods import WriteMethods

READS: Final = ("GET", "HEAD", "PROPFIND")
_STATUSES: Final[tuple[tuple[type[RalnodeError], int], ...]] = (
    (NotFoundError, 404),
    (BadNameError, 400),
    (ChangedError, 412),
    (OccupiedError, 409),
    (StorageFullError, 507),
    (RefusedError, 403),
    (UsageError, 400),
    (UnavailableError, 503),
)
"""The HTTP status for each class of ralnode error. The first class that matches is used."""
_Method = Callable[[Call], Awaitable[Response]]


class WebdavApp:
    """The ASGI application. It owns the lock table, for which `clock` gives the time in seconds."""

    def __init__(self, node: NodeApi, log: logging.Logger, clock: Callable[[], float]) -> None:
        self._node = node
        self._log = log
        self._credentials = Credentials(node, clock)
        self._locks = Locks(clock)
        reading, writing = ReadMethods(node, self._locks), WriteMethods(node, self._locks)
        self._methods: Final[dict[str, _Method]] = {
            "GET": reading.get, "HEAD": reading.get, "PROPFIND": reading.propfind, "PUT": writing.put,
            "PROPPATCH": writing.proppatch, "MKCOL": writing.mkcol, "DELETE": writing.delete, "COPY": writing.copy_or_move,
            "MOVE": writing.copy_or_move, "LOCK": writing.lock, "UNLOCK": writing.unlock,
        }  # fmt: skip
        self._allow = ", ".join(["OPTIONS", *self._methods])

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        headers = Headers(scope=scope)
        body = Body(receive, headers)
        try:
            await body.answer(await self._answer(scope, headers, body), scope, send)
        except BrokenOffError as gone:
            self._log.info("%s %s: %s. Nothing was changed", scope["method"], scope["path"][:200], gone)
        except RalnodeError as failed:  # returning before the end closes the connection, so that the client notices
            self._log.warning("%s %s was cut off: %s", scope["method"], scope["path"][:200], failed)
        except Exception:  # the server would log nothing
            self._log.exception("the answer to %s %s failed", scope["method"], scope["path"][:200])
            raise

    async def _answer(self, scope: Scope, headers: Headers, body: Body) -> Response:
        method = scope["method"]
        if method == "OPTIONS":  # clients send this before they authenticate
            return Response(headers={"dav": "1, 2", "allow": self._allow, "ms-author-via": "DAV"})
        client = None
        try:
            await wait_until_caught_up(self._node)
            address = unmapped((scope.get("client") or ("", 0))[0])
            client = await self._credentials.identify(headers.get("authorization", ""), address)
            if client is None:
                log_refusal(401, self._credentials.explain_failure(headers.get("authorization", "")))
                challenge = {"www-authenticate": 'Basic realm="ralnode", charset="UTF-8"'}
                return PlainTextResponse("The password is missing or wrong.\n", 401, challenge)
            note_identity(identity_of(client))
            act_as(client.name if isinstance(client, User) else "")  # a key may be in anybody's hands
            if method not in self._methods:
                return PlainTextResponse("There is no such method.\n", 405, {"allow": self._allow})
            target = scope["raw_path"].decode("latin-1")
            path = path_of(target)
            call = Call(method, path, headers, body, client, is_proxied(scope), prefix_of(scope), target.endswith("/"))
            path = await self._stored_path(call)
            if scope["query_string"] and method not in READS:
                raise DavError(400, "a name with ? must be encoded. Nothing was changed")
            if not call.grant.sees(path):
                # A phone that was given the wrong folder ends here, so this 404 is no routine answer.
                log_refusal("hidden", f"this path is outside the folders of {client.name}, so the answer was 404")
                raise DavError(404, "there is no such file or folder")
            if method == "MKCOL" and _is_always_shown(call.grant, path):
                raise DavError(405, "there is a folder with this name already")
            if method not in (*READS, "COPY", "MOVE") and not call.grant.may_write(path):
                raise DavError(403, f"{client.name} may not change that")
            return await self._methods[method](replace(call, path=path))
        except DavError as refused:
            if refused.condition:
                log_refusal(refused.status, str(refused))
                return Response(error(refused.condition), refused.status, media_type=XML)
            return _text_response(refused.status, str(refused))
        except UnsatisfiableError as outside:
            answer = _text_response(416, str(outside))
            answer.headers["content-range"] = f"bytes */{outside.size_bytes}"
            return answer
        except RalnodeError as failed:
            status = next((status for kind, status in _STATUSES if isinstance(failed, kind)), 500)
            if status == 500:
                self._log.warning("%s %s: %s", method, quote(scope["path"][:200]), failed)
            return _text_response(status, str(client.grant.redact(failed) if client else failed))
        except BrokenOffError:
            raise
        except Exception:
            self._log.exception("a WebDAV request failed: %s %s", method, scope["path"][:200])
            return _text_response(500, "This is a bug of ralnode; the log of the node has more")

    async def _stored_path(self, call: Call) -> str:
        if call.method in ("PUT", "MKCOL"):
            return await path_to_write(self._node.tree, self._locks, call, call.path)
        return await path_to_find(self._node.tree, call, call.path)


def _is_always_shown(grant: Grant, path: str) -> bool:
    """Tell whether a path is a granted folder or lies above one. The client sees it even before it exists."""
    return path in grant.write or path in grant.folders or bool(grant.folders_below(path))


def _text_response(status: int, reason: str) -> Response:
    log_refusal(status, reason)
    return PlainTextResponse(f"{reason}\n", status, {"retry-after": "2"} if status == 503 else None)
