"""The page on which a user or admin creates, lists and revokes shared links.

The node stores the links, through its `link_*` commands. The page shows a new link once and does not store it.
`link_views.py` serves the people who open a link.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.access.passwords import PASSWORD_CHARS_MIN
from ralnode.api import NodeApi, RalnodeError, UsageError
from ralnode.api.errors import concerning
from ralnode.util.quantities import parse_duration
from ralnode_ui_web.replies import Replies, Views, as_result, form_route, node_of
from ralnode_ui_web.revocations import gone_already, report_change
from ralnode_ui_web.shown_addresses import LinkAddresses

_DURATIONS: Final = {"1h": "an hour", "1d": "a day", "7d": "a week", "30d": "30 days", "365d": "a year"}
_USUAL: Final = "7d"
_ONLY_LOCAL: Final = "This link works only on this machine. Ask an admin to open the page to your network."


class LinkManagementViews(Views):
    """The routes under /account/links. A user manages their own there, and an admin all."""

    def __init__(self, node: NodeApi, replies: Replies, addresses: LinkAddresses) -> None:
        super().__init__(node, replies)
        self._addresses = addresses

    def routes(self) -> list[Route]:
        return [
            Route("/account/links", self.show, methods=["GET"]),
            form_route("/account/links", self.add, self.show),
            form_route("/account/links/remove", self.remove, self.show),
        ]

    async def show(
        self, request: Request, error: RalnodeError | None = None, created: Mapping[str, Any] | None = None
    ) -> Response:
        links = (await node_of(request).command("link_list", {}))["links"]
        created = created or next((link for link in links if link["id"] == request.query_params.get("link")), None)
        return self._replies.form_page(
            request, "links.html", error, tab="files", links=links, durations=_DURATIONS, usual=_USUAL,
            password_chars_min=PASSWORD_CHARS_MIN, path=request.query_params.get("path", ""), created=created,
        )  # fmt: skip

    async def add(self, request: Request) -> Response:
        path, who = request.state.form.text("path"), request.state.who
        try:
            seconds = parse_duration(request.state.form.text("expires", _USUAL), may_be_months=True)
        except ValueError as error:
            raise UsageError(f"{error}. Nothing was changed") from None
        params = {"path": path, "expires_seconds": seconds, "user": who.user_name}
        if password := request.state.form.text("password"):
            params["password"] = password
        with concerning("path"):
            created = await node_of(request).command("link_add", params)
        self._node.note("info", f"{who.name} created the link {created['id']}")
        if created["warning"] and not who.is_admin:
            created = {**created, "warning": _ONLY_LOCAL}
        created = self._addresses.as_reached(request, created)
        page = await self.show(request, created={**created, "has_password": bool(password)})
        return as_result(page, "/account/links", link=created["id"])

    async def remove(self, request: Request) -> Response:
        who = request.state.who
        with gone_already("link"):
            removed = await node_of(request).command("link_remove", {"link": request.state.form.text("link")})
        self._node.note("info", f"{who.name} revoked the link {removed['id']}")
        text = f"The link to {removed['path']} was revoked."
        return report_change(request, self._replies, text, removed.get("notes", ()), "/account/links")
