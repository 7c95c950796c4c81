"""The helpers with which all routes build responses: HTML for people, JSON for programs, redirects, and the HTTP status
of each error.
"""

from __future__ import annotations

import json
import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from functools import wraps
from typing import Any, Final
from urllib.parse import quote, urlencode

from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.routing import Route

from ralnode.api import (
    NodeApi,
    NotFoundError,
    RalnodeError,
    RefusedError,
    StorageFullError,
    UnavailableError,
    UsageError,
)
from ralnode.api.access import Grant
from ralnode.api.errors import for_people
from ralnode.api.policy import QuotaError
from ralnode.internal.entrances.reverse_proxy import prefix_of
from ralnode.serving.http_refusals import log_refusal
from ralnode.util.wall_clock import wall_ms
from ralnode_ui_web import hashing
from ralnode_ui_web.refill import check_secrets, mark_forms, refill
from ralnode_ui_web.retry import Retry, retry_of
from ralnode_ui_web.templating import Templates
from ralnode_ui_web.text_format import address, sentence

NO_STORE: Final = {"Cache-Control": "no-store"}
RESULT_HEADER: Final = "Content-Location"
_FIELD_STATUSES: Final = (400, 401, 404, 409)
"""The statuses of the refusals that a wrong field can cause."""
_URL_START: Final = re.compile(r'\s(?:href|src|action|formaction|poster|data-live|data-(?:[\w-]+-)?url)="(?=/(?![/>]))')
"""The start of an attribute that holds a root-relative URL.

Templates must write every URL in this form, and scripts must take URLs only from these attributes.
"""


class ForbiddenError(RefusedError):
    """The visitor's grant does not allow a part of the request. This becomes status 403."""


class TooManyAttemptsError(RefusedError):
    """The visitor has guessed a password too often. This becomes status 429."""


_STATUS: Final[tuple[tuple[type[RalnodeError], int], ...]] = (
    (UsageError, 400),
    (NotFoundError, 404),
    (UnavailableError, 503),
    (StorageFullError, 507),
    (ForbiddenError, 403),
    (TooManyAttemptsError, 429),
    (RefusedError, 409),
)
_TITLES: Final = {
    400: "Invalid request",
    401: "Please sign in",
    403: "Not allowed",
    404: "Not found",
    405: "Method not allowed",
    408: "Request timed out",
    409: "Refused",
    411: "Length required",
    413: "Too large",
    415: "Unsupported format",
    421: "Unknown host name",
    429: "Too many requests",
    503: "Not available right now",
    507: "Not enough space",
}


@dataclass(frozen=True, slots=True)
class ErrorReply:
    """An error response that is not rendered yet. `kind` and `exit_code` go into the JSON form. `links` are pairs of
    path and label for the HTML form, which also offers the form `retry`, with the text beside `wrong_field`.
    `remedies` are links for admins.
    """

    status: int
    text: str
    headers: Mapping[str, str] | None = None
    kind: str = "RefusedError"
    exit_code: int = 77
    links: tuple[tuple[str, str], ...] = (("/files", "Back to your files"),)
    retry: Retry | None = None
    wrong_field: str = ""
    remedies: tuple[tuple[str, str], ...] = ()

    @property
    def title(self) -> str:
        return _TITLES.get(self.status, "Something went wrong")


def status_of(error: RalnodeError) -> int:
    return next((status for kind, status in _STATUS if isinstance(error, kind)), 500)


def error_reply_of(error: RalnodeError) -> ErrorReply:
    headers = {"Retry-After": "5"} if isinstance(error, UnavailableError) else None
    reply = ErrorReply(status_of(error), f"{error}", headers, type(error).__name__, error.exit_code)
    return replace(reply, wrong_field=error.parameter, remedies=_remedies_of(error))


def _remedies_of(error: RalnodeError) -> tuple[tuple[str, str], ...]:
    """Return the pages on which an admin can do what the error's advice says for the command line."""
    if isinstance(error, QuotaError) and error.folder:
        return (address("settings", error.folder), "Change the quota"), (
            address("trash", error.folder),
            "Open the trash",
        )
    if isinstance(error, StorageFullError):
        return ("/overview", "See what takes the space"), ("/trash", "Open the trash")
    return (("/overview", "See the machines"),) if isinstance(error, UnavailableError) else ()


def redacted(request: Request, error: RalnodeError) -> RalnodeError:
    """Return an error as the sender of this request may see it. Pass every error through this before showing it.

    Only programs and downloads get the advice to run a command, such as the one that saves a lost file's last version.
    """
    grant: Grant = request.state.who.grant
    return grant.redact(error if _is_from_program(request) else for_people(error))


def _is_from_program(request: Request) -> bool:
    return request.state.who.by_token or request.url.path.startswith(("/api/", "/content/"))


def node_of(request: Request) -> NodeApi:
    """Return the node as the sender of this request may use it. Routes reach the pool's files only through it."""
    node: NodeApi = request.state.node
    return node


def wants_json(request: Request) -> bool:
    """Tell whether a request comes from a program or from the page's own script, and so expects JSON."""
    return request.url.path.startswith("/api/") or "application/json" in request.headers.get("accept", "")


def as_json(value: Any, status: int = 200, headers: Mapping[str, str] | None = None) -> Response:
    text = json.dumps(value, ensure_ascii=False).encode("utf-8", "backslashreplace")
    return Response(text, status, {**NO_STORE, **(headers or {})}, "application/json")


