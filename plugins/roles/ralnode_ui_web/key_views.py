"""The page on which a user or admin creates, lists and removes the keys that devices and programs use for WebDAV and S3.

The node stores the keys, through its `token` command. The page shows a new secret once and does not store it.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from operator import itemgetter
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.access.user_names import key_prefix
from ralnode.api import NotFoundError, RalnodeError, UsageError
from ralnode.api.errors import concerning
from ralnode_ui_web.actions import is_ticked
from ralnode_ui_web.replies import Views, as_result, form_route, node_of
from ralnode_ui_web.revocations import gone_already, report_change
from ralnode_ui_web.shown_addresses import key_as_reached

_SCOPES: Final = {"write": "read and write", "read": "only read"}


class KeyViews(Views):
    """The routes under /account/keys. A user manages their own there, and an admin all."""

    def routes(self) -> list[Route]:
        return [
            Route("/account/keys", self.show, methods=["GET"]),
            form_route("/account/keys", self.add, self.show),
            form_route("/account/keys/remove", self.remove, self.show),
        ]

    async def show(
        self, request: Request, error: RalnodeError | None = None, created: Mapping[str, Any] | None = None
    ) -> Response:
        listed = (await node_of(request).command("token", {}))["tokens"]
        keys = sorted((key for key in listed if key["scopes"][0] in _SCOPES), key=itemgetter("name"))
        name, user = request.query_params.get("key", ""), request.state.who.user
        names = (name, key_prefix(user) + name) if user else (name,)
        reopened = next((key for key in keys if key["name"] in names), None)
        return self._replies.form_page(
            request, "keys.html", error, tab="files", keys=keys, scopes=_SCOPES, created=created, reopened=reopened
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
        with concerning("folder"):
            await _check_folder(request, scope, folder.strip("/"))
        with concerning("name"):
            created = await node_of(request).command("token", params)
        self._node.note("info", f"{request.state.who.name} created the key {name}")
        page = await self.show(request, created=key_as_reached(request, created))
        return as_result(page, "/account/keys", key=name)

    async def remove(self, request: Request) -> Response:
        name, who = request.state.form.text("name"), request.state.who
        with gone_already("key"):
            removed = await node_of(request).command("token", {"action": "remove", "name": name})
        self._node.note("info", f"{who.name} removed the key {name}")
        text = f"The key {name} was removed."
        return report_change(request, self._replies, text, removed.get("notes", ()), "/account/keys")


async def _check_folder(request: Request, scope: str, folder: str) -> None:
    """Raise UsageError for a missing folder, unless the form says that it is still to come.

    A user's read key for such a folder would open nothing.
    """
    form, who, tree = request.state.form, request.state.who, node_of(request).tree
    if not folder or await tree.is_folder(await tree.resolve(folder)):
        return
    if not who.is_admin and (scope == "read" or not who.may_write_in(folder)):
        raise UsageError(f"you have no folder {folder!r}. Nothing was changed")
    if not is_ticked(form, "ask"):
        return
    with suppress(NotFoundError):
        await tree.stat(await tree.resolve(folder))
        raise UsageError(f"{folder} is a file, and a key is for a folder. Nothing was changed")
    if not is_ticked(form, "new_folder"):
        raise UsageError(f"there is no folder {folder!r}. Nothing was changed. Correct it, or tick the box below")
