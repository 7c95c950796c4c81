"""Authentication for the page: a request's session cookie or bearer token becomes a `Visitor` with a grant.

`guard.py` calls `Authenticator.recognise` for every request. Routes and templates get the visitor as `who`.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from starlette.datastructures import Headers
from starlette.requests import HTTPConnection
from starlette.types import Scope

from ralnode.api import Identity, NodeApi
from ralnode.api.access import FULL_CONTROL, Grant, Right, User
from ralnode.internal.entrances.reverse_proxy import is_proxied, prefix_of
from ralnode.util.ip_addresses import parse_ip
from ralnode.util.sockets import unmapped
from ralnode.util.wall_clock import wall_ms
from ralnode_ui_web.accounts import SCOPES, Accounts, Token
from ralnode_ui_web.bounds import FLASHES_MAX
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.pool_sessions import PoolSessions, may_be_remembered
from ralnode_ui_web.sessions import Flash, Session, Sessions

_ANY_COOKIE_NAME: Final = re.compile(r"(__Host-|__Secure-)?ralnode-[0-9]+(-.*)?")
"""Matches the name of a sign-in's cookie for any scheme, port and prefix."""
_VIEWER: Final = Grant(read=("",), rights=frozenset({Right.STATUS, Right.METRICS, Right.DIAGNOSTICS}))
_ROLE_GRANTS: Final = {"admin": FULL_CONTROL, "viewer": _VIEWER}
_ROLE_SCOPES: Final = {"admin": frozenset(SCOPES), "viewer": frozenset({"view", "metrics"})}
_ADMIN_OVER_HTTP: Final = "An admin stays signed in only over HTTPS. This sign-in ends when you close the browser."
_ONLY_HERE: Final = "This sign-in ends when you close the browser, or when this machine restarts."


@dataclass(frozen=True, slots=True)
class Visitor:
    """The sender of one request, and the sender's grant. `name` identifies the sender in the event log.

    Templates use the `may_` members to choose which controls to show.
    """

    name: str
    address: str
    grant: Grant = field(default_factory=Grant)
    user: User | None = None
    """The user who is signed in, or who made the request's token."""
    session: Session | None = None
    by_token: bool = False
    scopes: frozenset[str] = frozenset()
    """The scopes that /api/v1/me reports. They decide nothing."""
    needs_password: bool = False
    """Whether the pool has neither a shared password nor a user."""
    sees_only_figures: bool = False
    """Whether a sender without a credential gets the pool's health and figures (`figures.py`)."""
    is_local: bool = False
    """Whether the request comes from this machine itself, and not through a proxy."""
    is_in_clear: bool = False
    """Whether the request has crossed a network unencrypted."""
    identity: str = ""
    """The user, role or key that the sender has proved to be, or "" for none."""

    @property
    def is_signed_in(self) -> bool:
        return self.session is not None

    @property
    def user_name(self) -> str:
        return self.user.name if self.user else ""

    @property
    def role(self) -> str:
        """The role that /api/v1/me reports: admin, viewer, user, or "" for none."""
        return "admin" if self.is_admin else "viewer" if self.sees_pool else "user" if self.user else ""

    @property
    def is_admin(self) -> bool:
        return self.grant.has(Right.ADMIN)

    @property
    def sees_pool(self) -> bool:
        """Tell whether the visitor may see all files, and with them the machines, the status and CIDs."""
        return self.grant.has(Right.STATUS)

    @property
    def may_share(self) -> bool:
        """Tell whether the visitor may create shared links and keys."""
        return self.grant.has(Right.SHARE)

    @property
    def only_adds(self) -> bool:
        """Tell whether the visitor may upload anywhere, but neither replace files nor choose their copies."""
        return self.grant.has(Right.UPLOAD) and not self.grant.has(Right.OVERWRITE)

    def may_read(self, path: str) -> bool:
        return self.grant.may_read(path)

    def may_write(self, path: str) -> bool:
        return self.grant.may_write(path)

    def may_write_in(self, folder: str) -> bool:
        return self.grant.may_write_in(folder)

    def flash(self, text: str, deletion_id: str = "") -> None:
        """Queue a message for the visitor's next page. Without a session, the message is dropped."""
        if self.session is not None:
            self.session.flashes = [*self.session.flashes, Flash(text, deletion_id)][-FLASHES_MAX:]

    def note_progress(self, done: int, total: int) -> None:
        if self.session is not None:
            self.session.progress = done, total

    def take_flashes(self) -> list[Flash]:
        """Return the queued messages and clear them."""
        if self.session is None:
            return []
        flashes, self.session.flashes = self.session.flashes, []
        return flashes


