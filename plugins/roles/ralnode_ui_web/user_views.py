"""The pages on which an admin adds, changes and removes users. The node stores them, through its `user_*` commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.access.passwords import PASSWORD_CHARS_MIN
from ralnode.api import NodeApi, NotFoundError, RalnodeError, UsageError
from ralnode.api.errors import concerning
from ralnode.api.finding import FolderSize
from ralnode.api.tree_answers import PolicyAnswer
from ralnode_ui_web.actions import is_ticked
from ralnode_ui_web.guard import Form
from ralnode_ui_web.replies import ForbiddenError, Replies, Views, as_result, form_route, node_of
from ralnode_ui_web.revocations import report_change
from ralnode_ui_web.shown_addresses import LinkAddresses
from ralnode_ui_web.text_format import sentence
from ralnode_ui_web.visitors import Authenticator


class UserViews(Views):
    """The routes under /account/users."""

    def __init__(self, node: NodeApi, auth: Authenticator, replies: Replies, addresses: LinkAddresses) -> None:
        super().__init__(node, replies)
        self._auth = auth
        self._addresses = addresses

    def routes(self) -> list[Route]:
        return [
            Route("/account/users", self.show_all, methods=["GET"]),
            form_route("/account/users", self.add, self.show_all),
            Route("/account/users/{name}", self.show, methods=["GET"]),
            form_route("/account/users/{name}", self.change, self.show),
            form_route("/account/users/{name}/reset", self.add_reset_link, self.show),
            form_route("/account/users/{name}/remove", self.remove, self.show),
        ]

    async def show_all(self, request: Request, error: RalnodeError | None = None) -> Response:
        users = await _users(request)
        folders = {folder for user in users for folder in user["write"] if folder not in user["missing"]}
        uses = await _uses(request, folders)
        return self._replies.form_page(
            request, "users.html", error, users=users, uses=uses, password_chars_min=PASSWORD_CHARS_MIN
        )

    async def show(
        self, request: Request, error: RalnodeError | None = None, reset: Mapping[str, Any] | None = None
    ) -> Response:
        user = next((each for each in await _users(request) if each["name"] == request.path_params["name"]), None)
        if user is None:
            raise NotFoundError("there is no such user")
        return self._replies.form_page(
            request, "user.html", error, user=user, reset=reset, is_reopened="reset" in request.query_params,
            password_chars_min=PASSWORD_CHARS_MIN,
        )  # fmt: skip

    async def add(self, request: Request) -> Response:
        form: Form = request.state.form
        params = {
            "name": form.text("name").strip(), "password": new_password(form), "admin": form.text("admin") == "yes",
            "read": _folders(form, "read"), "write": _folders(form, "write"),
        }  # fmt: skip
        with concerning("write"):
            await _question_new_folders(request, _folders(form, "write"))
            return self._report(request, "added", await node_of(request).command("user_add", params))

    async def change(self, request: Request) -> Response:
        params = {"name": request.path_params["name"], "keep_an_admin": True, **_edits(request.state.form)}
        with concerning("write"):
            await _question_new_folders(request, params["write"])
            return self._report(request, "changed", await node_of(request).command("user_set", params))

    async def add_reset_link(self, request: Request) -> Response:
        answer = await node_of(request).command("user_reset_link", request.path_params)
        # If the visitor's credential has ended during this request, the link does not list it, and would outlive it.
        who = self._auth.recognise(request.scope)
        if who is None or not who.is_admin:
            raise ForbiddenError("your sign-in or key has ended, so the link is not shown")
        node_of(request).note(
            "info", f"{request.state.who.name} created a reset link for {request.path_params['name']}"
        )
        page = await self.show(request, reset=self._addresses.as_reached(request, answer))
        return as_result(page, f"/account/users/{request.path_params['name']}", reset="made")

    async def remove(self, request: Request) -> Response:
        params = {"name": request.path_params["name"], "keep_an_admin": True}
        return self._report(request, "removed", await node_of(request).command("user_remove", params))

    def _report(self, request: Request, verb: str, answer: Mapping[str, Any]) -> Response:
        who, text = request.state.who, f"{verb} the user {answer['user']['name']}"
        node_of(request).note("info", f"{who.name} {text}")
        return report_change(
            request, self._replies, sentence(text), answer["notes"], "/account/users",
            has_ended_sign_in=self._auth.is_revoked(who),
        )  # fmt: skip


@concerning("again")
def new_password(form: Form) -> str:
    """Return the password that was typed into both fields. Raises UsageError if the two differ."""
    if form.text("password") != form.text("again"):
        raise UsageError("the passwords do not match. Nothing was changed")
    return form.text("password")


async def _question_new_folders(request: Request, folders: Sequence[str]) -> None:
    """Raise UsageError if the page's form would create a folder without a tick, since its name may be mistyped."""
    form, tree = request.state.form, node_of(request).tree
    if not is_ticked(form, "ask") or is_ticked(form, "new_folders"):
        return
    for folder in dict.fromkeys(folders):
        if not await tree.is_folder(await tree.resolve(folder.strip("/"))):
            raise UsageError(f"there is no folder {folder!r}. Nothing was changed. Correct it, or tick the box below")


async def _users(request: Request) -> list[Mapping[str, Any]]:
    return list((await node_of(request).command("user_list", {}))["users"])


async def _uses(request: Request, folders: set[str]) -> dict[str, tuple[int, PolicyAnswer]]:
    """Return the size in bytes and the settings of each of these folders."""
    tree = node_of(request).tree
    uses = {}
    for folder in folders:
        with suppress(NotFoundError):
            policy = await tree.policy(folder.strip("/"))
            sizes = await tree.folder_sizes([policy.path])
            uses[folder] = (sizes.get(policy.path, FolderSize(folder)).size_bytes, policy)
    return uses


def _folders(form: Form, field: str) -> list[str]:
    """Return the folders of a field that has one on each line."""
    lines = filter(None, map(str.strip, form.text(field).split("\n")))
    return [line.strip("/") or "/" for line in lines]


def _edits(form: Form) -> dict[str, Any]:
    """Return the parameters of `user_set` for the fields that differ from their `was_` fields.

    Only differences are sent, so that a form which was open for long does not give back a right that was revoked since.
    """
    read, write, was_read, was_write = (
        set(_folders(form, each)) for each in ("read", "write", "was_read", "was_write")
    )
    if both := read & write:
        with concerning("read"):
            raise UsageError(f"{min(both)} is in both lists. Nothing was changed")
    edits: dict[str, Any] = {"read": sorted(read - was_read), "write": sorted(write - was_write)}
    edits["revoke"] = sorted((was_read | was_write) - read - write)
    is_admin = form.text("admin") == "yes"
    if is_admin != (form.text("was_admin") == "yes"):
        edits["admin"] = is_admin
    if password := new_password(form):
        edits["password"] = password
    return edits