def safe_path(path: str) -> str:
    """Return `path` if it is on this site, and otherwise /files. This prevents redirects to other sites, and to
    other applications behind the same proxy.
    """
    climbs = ".." in re.split(r"[/\\]", re.split(r"[?#]", path)[0].lower().replace("%2e", ".").replace("%2f", "/"))
    is_here = path.startswith("/") and not path.startswith(("//", "/\\")) and path.isprintable()
    return path if is_here and not climbs and len(path) <= 2048 else "/files"


def go_to(path: str) -> Response:
    """Redirect after a change, so that reloading the page does not repeat it."""
    return RedirectResponse(safe_path(path), 303, NO_STORE)


def as_result(page: Response, path: str, **params: str) -> Response:
    """Give an address to a page that shows a new secret. There the route shows the result without the secret."""
    page.headers[RESULT_HEADER] = f"{quote(path)}?{urlencode(params, quote_via=quote)}"
    return page


def form_route(
    path: str,
    change: Callable[[Request], Awaitable[Response]],
    show: Callable[[Request, RalnodeError], Awaitable[Response]],
) -> Route:
    """Return the route to which a form is posted. If `change` refuses it, `show` returns the form with the error."""

    @wraps(change)
    async def answer(request: Request) -> Response:
        try:
            check_secrets(request.state.form.fields)
            return await change(request)
        except RalnodeError as error:
            return await show(request, redacted(request, error))

    return Route(path, answer, methods=["POST"])


def prefix_urls(html: str, prefix: str) -> str:
    """Put a reverse proxy's prefix before the root-relative URLs of a rendered template.

    Users' text is never changed, because autoescaping leaves no double quote in it. Do not pass a file's content.
    """
    return _URL_START.sub(lambda start: start[0] + prefix, html) if prefix else html


class Replies:
    """The renderer of pages and error responses. Every template gets the visitor as `who`, and the time as
    `shown_ms`.
    """

    def __init__(self, templates: Templates) -> None:
        self._templates = templates

    def page(self, request: Request, template: str, http_status: int = 200, /, **values: Any) -> Response:
        """Render a page. If it refuses a form, or `is_question` about one, that form keeps what was sent.

        A refusal is the value `problem`, which then stands beside the value `wrong_field` in that form.
        """
        if http_status >= 400 and values.get("problem"):
            log_refusal(http_status, values["problem"])
        html = self._templates.get_template(template).render(
            {"tab": "", "shown_ms": wall_ms(), **values, "who": request.state.who}
        )
        sent = request.state.form.fields
        if sent and (http_status >= 400 or values.get("is_question")):
            wrong_field = values.get("wrong_field", "") if http_status in _FIELD_STATUSES else None
            html = refill(html, request.scope["path"], sent, wrong_field)
        session = request.state.who.session
        html = mark_forms(html, session.form_mark if session else hashing.new_secret())
        html = prefix_urls(html, prefix_of(request.scope))
        return HTMLResponse(html.encode("utf-8", "backslashreplace"), http_status, NO_STORE)

    def form_page(self, request: Request, template: str, error: RalnodeError | None, /, **values: Any) -> Response:
        """Render a page that has forms. `error` is the reason why one of them was refused, if it was."""
        if error is None:
            return self.page(request, template, **{"problem": "", **values})
        refusal = {"problem": sentence(str(error)), "wrong_field": error.parameter}
        return self.page(request, template, status_of(error), **{**refusal, **values})

    def offer_retry(self, request: Request, error: RalnodeError, kind: str) -> Response:
        """Return the error page for a refused change of this kind, with a form that corrects it."""
        fields = request.state.form.fields
        is_correctable = not isinstance(error, ForbiddenError)
        retry = retry_of(kind, request.scope["path"], fields, error.parameter) if is_correctable else None
        return self.error_reply(request, replace(error_reply_of(error), retry=retry))

    def error_reply(self, request: Request, error_reply: ErrorReply) -> Response:
        log_refusal(error_reply.status, error_reply.text)
        headers = {**NO_STORE, **(error_reply.headers or {})}
        remedies = error_reply.remedies if request.state.who.is_admin and not _is_from_program(request) else ()
        if wants_json(request):
            table = {"error": error_reply.text, "class": error_reply.kind, "exit_code": error_reply.exit_code}
            return as_json(table | ({"remedies": remedies} if remedies else {}), error_reply.status, headers)
        answer = self.page(
            request, "message.html", error_reply.status, status=error_reply.status, title=error_reply.title,
            text=sentence(error_reply.text), level="error", links=error_reply.links, retry=error_reply.retry,
            wrong_field=error_reply.wrong_field, remedies=remedies,
        )  # fmt: skip
        answer.headers.update(headers)
        return answer

    def sign_in_first(self, request: Request) -> Response:
        """Redirect a browser to the sign-in form. Programs and attempted changes get status 401 instead."""
        if wants_json(request) or request.method not in ("GET", "HEAD") or request.url.path == "/metrics":
            text = "Sign in, or send a key (ralnode key add): Authorization: Bearer ral_…"
            if "origin" in request.headers:  # a form or script of the page
                text = "You are no longer signed in. Nothing was changed."
            return self.error_reply(
                request,
                ErrorReply(401, text, {"WWW-Authenticate": 'Bearer realm="ralnode"'}, links=(("/sign-in", "Sign in"),)),
            )
        log_refusal(303, "the visitor must sign in first")
        target = request.url.path + (f"?{request.url.query}" if request.url.query else "")
        return go_to(f"/sign-in?next={quote(target, safe='')}")


class Views:
    """The base of a group of routes that query the node and render pages."""

    def __init__(self, node: NodeApi, replies: Replies) -> None:
        self._node = node
        self._replies = replies
