"""The page on which a user or admin creates, lists and removes the keys that devices and programs use for WebDAV and S3.

The node stores the keys, through its `token` command. The page shows a new secret once and does not store it.
"""

from __future__ import annotations

from collections.abc import Mapping
from operator import itemgetter
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import RalnodeError, UsageError
from ralnode_ui_web.replies import Views, form_route, node_of
from ralnode_ui_web.revocations import report_change
from ralnode_ui_web.shown_addresses import key_as_reached

_SCOPES: Final = {"write": "read and write", "read": "only read"}


class KeyViews(Views):
    """The routes under /account/keys. A user manages their own there, and an admin all."""

    def routes(self) -> list[Route]:
        return [
            Route("/account/keys", self.show, methods=["GET"]),
            form_route("/account/keys", self.add, self.show),
            Route("/account/keys/remove", self.remove, methods=["POST"]),
        ]

    async def show(
        self, request: Request, error: RalnodeError | None = None, created: Mapping[str, Any] | None = None
    ) -> Response:
        listed = (await node_of(request).command("token", {}))["tokens"]
        keys = sorted((key for key in listed if key["scopes"][0] in _SCOPES), key=itemgetter("name"))
        return self._replies.form_page(
            request, "keys.html", error, tab="files", keys=keys, scopes=_SCOPES, created=created
        )

    async def add(self, request: Request) -> Response:
        name, scope, folder = (request.state.form.text(each).strip() for each in ("name", "scope", "folder"))
        if scope not in _SCOPES:
            raise UsageError("choose whether it may write or only read. Nothing was changed")
        params = {
            "action": "add",
            "name": name,
            "scopes": [scope],
            "folder": folder,
            "user": request.state.who.user_name,
        }
        await _check_folder(request, scope, folder.strip("/"))
        created = await node_of(request).command("token", params)
        self._node.note("info", f"{request.state.who.name} created the key {name}")
        return await self.show(request, created=key_as_reached(request, created))

    async def remove(self, request: Request) -> Response:
        name, who = request.state.form.text("name"), request.state.who
        removed = await node_of(request).command("token", {"action": "remove", "name": name})
        self._node.note("info", f"{who.name} removed the key {name}")
        text = f"The key {name} was removed."
        return report_change(request, self._replies, text, removed.get("notes", ()), "/account/keys")


async def _check_folder(request: Request, scope: str, folder: str) -> None:
    """Raise UsageError if a user's read key would open nothing. An admin may make a key for a future folder."""
    if (
        scope == "read"
        and folder
        and not request.state.who.is_admin
        and not await node_of(request).tree.is_folder(folder)
    ):
        raise UsageError(f"you have no folder {folder!r}. Nothing was changed")
