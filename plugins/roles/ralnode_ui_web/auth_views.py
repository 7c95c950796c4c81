"""The routes for signing in and out, and the account page with its passwords and API tokens.

Sign-in attempts are rate-limited here. `accounts.py` stores the credentials, and `visitors.py` issues the cookies.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.access.attempt_limit import AttemptLimit
from ralnode.access.passwords import PASSWORD_CHARS_MIN
from ralnode.access.user_names import find_name, normalize_name
from ralnode.api import NodeApi, NotFoundError, RalnodeError, UsageError
from ralnode.api.access import User
from ralnode.api.errors import concerning
from ralnode.api.tree_answers import QuotaUse
from ralnode.util.wall_clock import wall_ms
from ralnode_ui_web import bounds
from ralnode_ui_web.accounts import ROLES
from ralnode_ui_web.guard import Form
from ralnode_ui_web.replies import (
    Replies,
    TooManyAttemptsError,
    Views,
    as_result,
    form_route,
    go_to,
    node_of,
    safe_path,
)
from ralnode_ui_web.revocations import ask_unreached, gone_already, report_change
from ralnode_ui_web.user_views import new_password
from ralnode_ui_web.visitors import Authenticator, Visitor

_TOO_MANY: Final = "Too many attempts. Try again in a minute."
_SIGN_OUT_NOT_STORED: Final = "This machine cannot store changes now. Until it can, other machines accept the sign-in."


class AuthViews(Views):
    """The routes under /sign-in, /sign-out and /account. `password_changed` is called after a password is set, because
    the page may then have to listen on another address (see `server.py`).
    """

    def __init__(
        self, node: NodeApi, auth: Authenticator, replies: Replies, password_changed: Callable[[], None]
    ) -> None:
        super().__init__(node, replies)
        self._auth = auth
        self._password_changed = password_changed
        self._attempts = AttemptLimit()
        self._warned_at = float("-inf")

    def routes(self) -> list[Route]:
        return [
            Route("/sign-in", self.form, methods=["GET"]),
            Route("/sign-in", self.sign_in, methods=["POST"]),
            Route("/sign-in/link", self.link_form, methods=["GET"]),
            Route("/sign-in/link", self.use_link, methods=["POST"]),
            Route("/sign-in/reset", self.reset_form, methods=["GET"]),
            form_route("/sign-in/reset", self.reset_password, self.reset_form),
            Route("/sign-out", self.sign_out, methods=["POST"]),
            Route("/account", self.account, methods=["GET"]),
            form_route("/account/own-password", self.set_own_password, self.account),
            form_route("/account/password", self.set_password, self.account),
            form_route("/account/tokens", self.add_token, self.account),
            form_route("/account/tokens/remove", self.remove_token, self.account),
        ]

    async def form(self, request: Request) -> Response:
        """Show the form. A visitor who is signed in is passed on instead, unless `again` asks for another sign-in."""
        where = safe_path(request.query_params.get("next") or "/")
        if request.state.who.is_signed_in and "again" not in request.query_params:
            return go_to(where)
        return self._form(request, where)

    async def sign_in(self, request: Request) -> Response:
        """Sign in a user. If the name is empty, "admin" or "viewer", try the shared passwords instead."""
        form, who = _form_and_visitor(request)
        name, password = normalize_name((form.text("name") or form.text("role"))[:128]), form.text("password")
        where = safe_path(form.text("next") or "/")
        if not self._attempts.take(who.address, time.monotonic()):
            self._warn_once(f"too many attempts to sign in from {who.address}")
            return self._form(request, where, _TOO_MANY, 429, {"Retry-After": "60"})
        if name in ("", *ROLES):
            for role in [name] if name else ROLES:
                if await self._auth.accounts.is_password(role, password):
                    return await self._signed_in(request, role, where)
        elif user := await self._node.access.authenticate(name, password):
            return await self._signed_in(request, user.name, where, user)
        # An unknown name is not logged, because it may be a password in the wrong field.
        users = self._node.access.users()
        is_known = name in ROLES or find_name(users, name) in users
        self._warn_once(f"failed sign-in {f'as {name} ' if is_known else ''}from {who.address}")
        return self._form(request, where, "Wrong password." if name in ("", *ROLES) else "Wrong name or password.", 401)

    async def link_form(self, request: Request) -> Response:
        """Show a button that uses a one-time link. A plain GET must not use it up, because mail programs and browsers
        preview links.
        """
        return self._replies.page(request, "link.html", code=request.query_params.get("code", "")[:200], problem="")

    async def use_link(self, request: Request) -> Response:
        form, who = _form_and_visitor(request)
        if not await self._auth.accounts.use_link(form.text("code")):
            self._warn_once(f"{who.address} tried a sign-in link that was already used or has expired")
            problem = "This link was already used, or it is more than 15 minutes old."
            return self._replies.page(request, "link.html", 401, code="", problem=problem)
        return await self._signed_in(request, "admin", "/account/users" if who.needs_password else "/overview")

    async def reset_form(self, request: Request, error: RalnodeError | None = None) -> Response:
        code = request.state.form.text("code") or request.query_params.get("code", "")
        try:
            name = (await self._node.command("user_reset", {"code": code}))["name"]
        except NotFoundError as ended:
            name, error = "", ended
        return self._replies.form_page(
            request, "reset.html", error, name=name, code=code, password_chars_min=PASSWORD_CHARS_MIN
        )

    async def reset_password(self, request: Request) -> Response:
        """Set the password that a user has chosen through a reset link, and sign the user in."""
        form, _ = _form_and_visitor(request)
        answer = await self._node.command("user_reset", {"code": form.text("code"), "password": new_password(form)})
        user = await self._node.access.authenticate(answer["name"], new_password(form))
        return await self._signed_in(request, user.name, "/account?changed", user) if user else go_to("/sign-in")

    async def sign_out(self, request: Request) -> Response:
        who, unstored = request.state.who, self._auth.accounts.signed_out
        cookies = await self._auth.sign_out(request.scope)
        notes: tuple[str, ...] = ()
        if self._auth.accounts.signed_out - unstored:
            notes = (_SIGN_OUT_NOT_STORED,)
        elif who.session and who.session.is_of_pool:
            notes = await ask_unreached(self._node, who)
        answer = report_change(request, self._replies, "You are signed out.", notes, "/sign-in", has_ended_sign_in=True)
        for cookie in cookies:
            answer.headers.append("Set-Cookie", cookie)
        return answer

    async def account(self, request: Request, error: RalnodeError | None = None) -> Response:
        """Show the account. `changed` follows a new password, whose request has ended the session of that time."""
        if "changed" in request.query_params:
            for note in await ask_unreached(self._node, request.state.who):
                request.state.who.flash(note.replace("`", ""))
        return await self._account(request, error)

    async def set_own_password(self, request: Request) -> Response:
        """Change the password of the user who is signed in. That signs out the user's other browsers."""
        form, who = _form_and_visitor(request)
        if who.user is None or who.session is None:
            raise UsageError("only a user who is signed in has a password of their own. Nothing was changed")
        if not self._attempts.take(who.address, time.monotonic()):
            raise TooManyAttemptsError(_TOO_MANY)
        if await self._node.access.authenticate(who.user.name, form.text("current")) is None:
            with concerning("current"):
                raise UsageError("the current password is wrong. Nothing was changed")
        await self._node.command("user_set", {"name": who.user.name, "password": new_password(form)})
        user = await self._node.access.authenticate(who.user.name, new_password(form))
        return await self._signed_in(request, user.name, "/account?changed", user) if user else go_to("/sign-in")

    async def set_password(self, request: Request) -> Response:
        form, who = _form_and_visitor(request)
        role = form.text("role", "admin")
        await self._auth.accounts.set_password(role, new_password(form))
        self._auth.sessions.end_role(role, but=who.session)
        self._node.note("info", f"{who.name} set the {role} password")
        notes = await ask_unreached(self._node, who)
        self._password_changed()
        return report_change(request, self._replies, f"The {role} password is set.", notes, "/account")

    async def add_token(self, request: Request) -> Response:
        form, who = _form_and_visitor(request)
        days = form.text("days", str(bounds.TOKEN_DAYS))
        name = form.text("name").strip()
        day_count = int(days) if days.isascii() and days.isdigit() else 0
        owner_id = who.user.id if who.user else ""
        secret = await self._auth.accounts.add_token(name, form.texts("scope"), day_count, owner_id)
        self._node.note("info", f"{who.name} created the key {name}")
        return as_result(await self._account(request, None, new_token=secret), "/account", key=name)

    async def remove_token(self, request: Request) -> Response:
        form, who = _form_and_visitor(request)
        with gone_already("key"):
            removed = await self._auth.accounts.remove_token(form.text("id"))
        self._node.note("info", f"{who.name} removed the key {removed.name}")
        who.flash(f"The key {removed.name} was removed.")
        return go_to("/account")

    def _warn_once(self, text: str) -> None:
        """Log a warning at most once every few seconds, so that failed sign-ins cannot fill the event log."""
        now = time.monotonic()
        if now - self._warned_at >= bounds.WARN_SECONDS:
            self._warned_at = now
            self._node.note("warning", text)

    async def _signed_in(self, request: Request, role: str, where: str, user: User | None = None) -> Response:
        self._attempts.note_success(request.state.who.address)
        self._node.note("info", f"{role} signed in from {request.state.who.address}")
        answer = go_to(where)
        remember = request.state.form.text("remember") == "yes"
        for cookie in await self._auth.sign_in(request.scope, role, user, remember=remember):
            answer.headers.append("Set-Cookie", cookie)
        return answer

    def _form(
        self, request: Request, where: str, problem: str = "", status: int = 200, headers: dict[str, str] | None = None
    ) -> Response:
        answer = self._replies.page(
            request,
            "signin.html",
            status,
            problem=problem,
            wrong_field="password",
            next=where,
            name=request.state.form.text("name")[:64] if problem else "",
            remember=request.url.scheme == "https",
            remembered_days=self._auth.remembered_seconds // 86_400,
            has_users=bool(self._node.access.users()),
            has_shared_password=bool(self._auth.accounts.roles),
        )
        answer.headers.update(headers or {})
        return answer

    async def _account(self, request: Request, error: RalnodeError | None, new_token: str = "") -> Response:
        accounts = self._auth.accounts
        reopened = next((each for each in accounts.tokens if each.name == request.query_params.get("key")), None)
        return self._replies.form_page(
            request, "account.html", error, accounts=accounts.roles, tokens=accounts.tokens, now_ms=wall_ms(), new_token=new_token,
            is_password_changed="changed" in request.query_params, reopened=reopened, session_count=self._auth.session_count,
            password_chars_min=PASSWORD_CHARS_MIN, quotas=await _own_quotas(request),
        )  # fmt: skip


async def _own_quotas(request: Request) -> list[QuotaUse]:
    """Return the quotas that limit a user's writable folders, as far as the user may see them."""
    quotas: dict[str, QuotaUse] = {}
    for folder in filter(None, request.state.who.grant.write):
        with suppress(NotFoundError):  # an admin has moved or deleted the folder
            quotas |= {each.folder: each for each in (await node_of(request).tree.policy(folder)).quotas}
    return list(quotas.values())


def _form_and_visitor(request: Request) -> tuple[Form, Visitor]:
    return request.state.form, request.state.who