class Authenticator:
    """The identifier of one page's visitors, and the owner of their sessions. `port` returns the page's port, which
    goes into the cookie's name.
    """

    def __init__(
        self,
        node: NodeApi,
        accounts: Accounts,
        options: WebOptions,
        port: Callable[[], int],
        identity: Identity,
    ) -> None:
        self._node = node
        self.accounts = accounts
        self.sessions = Sessions(*options.session_limits())
        self._pool_sessions = PoolSessions(node, identity, accounts, options)
        self._options = options
        self._port = port

    @property
    def session_count(self) -> int:
        return len(self.sessions) + len(self._pool_sessions)

    @property
    def remembered_seconds(self) -> int:
        """The lifetime of the sign-in of a user who chose to stay signed in."""
        return int(self._options.session_limits(is_remembered=True)[1])

    async def resume(self, scope: Scope) -> None:
        """Prepare `recognise` for a sign-in from another machine, or from before a restart. Raise RalnodeError if this
        machine cannot tell now whether the sign-in is valid.
        """
        await self._pool_sessions.resume(self._sent_cookie(scope), wall_ms() / 1000)

    def recognise(self, scope: Scope) -> Visitor | None:
        """Return the visitor who sent a request, or None if it carries an unknown or expired token."""
        headers = Headers(scope=scope)
        address = unmapped((scope.get("client") or ("", 0))[0])
        ip = parse_ip(address)
        is_local = ip is not None and ip.is_loopback and not is_proxied(scope)
        is_in_clear = scope["scheme"] != "https" and not is_local
        users = self._node.access.users()
        needs_password = not (self.accounts.roles or users)
        visitor = Visitor(
            f"somebody at {address}", address, needs_password=needs_password, is_local=is_local, is_in_clear=is_in_clear
        )
        scheme, _, secret = headers.get("authorization", "").partition(" ")
        if scheme.lower() == "bearer":
            return self._with_token(visitor, secret.strip())
        self.sessions.end_revoked(users)
        session = self._session_of(scope)
        if session is None:
            return self._without_credential(visitor)
        session.user = session.user and users[session.user.name]  # a new right needs no new sign-in
        grant = session.user.grant if session.user else _ROLE_GRANTS[session.role]
        visitor = replace(visitor, name=f"{session.role} at {address}", grant=grant, user=session.user, session=session)
        return replace(visitor, identity=session.role, scopes=_ROLE_SCOPES.get(visitor.role, frozenset()))

    async def follow_pool(self) -> None:
        """End the sessions that were revoked on any machine."""
        self.sessions.end_revoked(self._node.access.users())
        await self._pool_sessions.follow(wall_ms() / 1000)

    def _session_of(self, scope: Scope) -> Session | None:
        """Return the session of a request's cookie, unless it began over the other scheme."""
        cookie = self._sent_cookie(scope)
        session = self.sessions.find(cookie, time.monotonic()) or self._pool_sessions.find(cookie, wall_ms() / 1000)
        return session if session and session.scheme == scope["scheme"] else None

    def _with_token(self, visitor: Visitor, secret: str) -> Visitor | None:
        token = self.accounts.token(secret)
        if token is None:
            return None
        owner = self.admins().get(token.owner_id)
        if token.owner_id and owner is None:
            return None
        grant = _token_grant(token, reads_metrics=self._has_open_metrics(visitor))
        identity = f"the key {token.name}"
        visitor = replace(visitor, name=f"{identity} at {visitor.address}", identity=identity)
        return replace(visitor, grant=grant, user=owner, by_token=True, scopes=frozenset(token.scopes))

    def _without_credential(self, visitor: Visitor) -> Visitor:
        """Return an anonymous visitor. Coming from this machine opens no file, since any local account can do that."""
        mode = "never" if self._node.access.requires_sign_in() else self._options.view_without_sign_in
        if mode == "always":
            return replace(visitor, grant=_VIEWER, scopes=frozenset({"view"}))
        grant = Grant(rights=frozenset({Right.METRICS} if self._has_open_metrics(visitor) else ()))
        sees_figures = mode == "until_password" and not self.accounts.roles and visitor.is_local
        return replace(visitor, grant=grant, sees_only_figures=sees_figures)

    def _has_open_metrics(self, visitor: Visitor) -> bool:
        """Tell whether a visitor may read /metrics without a credential. Nobody may once the pool has had a user."""
        return visitor.is_local and not self._node.access.requires_sign_in()

    def admins(self) -> dict[str, User]:
        """Return the users who are admins, by id."""
        return {user.id: user for user in self._node.access.users().values() if user.grant.has(Right.ADMIN)}

    def is_revoked(self, visitor: Visitor) -> bool:
        """Tell whether a request that is still running has lost the grant with which it began."""
        if visitor.user is not None:
            return not visitor.user.is_still_valid(self._node.access.users())
        is_anonymous = not (visitor.session or visitor.by_token)
        return is_anonymous and visitor.sees_pool and self._node.access.requires_sign_in()

    def is_live(self, visitor: Visitor) -> bool:
        """Tell whether a visitor's running stream may continue, which it may unless the visitor's session has ended."""
        session = visitor.session
        if session is not None and session.is_of_pool:
            return not session.is_ended
        return session is None or self.sessions.is_live(session, time.monotonic())

    async def sign_in(self, scope: Scope, role: str, user: User | None = None, *, remember: bool = False) -> list[str]:
        """Replace the browser's sessions with this page, also one over HTTP, and return the Set-Cookie headers.

        With `remember`, a user's cookie outlives the browser. If that cannot be granted, the next page says so.
        """
        own_names = (self._cookie_name(scope), self._plain_cookie_name(scope))
        await self._end_sessions([value for name, value in _sent_cookies(scope) if name in own_names])
        scheme, now = scope["scheme"], wall_ms() / 1000
        is_remembered = remember and user is not None and may_be_remembered(user, scheme)
        if user and (cookie := await self._pool_sessions.begin(user, scheme, now, is_remembered=is_remembered)):
            session, notice = self._pool_sessions.find(cookie, now), _ADMIN_OVER_HTTP
        else:
            cookie, is_remembered = self.sessions.begin(role, time.monotonic(), user, scheme), False
            session, notice = self.sessions.find(cookie, time.monotonic()), _ONLY_HERE
        if session and remember and not is_remembered:
            session.flashes.append(Flash(notice))
        lifetime = f"; Max-Age={self.remembered_seconds}" if is_remembered else ""
        return self._cookie_headers(scope, cookie, lifetime)

    async def sign_out(self, scope: Scope) -> list[str]:
        """End every session that the browser presents, and return the Set-Cookie headers that delete this page's cookies.

        The cookie of another port or prefix counts too, because a user's sign-in holds on every machine of the pool.
        """
        await self._end_sessions([value for name, value in _sent_cookies(scope) if _ANY_COOKIE_NAME.fullmatch(name)])
        return self._cookie_headers(scope, "", "; Max-Age=0")

    async def _end_sessions(self, cookies: Sequence[str]) -> None:
        for cookie in dict.fromkeys(cookies):
            self.sessions.end(cookie)
            if not await self._pool_sessions.end(cookie):
                self._node.note("warning", "a sign-out holds only on this machine, until it can store changes again")

    def _sent_cookie(self, scope: Scope) -> str:
        if scope.get("path") == "/healthz":  # open pages poll this, which must not keep an idle session alive
            return ""
        return HTTPConnection(scope).cookies.get(self._cookie_name(scope), "")

    def _cookie_name(self, scope: Scope) -> str:
        """Return the cookie's name. It includes the port, because browsers share cookies across ports and two nodes on
        one machine would sign each other out. A proxy's prefix tells apart the nodes behind one proxy.
        """
        protection = "__Secure-" if prefix_of(scope) else "__Host-"  # browsers accept __Host- only with Path=/
        return (protection if scope["scheme"] == "https" else "") + self._plain_cookie_name(scope)

    def _plain_cookie_name(self, scope: Scope) -> str:
        return f"ralnode-{self._port()}{prefix_of(scope).replace('/', '-')}"

    def _cookie_headers(self, scope: Scope, value: str, lifetime: str) -> list[str]:
        """Return the Set-Cookie header for this scheme. Over HTTPS, add one that deletes a cookie from HTTP.

        Browsers also send the cookie with a link from another site, so no GET route may change anything.
        """
        attributes = f"Path={prefix_of(scope) or '/'}; HttpOnly; SameSite=Lax"
        plain_name, is_secure = self._plain_cookie_name(scope), scope["scheme"] == "https"
        headers = [f"{self._cookie_name(scope)}={value}; {attributes}{'; Secure' if is_secure else ''}{lifetime}"]
        if is_secure and plain_name in HTTPConnection(scope).cookies:
            headers.append(f"{plain_name}=; {attributes}; Max-Age=0")
        return headers


def _sent_cookies(scope: Scope) -> list[tuple[str, str]]:
    """Return the name and value of each cookie of a request. A name may occur several times."""
    pairs = (each.partition("=") for line in Headers(scope=scope).getlist("cookie") for each in line.split(";"))
    return [(name.strip(), value.strip()) for name, _, value in pairs]


def _token_grant(token: Token, *, reads_metrics: bool) -> Grant:
    """Return the grant that a token's scopes stand for. `reads_metrics` adds the right to read /metrics."""
    if "admin" in token.scopes:
        return FULL_CONTROL
    grant = _VIEWER if "view" in token.scopes else Grant()
    rights = {*grant.rights, Right.DIAGNOSTICS}
    if reads_metrics or "metrics" in token.scopes:
        rights.add(Right.METRICS)
    if "add" in token.scopes:
        rights |= {Right.UPLOAD} if token.is_restricted else {Right.UPLOAD, Right.OVERWRITE}
    return replace(grant, rights=frozenset(rights))
