"""The page on which an admin adds, tests and removes the targets of notifications.

The service `notify` checks and stores the targets. A target is always a URL, never a command. Its secret parts only
travel towards the node: the service's answers lack them, and a refused form is shown again without them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import RalnodeError, UnavailableError, UsageError
from ralnode.api.errors import concerning
from ralnode.util.quantities import format_duration
from ralnode_ui_web.guard import Form
from ralnode_ui_web.replies import Views, form_route, go_to, node_of
from ralnode_ui_web.text_format import sentence

_MAIL_SCHEMES: Final = {"smtp": "STARTTLS (port 587)", "smtps": "TLS (port 465)", "smtp+plain": "None (port 25)"}
_SERVER: Final = re.compile(r"(?:[\w.-]+|\[[0-9A-Fa-f:.]+\])(?::\d{1,5})?", re.ASCII)


class NotificationViews(Views):
    """The routes under /notifications."""

    def routes(self) -> list[Route]:
        return [
            Route("/notifications", self.show, methods=["GET"]),
            form_route("/notifications", self.add, self.show),
            form_route("/notifications/test", self.test, self.show),
            form_route("/notifications/remove", self.remove, self.show),
        ]

    async def show(self, request: Request, error: RalnodeError | None = None) -> Response:
        overview = await node_of(request).command("notify_list", {})
        return self._replies.form_page(
            request, "notifications.html", error, tab="overview",
            targets=overview["targets"], delay=format_duration(overview["delay_seconds"]), mail_schemes=_MAIL_SCHEMES,
            open_kind=request.state.form.text("kind") if error else "",
        )  # fmt: skip

    async def add(self, request: Request) -> Response:
        form: Form = request.state.form
        params = {"url": _url_of(form), "heartbeat": form.text("heartbeat") == "yes", "name": form.text("name").strip()}
        with concerning("url"):
            return _report(request, "added", await node_of(request).command("notify_add", params))

    async def test(self, request: Request) -> Response:
        target_id = request.state.form.text("id")
        try:
            target = await node_of(request).command("notify_test", {"id": target_id})
        except UnavailableError as error:
            raise UnavailableError(f"the test of target {target_id} failed: {error}") from None
        return _report(request, "sent a test to", target)

    async def remove(self, request: Request) -> Response:
        target = await node_of(request).command("notify_remove", {"id": request.state.form.text("id")})
        return _report(request, "removed", target)


def _url_of(form: Form) -> str:
    """Return the URL of the target that a form describes. No field can spill into another part of that URL."""
    match form.text("kind"):
        case "ntfy":
            token, topic = (_encoded(form.text(name).strip()) for name in ("token", "topic"))
            scheme = "ntfy+http" if form.text("plain_http") == "yes" else "ntfy"
            return f"{scheme}://{token + '@' if token else ''}{_server(form)}/{topic}"
        case "mail" if form.text("scheme") in _MAIL_SCHEMES:
            user, password = _encoded(form.text("user").strip()), _encoded(form.text("password"))
            login = f"{user}:{password}@" if user or password else ""
            recipients = ",".join(_encoded(each.strip()) for each in form.text("to").split(","))
            return f"{form.text('scheme')}://{login}{_server(form)}?to={recipients}"
        case "url":
            return form.text("url").strip()
    raise UsageError("choose ntfy, mail with its encryption, or a URL. Nothing was changed")


@concerning("server")
def _server(form: Form) -> str:
    server = form.text("server").strip()
    if not _SERVER.fullmatch(server):
        raise UsageError("give only the server's name, such as example.org or example.org:8443. Nothing was changed")
    return server


def _encoded(text: str) -> str:
    return quote(text, safe="", errors="surrogatepass")


def _report(request: Request, verb: str, target: Mapping[str, Any]) -> Response:
    who, text = request.state.who, f"{verb} the target {target['address']}"
    node_of(request).note("info", f"{who.name} {text}")
    who.flash(sentence(text))
    return go_to("/notifications")
